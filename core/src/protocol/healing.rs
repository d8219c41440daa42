//! Contacts lost members, and reconnects to those that answer (R9).

use super::Protocol;
use crate::{MemberId, Mono, bootstrap::lost_successors};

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
                self.start_keep_alive(member, now);
            } else {
                self.probe_lost_member(member, now);
            }
        }

        Some(self.heal.next_round())
    }

    /// Contacts all members of the saved view, because no contact has responded.
    pub(super) fn probe_saved_view(&mut self, now: Mono) {
        let Self { heal, me, membership, rng, .. } = self;
        let others =
            |_: &mut _| membership.iter().map(|(id, _)| *id).filter(|id| id != me).collect();

        for member in heal.poll(others, membership.params().heal_period, rng, now) {
            if !self.links.contains(&member) {
                self.probe_lost_member(member, now);
            }
        }
    }

    /// Probes a member, which is dialled if it answers.
    fn probe_lost_member(&mut self, member: MemberId, now: Mono) {
        mark!(Heal);
        if self.has_packets {
            self.probe_directly(member);
        } else {
            self.demand_link(member, now);
        }
    }
}
