//! Announces changed records to a subset of the neighbours, which request the records that they
//! lack (R7).

use super::frames::{announced_len, summary};
use crate::{
    MemberId, Mono,
    api::input::Lane,
    limits::{ANNOUNCE_MAX, BULK},
    links::Outbox,
    membership::Membership,
    wire::{Frame, Summary},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::time::Duration;

#[derive(Debug, Default)]
pub(crate) struct Announcements {
    /// Members whose records have changed, each with the peer that sent the change.
    changed: BTreeMap<MemberId, Option<MemberId>>,
    /// Earliest time for the next announcement, so that changes are batched.
    next: Mono,
    /// Earliest time for the next announcement if no change is urgent.
    next_batch: Mono,
    is_urgent: bool,
    /// Deferred announcements for members accused on additional rings, so that all accusations
    /// against a member are announced together.
    later: BTreeSet<(Mono, MemberId)>,
    /// The members in `later`.
    scheduled: BTreeSet<MemberId>,
}

/// A changed member, ready to be announced.
struct Update {
    /// The peer that sent the change.
    from: Option<MemberId>,
    summary: Summary,
    /// Estimated size of the records that a peer will request.
    len: usize,
}

impl Announcements {
    /// Schedules a prompt announcement of a member's changed records, excluding the peer `from`
    /// that sent them.
    pub(crate) fn add(&mut self, id: MemberId, from: Option<MemberId>) {
        self.changed.insert(id, from);
        self.is_urgent = true;
    }

    /// Announces a member's records together with the next change, or within an eighth of the
    /// gossip time.
    pub(crate) fn add_to_batch(&mut self, id: MemberId) {
        self.changed.insert(id, None);
    }

    /// Announces a member's records after one gossip time. The time is rounded up to a multiple of
    /// half the gossip time, so that such announcements are batched. Otherwise, when many members
    /// crash together, each would need separate announcements.
    pub(crate) fn add_later(&mut self, id: MemberId, gossip_time: Duration, now: Mono) {
        if self.scheduled.insert(id) {
            let step = (gossip_time / 2).as_nanos().max(1) as u64;
            let at = Mono((now + gossip_time).0.div_ceil(step).saturating_mul(step));
            self.later.insert((at, id));
        }
    }

    /// Schedules the announcement of a received accusation, before it is stored.
    ///
    /// The first accusation is pushed (R7). Later ones were already delayed by their accusers.
    /// Delaying them by the gossip time at every hop would leave views inconsistent for seconds,
    /// and syncs would deliver them at several times the cost.
    pub(crate) fn on_accusation(&mut self, accused: MemberId, members: &Membership, now: Mono) {
        if members.ix(&accused).is_some_and(|ix| members.is_suspected(ix)) {
            self.add_to_batch(accused);
        } else {
            self.add_later(accused, members.gossip_time(), now);
        }
    }

    /// Queues the deferred announcements that are due, unless a newer note has invalidated the
    /// accusations.
    pub(crate) fn poll(&mut self, members: &Membership, now: Mono) {
        while let Some(&(at, id)) = self.later.first()
            && at <= now
        {
            self.later.remove(&(at, id));
            self.scheduled.remove(&id);
            if members.ix(&id).is_some_and(|ix| members.suspicion(ix).is_some()) {
                mark!(R7Later);
                self.add_to_batch(id);
            }
        }
    }

    /// See [`Dissemination::assert_invariants`](super::Dissemination::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert!(
            self.later.len() == self.scheduled.len()
                && self.later.iter().all(|(_, id)| self.scheduled.contains(id)),
            "the scheduled members disagree with the deferred announcements"
        );
    }

    pub(crate) fn is_due(&self, now: Mono) -> bool {
        self.due().is_some_and(|at| at <= now)
    }

    fn due(&self) -> Option<Mono> {
        if self.changed.is_empty() {
            return None;
        }
        Some(if self.is_urgent { self.next } else { self.next_batch })
    }

    /// Sends the announcements, and starts a pause during which further changes are collected.
    ///
    /// The pause is one hop time after a single change, a sixteenth of the gossip time after
    /// several changes, and an eighth after many. An isolated change is thus announced immediately,
    /// while changes during cluster startup are announced in batches of hundreds.
    pub(crate) fn send(
        &mut self,
        to: Vec<MemberId>,
        members: &Membership,
        out: &mut Outbox,
        now: Mono,
    ) {
        let changed = core::mem::take(&mut self.changed);

        let params = members.params();
        let pause = match changed.len() {
            1 => params.batch_window,
            few if few < BULK => (params.gossip_time / 16).max(params.batch_window),
            _ => params.gossip_time / 8,
        };
        self.next = now + pause * params.slowdown;
        self.next_batch = now + members.slow_gossip_time() / 8;
        self.is_urgent = false;

        let mut updates = Vec::new();
        for (id, from) in changed {
            let Some(ix) = members.ix(&id) else { continue };
            let len = announced_len(members, ix, now);
            updates.push(Update { from, summary: summary(members, ix), len });
        }

        for peer in to {
            let for_peer = updates.iter().filter(|update| update.from != Some(peer));
            // A peer may fetch what was announced to it, whatever else it has used (R8).
            out.quota().offer(peer, for_peer.clone().map(|update| update.len).sum(), now);

            let summaries: Vec<Summary> = for_peer.map(|update| update.summary).collect();
            for chunk in summaries.chunks(ANNOUNCE_MAX) {
                out.send(peer, Lane::Records, Frame::Announce(chunk.to_vec()).encode());
            }
        }
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        let later = self.later.first().map(|(at, _)| *at);
        later.into_iter().chain(self.due()).min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, accuse, before, cluster, id, now, world};

    #[test]
    fn r7_changes_after_announcement_are_batched() {
        let members = world(&cluster(RINGS));
        let mut announcements = Announcements::default();
        let at = now(1_000).mono;

        announcements.add(id(1), None);
        assert!(announcements.is_due(at), "a single change should be announced immediately");

        announcements.send(Vec::new(), &members, &mut Outbox::default(), at);
        announcements.add(id(2), None);
        assert!(
            !announcements.is_due(at) && announcements.is_due(at + members.params().batch_window)
        );
    }

    #[test]
    fn r7_extra_accusations_are_announced_later_unless_rebutted() {
        let cluster = cluster(RINGS);
        let mut members = world(&cluster);
        let near = before(&members, 0, 0)[0];
        members.accuse(accuse(&cluster, near, 0, 0, 1), now(1).mono);

        let mut announcements = Announcements::default();
        let at = now(1).mono;
        let gossip_time = members.gossip_time();
        for accused in [0, 1] {
            announcements.add_later(id(accused), gossip_time, at);
        }

        announcements.poll(&members, at + gossip_time / 2);
        assert!(announcements.changed.is_empty());

        announcements.poll(&members, at + gossip_time * 2);
        assert_eq!(announcements.changed.into_keys().collect::<Vec<_>>(), [id(0)]);
    }
}
