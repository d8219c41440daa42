//! Selects the peers to which a full record is pushed (R7).

use super::{announcements::Announcements, frames};
use crate::{
    MemberId, Mono, Now, Rng,
    api::input::Lane,
    crypto::Hash,
    limits::{PAGE, RING_SEARCH_MAX},
    links::{Outbox, Purpose},
    membership::{Ix, Membership},
    monitor::Monitor,
    records::accusation::Accusation,
};
use alloc::vec::Vec;

/// Pushes records to a subset of the peers.
#[derive(Debug)]
pub(crate) struct Push<'a> {
    pub(crate) me: MemberId,
    pub(crate) members: &'a Membership,
    pub(crate) monitor: &'a Monitor,
    pub(crate) out: &'a mut Outbox,
    pub(crate) rng: &'a mut Rng,
    pub(crate) announcements: &'a mut Announcements,
}

impl Push<'_> {
    /// Disseminates a member's stored note. Urgent notes are pushed in full, and the others are
    /// announced. A member that is joining passes on only recent notes, because the other members
    /// already have the older notes.
    pub(crate) fn spread_note(
        &mut self,
        ix: Ix,
        is_urgent: bool,
        from: Option<MemberId>,
        has_joined: bool,
        now: Now,
    ) {
        let note = &self.members.peer(ix).note;
        if !has_joined && !frames::is_recent(note, now.wall) {
            return;
        }

        if !is_urgent || frames::has_new_renewal(self.members, ix, now.mono) {
            self.announcements.add(note.id(), from);
        }
        if is_urgent {
            self.note(ix, from, now.mono);
        }
    }

    /// Disseminates an accusation. If the accused signs notes frequently, the accusation is
    /// announced rather than pushed; otherwise a few Byzantine members that constantly sign notes
    /// could make every member push.
    pub(crate) fn spread_accusation(
        &mut self,
        accusation: &Accusation,
        is_frequent: bool,
        now: Mono,
    ) {
        if is_frequent {
            self.announcements.add(accusation.accused, None);
        } else {
            self.accusation(accusation, now);
        }
        self.announcements.add_later(accusation.accused, self.members.gossip_time(), now);
    }

    /// Sends an accusation that the local member has signed directly to the accused, even if
    /// another member's accusation is being pushed. A skippable member is told only when it
    /// responds again.
    pub(crate) fn on_accusation_signed(&mut self, accused: Ix, accusation: &Accusation, now: Mono) {
        if !self.members.is_skippable(accused) {
            self.send_to_accused(accusation, now);
        }
        self.announcements.add_later(accusation.accused, self.members.gossip_time(), now);
    }

    /// Sends a stored will to its owner, which must rebut the will if it is still alive (R21).
    pub(crate) fn send_will_to_owner(&mut self, owner: Ix, now: Mono) {
        let frame = frames::note(self.members, owner, now);
        self.out.send(self.members.id(owner), Lane::Urgent, frame);
    }

    /// Sends the local member's note to all connected peers, because it changes whether they may
    /// send it work.
    pub(crate) fn send_own_note_to_all(&mut self, me: Ix, now: Mono) {
        let frame = frames::note(self.members, me, now);
        for peer in Vec::from_iter(self.out.peers().copied()) {
            self.out.send(peer, Lane::Urgent, frame.clone());
        }
    }

    fn note(&mut self, ix: Ix, from: Option<MemberId>, now: Mono) {
        let frame = frames::pushed_note(self.members, ix, now);
        for peer in self.targets(self.members.peer(ix).note.hash(), from) {
            self.out.send(peer, Lane::Urgent, frame.clone());
        }
    }

    /// Pushes an accusation together with the records it depends on.
    fn accusation(&mut self, accusation: &Accusation, now: Mono) {
        let frame = frames::accusation(self.members, accusation, false, now);
        let mut to = self.targets(accusation.hash(), None);

        // The accused must hear of the accusation to rebut it (R4). The accuser may have no link to
        // it, so some of the members that have such a link forward the accusation.
        let accused = accusation.accused;
        if self.out.is_connected(&accused) && !to.contains(&accused) {
            let chance = self.rng.below(self.monitor.neighbours().len().max(1) as u64);
            let fan_out = self.members.params().fan_out as u64;
            if chance < 2 * fan_out {
                to.push(accused);
            }
        }

        for peer in to {
            self.out.send(peer, Lane::Urgent, frame.clone());
        }
    }

    /// Sends an accusation to the accused. Certificates that the accused may lack make up most of
    /// the frame and count against its quota (R8). The accusation itself is never withheld, since
    /// R24 limits it to one per note of the accused.
    fn send_to_accused(&mut self, accusation: &Accusation, now: Mono) {
        let to = accusation.accused;
        let has_quota = self.out.quota().remaining(&to, Purpose::NewSync, now) > PAGE as u64;
        let frame = frames::accusation(self.members, accusation, has_quota, now);

        if has_quota && self.out.is_connected(&to) {
            self.out.quota().spend(to, frame.len(), now);
        }
        self.out.send(to, Lane::Urgent, frame);
    }

    /// Returns the `fan_out` push targets for a record (R7): the nearest predecessor and successor
    /// on one gossip ring, plus random neighbours, excluding the sender `from`. The record's hash
    /// selects the ring, so all members use the same ring.
    ///
    /// With random targets alone, one member in fifty would be missed and would receive the record
    /// only after the next pings. Pushing along a ring reaches every member, except where the ring
    /// is broken by a crashed or Byzantine member, and an attacker cannot predict the ring.
    pub(crate) fn targets(&mut self, record: &Hash, from: Option<MemberId>) -> Vec<MemberId> {
        let members = self.members;
        let ring = record[0] % members.params().gossip_rings();
        let is_healthy = |ix: &Ix| self.is_healthy(&members.id(*ix)) && !members.is_skippable(*ix);
        let after = members.successors(ring, &self.me).take(RING_SEARCH_MAX).find(is_healthy);
        let before = members.predecessors(ring, &self.me).take(RING_SEARCH_MAX).find(is_healthy);

        let mut targets: Vec<MemberId> =
            after.into_iter().chain(before).map(|ix| members.id(ix)).collect();
        targets.dedup();
        targets.retain(|id| Some(*id) != from);

        for peer in self.random_neighbours(from) {
            if targets.len() < members.params().fan_out && !targets.contains(&peer) {
                targets.push(peer);
            }
        }
        targets
    }

    /// Returns `fan_out` random connected neighbours, excluding `from` and preferring those that
    /// appear healthy.
    pub(crate) fn random_neighbours(&mut self, from: Option<MemberId>) -> Vec<MemberId> {
        let fan_out = self.members.params().fan_out;
        let mut candidates: Vec<MemberId> = self.monitor.neighbours().iter().copied().collect();

        let mut chosen = Vec::new();
        let mut unhealthy = Vec::new();
        while chosen.len() < fan_out && !candidates.is_empty() {
            let index = self.rng.below(candidates.len() as u64) as usize;
            let peer = candidates.swap_remove(index);
            if Some(peer) == from || !self.out.is_connected(&peer) {
                continue;
            }
            if self.is_healthy(&peer) {
                chosen.push(peer);
            } else {
                unhealthy.push(peer);
            }
        }
        chosen.extend(unhealthy);

        if chosen.is_empty() {
            // Until a member has joined, its only peers are contacts.
            chosen = self.out.peers().filter(|id| Some(**id) != from).copied().collect();
            self.rng.sample(&mut chosen, fan_out);
        }
        chosen.truncate(fan_out);
        chosen
    }

    /// Returns `true` if the peer appears healthy: it is connected, responded to the last ping, and
    /// is not suspected.
    fn is_healthy(&self, id: &MemberId) -> bool {
        let is_suspected = || {
            self.members.has_accusations()
                && self.members.ix(id).is_some_and(|ix| self.members.is_suspected(ix))
        };
        self.out.is_connected(id) && !self.monitor.is_silent(id) && !is_suspected()
    }
}
