//! The stored accusations, indexed by their accuser.

use super::Slot;
use crate::membership::Ix;
use alloc::collections::BTreeSet;

/// Finds the accusations of a member that is removed (R2), without a scan of all accusations.
///
/// A walk along the rings would not find them all, because any number of members may lie between
/// the accuser and the accused of a parked accusation.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct AccuserIndex {
    /// The accuser, the accused and the ring of each [`Slot`].
    entries: BTreeSet<(Ix, Ix, u8)>,
}

impl AccuserIndex {
    pub(super) fn insert(&mut self, accused: Ix, slot: &Slot) {
        self.entries.insert((slot.accuser, accused, slot.ring));
    }

    pub(super) fn remove(&mut self, accused: Ix, slot: &Slot) {
        self.entries.remove(&(slot.accuser, accused, slot.ring));
    }

    /// Returns the members that `accuser` has accused on any ring.
    pub(super) fn accused_by(&self, accuser: Ix) -> BTreeSet<Ix> {
        let entries = self.entries.range((accuser, 0, 0)..=(accuser, Ix::MAX, u8::MAX));
        entries.map(|&(_, accused, _)| accused).collect()
    }
}
