//! Progress on standard error: a bar in a terminal, and an occasional line elsewhere.

use ifrit_sim::{Expected, Listener, world::WorldSnapshot};
use indicatif::{HumanDuration, ProgressBar, ProgressStyle};
use std::{cell::Cell, time::Duration};

/// Interval between two lines, if standard error is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(30);

/// Counts work, and disappears when it is dropped.
pub(super) struct Progress {
    bar: ProgressBar,
    unit: &'static str,
    next_line: Cell<Duration>,
}

impl Progress {
    /// Starts counting `unit`s, up to `total` if that is known.
    pub(super) fn new(total: Option<u64>, unit: &'static str) -> Self {
        let (bar, template) = match total {
            Some(total) => (
                ProgressBar::new(total),
                "{bar:30} {pos}/{len} {msg}, {elapsed} elapsed, {eta} remaining",
            ),
            None => (ProgressBar::no_length(), "{spinner} {pos} {msg}, {elapsed} elapsed"),
        };

        let style = ProgressStyle::with_template(template).expect("the template is valid");
        let bar = bar.with_style(style).with_message(unit);
        if !bar.is_hidden() {
            bar.enable_steady_tick(Duration::from_millis(500));
        }
        Self { bar, unit, next_line: Cell::new(LINE_INTERVAL) }
    }

    pub(super) fn inc(&self) {
        self.set(self.bar.position() + 1);
    }

    pub(super) fn set(&self, count: u64) {
        let bar = &self.bar;
        bar.set_position(count);

        if bar.is_hidden() && bar.elapsed() >= self.next_line.get() {
            self.next_line.set(bar.elapsed() + LINE_INTERVAL);
            let total = bar.length().map(|total| format!("/{total}")).unwrap_or_default();
            let elapsed = HumanDuration(bar.elapsed());
            anstream::eprintln!("{}{total} {}, {elapsed} elapsed", bar.position(), self.unit);
        }
    }

    /// Hides the bar while `print` runs.
    pub(super) fn suspend<T>(&self, print: impl FnOnce() -> T) -> T {
        self.bar.suspend(print)
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}

/// Counts the virtual seconds of a run.
impl Listener for Progress {
    fn on_second(&mut self, _: &WorldSnapshot<'_>, _: &Expected) {
        self.inc();
    }
}
