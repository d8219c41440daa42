//! Contacts lost members, and reconnects to those that answer (R16).

use super::Protocol;
use crate::{
    MemberId, Mono,
    bootstrap::lost_successors,
    liveness::{
        Path,
        packet::{self, ANY_RUN, Answer},
    },
};

impl Protocol {
    /// Contacts the skippable members. Returns the time of the next round, if any are left.
    pub(super) fn heal_partition(&mut self, now: Mono) -> Option<Mono> {
        if self.membership.timed_out().len() == 0 {
            return None;
        }

        let Self { heal, me, membership, links, rng, .. } = self;
        let lost = |rng: &mut _| {
            let mut lost = lost_successors(me, membership, rng);
            lost.extend(links.peers().filter(|peer| membership.is_timed_out(peer)));
            lost
        };

        for member in heal.poll(lost, membership.params().heal_period, rng, now) {
            if self.links.contains(&member) {
                // The pong makes the two members synchronise.
                self.check_link(member, now);
            } else {
                self.probe_lost_member(member, now);
            }
        }

        Some(self.heal.next_round())
    }

    /// Contacts all members of the saved view, because no contact has responded.
    pub(super) fn search_saved_view(&mut self, now: Mono) {
        let Self { heal, me, membership, rng, .. } = self;
        let others =
            |_: &mut _| membership.iter().map(|(id, _)| *id).filter(|id| id != me).collect();

        for member in heal.poll(others, membership.params().heal_period, rng, now) {
            if !self.links.contains(&member) {
                self.probe_lost_member(member, now);
            }
        }
    }

    fn probe_lost_member(&mut self, member: MemberId, now: Mono) {
        mark!(Heal);
        if !self.has_packets {
            self.dialer.forgive_failures(&member);
            self.dialer.dial(member, &self.membership, &mut self.out, now);
            return;
        }

        let Some(peer) = self.membership.by_id(&member) else { return };
        for addr in peer.note.addrs() {
            let challenge = self.heal.challenge(member, addr, &mut self.rng);
            let probe = packet::probe(&member, &challenge, None, self.trust.network());
            Path::Addr(addr, None).send(probe, &mut self.out);
        }
    }

    /// Dials the signer of `answer`, if it answers a probe of the current round. Returns `true`
    /// if so.
    pub(super) fn on_heal_answer(&mut self, answer: &Answer<'_>, now: Mono) -> bool {
        let Some((member, addr)) = self.heal.take_probe(&answer.nonce) else { return false };
        let Some(peer) = self.membership.by_id(&member) else { return false };
        let Some(signed) = answer.signed(&member, ANY_RUN, self.trust.network()) else {
            return false;
        };
        if !self.trust.verify(&peer.certificate.key(), &signed) {
            return false;
        }

        self.on_reachable(member, addr, now);
        self.dialer.dial(member, &self.membership, &mut self.out, now);
        true
    }
}
