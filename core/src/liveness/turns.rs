//! Stretches periodic work by skipping turns (R25).

use crate::{limits::DETECTION_SLOWDOWN_MAX, params::Params};

/// Selects one in every `slowdown` turns of a periodic timer. A longer period would save as much
/// work, but would outlast the slowdown.
#[derive(Debug, Default)]
pub(super) struct Turns {
    to_skip: u32,
}

impl Turns {
    /// Counts a turn. Returns `false` if it is skipped.
    pub(super) fn take(&mut self, params: &Params) -> bool {
        let gap = params.slowdown.min(DETECTION_SLOWDOWN_MAX) - 1;
        let to_skip = self.to_skip.min(gap);

        self.to_skip = to_skip.checked_sub(1).unwrap_or(gap);
        to_skip == 0
    }
}
