//! The progress bar on standard error. It is hidden unless that is a terminal.

use indicatif::{ProgressBar, ProgressStyle};
use std::{io::IsTerminal, time::Duration};

/// A bar for this many runs, or only a counter if their number is not known.
pub(super) fn bar(runs: Option<usize>) -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }
    let (bar, template) = match runs {
        Some(runs) => {
            (ProgressBar::new(runs as u64), "{bar:40} {pos}/{len} runs, {elapsed} passed, {eta} to go")
        }
        None => (ProgressBar::no_length(), "{spinner} {pos} runs, {elapsed} passed"),
    };
    let bar = bar.with_style(ProgressStyle::with_template(template).expect("the template is valid"));
    bar.enable_steady_tick(Duration::from_millis(500));
    bar
}
