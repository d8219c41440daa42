//! Which live members are responsible for a key: rendezvous hashing.
//!
//! A member's weight for a key is a hash of both, and the live member with the highest weight owns the key. So all members with equal views
//! name the same owner without a message, and when a member goes, only its own keys move. The weight is
//! `mix(first 8 bytes of SHA-256(key) XOR first 8 bytes of the id)`, big-endian, where `mix` is the last step of SplitMix64.

use super::{Client, Stopped};
use crate::{proto::Node, types::member::Member};
use ifrit_core::MemberId;
use sha2::{Digest, Sha256};

impl Client {
    /// The live member that is responsible for a key, perhaps this one. `None` before this member has [joined](Client::joined), and if nobody
    /// is live.
    ///
    /// Views may differ for a moment while a member comes or goes. A member that gets a request for a key can notice that with
    /// [`Client::owns`]. This is no lock: during a partition each side has an owner.
    ///
    /// ```
    /// # use ifrit_node::{RequestError, client::{Client, Context}};
    /// # use bytes::Bytes;
    /// # use ifrit_node::Failure;
    /// async fn get(me: &Client, key: &str) -> Result<Bytes, Failure> {
    ///     let owner = me.owner(key).await?.ok_or_else(|| Failure::new(503, "nobody is live"))?;
    ///     Ok(me.request(owner.id, key.to_owned()).await?)
    /// }
    ///
    /// /// The handler of requests.
    /// async fn answer(ctx: Context, key: Bytes) -> Result<Bytes, Failure> {
    ///     if !ctx.client()?.owns(&key).await? {
    ///         return Err(Failure::new(409, "another member owns this key: ask again"));
    ///     }
    ///     Ok(key) // the value, in a real cache
    /// }
    /// ```
    pub async fn owner(&self, key: impl AsRef<[u8]>) -> Result<Option<Member>, Stopped> {
        Ok(self.owners(key, 1).await?.pop())
    }

    /// The `count` live members that are responsible for a key, the first one first: for copies.
    pub async fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Result<Vec<Member>, Stopped> {
        let key = hash(key.as_ref());
        self.query(move |node| {
            let view = node.view();
            let row = |id| view.member(&id).map(Member::from);
            rank(node, key, count).into_iter().filter_map(row).collect()
        })
        .await
    }

    /// Whether this member is the [owner](Client::owner) of a key in its own view. Before it has joined, it owns none.
    pub async fn owns(&self, key: impl AsRef<[u8]>) -> Result<bool, Stopped> {
        let key = hash(key.as_ref());
        self.query(move |node| rank(node, key, 1).first() == Some(&node.view().me())).await
    }
}

fn hash(key: &[u8]) -> u64 {
    first_8(&Sha256::digest(key))
}

fn first_8(bytes: &[u8]) -> u64 {
    bytes.iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

fn weight(key: u64, id: &MemberId) -> u64 {
    let mut mixed = key ^ first_8(&id.0);
    mixed = (mixed ^ mixed >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    mixed ^ mixed >> 31
}

/// The live members with the highest weights, highest first. O(N · count), some nanoseconds each.
fn rank(node: &Node, key: u64, count: usize) -> Vec<MemberId> {
    // Before it has joined, a member sees only itself, and would own every key.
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
    fn the_weight_is_as_documented() {
        // Other languages must name the same owner.
        assert_eq!(hash(b"user/17"), 0x27a5_1f82_cd74_bc1b);
        assert_eq!(weight(hash(b"user/17"), &MemberId([7; 32])), 0xbc01_9257_97c5_565b);
    }

    #[test]
    fn keys_are_spread_evenly() {
        let members: Vec<_> = (0..10u8).map(|n| MemberId(Sha256::digest([n]).into())).collect();
        let mut counts = [0; 10];
        for key in 0..10_000u32 {
            let key = hash(&key.to_be_bytes());
            let (owner, _) = members.iter().enumerate().max_by_key(|(_, id)| weight(key, id)).expect("ten");
            counts[owner] += 1;
        }
        assert!(counts.iter().all(|count| (900..1100).contains(count)), "{counts:?}");
    }
}
