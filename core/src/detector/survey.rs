//! Whom a member watches, whom it gossips with, and which accusations it owes (R5, R6).

use crate::{
    id::MemberId,
    limits::SUPPORTS,
    membership::{Ix, Membership, Standing},
    records::mask::Mask,
};
use alloc::{collections::BTreeMap, vec::Vec};

/// The result of a look along all rings.
#[derive(Debug, Default)]
pub(super) struct Survey {
    /// The members to watch: on which rings, and whether the member stands behind one that is accused or not live.
    pub(super) watched: BTreeMap<Ix, (Mask, bool)>,
    /// R6: accusations that this member owes, by accused and ring.
    pub(super) owed: Vec<(Ix, u8)>,
    /// The closest live members before and after this one, sorted, and accused and degraded ones on the way to them.
    pub(super) neighbours: Vec<Ix>,
    /// Those of them that are after this one.
    pub(super) successors: Vec<Ix>,
    /// The closest live member before this one, on each ring that has one.
    pub(super) predecessors: Vec<Ix>,
    /// All members that were passed, sorted. While none of them changes, another look gives the same result.
    pub(super) met: Vec<Ix>,
}

impl Survey {
    /// Looks along each ring in both directions, up to the first member that is live and not accused.
    pub(super) fn new(members: &Membership, me: &MemberId) -> Self {
        let mut survey = Self::default();
        for ring in 0..members.params().rings {
            survey.look_ahead(members, me, ring);
            survey.look_back(members, me, ring);
        }
        survey.neighbours.extend(survey.successors.iter().copied());
        for list in [&mut survey.neighbours, &mut survey.successors, &mut survey.met] {
            list.sort_unstable();
            list.dedup();
        }
        survey
    }

    fn look_ahead(&mut self, members: &Membership, me: &MemberId, ring: u8) {
        // Whether an accused or non-live member was passed, and whether this one is still the closest live predecessor.
        let (mut behind, mut closest) = (false, true);
        for ix in members.successors(ring, me) {
            self.met.push(ix);
            if members.is_live(ix) {
                self.successors.push(ix);
                if members.peer(ix).note.mask().enabled(ring) {
                    self.watch(ix, ring, behind);
                } else {
                    // R8: a member with bad links gets its rings disabled, and still needs peers to measure them.
                    self.watched.entry(ix).or_default();
                }
                // R5: if a member is accused, the next one is pinged too, at once.
                if !members.is_suspected(ix) {
                    return;
                }
                mark!(R5Past);
                (behind, closest) = (true, false);
                continue;
            }
            if closest && is_owed(members, ix, ring) {
                self.owed.push((ix, ring));
            }
            let is_degraded = is_degraded(members, ix);
            if is_degraded || members.is_quarantined(ix) {
                // A member that has been down for long is accused without a ping. Pings are the fallback, at their turns.
                let may_be_back = members.suspicion(ix).is_some_and(|suspicion| suspicion.may_be_back);
                self.watch(ix, ring, behind && (is_degraded || may_be_back));
            }
            if is_degraded {
                self.neighbours.push(ix); // still gossiped with (R8)
            }
            behind = true;
        }
    }

    fn look_back(&mut self, members: &Membership, me: &MemberId, ring: u8) {
        let mut is_closest = true;
        for ix in members.predecessors(ring, me) {
            self.met.push(ix);
            let is_live = members.is_live(ix);
            if is_live && core::mem::take(&mut is_closest) {
                self.predecessors.push(ix);
            }
            if is_live || is_degraded(members, ix) {
                self.neighbours.push(ix);
            }
            if is_live && !members.is_suspected(ix) {
                return;
            }
        }
    }

    fn watch(&mut self, ix: Ix, ring: u8, behind: bool) {
        let (rings, is_behind) = self.watched.entry(ix).or_default();
        rings.enable(ring);
        *is_behind |= behind;
    }
}

/// R6: whether a member must be accused on `ring` by its closest live predecessor: it is down and not quarantined, and has
/// fewer than [`SUPPORTS`] valid accusations. The first enabled rings without one make up for it. A quarantined
/// member is accused on its first enabled rings, however many accusations it has, unless it may be back.
fn is_owed(members: &Membership, ix: Ix, ring: u8) -> bool {
    planted!(NoDuty => return false);
    let Some(suspicion) = members.suspicion(ix) else { return false };
    let mask = members.peer(ix).note.mask();
    if suspicion.rank.is_none() || !mask.enabled(ring) {
        return false;
    }
    let is_valid = |ring: u8| suspicion.slot(ring).is_some_and(|slot| slot.valid);
    if suspicion.quarantined_until.is_some() {
        return !suspicion.may_be_back
            && !is_valid(ring)
            && mask.rings().take(SUPPORTS).any(|first| first == ring);
    }
    let valid = suspicion.slots.iter().filter(|slot| slot.valid).count();
    let before = mask.rings().take_while(|other| *other < ring).filter(|other| !is_valid(*other)).count();
    !is_valid(ring) && valid + before < SUPPORTS
}

fn is_degraded(members: &Membership, ix: Ix) -> bool {
    members.standing(ix) == Standing::Degraded
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, accuse, id, network, now, world};

    #[test]
    fn r5_the_member_behind_an_accused_one_is_watched_too() {
        let (network, me) = (network(RINGS), id(0));
        let mut members = world(&network);
        let after: Vec<Ix> = members.successors(0, &me).take(2).collect();
        let watched = |members: &Membership| {
            let survey = Survey::new(members, &me);
            [0, 1].map(|at| survey.watched.get(&after[at]).is_some_and(|(rings, _)| rings.enabled(0)))
        };
        assert_eq!(watched(&members), [true, false]);
        let next = members.id(after[0]).0[0];
        members.accuse(accuse(&network, 0, next, 0, 1), now(1).mono);
        assert_eq!(watched(&members), [true, true]);
    }
}
