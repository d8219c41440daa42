//! Keep-alives, which find out whether a link still works (R35).
//!
//! A transport may never notice that a link is dead, for example because a firewall has forgotten
//! the connection. A *keep-alive* pings the peer, and passes as soon as anything arrives on the
//! link. After the first ping, it follows the schedule of a liveness check (R11), so it tolerates
//! the same pauses, packet loss, delay and slowdown.

use super::schedule::{Schedule, Step};
use crate::{MemberId, Mono, membership::Membership, params::Params};
use alloc::{collections::BTreeMap, vec::Vec};

/// The keep-alives that are in progress.
#[derive(Debug, Default)]
pub(crate) struct KeepAlives {
    schedules: BTreeMap<MemberId, Schedule>,
}

/// The work that is due.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct DueKeepAlives {
    pub(crate) to_ping: Vec<MemberId>,
    pub(crate) failed: Vec<MemberId>,
}

impl KeepAlives {
    /// Starts a keep-alive, unless the link already has one. If this returns `true`, the caller
    /// must send the first ping.
    pub(crate) fn start(&mut self, peer: MemberId, params: &Params, now: Mono) -> bool {
        if self.schedules.contains_key(&peer) {
            return false;
        }

        // One ping nearly always suffices, so the trains of further pings start only after its
        // timeout.
        let first_train = now + params.max_round_trip * params.slowdown;
        self.schedules.insert(peer, Schedule::new(first_train));
        true
    }

    /// Ends the keep-alive of a link that has delivered something, or has closed.
    pub(crate) fn end(&mut self, peer: &MemberId) {
        self.schedules.remove(peer);
    }

    pub(crate) fn poll(&mut self, members: &Membership, now: Mono) -> DueKeepAlives {
        let mut due = DueKeepAlives::default();
        self.schedules.retain(|peer, schedule| {
            let step = schedule.poll(members.params(), members.path_delay(peer, now), now);
            match step {
                Some(Step::Send) => due.to_ping.push(*peer),
                Some(Step::Failed) => due.failed.push(*peer),
                None => {}
            }
            step != Some(Step::Failed)
        });
        due
    }

    pub(super) fn peers(&self) -> impl Iterator<Item = &MemberId> {
        self.schedules.keys()
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        self.schedules.values().map(Schedule::next).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        limits::TRAIN_ROUNDS,
        membership::fixture::{RINGS, cluster, id},
    };

    #[test]
    fn r35_keep_alive_fails_only_after_two_trains_and_the_patience() {
        let members = Membership::new(&cluster(RINGS), Mono(0));
        let params = *members.params();
        let mut keep_alives = KeepAlives::default();
        assert!(keep_alives.start(id(1), &params, Mono(0)));
        assert!(!keep_alives.start(id(1), &params, Mono(0)), "one keep-alive per link");

        let mut pings = 0;
        let failed_at = loop {
            let now = keep_alives.next().unwrap();
            let due = keep_alives.poll(&members, now);
            pings += due.to_ping.len();
            if due.failed == [id(1)] {
                break now;
            }
        };

        assert_eq!(pings, 2 * TRAIN_ROUNDS);
        assert!(failed_at > Mono(0) + params.patience + params.max_round_trip);
        assert_eq!(keep_alives.next(), None);
    }
}
