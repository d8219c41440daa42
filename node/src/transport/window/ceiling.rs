//! The round trip that a link must not cause to be exceeded. Times are in seconds.
//!
//! It is twice the preset's max round-trip time, because pings miss beyond that. But if several
//! cuts in a row do not get below it, the delay is *foreign*: that of the route, or of other
//! traffic. The link then raises its ceiling until the wall clock's next minute begins. All links
//! thus repeat the test together, and none takes another's queue for the route. Only a delay that
//! the link has always had, even when it was idle, is not tested again.

use super::delay::Delay;
use ifrit_core::Wall;

/// Cuts in a row after which a delay is foreign. They leave at most a sixteenth of the window.
const CUTS: u8 = 4;

#[derive(Clone, Copy, Debug)]
pub(super) struct Ceiling {
    pub(super) normal: f64,
    /// A foreign round trip, and the minute in which it was found.
    foreign: Option<(f64, u64)>,
    /// The number of cuts in a row.
    cuts: u8,
}

pub(super) enum Verdict {
    Below,
    /// The window must be cut by `factor`.
    Above {
        factor: f64,
        is_first: bool,
    },
    /// The cuts have not helped, and must be undone.
    Foreign,
}

impl Ceiling {
    pub(super) fn new(max_round_trip: f64) -> Self {
        Self { normal: 2.0 * max_round_trip, foreign: None, cuts: 0 }
    }

    /// Returns the factor of the cut that would bring the round trip to half of the ceiling, if it is
    /// above the ceiling.
    pub(super) fn factor(&self, delay: &Delay, now: Wall) -> Option<f64> {
        let foreign = self.foreign.filter(|&(round_trip, found_in)| {
            found_in == minute(now) || !delay.shows_queue(round_trip)
        });
        let ceiling = foreign.map_or(self.normal, |(round_trip, _)| 2.0 * round_trip);
        (delay.sustained() > ceiling).then(|| ceiling / 2.0 / delay.sustained())
    }

    /// Abandons the test, because the link has become idle.
    pub(super) fn on_idle(&mut self) {
        self.cuts = 0;
    }

    /// Judges the round trip of a packet that was sent after the last cut.
    pub(super) fn judge(&mut self, delay: &Delay, now: Wall) -> Verdict {
        let cuts = std::mem::take(&mut self.cuts);
        let Some(factor) = self.factor(delay, now) else { return Verdict::Below };

        if cuts < CUTS {
            self.cuts = cuts + 1;
            return Verdict::Above { factor, is_first: cuts == 0 };
        }
        self.foreign = Some((delay.sustained(), minute(now)));
        Verdict::Foreign
    }
}

fn minute(now: Wall) -> u64 {
    now.as_unix_millis() / 60_000
}
