//! The skip rules: decisions that depend on the members between an accuser and its accused (R2).
//!
//! An accusation *skips* those members. A member is *skippable* if it has left, or an accusation
//! against it has timed out. That follows from the records alone, whether or not the member is
//! reported down.
//!
//! | the skipped members are | the accusation is | the accused |
//! |---|---|---|
//! | all skippable, or there are none | *valid*: stored, gossiped and aged | rebuts it and disables its ring |
//! | all skippable or validly accused | *parked*: stored, because it may become valid | waits until it is valid |
//! | anything else | rejected | waits until it is valid |

use super::{Accusations, Slot, Suspicion};
use crate::{
    membership::{Ix, records::Records},
    records::accusation::Accusation,
};

impl Accusations {
    pub(in crate::membership) fn is_skippable(&self, ix: Ix, records: &Records) -> bool {
        self.timed_out.contains_key(&ix) || records.has_left(ix)
    }

    /// Returns `true` if there is a valid accusation against the member, which may already be
    /// skippable.
    pub(in crate::membership) fn is_suspected(&self, ix: Ix) -> bool {
        self.suspicion(ix).is_some_and(Suspicion::is_valid)
    }

    /// Returns `true` if an accusation skips only skippable members. It need not be stored.
    pub(in crate::membership) fn skips_only_skippable(
        &self,
        accusation: &Accusation,
        records: &Records,
    ) -> bool {
        between(accusation, records).all(|ix| self.is_skippable(ix, records))
    }

    /// Returns `true` if a stored accusation is valid. The accuser and the epoch need no check,
    /// because an accusation is stored only while its accuser is known and its epoch is current.
    pub(super) fn is_slot_valid(&self, accused: Ix, slot: &Slot, records: &Records) -> bool {
        debug_assert_eq!(slot.accusation.epoch, records.peer(accused).note.epoch());

        is_ring_enabled(accused, slot.ring, records)
            && skipped_by(accused, slot, records).all(|ix| self.is_skippable(ix, records))
    }

    /// Returns `true` if an accusation is valid, or will be unless a member that it skips rebuts.
    pub(super) fn may_become_valid(
        &self,
        ring: u8,
        accuser: Ix,
        accused: Ix,
        records: &Records,
    ) -> bool {
        skipped(ring, accuser, accused, records).all(|ix| self.may_be_skipped(ix, records))
    }

    fn may_be_skipped(&self, ix: Ix, records: &Records) -> bool {
        self.is_skippable(ix, records) || self.is_suspected(ix)
    }
}

/// Returns `true` if the member's newest note accepts accusations on `ring`.
pub(super) fn is_ring_enabled(accused: Ix, ring: u8, records: &Records) -> bool {
    records.peer(accused).note.mask().enabled(ring)
}

/// Returns the members that an accusation skips. The accuser and the accused may be unknown.
pub(in crate::membership) fn between(
    accusation: &Accusation,
    records: &Records,
) -> impl Iterator<Item = Ix> {
    let accuser = &accusation.accuser;
    let accused = &accusation.accused;
    records.rings().between(records.roster(), accusation.ring, accuser, accused)
}

/// Returns the members that a stored accusation skips.
pub(super) fn skipped_by(accused: Ix, slot: &Slot, records: &Records) -> impl Iterator<Item = Ix> {
    skipped(slot.ring, slot.accuser, accused, records)
}

/// Like [`between`], for two members that are on the rings. Iterates backwards from the accused,
/// which takes one binary search instead of two.
fn skipped(ring: u8, accuser: Ix, accused: Ix, records: &Records) -> impl Iterator<Item = Ix> {
    debug_assert!(!records.has_newcomers(), "newcomers must be added to the rings first");
    records
        .predecessors(ring, &records.peer(accused).certificate.id)
        .take_while(move |ix| *ix != accuser)
}
