//! The stored accusations against one member.

use crate::{Mono, membership::Ix, records::accusation::Accusation};
use alloc::{sync::Arc, vec::Vec};

/// The accusations against one member at its current epoch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Suspicion {
    /// At most one slot per ring, ordered by ring.
    pub(crate) slots: Vec<Slot>,
    /// Position in the derivation order if the member is skippable, or `None` otherwise (R3, see
    /// [`support`](super::support)).
    pub(super) rank: Option<u64>,
    /// Time at which the member becomes skippable.
    pub(crate) timer: Option<Mono>,
    /// Whether the first valid accusation has been pushed (R7).
    pub(super) pushed_valid: bool,
}

/// The accusation from the closest accuser against one member on one ring (R3).
#[derive(Clone, Debug)]
pub(crate) struct Slot {
    /// The accusation's ring, duplicated here because it is the lookup key.
    pub(crate) ring: u8,
    pub(super) accuser: Ix,
    pub(crate) accusation: Arc<Accusation>,
    /// Whether the accusation is valid under R2. If not, it is *parked*: kept because it may become
    /// valid.
    pub(crate) valid: bool,
    /// Whether `valid` must be recomputed.
    pub(super) unjudged: bool,
    /// Whether the accusation has been pushed while it was valid (R7).
    pub(super) is_pushed: bool,
    /// Time from which the age is measured (R5), or `None` while the accusation is not valid.
    pub(crate) since: Option<Mono>,
}

impl Slot {
    pub(super) fn new(accuser: Ix, accusation: Arc<Accusation>) -> Self {
        Self {
            ring: accusation.ring,
            accuser,
            accusation,
            valid: false,
            unjudged: true,
            is_pushed: false,
            since: None,
        }
    }
}

impl Suspicion {
    /// Returns `true` if the member is skippable, and not merely suspected.
    pub(crate) fn is_timed_out(&self) -> bool {
        self.rank.is_some()
    }

    pub(crate) fn slot(&self, ring: u8) -> Option<&Slot> {
        self.slots.iter().find(|slot| slot.ring == ring)
    }

    pub(super) fn slot_mut(&mut self, ring: u8) -> Option<&mut Slot> {
        self.slots.iter_mut().find(|slot| slot.ring == ring)
    }

    /// Returns the oldest ageing accusation (R5).
    pub(crate) fn oldest(&self) -> Option<&Slot> {
        self.slots.iter().filter(|slot| slot.since.is_some()).min_by_key(|slot| slot.since)
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.slots.iter().any(|slot| slot.valid)
    }

    /// Resets the accusations so that they are re-evaluated from scratch.
    pub(super) fn restarted(self) -> Self {
        let restarted = |slot: Slot| Slot::new(slot.accuser, slot.accusation);
        let slots = self.slots.into_iter().map(restarted).collect();
        Self { slots, ..Self::default() }
    }
}
