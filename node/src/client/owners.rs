//! Assigns keys to live members using rendezvous hashing.
//!
//! A member's weight for a key is a hash of the key and the member's id, and the live member with
//! the highest weight owns the key. Members with equal views therefore agree on the owner without
//! communicating, and when a member departs, only its keys are reassigned. The weight is `mix(first
//! 8 bytes of SHA-256(key) XOR first 8 bytes of the id)`, big-endian, where `mix` is the SplitMix64
//! finaliser.

use super::{Client, Stopped};
use crate::{proto::Node, types::member::Member};
use ifrit_core::MemberId;
use sha2::{Digest, Sha256};

impl Client {
    /// Returns the live member that owns `key`, which may be this member. Returns `None` if this
    /// member has not yet [joined](Client::joined) or no member is live.
    ///
    /// Views may differ briefly while a member joins or leaves. The recipient of a request for a
    /// key can detect this with [`Client::owns`]. Ownership is not a lock: during a partition, each
    /// side has its own owner.
    ///
    /// ```
    /// # use ifrit_node::{RequestError, client::{Client, Context}};
    /// # use bytes::Bytes;
    /// # use ifrit_node::Failure;
    /// async fn get(me: &Client, key: &str) -> Result<Bytes, Failure> {
    ///     let owner = me.owner(key).await?.ok_or_else(|| Failure::new(503, "no live members"))?;
    ///     Ok(me.request(owner.id, key.to_owned()).await?)
    /// }
    ///
    /// /// Serves a request on the key's owner.
    /// async fn handle(ctx: Context, key: Bytes) -> Result<Bytes, Failure> {
    ///     if !ctx.client()?.owns(&key).await? {
    ///         return Err(Failure::new(409, "another member owns this key: retry"));
    ///     }
    ///     Ok(key) // a real cache would return the value
    /// }
    /// ```
    pub async fn owner(&self, key: impl AsRef<[u8]>) -> Result<Option<Member>, Stopped> {
        Ok(self.owners(key, 1).await?.pop())
    }

    /// Returns the top `count` live members for `key`, starting with the owner. Useful for placing
    /// replicas.
    pub async fn owners(
        &self,
        key: impl AsRef<[u8]>,
        count: usize,
    ) -> Result<Vec<Member>, Stopped> {
        let key = hash(key.as_ref());
        self.query(move |node| {
            let view = node.view();
            let row = |id| view.member(&id).map(Member::from);
            rank(node, key, count).into_iter().filter_map(row).collect()
        })
        .await
    }

    /// Returns `true` if this member is the [owner](Client::owner) of `key` according to its local
    /// view. A member owns no keys until it has joined.
    pub async fn owns(&self, key: impl AsRef<[u8]>) -> Result<bool, Stopped> {
        let key = hash(key.as_ref());
        self.query(move |node| rank(node, key, 1).first() == Some(&node.view().me())).await
    }
}

fn hash(key: &[u8]) -> u64 {
    prefix_u64(&Sha256::digest(key))
}

fn prefix_u64(bytes: &[u8]) -> u64 {
    bytes.iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

fn weight(key: u64, id: &MemberId) -> u64 {
    let mut mixed = key ^ prefix_u64(&id.0);
    mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

/// Returns the `count` live members with the highest weights, highest first. Runs in O(N · count),
/// at a few nanoseconds per step.
fn rank(node: &Node, key: u64, count: usize) -> Vec<MemberId> {
    // Until it has joined, a member sees only itself and would therefore own every key.
    if !node.view().joined() {
        return Vec::new();
    }
    let mut best: Vec<(u64, MemberId)> = Vec::new();
    for id in node.view().live_members() {
        let entry = (weight(key, &id), id);
        let at = best.partition_point(|better| *better > entry);
        if at < count {
            best.insert(at, entry);
            best.truncate(count);
        }
    }
    best.into_iter().map(|(_, id)| id).collect()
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
