//! Links to ring neighbours, and pings of members without a link (R5, R12).

use super::Detector;
use crate::{
    id::MemberId,
    join_burst::JoinBurst,
    limits::{BULK, DIAL_PINGS, DIALS_AHEAD},
    links::{Dialer, Outbox},
    membership::Membership,
    time::Mono,
};
use alloc::vec::Vec;

/// When to dial missing ring neighbours.
#[derive(Debug)]
pub(super) struct Schedule {
    next: Mono,
    /// Whether links, neighbours or addresses changed since `is_missing` was computed.
    is_stale: bool,
    is_missing: bool,
    /// Whether others can dial this member.
    is_reachable: bool,
}

impl Schedule {
    pub(super) fn new(is_reachable: bool, now: Mono) -> Self {
        Self { next: now, is_stale: true, is_missing: false, is_reachable }
    }
}

impl Detector {
    /// Links changed.
    pub(crate) fn on_links_changed(&mut self) {
        self.schedule.is_stale = true;
    }

    /// A dial began or ended: there is room for another one.
    pub(crate) fn on_dial_slot(&mut self, now: Mono) {
        self.schedule.next = now;
    }

    /// Whether this member gives addresses at which others can dial it.
    pub(crate) fn set_reachable(&mut self, is_reachable: bool) {
        self.schedule.is_reachable = is_reachable;
        self.schedule.is_stale = true;
    }

    /// When to dial missing ring neighbours next; `None` if all have links.
    pub(crate) fn next_dial(&mut self, out: &Outbox) -> Option<Mono> {
        if core::mem::take(&mut self.schedule.is_stale) {
            let is_missing = self.missing_links(out).next().is_some();
            self.schedule.is_missing = is_missing;
        }
        debug_assert!(
            self.schedule.is_missing == self.missing_links(out).next().is_some(),
            "links changed unnoticed"
        );
        self.schedule.is_missing.then_some(self.schedule.next)
    }

    /// The members that this one should dial: its successors without a link. If nobody can dial this member, all
    /// neighbours without one.
    fn missing_links(&self, out: &Outbox) -> impl Iterator<Item = &MemberId> {
        let wanted = if self.schedule.is_reachable { &self.successors } else { &self.neighbours };
        wanted.iter().filter(move |id| !out.is_connected(id))
    }

    /// R5: dials the successors that have no link. While many members become known at once, it waits, but for 4Δ at
    /// most (R16): few successors in half a view are successors in the whole one, and a handshake costs as much as the
    /// records of eight members.
    pub(crate) fn connect(
        &mut self,
        dialer: &mut Dialer,
        members: &Membership,
        burst: &JoinBurst,
        out: &mut Outbox,
        now: Mono,
    ) {
        if core::mem::take(&mut self.has_new_successors) {
            self.schedule.next = now;
            self.ping_unmeasured(out, now);
        }
        if self.schedule.next > now {
            return;
        }
        let ends = burst.ends(members.delta());
        if burst.is_bulk(BULK) && ends > now {
            self.schedule.next = ends;
            return;
        }
        self.schedule.next = now + members.delta();
        // Each member starts with the ids above its own. Otherwise all that start together dial the lowest ids first.
        let (mut missing, before): (Vec<MemberId>, Vec<MemberId>) =
            self.missing_links(out).partition(|id| **id > self.me);
        missing.extend(before);
        for member in missing {
            if dialer.queued() >= DIALS_AHEAD {
                break;
            }
            self.dial_neighbour(member, dialer, members, out, now);
        }
    }

    /// Pings the linked members whose round trip is unknown. Until then their pings have the longest timeout.
    fn ping_unmeasured(&mut self, out: &Outbox, now: Mono) {
        let unmeasured =
            self.targets.iter().filter(|(_, target)| target.round_trip.count == 0 && target.misses == 0);
        let linked: Vec<MemberId> = unmeasured.map(|(id, _)| *id).filter(|id| out.is_connected(id)).collect();
        linked.iter().for_each(|id| self.change(id, |target| target.next = target.next.min(now)));
    }

    /// R5: if two members follow each other on some rings, both want the link. The one with the lower id dials first.
    /// The other one dials after Δ, if there is no link by then.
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
        if is_new && member < self.me && self.schedule.is_reachable && self.follows(&member, members) {
            dialer.let_peer_dial(member, now + members.delta());
        }
        dialer.dial(member, members, out, now)
    }

    /// Whether this member is the next live one after `member` on some ring.
    fn follows(&self, member: &MemberId, members: &Membership) -> bool {
        members.ix(member).is_some_and(|ix| self.predecessors.contains(&ix))
    }

    /// R5: a ping is due, but there is no link, so a dial takes its place. If it fails or takes too long, that is a
    /// miss. If it is withheld (R12) or waits for its turn, it is none, unless the last dial failed just now: otherwise
    /// a crashed member would stay live for longer if somebody else answers at its address. After a new note, only
    /// dials count that began later.
    pub(crate) fn dial_in_place_of_ping(
        &mut self,
        member: MemberId,
        dialer: &mut Dialer,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        mark!(R5DialMiss);
        let timeout = members.params().ping_timeout;
        planted!(NoLinkNoMiss => {
            dialer.dial(member, members, out, now);
            return self.on_withheld(&member, now + timeout);
        });
        if let Some(begun) = dialer.running_since(&member) {
            let left = (begun + timeout * DIAL_PINGS).since(now);
            self.on_sent(&member, true, now, left.max(timeout));
        } else if dialer.has_just_failed(&member, now) {
            self.on_sent(&member, true, now, timeout);
        } else if dialer.is_queued(&member) || self.dial_neighbour(member, dialer, members, out, now) {
            // Its timeout starts when the dial begins.
            self.on_withheld(&member, now + members.delta());
        } else if members.by_id(&member).is_some_and(|peer| peer.note.addrs().is_empty()) {
            // A member without an address must dial, otherwise it would never miss a ping. It gets as much time as
            // other dials.
            let pings = if self.is_silent(&member) { 1 } else { DIAL_PINGS };
            self.on_sent(&member, true, now, timeout * pings);
        } else {
            mark!(R12Withheld);
            let again = dialer.next(&member).unwrap_or_else(|| now + members.delta()).max(now + timeout);
            self.on_withheld(&member, again);
        }
    }

    /// R5: a requested dial begins. The time that it waited for its turn says nothing about the member.
    pub(crate) fn on_dialing(
        &mut self,
        member: &MemberId,
        dialer: &mut Dialer,
        members: &Membership,
        now: Mono,
    ) {
        if dialer.started(member, now) {
            self.schedule.next = now;
            self.on_sent(member, true, now, members.params().ping_timeout * DIAL_PINGS);
        }
    }
}
