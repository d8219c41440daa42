//! To whom a record is pushed whole (R7).
//!
//! **How the accused learns of an accusation (R7, R13).** A correct accuser sends its accusation to the accused; a liar
//! does not. Members that push the accusation send it to the accused only by chance, and only once. The accused's own
//! comparisons of views may take longer than it has to answer. But all its ring neighbours ask it for a newer note of
//! itself three times meanwhile ([`inquiries`](super::inquiries)). If a peer asks for a note above the current epoch, the
//! accused asks that peer for the accusations. It does so each time, and with each peer, because some of those that ask
//! first may be liars.

use super::frames;
use crate::{
    api::event::Lane,
    crypto::Hash,
    detector::Detector,
    id::MemberId,
    limits::{BESIDE_MAX, PAGE},
    links::{Outbox, Purpose},
    membership::{Ix, Membership},
    records::accusation::Accusation,
    seed::Rng,
    time::Mono,
};
use alloc::vec::Vec;

/// Pushes records to some members.
#[derive(Debug)]
pub(crate) struct Push<'a> {
    pub(crate) me: MemberId,
    pub(crate) members: &'a Membership,
    pub(crate) detector: &'a Detector,
    pub(crate) out: &'a mut Outbox,
    pub(crate) rng: &'a mut Rng,
}

impl Push<'_> {
    /// Pushes a note. A member's own last note goes to all peers with a link, because there is no later one.
    pub(crate) fn note(&mut self, ix: Ix, from: Option<MemberId>, now: Mono) {
        let frame = frames::note(self.members, ix, now);
        let note = &self.members.peer(ix).note;
        let to = if note.leaving() && note.id() == self.me {
            self.out.peers().copied().collect()
        } else {
            self.targets(note.hash(), from)
        };
        to.into_iter().for_each(|peer| self.out.send(peer, Lane::Urgent, frame.clone()));
    }

    /// Pushes an accusation, with the records on which it depends.
    pub(crate) fn accusation(&mut self, accusation: &Accusation, now: Mono) {
        let frame = frames::accusation(self.members, accusation, false, now);
        let to = self.targets(accusation.hash(), None);
        // R3: the accuser may have no link to the accused. So some members that have one also send it to the accused.
        let accused = accusation.accused;
        if self.out.is_connected(&accused) && !to.contains(&accused) {
            let chance = self.rng.below(self.detector.neighbours().len().max(1) as u64);
            let fan_out = self.members.params().fan_out as u64;
            if chance < 2 * fan_out {
                self.send_to_accused(accusation, now);
            }
        }
        to.into_iter().for_each(|peer| self.out.send(peer, Lane::Urgent, frame.clone()));
    }

    /// Sends an accusation to the accused. The certificates that it may lack are most of the frame, and count against its
    /// quota (R13). The accusation itself is never withheld: R12 limits it to one per note of the accused.
    pub(crate) fn send_to_accused(&mut self, accusation: &Accusation, now: Mono) {
        let to = accusation.accused;
        let has_quota = self.out.quota().left(&to, Purpose::NewComparison, now) > PAGE as u64;
        let frame = frames::accusation(self.members, accusation, has_quota, now);
        if has_quota && self.out.is_connected(&to) {
            self.out.quota().spend(to, frame.len(), now);
        }
        self.out.send(to, Lane::Urgent, frame);
    }

    /// R7: the `FAN_OUT` members to push a record to: the next ones before and after this member on one ring, and
    /// random neighbours, but not `from`, which sent it. The hash of the record chooses the ring, so it is the same for
    /// all members.
    ///
    /// With random members alone, one in fifty would not be reached, and would get the record only after the next
    /// pings. Along a ring everybody is reached, except where a member has crashed or lies; and a liar does not know in
    /// advance which ring it will be.
    pub(crate) fn targets(&mut self, record: &Hash, from: Option<MemberId>) -> Vec<MemberId> {
        let members = self.members;
        let ring = record[0] % members.params().rings;
        let is_well = |ix: &Ix| self.is_well(&members.id(*ix)) && members.is_live(*ix);
        let after = members.successors(ring, &self.me).take(BESIDE_MAX).find(is_well);
        let before = members.predecessors(ring, &self.me).take(BESIDE_MAX).find(is_well);
        let mut targets: Vec<MemberId> = after.into_iter().chain(before).map(|ix| members.id(ix)).collect();
        targets.dedup();
        targets.retain(|id| Some(*id) != from);
        for peer in self.random_neighbours(from) {
            if targets.len() < members.params().fan_out && !targets.contains(&peer) {
                targets.push(peer);
            }
        }
        targets
    }

    /// `FAN_OUT` random neighbours with a link, except `from`; first those that seem healthy.
    pub(crate) fn random_neighbours(&mut self, from: Option<MemberId>) -> Vec<MemberId> {
        let fan_out = self.members.params().fan_out;
        let mut left: Vec<MemberId> = self.detector.neighbours().iter().copied().collect();
        let (mut chosen, mut others) = (Vec::new(), Vec::new());
        while chosen.len() < fan_out && !left.is_empty() {
            let peer = left.swap_remove(self.rng.below(left.len() as u64) as usize);
            if Some(peer) != from && self.out.is_connected(&peer) {
                if self.is_well(&peer) { chosen.push(peer) } else { others.push(peer) }
            }
        }
        chosen.extend(others);
        if chosen.is_empty() {
            // Before it has joined, a member has only contacts.
            chosen = self.out.peers().filter(|id| Some(**id) != from).copied().collect();
            self.rng.draw(&mut chosen, fan_out);
        }
        chosen.truncate(fan_out);
        chosen
    }

    /// Whether it seems healthy: it has a link, answered the last ping, and nobody accuses it.
    fn is_well(&self, id: &MemberId) -> bool {
        let is_suspected = || {
            self.members.has_accusations()
                && self.members.ix(id).is_some_and(|ix| self.members.is_suspected(ix))
        };
        self.out.is_connected(id) && !self.detector.is_silent(id) && !is_suspected()
    }
}
