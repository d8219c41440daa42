//! Decides which rings this member disables (R3).
//!
//! A ring is disabled by one valid accusation, or by two within 10 min that skip one live member. At most
//! t rings are disabled, and fewer in a small cluster
//! ([`Params::disabled_rings_max`](crate::params::Params::disabled_rings_max)). At the limit, a
//! newly disabled ring replaces the oldest ring that was disabled without a valid accusation. If
//! there is no such ring, it replaces the oldest disabled ring, but only if its own accusation is
//! valid.
//!
//! A ring is re-enabled after 10 min, a delay that doubles each time up to 24 h.

use crate::{
    Mono,
    limits::{RING_DISABLE_MAX, RING_DISABLE_MIN, RING_MEMORY},
    membership::Membership,
    records::{accusation::Accusation, mask::Mask},
};
use alloc::{collections::BTreeMap, vec::Vec};

#[derive(Debug)]
pub(super) struct DisabledRings {
    mask: Mask,
    /// Disabled rings, oldest first.
    disabled: Vec<DisabledRing>,
    /// Number of times each ring has been disabled. The duration doubles each time.
    times_disabled: BTreeMap<u8, u32>,
    /// Time of the last invalid accusation on each ring.
    last_invalid: BTreeMap<u8, Mono>,
}

#[derive(Clone, Debug)]
struct DisabledRing {
    ring: u8,
    /// Whether the ring was disabled by a valid accusation.
    is_valid: bool,
    until: Mono,
}

impl DisabledRings {
    pub(super) fn new(k: u8) -> Self {
        Self {
            mask: Mask::all(k),
            disabled: Vec::new(),
            times_disabled: BTreeMap::new(),
            last_invalid: BTreeMap::new(),
        }
    }

    pub(super) fn mask(&self) -> Mask {
        self.mask
    }

    pub(super) fn is_enabled(&self, ring: u8) -> bool {
        self.mask.enabled(ring)
    }

    /// Returns the time at which the next ring is re-enabled.
    pub(super) fn next(&self) -> Option<Mono> {
        self.disabled.iter().map(|disabled| disabled.until).min()
    }

    /// Returns the index of a disabled ring that is due to be re-enabled.
    pub(super) fn due(&self, members: &Membership, now: Mono) -> Option<usize> {
        if !self.disabled.is_empty() && self.disabled.len() > limit(members) {
            return Some(0);
        }
        self.disabled.iter().position(|disabled| disabled.until <= now)
    }

    /// Re-enables rings until the limit for the current cluster size is met.
    pub(super) fn enforce_limit(&mut self, members: &Membership) {
        while !self.disabled.is_empty() && self.disabled.len() > limit(members) {
            self.enable(0);
        }
    }

    pub(super) fn enable(&mut self, at: usize) {
        let entry = self.disabled.remove(at);
        self.mask.enable(entry.ring);
    }

    /// Handles a rebutted accusation. Disables its ring if the accusation is valid, or if it is the
    /// second invalid one within [`RING_MEMORY`] and skips only one live member. After a late renewal,
    /// an attacker could otherwise skip all members, and disable the rings of any monitors that it chooses.
    pub(super) fn on_rebutted(&mut self, accusation: &Accusation, members: &Membership, now: Mono) {
        let skipped = members.live_between(accusation).take(2).count();
        if skipped > 0 {
            mark!(R3Wide);
            let before = self.last_invalid.insert(accusation.ring, now);
            if skipped > 1 || before.is_none_or(|at| now.since(at) > RING_MEMORY) {
                return;
            }
            mark!(R3DisableTwice);
        }
        self.disable(accusation.ring, skipped == 0, members, now);
    }

    pub(super) fn disable(&mut self, ring: u8, is_valid: bool, members: &Membership, now: Mono) {
        planted!(NoDisabling => return);
        if !self.free_slot(is_valid, limit(members)) {
            return;
        }
        let times_disabled = self.times_disabled.entry(ring).or_insert(0);
        let delay =
            RING_DISABLE_MIN.saturating_mul(1 << (*times_disabled).min(16)).min(RING_DISABLE_MAX);
        *times_disabled += 1;
        mark!(R3Disable);
        self.mask.disable(ring);
        self.disabled.push(DisabledRing { ring, is_valid, until: now + delay });
    }

    /// Frees a slot for one more disabled ring. Returns `false` if that is impossible, which is
    /// always the case if `max` is 0.
    fn free_slot(&mut self, is_valid: bool, max: usize) -> bool {
        if self.disabled.len() < max {
            return true;
        }
        let oldest_invalid = self.disabled.iter().position(|disabled| !disabled.is_valid);
        let oldest = (is_valid && max > 0).then_some(0);
        let Some(at) = oldest_invalid.or(oldest) else { return false };
        mark!(R3Full);
        self.enable(at);
        true
    }
}

/// Returns the maximum number of disabled rings.
fn limit(members: &Membership) -> usize {
    let max = usize::from(members.params().disabled_rings_max(members.live()));
    planted!(ExtraRing => return max + 1);
    max
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, network, world};

    const RING: u8 = 1;

    #[test]
    fn r3_ring_is_reenabled_with_exponential_backoff() {
        let members = world(&network(RINGS));
        let (mut rings, mut now) = (DisabledRings::new(RINGS), Mono(0));
        for delay in [RING_DISABLE_MIN, RING_DISABLE_MIN * 2] {
            rings.disable(RING, true, &members, now);
            assert!(!rings.is_enabled(RING) && rings.due(&members, now + delay / 2).is_none());
            now = now + delay;
            let entry = rings.due(&members, now).expect("delay has elapsed");
            rings.enable(entry);
            assert!(rings.is_enabled(RING));
        }
    }
}
