//! Deterministic randomness: one seed, with a labelled stream for each part.

use alloc::vec::Vec;
use chacha20::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng},
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// 32 bytes that determine all random choices of a member. Draw them from the operating system: whoever knows a seed can
/// predict these choices. A recording contains the seed of the core, from which that of the transport cannot be derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed(pub [u8; 32]);

impl Seed {
    /// The seed for `label`. Draws in one part do not affect the others.
    pub fn child(&self, label: &str) -> Self {
        let mut hash = Sha256::new();
        hash.update(b"ifrit seed 1");
        hash.update(self.0);
        hash.update(label.as_bytes());
        Self(hash.finalize().into())
    }

    /// A generator over this seed.
    pub fn rng(&self) -> Rng {
        Rng(ChaCha12Rng::from_seed(self.0))
    }
}

/// A cryptographic generator (ChaCha12): its earlier outputs reveal nothing about later ones. Peers see many of them, such
/// as QUIC connection ids and the targets of pushes.
#[derive(Debug)]
pub struct Rng(ChaCha12Rng);

impl Rng {
    /// 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// A number below `bound`; 0 if `bound` is 0. The bias is below `bound` / 2⁶⁴.
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Keeps `count` random elements of `all`.
    pub(crate) fn draw<T>(&mut self, all: &mut Vec<T>, count: usize) {
        let count = count.min(all.len());
        for at in 0..count {
            let other = at + self.below((all.len() - at) as u64) as usize;
            all.swap(at, other);
        }
        all.truncate(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The test vector of ChaCha12 for a zero key (draft-strombergson-chacha-test-vectors-01, TC1). Recordings depend on it.
    #[test]
    fn generator_is_chacha12_keyed_by_the_whole_seed() {
        assert_eq!(
            Seed([0; 32]).rng().next_u64().to_le_bytes(),
            [0x9b, 0xf4, 0x9a, 0x6a, 0x07, 0x55, 0xf9, 0x53]
        );
        let mut other = Seed([0; 32]);
        other.0[31] = 1;
        assert_ne!(other.rng().next_u64(), Seed([0; 32]).rng().next_u64());
    }
}
