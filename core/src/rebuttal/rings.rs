//! Decides which rings this member disables (R4).
//!
//! A valid accusation disables its ring. If the member has already disabled as many rings as it
//! may, the oldest disabled ring is re-enabled first.
//!
//! A ring stays disabled for at least 10 min. That delay doubles each time the same ring is
//! disabled, up to 24 h. The next note after the delay re-enables the ring. No note is signed just
//! for that, because all members that have rebutted after an outage would sign it at once.

use crate::{
    Mono,
    limits::{RING_DISABLE_MAX, RING_DISABLE_MIN},
    membership::Membership,
    records::mask::Mask,
};
use alloc::{collections::BTreeMap, vec::Vec};

#[derive(Debug)]
pub(super) struct DisabledRings {
    mask: Mask,
    /// Disabled rings, oldest first.
    disabled: Vec<DisabledRing>,
    /// Number of times each ring has been disabled. The duration doubles each time.
    times_disabled: BTreeMap<u8, u32>,
}

#[derive(Clone, Debug)]
struct DisabledRing {
    ring: u8,
    until: Mono,
}

impl DisabledRings {
    pub(super) fn new(rings: u8) -> Self {
        Self { mask: Mask::all(rings), disabled: Vec::new(), times_disabled: BTreeMap::new() }
    }

    pub(super) fn mask(&self) -> Mask {
        self.mask
    }

    pub(super) fn is_enabled(&self, ring: u8) -> bool {
        self.mask.enabled(ring)
    }

    /// Re-enables the rings whose delay has elapsed.
    pub(super) fn enable_due(&mut self, now: Mono) {
        for due in self.disabled.extract_if(.., |disabled| disabled.until <= now) {
            mark!(R4RingBack);
            self.mask.enable(due.ring);
        }
    }

    /// Disables the ring of a rebutted accusation. At the limit, re-enables the oldest one first.
    pub(super) fn disable(&mut self, ring: u8, members: &Membership, now: Mono) {
        if !self.is_enabled(ring) || limit(members) == 0 {
            return;
        }

        if self.disabled.len() >= limit(members) {
            mark!(R4Full);
            self.mask.enable(self.disabled.remove(0).ring);
        }

        let times_disabled = self.times_disabled.entry(ring).or_insert(0);
        let delay =
            RING_DISABLE_MIN.saturating_mul(1 << (*times_disabled).min(16)).min(RING_DISABLE_MAX);
        *times_disabled += 1;

        mark!(R4Disable);
        self.mask.disable(ring);
        self.disabled.push(DisabledRing { ring, until: now + delay });
    }
}

/// Returns the maximum number of disabled rings.
fn limit(members: &Membership) -> usize {
    usize::from(members.params().tolerance)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, cluster, world};

    const RING: u8 = 1;

    #[test]
    fn r4_ring_is_reenabled_with_exponential_backoff() {
        let members = world(&cluster(RINGS));
        let mut rings = DisabledRings::new(RINGS);
        let mut now = Mono(0);

        for delay in [RING_DISABLE_MIN, RING_DISABLE_MIN * 2] {
            rings.disable(RING, &members, now);
            rings.enable_due(now + delay / 2);
            assert!(!rings.is_enabled(RING));

            now = now + delay;
            rings.enable_due(now);
            assert!(rings.is_enabled(RING));
        }
    }
}
