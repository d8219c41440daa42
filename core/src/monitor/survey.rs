//! Determines a member's monitoring targets, gossip peers and pending accusations (R1, R6).

use crate::{
    MemberId,
    limits::SUPPORTS,
    membership::{Ix, Membership},
    records::mask::Mask,
};
use alloc::{collections::BTreeMap, vec::Vec};

/// The result of scanning all rings.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The members to monitor.
    pub(super) monitored: BTreeMap<Ix, Assignment>,
    /// The accusations that this member must sign (R6), as (accused, ring) pairs.
    pub(super) pending_accusations: Vec<(Ix, u8)>,
    /// The closest predecessors and successors that are not skippable, and any accused members in
    /// between, sorted.
    pub(super) neighbours: Vec<Ix>,
    /// The neighbours that follow this member on a gossip ring, and are dialled at once.
    pub(super) successors: Vec<Ix>,
    /// The closest predecessor on each gossip ring that is not skippable.
    pub(super) predecessors: Vec<Ix>,
    /// All members visited, sorted. Another scan gives the same result until one of them changes.
    pub(super) visited: Vec<Ix>,
}

/// How the local member must monitor another member.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Assignment {
    /// The enabled rings on which the member is monitored.
    pub(super) rings: Mask,
    /// Whether it follows an accused or skippable member on one of those rings.
    pub(super) follows_suspect: bool,
}

impl Survey {
    /// Scans each ring in both directions, up to the first member that is neither skippable nor accused.
    pub(super) fn new(members: &Membership, me: &MemberId) -> Self {
        let mut survey = Self::default();
        for ring in 0..members.params().rings {
            survey.scan_successors(members, me, ring);
            survey.scan_predecessors(members, me, ring);
        }

        for list in [&mut survey.neighbours, &mut survey.successors, &mut survey.visited] {
            list.sort_unstable();
            list.dedup();
        }
        survey
    }

    fn scan_successors(&mut self, members: &Membership, me: &MemberId, ring: u8) {
        let is_gossip_ring = ring < members.params().gossip_rings();
        // Whether an accused or skippable member has been passed.
        let mut follows_suspect = false;
        // Whether the local member is still the closest predecessor that is not skippable.
        let mut is_closest = true;

        for ix in members.successors(ring, me) {
            self.visited.push(ix);
            if members.is_skippable(ix) {
                if is_closest && needs_accusation(members, ix, ring) {
                    self.pending_accusations.push((ix, ring));
                }
                follows_suspect = true;
                continue;
            }

            self.neighbours.push(ix);
            if is_gossip_ring {
                self.successors.push(ix);
            }

            // The member is pinged even on a disabled ring, because pings also carry the digests
            // and keep the link open.
            let assignment = self.monitored.entry(ix).or_default();
            if members.peer(ix).note.mask().enabled(ring) {
                assignment.rings.enable(ring);
                assignment.follows_suspect |= follows_suspect;
            }

            // If a member is accused, the next one is also pinged immediately (R1).
            if !members.is_suspected(ix) {
                return;
            }
            mark!(R1Past);
            follows_suspect = true;
            is_closest = false;
        }
    }

    fn scan_predecessors(&mut self, members: &Membership, me: &MemberId, ring: u8) {
        let is_gossip_ring = ring < members.params().gossip_rings();
        let mut is_closest = true;

        for ix in members.predecessors(ring, me) {
            self.visited.push(ix);
            if members.is_skippable(ix) {
                continue;
            }

            if is_gossip_ring && is_closest {
                self.predecessors.push(ix);
            }
            is_closest = false;

            self.neighbours.push(ix);
            if !members.is_suspected(ix) {
                return;
            }
        }
    }
}

/// Returns `true` if a member must be accused on `ring` by its monitor (R6). If a member is
/// skippable and has fewer than [`SUPPORTS`] valid accusations, the missing ones are made on the
/// first enabled rings that have none.
fn needs_accusation(members: &Membership, ix: Ix, ring: u8) -> bool {
    let Some(suspicion) = members.suspicion(ix) else { return false };
    let mask = members.peer(ix).note.mask();
    if !suspicion.is_timed_out() || !mask.enabled(ring) {
        return false;
    }

    let is_valid = |ring: u8| suspicion.slot(ring).is_some_and(|slot| slot.valid);
    let valid = suspicion.slots.iter().filter(|slot| slot.valid).count();
    let missing_before =
        mask.rings().take_while(|other| *other < ring).filter(|other| !is_valid(*other)).count();
    !is_valid(ring) && valid + missing_before < SUPPORTS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, accuse, id, network, now, world};

    #[test]
    fn r1_successor_of_accused_member_is_also_monitored() {
        let network = network(RINGS);
        let me = id(0);
        let mut members = world(&network);

        let after: Vec<Ix> = members.successors(0, &me).take(2).collect();
        let monitored = |members: &Membership| {
            let survey = Survey::new(members, &me);
            [0, 1].map(|at| {
                survey
                    .monitored
                    .get(&after[at])
                    .is_some_and(|assignment| assignment.rings.enabled(0))
            })
        };
        assert_eq!(monitored(&members), [true, false]);

        let next = members.id(after[0]).0[0];
        members.accuse(accuse(&network, 0, next, 0, 1), now(1).mono);
        assert_eq!(monitored(&members), [true, true]);
    }
}
