//! The members' own transfers do not fill a link's queue: unless a fault is still settling, no
//! queue holds more than [`QUEUE_MAX_ROUND_TRIPS`] for most of [`WINDOW`] seconds.

use super::{Findings, Invariant, Premise, premises::DRAINED};
use crate::world::snapshot::WorldSnapshot;
use std::collections::VecDeque;

/// The limit on a queue's delay, in max round-trip times. The congestion window aims to keep whole
/// round trips below two.
const QUEUE_MAX_ROUND_TRIPS: u32 = 2;
/// Number of seconds that are judged together. Transfers that start at once may briefly exceed the
/// limit.
const WINDOW: usize = 10;

#[derive(Debug, Default)]
pub(super) struct ShortQueues {
    /// Whether some queue exceeded the limit, for each of the last seconds.
    samples: VecDeque<bool>,
    has_measured: bool,
    has_reported: bool,
}

impl Invariant for ShortQueues {
    fn premises(&self) -> &'static [Premise] {
        &[DRAINED]
    }

    fn is_relevant(&self, snapshot: &WorldSnapshot<'_>) -> bool {
        snapshot.world.net.limited_links(snapshot.world.len()).next().is_some()
    }

    fn lacked(&self, _: &WorldSnapshot<'_>) -> Option<&'static str> {
        (!self.has_measured).then_some("ten seconds in which no fault is still settling")
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        let now = snapshot.now();
        if !snapshot.meets(&[DRAINED]) {
            return self.samples.clear();
        }

        let links = snapshot.world.net.limited_links(snapshot.world.len());
        let Some(delay) = links.map(|link| link.busy_until.since(now)).max() else { return };
        let limit = snapshot.params.max_round_trip * QUEUE_MAX_ROUND_TRIPS;

        self.samples.push_front(delay > limit);
        self.samples.truncate(WINDOW);
        self.has_measured |= self.samples.len() == WINDOW;

        let long = self.samples.iter().filter(|is_long| **is_long).count();
        if long > WINDOW * 3 / 4 && !std::mem::replace(&mut self.has_reported, true) {
            let detail = format!(
                "the members have kept a link's queue above {limit:?} for {long} of {WINDOW} s; \
                 it holds {delay:.1?}"
            );
            findings.violation(None, detail);
        }
    }
}
