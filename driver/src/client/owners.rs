//! Assigns keys to live members using rendezvous hashing.
//!
//! A member's weight for a key is a hash of the key and the member's id, and the live member with
//! the highest weight owns the key. Members with equal views therefore agree on the owner without
//! communicating, and when a member departs, only its keys are reassigned. The weight is `mix(first
//! 8 bytes of SHA-256(key) XOR first 8 bytes of the id)`, big-endian, where `mix` is the SplitMix64
//! finaliser.

use super::Snapshot;
use ifrit_core::MemberId;
use ifrit_node::Member;
use sha2::{Digest, Sha256};
use std::cmp::Reverse;

impl Snapshot {
    /// Returns the member that owns `key`, which may be the local member. Use this method to shard
    /// data or work. Takes time linear in the number of members.
    ///
    /// Keys are assigned by rendezvous hashing, so members with equal views agree on the owner
    /// without communicating. A member that is [draining](Member::is_draining) owns no keys, unless
    /// all members are draining. If only some members serve the keys, use [`Snapshot::among`].
    ///
    /// Returns `None` if the local member is not [ready](Self::is_ready), if there is no member, or if
    /// the local member [loses most packets](crate::Problem::SelfDrained) and sees no peer.
    ///
    /// **Ownership is not a lock.** During a partition, each side has its own owner. Views also
    /// differ briefly while a member joins or leaves, so a request can reach a member that does not
    /// own the key. If that matters, check [`Snapshot::owns`] in the handler, and let the caller
    /// retry. The tutorial shows how, and what to do after a [stall](Snapshot::stalls).
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<&Member> {
        let key = hash(key.as_ref());
        self.candidates().max_by_key(|member| rank(key, member))
    }

    /// Returns `true` if the local member is the [owner](Self::owner) of `key`.
    pub fn owns(&self, key: impl AsRef<[u8]>) -> bool {
        self.owner(key).is_some_and(|owner| owner.id == self.me().id)
    }

    /// Returns the [owner](Self::owner) of `key`, followed by the members that would own it next,
    /// up to `count` in all. Use this method to place replicas.
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&Member> {
        let key = hash(key.as_ref());
        let mut owners = Vec::from_iter(self.candidates());

        owners.sort_by_cached_key(|member| Reverse(rank(key, member)));
        owners.truncate(count);
        owners
    }

    /// Returns the members that can own keys.
    fn candidates(&self) -> impl Iterator<Item = &Member> {
        // A member that is not ready may see only itself, and would therefore own every key.
        let is_ready = self.is_ready();

        // So may one that loses most packets, while the others have taken over its keys.
        let are_all_draining = !self.is_lossy() && self.members().all(|member| member.is_draining);

        self.members().filter(move |member| is_ready && (are_all_draining || !member.is_draining))
    }
}

/// Orders the members for a hashed key. The id breaks ties.
fn rank(key: u64, member: &Member) -> (u64, &MemberId) {
    (weight(key, &member.id), &member.id)
}

fn hash(key: &[u8]) -> u64 {
    prefix_u64(&Sha256::digest(key))
}

/// Reads the first 8 bytes as a big-endian number.
fn prefix_u64(bytes: &[u8]) -> u64 {
    bytes.iter().take(8).fold(0, |sum, byte| (sum << 8) | u64::from(*byte))
}

/// Returns a member's weight for a hashed key, as defined in the module documentation.
fn weight(key: u64, id: &MemberId) -> u64 {
    let mut mixed = key ^ prefix_u64(&id.0);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ (mixed >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weight_matches_documented_formula() {
        // Implementations in other languages must compute the same owner.
        assert_eq!(hash(b"user/17"), 0x27a5_1f82_cd74_bc1b);
        assert_eq!(weight(hash(b"user/17"), &MemberId([7; 32])), 0xbc01_9257_97c5_565b);
    }

    #[test]
    fn keys_are_spread_evenly() {
        let members: Vec<_> = (0..10u8).map(|n| MemberId(Sha256::digest([n]).into())).collect();
        let mut counts = [0; 10];
        for key in 0..10_000u32 {
            let key = hash(&key.to_be_bytes());
            let (owner, _) = members
                .iter()
                .enumerate()
                .max_by_key(|(_, id)| weight(key, id))
                .expect("member list is not empty");
            counts[owner] += 1;
        }
        assert!(counts.iter().all(|count| (900..1100).contains(count)), "{counts:?}");
    }
}
