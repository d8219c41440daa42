//! Deterministic randomness: a single seed, with a labelled stream for each component.

use alloc::vec::Vec;
use chacha20::{
    ChaCha12Rng,
    rand_core::{Rng as _, SeedableRng},
};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// 32 bytes that determine all random choices of a member. Obtain them from the operating system,
/// because anyone who knows the seed can predict those choices. A recording contains the core's
/// seed, from which the transport's seed cannot be derived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RngSeed(pub [u8; 32]);

impl RngSeed {
    /// Derives an independent seed for `label`, so that components do not affect each other's
    /// random streams.
    pub fn child(&self, label: &str) -> Self {
        let mut hash = Sha256::new();
        hash.update(b"ifrit seed 1");
        hash.update(self.0);
        hash.update(label.as_bytes());
        Self(hash.finalize().into())
    }

    /// Creates a random number generator from this seed.
    pub fn rng(&self) -> Rng {
        Rng(ChaCha12Rng::from_seed(self.0))
    }
}

/// A cryptographically secure generator (ChaCha12). Peers observe many of its outputs, such as QUIC
/// connection ids and push targets, so earlier outputs must not reveal later ones.
#[derive(Debug)]
pub struct Rng(ChaCha12Rng);

impl Rng {
    /// Returns 64 random bits.
    pub fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a random number less than `bound`, or 0 if `bound` is 0. The bias is less than
    /// `bound` / 2⁶⁴.
    pub fn below(&mut self, bound: u64) -> u64 {
        ((u128::from(self.next_u64()) * u128::from(bound)) >> 64) as u64
    }

    /// Returns a random item, or `None` if there is none.
    pub(crate) fn choose<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        items.get(self.below(items.len() as u64) as usize)
    }

    /// Reduces `items` to a random sample of `count` elements.
    pub fn sample<T>(&mut self, items: &mut Vec<T>, count: usize) {
        let count = count.min(items.len());
        for at in 0..count {
            let other = at + self.below((items.len() - at) as u64) as usize;
            items.swap(at, other);
        }
        items.truncate(count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the ChaCha12 test vector for a zero key (draft-strombergson-chacha-test-vectors-01,
    /// TC1). Recordings depend on this output.
    #[test]
    fn generator_is_chacha12_keyed_by_full_seed() {
        assert_eq!(
            RngSeed([0; 32]).rng().next_u64().to_le_bytes(),
            [0x9b, 0xf4, 0x9a, 0x6a, 0x07, 0x55, 0xf9, 0x53]
        );
        let mut other = RngSeed([0; 32]);
        other.0[31] = 1;
        assert_ne!(other.rng().next_u64(), RngSeed([0; 32]).rng().next_u64());
    }
}
