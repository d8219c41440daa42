//! Detects an event loop that withholds `Wake`, the time or `LinkUp`. Such a member looks healthy,
//! but detects no crash, or ignores some of its peers.
//!
//! A host that is suspended or starved shows the same symptoms, but only for a few inputs. The time
//! between two inputs therefore counts for at most [`STEP_MAX`].

use crate::{MemberId, Now, api::input::Input, limits::REPORT_TIMEOUT};
use core::time::Duration;

/// With this, a report needs at least 30 consecutive inputs that show the mistake.
const STEP_MAX: Duration = Duration::from_millis(500);
/// The monotonic clock counts as stopped if it runs this many times slower than the wall clock.
/// NTP changes the rate of a clock by less than a tenth.
const STOPPED_RATIO: u32 = 10;

/// Measures for how long other inputs have overtaken a `Wake` that is due.
#[derive(Debug, Default)]
pub(super) struct WakeWatchdog {
    overdue: Duration,
}

impl WakeWatchdog {
    /// Handles an input that follows the previous one after `step`. Returns `true` if `Wake` is
    /// long overdue.
    pub(super) fn on_input(&mut self, overtakes_wake: bool, step: Duration, slowdown: u32) -> bool {
        self.overdue =
            if overtakes_wake { self.overdue + step.min(STEP_MAX) } else { Duration::ZERO };
        self.overdue >= REPORT_TIMEOUT * slowdown
    }
}

/// Compares the progress of the two clocks.
#[derive(Debug, Default)]
pub struct ClockWatchdog {
    mono: Duration,
    wall: Duration,
}

impl ClockWatchdog {
    /// Handles a reading of the clocks. Returns `true` if the monotonic clock has stopped.
    pub fn on_time(&mut self, previous: Now, now: Now) -> bool {
        self.mono += now.mono.since(previous.mono);
        self.wall += now.wall.since(previous.wall).min(STEP_MAX);

        if self.mono >= REPORT_TIMEOUT / STOPPED_RATIO || now.wall < previous.wall {
            *self = Self::default();
        }
        self.wall >= REPORT_TIMEOUT
    }
}

/// Remembers which peers have ever had a link. A correct loop may still deliver frames of a closed
/// one.
///
/// Peers share the bits of a fixed-size set, which can hide a mistake but never invents one.
#[derive(Debug, Default)]
pub(super) struct LinkWatchdog {
    linked: u128,
}

impl LinkWatchdog {
    /// Returns `true` if `input` is a frame from a peer that has never had a link.
    pub(super) fn on_input(&mut self, input: &Input<'_>) -> bool {
        let bit = |member: &MemberId| 1 << (member.0[0] % 128);

        if let Input::LinkUp { member, .. } = input {
            self.linked |= bit(member);
        }
        matches!(input, Input::Frame { from, .. } if self.linked & bit(from) == 0)
    }
}
