//! Contacts lost members, and reconnects to those that answer (R9).

use super::Protocol;
use crate::{MemberId, Mono};

impl Protocol {
    /// Contacts the skippable members. Returns the time of the next round, if any are left.
    pub(super) fn heal_partition(&mut self, now: Mono) -> Option<Mono> {
        if self.membership.timed_out().len() == 0 {
            return None;
        }

        for member in self.bootstrap.poll_heal(&self.membership, &self.links, &mut self.rng, now) {
            if self.links.contains(&member) {
                // The pong to this keep-alive starts a sync with the member.
                self.start_keep_alive(member, now);
            } else {
                self.probe_lost_member(member, now);
            }
        }

        Some(self.bootstrap.next_heal())
    }

    /// Contacts all members of the saved view, because no contact has responded.
    pub(super) fn probe_saved_view(&mut self, now: Mono) {
        for member in self.bootstrap.poll_saved_view(&self.membership, &mut self.rng, now) {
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
