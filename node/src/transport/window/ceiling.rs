//! The round trip that a link must not cause to be exceeded. Times are in seconds.
//!
//! It is twice the preset's max round-trip time, because pings miss beyond that. But if several
//! cuts in a row do not get below it, the delay is *foreign*: that of the route, or of other
//! traffic. The link then raises its ceiling until that delay ends, or the wall clock's next minute
//! begins. All links thus repeat the test together, and none takes another's queue for the route.
//! Only a delay that the link has always had, even when it was idle, is not tested again.

use super::delay::Delay;
use ifrit_core::Wall;

/// Cuts in a row after which a delay is foreign. They leave about a sixteenth of the window.
const CUTS: u8 = 4;
/// The same for a queue on a slow path, or one that a narrow window has met. The windows cannot fall
/// far below what such a path carries, so even their own queue takes seconds to drain.
const SLOW_CUTS: u8 = 10;
/// Part of the ceiling below which a foreign delay has ended. TCP's sawtooth mostly stays above it.
const ENDED: f64 = 0.75;
/// Part of the ceiling that a cut aims at.
const TARGET: f64 = 0.5;
/// The same for the first cut of a narrow window.
const NARROW_TARGET: f64 = 0.9;

#[derive(Clone, Copy, Debug)]
pub(super) struct Ceiling {
    pub(super) normal: f64,
    /// A foreign round trip, and the minute in which it was found.
    foreign: Option<(f64, u64)>,
    /// The number of cuts in a row.
    cuts: u8,
    /// The number after which the delay is foreign.
    cuts_max: u8,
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
        Self { normal: 2.0 * max_round_trip, foreign: None, cuts: 0, cuts_max: CUTS }
    }

    /// Returns the factor of the cut that would bring the round trip to its target, if it is above
    /// the ceiling.
    pub(super) fn factor(&self, delay: &Delay, is_narrow: bool, now: Wall) -> Option<f64> {
        let foreign = self.foreign.filter(|&(round_trip, found_in)| {
            found_in == minute(now) || !delay.shows_queue(round_trip)
        });
        let ceiling = foreign.map_or(self.normal, |(round_trip, _)| 2.0 * round_trip);
        let target = if is_narrow && self.cuts == 0 { NARROW_TARGET } else { TARGET };
        (delay.sustained() > ceiling).then(|| ceiling * target / delay.sustained())
    }

    /// Abandons the test, because the link has become idle.
    pub(super) fn on_idle(&mut self) {
        self.cuts = 0;
    }

    /// Judges the round trip of a packet that was sent after the last cut.
    pub(super) fn judge(&mut self, delay: &Delay, is_narrow: bool, now: Wall) -> Verdict {
        self.foreign.take_if(|_| delay.sustained() < self.normal * ENDED);

        let factor = self.factor(delay, is_narrow, now);
        let cuts = std::mem::take(&mut self.cuts);
        let Some(factor) = factor else { return Verdict::Below };

        if cuts == 0 {
            let drains_slowly = delay.is_long() && (is_narrow || !delay.is_fast());
            self.cuts_max = if drains_slowly { SLOW_CUTS } else { CUTS };
        }
        if cuts < self.cuts_max {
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
