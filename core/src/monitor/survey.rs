//! Works out from the rings whom the local member pings, gossips with and must accuse (R1, R6).
//!
//! Each ring is scanned outwards from the local member. Skippable members are passed over. A
//! suspected member, which is validly accused but still has time to rebut, is included but does not
//! end the scan: if it has crashed, nobody else on that ring is monitoring its successor.
//!
//! For example, Alice scans a ring on which these members follow her:
//!
//! ```text
//! Bob     skippable     not pinged, but accused if he has too few valid accusations
//! Carol   suspected     pinged, and a neighbour for gossip
//! Dave    not accused   pinged, and a neighbour for gossip; the scan ends here
//! Erin    not accused   not visited
//! ```
//!
//! The backward scan follows the same rule, so Dave also counts Alice as a neighbour.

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
    /// The accusations to sign so that crashed members stay skippable (R6), as (accused, ring)
    /// pairs.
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
    /// Whether the member follows an accused or skippable member on one of those rings. It may then
    /// have gone unmonitored, so its first ping is brought forward.
    pub(super) follows_suspect: bool,
}

impl Survey {
    /// Scans each ring in both directions, up to the first member that is neither skippable nor
    /// accused.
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
        // Whether all members passed so far are skippable. Only then would an accusation be valid
        // (R2).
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

            if !members.is_suspected(ix) {
                return;
            }
            // The suspect may have crashed together with its successor. Pinging that successor now
            // finds the second crash without waiting for the suspect's rebuttal timeout (R1).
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

/// Returns `true` if a skippable member needs another accusation, and `ring` is to supply it (R6).
///
/// A newcomer that lands between accuser and accused invalidates an accusation, so the cluster
/// keeps [`SUPPORTS`] of them. The missing ones go on the lowest enabled rings that have none,
/// which lets the monitors agree without messages. If Bob has enabled all rings and is validly
/// accused only on ring 4, his monitors on rings 0 and 1 accuse him.
fn needs_accusation(members: &Membership, ix: Ix, ring: u8) -> bool {
    let Some(suspicion) = members.suspicion(ix) else { return false };
    let mask = members.peer(ix).note.mask();
    if !suspicion.is_timed_out() || !mask.enabled(ring) {
        return false;
    }

    let is_valid = |ring: u8| suspicion.slot(ring).is_some_and(|slot| slot.valid);
    let valid = suspicion.slots.iter().filter(|slot| slot.valid).count();
    // The monitors on these lower rings apply the same rule, so count on their accusations.
    let missing_before =
        mask.rings().take_while(|other| *other < ring).filter(|other| !is_valid(*other)).count();
    !is_valid(ring) && valid + missing_before < SUPPORTS
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, accuse, cluster, id, now, world};

    #[test]
    fn r1_successor_of_accused_member_is_also_monitored() {
        let cluster = cluster(RINGS);
        let me = id(0);
        let mut members = world(&cluster);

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
        members.accuse(accuse(&cluster, 0, next, 0, 1), now(1).mono);
        assert_eq!(monitored(&members), [true, true]);
    }
}
