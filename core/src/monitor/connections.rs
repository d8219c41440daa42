//! Maintains links to ring neighbours (R1, R24).

use super::Monitor;
use crate::{
    MemberId, Mono,
    limits::BULK,
    links::{Dialer, Outbox},
    membership::Membership,
};
use alloc::{collections::BTreeSet, vec::Vec};

/// The schedule for dialling ring neighbours that have no link.
#[derive(Debug)]
pub(super) struct Schedule {
    next: Mono,
    /// Whether links, neighbours or addresses have changed since `is_missing` was computed.
    is_stale: bool,
    is_missing: bool,
    /// Whether peers can dial this member.
    is_reachable: bool,
    /// The monitored members that have answered a probe, but have no link.
    unlinked: BTreeSet<MemberId>,
}

impl Schedule {
    pub(super) fn new(is_reachable: bool, now: Mono) -> Self {
        Self {
            next: now,
            is_stale: true,
            is_missing: false,
            is_reachable,
            unlinked: BTreeSet::new(),
        }
    }

    pub(super) fn unlinked(&self) -> impl Iterator<Item = &MemberId> {
        self.unlinked.iter()
    }

    /// Stops dialling a member for its pings, because it has a link or is no longer monitored.
    pub(super) fn remove(&mut self, member: &MemberId) {
        self.unlinked.remove(member);
    }
}

impl Monitor {
    /// Marks the dial schedule as stale after the links have changed.
    pub(crate) fn on_links_changed(&mut self) {
        self.schedule.is_stale = true;
    }

    /// Makes the next dial due now, because a dial or a backoff has ended.
    pub(crate) fn on_dial_possible(&mut self, now: Mono) {
        self.schedule.next = now;
    }

    /// Handles a member that has answered a probe. If it is monitored, it is dialled until it has a
    /// link.
    pub(crate) fn request_link(&mut self, member: MemberId, out: &Outbox, now: Mono) {
        let is_missing = self.targets.contains_key(&member) && !out.is_connected(&member);
        if is_missing && self.schedule.unlinked.insert(member) {
            self.schedule.is_stale = true;
            self.schedule.next = now;
        }
    }

    /// Sets whether this member advertises addresses at which peers can dial it.
    pub(crate) fn set_reachable(&mut self, is_reachable: bool) {
        self.schedule.is_reachable = is_reachable;
        self.schedule.is_stale = true;
    }

    /// Returns the next time to dial missing ring neighbours, or `None` if all of them have links.
    pub(crate) fn next_dial(&mut self, out: &Outbox) -> Option<Mono> {
        if self.schedule.is_stale {
            self.schedule.is_stale = false;
            let is_missing = self.missing_links(out).next().is_some();
            self.schedule.is_missing = is_missing;
        }

        debug_assert!(
            self.schedule.is_missing == self.missing_links(out).next().is_some(),
            "links changed without invalidating the dial schedule"
        );
        self.schedule.is_missing.then_some(self.schedule.next)
    }

    /// Returns the members to dial: the successors on the gossip rings or, if this member cannot be
    /// dialled, all neighbours. Any other monitored member is dialled once it has answered a probe.
    fn missing_links(&self, out: &Outbox) -> impl Iterator<Item = &MemberId> {
        let wanted = if self.schedule.is_reachable { &self.successors } else { &self.neighbours };
        wanted.iter().chain(&self.schedule.unlinked).filter(move |id| !out.is_connected(id))
    }

    /// Counts a newly discovered member, because a burst of new members defers the dials.
    pub(crate) fn on_new_member(&mut self, members: &Membership, now: Mono) {
        self.burst.on_new_member(now, members.slow_gossip_time());
    }

    /// Dials the neighbours that have no link (R1). During a burst of new members, dialling is
    /// deferred for up to four gossip times (R9). The reason is that few successors in a partial
    /// view remain successors in the full view, and a handshake costs as much as the records of
    /// eight members.
    pub(crate) fn connect(
        &mut self,
        dialer: &mut Dialer,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        if self.has_new_successors {
            self.has_new_successors = false;
            self.schedule.next = now;
            self.ping_unmeasured(out, now);
        }
        if self.schedule.next > now {
            return;
        }

        let burst_ends = self.burst.ends(members.slow_gossip_time());
        if self.burst.is_bulk(BULK) && burst_ends > now {
            // The slowdown may fall before then.
            self.schedule.next = burst_ends.min(now + members.gossip_time());
            return;
        }
        self.schedule.next = now + members.gossip_time();

        // Start with the ids above the local id. Otherwise, members that start together would all
        // dial the lowest ids first.
        let params = members.params();
        let (above, below): (Vec<MemberId>, Vec<MemberId>) =
            self.missing_links(out).partition(|id| **id > self.me);
        for member in above.into_iter().chain(below) {
            if dialer.is_busy(params, now) {
                break;
            }

            // Two members can be each other's successors on different rings. The lower id then
            // dials first.
            if member < self.me && self.schedule.is_reachable && self.follows(&member, members) {
                dialer.let_peer_dial(member, now + params.stretch(params.gossip_time));
            }
            dialer.maintain(member, members, out, now);
        }
    }

    /// Pings the linked members whose round-trip time is unknown. Until it is measured, they get
    /// the longest timeout and delay.
    fn ping_unmeasured(&mut self, out: &Outbox, now: Mono) {
        let unmeasured =
            self.targets.iter().filter(|(_, target)| !target.is_measured() && target.is_idle());
        let linked: Vec<MemberId> =
            unmeasured.map(|(id, _)| *id).filter(|id| out.is_connected(id)).collect();

        for id in &linked {
            self.update_target(id, |target| target.ping_by(now));
        }
    }

    /// Returns `true` if this member is the successor of `member` on a gossip ring.
    fn follows(&self, member: &MemberId, members: &Membership) -> bool {
        members.ix(member).is_some_and(|ix| self.predecessors.contains(&ix))
    }
}
