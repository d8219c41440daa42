//! Decides which rings this member disables (R3).
//!
//! A ring is disabled by one valid accusation, or by two invalid ones within 10 min if the second
//! skips only one live member. At most
//! t rings are disabled, and fewer in a small cluster
//! ([`Params::disabled_rings_max`](crate::params::Params::disabled_rings_max)). At the limit, a
//! newly disabled ring replaces the oldest ring that was disabled without a valid accusation. If
//! there is no such ring, it replaces the oldest disabled ring, but only if its own accusation is
//! valid.
//!
//! A ring is re-enabled after 10 min, a delay that doubles each time up to 24 h, or as soon as its
//! accusation skips two live members. In the partial view of a newcomer or during a partition, an
//! attacker could otherwise disable the rings of any monitors that it chooses.

use crate::{
    Mono,
    limits::{RING_DISABLE_MAX, RING_DISABLE_MIN, RING_MEMORY},
    membership::Membership,
    records::{accusation::Accusation, mask::Mask},
};
use alloc::{collections::BTreeMap, sync::Arc, vec::Vec};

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
    cause: Arc<Accusation>,
    /// Whether that accusation was valid.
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
        self.unjustified(members).or_else(|| self.disabled.iter().position(|it| it.until <= now))
    }

    /// Returns the index of a ring that may not stay disabled in the current view.
    fn unjustified(&self, members: &Membership) -> Option<usize> {
        let is_over_limit = !self.disabled.is_empty() && self.disabled.len() > limit(members);
        let is_far = |it: &DisabledRing| members.live_between(&it.cause).nth(1).is_some();
        self.disabled.iter().position(is_far).or_else(|| is_over_limit.then_some(0))
    }

    /// Re-enables all rings that may not stay disabled in the current view.
    pub(super) fn enable_unjustified(&mut self, members: &Membership) {
        while let Some(at) = self.unjustified(members) {
            self.enable(at);
        }
    }

    pub(super) fn enable(&mut self, at: usize) {
        self.mask.enable(self.disabled.remove(at).cause.ring);
    }

    /// Handles a rebutted accusation. Disables its ring if the accusation is valid, or if it is the
    /// second invalid one within [`RING_MEMORY`] and skips only one live member. After a late renewal,
    /// an attacker could otherwise skip all members, and disable the rings of any monitors that it chooses.
    pub(super) fn on_rebutted(&mut self, cause: Arc<Accusation>, members: &Membership, now: Mono) {
        let skipped = members.live_between(&cause).take(2).count();
        if skipped > 0 {
            mark!(R3Wide);
            let before = self.last_invalid.insert(cause.ring, now);
            if skipped > 1 || before.is_none_or(|at| now.since(at) > RING_MEMORY) {
                return;
            }
            mark!(R3DisableTwice);
        }
        self.disable(cause, skipped == 0, members, now);
    }

    fn disable(&mut self, cause: Arc<Accusation>, is_valid: bool, members: &Membership, now: Mono) {
        planted!(NoDisabling => return);
        if !self.is_enabled(cause.ring) || !self.free_slot(is_valid, limit(members)) {
            return;
        }
        let times_disabled = self.times_disabled.entry(cause.ring).or_insert(0);
        let delay =
            RING_DISABLE_MIN.saturating_mul(1 << (*times_disabled).min(16)).min(RING_DISABLE_MAX);
        *times_disabled += 1;
        mark!(R3Disable);
        self.mask.disable(cause.ring);
        self.disabled.push(DisabledRing { cause, is_valid, until: now + delay });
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
    use crate::membership::fixture::{RINGS, accuse, before, network, world};

    const RING: u8 = 1;

    #[test]
    fn r3_ring_is_reenabled_with_exponential_backoff() {
        let members = world(&network(RINGS));
        let cause = accuse(&network(RINGS), before(&members, 0, RING)[0], 0, RING, 1);
        let (mut rings, mut now) = (DisabledRings::new(RINGS), Mono(0));
        for delay in [RING_DISABLE_MIN, RING_DISABLE_MIN * 2] {
            rings.disable(Arc::clone(&cause), true, &members, now);
            assert!(!rings.is_enabled(RING) && rings.due(&members, now + delay / 2).is_none());
            now = now + delay;
            let entry = rings.due(&members, now).expect("delay has elapsed");
            rings.enable(entry);
            assert!(rings.is_enabled(RING));
        }
    }
}
