//! Maintains links to ring neighbours, and probes members that have no link (R5, R12).

use super::Detector;
use crate::{
    MemberId, Mono,
    detector::join_burst::JoinBurst,
    limits::{BULK, DIALS_AHEAD},
    links::{Dialer, Outbox},
    membership::Membership,
};
use alloc::vec::Vec;

/// The schedule for dialling ring neighbours that have no link.
#[derive(Debug)]
pub(super) struct Schedule {
    next: Mono,
    /// Whether links, neighbours or addresses have changed since `is_missing` was computed.
    is_stale: bool,
    is_missing: bool,
    /// Whether peers can dial this member.
    is_reachable: bool,
}

impl Schedule {
    pub(super) fn new(is_reachable: bool, now: Mono) -> Self {
        Self { next: now, is_stale: true, is_missing: false, is_reachable }
    }
}

impl Detector {
    /// Marks the dial schedule as stale after the links have changed.
    pub(crate) fn on_links_changed(&mut self) {
        self.schedule.is_stale = true;
    }

    /// Makes the next dial due now, because a dial has started or finished and freed a slot.
    pub(crate) fn on_dial_slot(&mut self, now: Mono) {
        self.schedule.next = now;
    }

    /// Stops waiting for the dial backoff of a member, which may be dialled again at `at`.
    pub(crate) fn on_dial_allowed(&mut self, member: &MemberId, at: Mono) {
        self.update_target(member, |target| {
            if target.rate_limited.is_some() {
                target.next = target.next.min(at);
            }
        });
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
    /// dialled, all neighbours. Any other monitored member is dialled when its first ping is due.
    fn missing_links(&self, out: &Outbox) -> impl Iterator<Item = &MemberId> {
        let wanted = if self.schedule.is_reachable { &self.successors } else { &self.neighbours };
        wanted.iter().filter(move |id| !out.is_connected(id))
    }

    /// Dials the successors that have no link (R5). During a burst of new members, dialling is
    /// deferred for up to 4Δ (R16): few successors in a partial view remain successors in the full
    /// view, and a handshake costs as much as the records of eight members.
    pub(crate) fn connect(
        &mut self,
        dialer: &mut Dialer,
        members: &Membership,
        burst: &JoinBurst,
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

        let burst_ends = burst.ends(members.slow_delta());
        if burst.is_bulk(BULK) && burst_ends > now {
            // The slowdown may fall before then.
            self.schedule.next = burst_ends.min(now + members.delta());
            return;
        }
        self.schedule.next = now + members.delta();

        // Start with the ids above the local id. Otherwise, members that start together would all
        // dial the lowest ids first.
        let (above, below): (Vec<MemberId>, Vec<MemberId>) =
            self.missing_links(out).partition(|id| **id > self.me);
        for member in above.into_iter().chain(below) {
            if dialer.queued() >= DIALS_AHEAD {
                break;
            }
            self.dial_neighbour(member, dialer, members, out, now);
        }
    }

    /// Pings the linked members whose round-trip time is unknown. Until it is measured, their pings
    /// use the maximum timeout.
    fn ping_unmeasured(&mut self, out: &Outbox, now: Mono) {
        let unmeasured = self
            .targets
            .iter()
            .filter(|(_, target)| target.round_trip.count == 0 && target.misses == 0);
        let linked: Vec<MemberId> =
            unmeasured.map(|(id, _)| *id).filter(|id| out.is_connected(id)).collect();

        for id in &linked {
            self.update_target(id, |target| target.next = target.next.min(now));
        }
    }

    /// Dials a neighbour (R5). If two members are each other's successors on different rings, both
    /// need the link. The member with the lower id dials first, and the other dials after Δ if
    /// there is still no link.
    fn dial_neighbour(
        &self,
        member: MemberId,
        dialer: &mut Dialer,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) -> bool {
        if dialer.queued() >= DIALS_AHEAD {
            return false;
        }

        let is_new = dialer.next(&member).is_none();
        let peer_dials_first =
            member < self.me && self.schedule.is_reachable && self.follows(&member, members);
        if is_new && peer_dials_first {
            dialer.let_peer_dial(member, now + members.params().stretch(members.delta()));
        }

        dialer.dial(member, members, out, now)
    }

    /// Returns `true` if this member is the successor of `member` on a gossip ring.
    fn follows(&self, member: &MemberId, members: &Membership) -> bool {
        members.ix(member).is_some_and(|ix| self.predecessors.contains(&ix))
    }

    /// Dials a member that is due for a ping but has no link (R5). A dial that fails or times out
    /// counts as a miss. A rate-limited (R12) or queued dial does not, unless the previous dial has
    /// just failed; otherwise a crashed member would stay live for longer if another process
    /// responded at its address. Dials started before the member's latest note do not count.
    ///
    /// Returns `true` if the member must be accused, because the rate limit would otherwise delay
    /// the accusation beyond the detection bound.
    pub(crate) fn dial_in_place_of_ping(
        &mut self,
        member: MemberId,
        dialer: &mut Dialer,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) -> bool {
        mark!(R5DialMiss);
        let params = members.params();
        let timeout = params.stretch(params.ping_timeout);
        planted!(NoLinkNoMiss => dialer.dial(member, members, out, now));
        planted!(NoLinkNoMiss => self.on_withheld(&member, now + timeout));
        planted!(NoLinkNoMiss => return false);

        if let Some(started) = dialer.running_since(&member) {
            self.await_dial(&member, started, params, now);
            return false;
        }
        if dialer.has_just_failed(&member, now) {
            self.on_sent(&member, now, timeout);
            return false;
        }

        let is_requested =
            dialer.is_queued(&member) || self.dial_neighbour(member, dialer, members, out, now);
        if is_requested {
            // The timeout starts when the dial does.
            self.on_withheld(&member, now + members.delta());
            return false;
        }

        // A member without an address has to dial in, and would otherwise never miss a ping. Allow
        // it as much time as any other dial.
        if members.by_id(&member).is_some_and(|peer| peer.note.addrs().is_empty()) {
            if self.is_silent(&member) {
                self.on_sent(&member, now, timeout);
            } else {
                self.await_dial(&member, now, params, now);
            }
            return false;
        }

        self.postpone_dial(member, dialer, members, now)
    }

    /// Schedules another attempt at a dial that is not allowed yet (R12). Returns `true` if the
    /// member must be accused without it.
    fn postpone_dial(
        &mut self,
        member: MemberId,
        dialer: &Dialer,
        members: &Membership,
        now: Mono,
    ) -> bool {
        mark!(R12Withheld);
        let params = members.params();
        let Some(target) = self.targets.get_mut(&member) else { return false };

        // A dial from before the latest note also prevents another, for as long as it runs.
        let was_tried = !target.missed.is_empty() || target.round_trip.count > 0;
        let is_limited =
            dialer.is_backing_off(&member, now) || (was_tried && dialer.queued() < DIALS_AHEAD);
        if is_limited {
            target.rate_limited = Some(now);
        }

        // The accusation becomes due sooner if the slowdown falls, so a slow monitor checks again
        // after Δ.
        let due = target.accuse_by(params);
        let is_final = due > now && params.slowdown == 1;
        let check_at = if is_final { due } else { now + members.delta() };

        let allowed_at = dialer.next(&member).unwrap_or_else(|| now + members.delta());
        let timeout = params.stretch(params.ping_timeout);
        let retry_at = allowed_at.min(check_at).max(now + timeout);
        self.on_withheld(&member, retry_at);

        due <= now && is_limited
    }

    /// Handles the start of a requested dial (R5). Time spent in the dial queue is not held against
    /// the member.
    pub(crate) fn on_dialing(
        &mut self,
        member: &MemberId,
        dialer: &mut Dialer,
        members: &Membership,
        now: Mono,
    ) {
        if dialer.started(member, now) {
            self.schedule.next = now;
            self.await_dial(member, now, members.params(), now);
        }
    }
}
