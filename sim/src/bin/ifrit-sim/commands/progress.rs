//! Progress bar on standard error, shown only if standard error is a terminal.

use indicatif::{ProgressBar, ProgressStyle};
use std::{io::IsTerminal, time::Duration};

/// Creates a progress bar for `runs` runs, or a plain counter if the total is unknown.
pub(super) fn bar(runs: Option<usize>) -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        return ProgressBar::hidden();
    }

    let (bar, template) = match runs {
        Some(runs) => (
            ProgressBar::new(runs as u64),
            "{bar:40} {pos}/{len} runs, {elapsed} elapsed, {eta} remaining",
        ),
        None => (ProgressBar::no_length(), "{spinner} {pos} runs, {elapsed} elapsed"),
    };

    let bar =
        bar.with_style(ProgressStyle::with_template(template).expect("the template is valid"));
    bar.enable_steady_tick(Duration::from_millis(500));
    bar
}
