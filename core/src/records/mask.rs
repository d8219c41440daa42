//! Ring masks: the rings on which a member accepts accusations.

use core::fmt;
use serde::{Deserialize, Serialize};

/// A set of rings, which are numbered from 0.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct Mask([u64; 4]);

impl Mask {
    /// Creates a mask with the first `k` rings enabled.
    pub fn all(k: u8) -> Self {
        let mut mask = Self::default();
        for ring in 0..k {
            mask.enable(ring);
        }
        mask
    }

    /// Returns `true` if `ring` is enabled.
    pub fn enabled(&self, ring: u8) -> bool {
        let word = self.0[usize::from(ring / 64)];
        ((word >> (ring % 64)) & 1) == 1
    }

    /// Enables `ring`.
    pub fn enable(&mut self, ring: u8) {
        self.0[usize::from(ring / 64)] |= 1 << (ring % 64);
    }

    /// Disables `ring`.
    pub fn disable(&mut self, ring: u8) {
        self.0[usize::from(ring / 64)] &= !(1 << (ring % 64));
    }

    /// Returns the number of enabled rings.
    pub fn count(&self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    /// Returns `true` if the mask is valid for a note in a cluster with `k` rings: no bit at or
    /// above `k` is set, and at most `(k - 1) / 2` rings are disabled.
    pub fn is_legal(&self, k: u8) -> bool {
        let t = u32::from(k.saturating_sub(1) / 2);

        (k..=254).all(|ring| !self.enabled(ring))
            && !self.enabled(255)
            && self.count() + t >= u32::from(k)
    }

    /// Iterates over the enabled rings in ascending order.
    pub fn rings(&self) -> impl Iterator<Item = u8> + use<> {
        let mask = *self;
        (0..=254).filter(move |ring| mask.enabled(*ring))
    }

    /// Writes ⌈k / 8⌉ bytes, with ring 0 in the least significant bit of the first byte.
    pub(crate) fn write(&self, k: u8, out: &mut alloc::vec::Vec<u8>) {
        let bytes = self.0.iter().flat_map(|word| word.to_le_bytes());
        out.extend(bytes.take(usize::from(k).div_ceil(8)));
    }

    /// Decodes the output of [`Mask::write`]. Preserves bits at or above the number of rings, so
    /// that [`Mask::is_legal`] can reject them.
    pub(crate) fn read(bytes: &[u8]) -> Self {
        let mut words = [[0u8; 8]; 4];
        for (i, byte) in bytes.iter().take(32).enumerate() {
            words[i / 8][i % 8] = *byte;
        }
        Self(words.map(u64::from_le_bytes))
    }
}

impl fmt::Debug for Mask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.rings()).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn legal_mask_disables_at_most_t_rings(k in 0u8..=127, off in proptest::collection::vec(any::<u8>(), 0..20)) {
            let k = 2 * k + 1;
            let mut mask = Mask::all(k);
            for ring in &off {
            mask.disable(ring % k);
            }
            let disabled = u32::from(k) - mask.count();
            prop_assert_eq!(mask.is_legal(k), disabled <= u32::from(k / 2));
            let mut bytes = alloc::vec::Vec::new();
            mask.write(k, &mut bytes);
            prop_assert_eq!(Mask::read(&bytes), mask);
        }

        #[test]
        fn bits_at_or_above_k_are_illegal(k in 0u8..=126, ring in any::<u8>()) {
            let k = 2 * k + 1;
            let mut mask = Mask::all(k);
            mask.enable(ring);
            prop_assert_eq!(mask.is_legal(k), ring < k);
        }
    }
}
