//! Recent signs that a partition is healing (R6).

use crate::Mono;
use core::time::Duration;

#[derive(Clone, Debug, Default)]
pub(crate) struct Healing {
    /// Time at which a skippable member last signed a note, and the earliest time at which any
    /// recently returned member became skippable.
    returned: Option<(Mono, Mono)>,
}

impl Healing {
    /// Records that a member that had been skippable since `since` has signed a new note (R6).
    pub(super) fn on_returned(&mut self, since: Mono, span: Duration, now: Mono) {
        self.returned = Some((
            now,
            self.recently_returned(span, now).map_or(since, |earlier| earlier.min(since)),
        ));
    }

    /// Returns the earliest time at which any recently returned member became skippable.
    pub(super) fn recently_returned(&self, span: Duration, now: Mono) -> Option<Mono> {
        self.returned.filter(|(at, _)| now.since(*at) <= span).map(|(_, since)| since)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r6_earliest_recent_return_counts() {
        let (mut healing, span) = (Healing::default(), Duration::from_nanos(10));
        healing.on_returned(Mono(1), span, Mono(20));
        healing.on_returned(Mono(5), span, Mono(30));
        assert_eq!(healing.recently_returned(span, Mono(40)), Some(Mono(1)));
        assert_eq!(healing.recently_returned(span, Mono(41)), None);
    }
}
