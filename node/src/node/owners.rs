//! Assigns keys to live members using rendezvous hashing.
//!
//! A member's weight for a key is a hash of the key and the member's id, and the live member with
//! the highest weight owns the key. Members with equal views therefore agree on the owner without
//! communicating, and when a member departs, only its keys are reassigned. The weight is `mix(first
//! 8 bytes of SHA-256(key) XOR first 8 bytes of the id)`, big-endian, where `mix` is the SplitMix64
//! finaliser.

use super::Node;
use ifrit_core::{MemberId, view::View};
use sha2::{Digest, Sha256};
use std::{cmp::Reverse, collections::BinaryHeap};

impl Node {
    /// Returns the member that owns `key`, which may be the local member. Takes time linear in the
    /// number of members.
    ///
    /// Members with equal views agree on the owner, also with `Snapshot::owner` of the async API,
    /// whose documentation has the details. **Ownership is not a lock.** Returns `None` until this
    /// member is ready.
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<MemberId> {
        candidates(&self.view())?.owner(key.as_ref())
    }

    /// Returns `true` if the local member is the [owner](Self::owner) of `key`.
    pub fn owns(&self, key: impl AsRef<[u8]>) -> bool {
        let view = self.view();
        let Some(me) = view.member(&view.me()) else { return false };
        candidates(&view).is_some_and(|it| it.is_owner(key.as_ref(), me.id, me.is_draining))
    }

    /// Returns the [owner](Self::owner) of `key`, followed by the members that would own it next,
    /// up to `count` in all.
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<MemberId> {
        candidates(&self.view()).map(|it| it.owners(key.as_ref(), count)).unwrap_or_default()
    }
}

fn candidates(view: &View<'_>) -> Option<Candidates<impl Iterator<Item = (MemberId, bool)>>> {
    Candidates::new(view.live_with_draining(), view.is_ready(), view.is_lossy())
}

/// The live members, each with whether it is draining. Those own keys only if all members are.
#[derive(Debug)]
pub struct Candidates<I> {
    members: I,
    /// A member that loses most packets may see only itself, while others have taken over its keys.
    is_lossy: bool,
}

impl<I: Iterator<Item = (MemberId, bool)>> Candidates<I> {
    /// Returns `None` if the local member is not ready, because it may then see only itself.
    pub fn new(members: I, is_ready: bool, is_lossy: bool) -> Option<Self> {
        is_ready.then_some(Self { members, is_lossy })
    }

    /// Returns the member with the highest rank for `key`.
    pub fn owner(self, key: &[u8]) -> Option<MemberId> {
        self.owners(key, 1).pop()
    }

    /// Returns `true` if the member `id` is a candidate, and has the highest rank for `key`. This stops
    /// at the first higher rank, which on average comes after ln(members) steps.
    pub fn is_owner(self, key: &[u8], id: MemberId, is_draining: bool) -> bool {
        let key = hash(key);
        let own = rank(key, id, is_draining);

        let mut is_candidate = false;
        let is_highest = self.ranks(key).all(|rank| {
            is_candidate |= rank == own;
            rank <= own
        });
        is_highest && is_candidate
    }

    /// Returns up to `count` members, from the highest rank for `key`.
    pub fn owners(self, key: &[u8], count: usize) -> Vec<MemberId> {
        // The lowest of the best ranks so far is on top.
        let mut best = BinaryHeap::new();
        for rank in self.ranks(hash(key)) {
            if best.len() < count {
                best.push(Reverse(rank));
            } else if let Some(mut lowest) = best.peek_mut().filter(|lowest| lowest.0 < rank) {
                *lowest = Reverse(rank);
            }
        }
        let ranks =
            best.into_sorted_vec().into_iter().map(|Reverse(rank)| rank).collect::<Vec<_>>();

        let is_any_serving = ranks.first().is_some_and(|(is_serving, ..)| *is_serving);
        let owners = ranks.into_iter().filter(|(is_serving, ..)| *is_serving == is_any_serving);
        owners.map(|(.., id)| id).collect()
    }

    fn ranks(self, key: u64) -> impl Iterator<Item = Rank> {
        let is_lossy = self.is_lossy;
        let members = self.members.filter(move |(_, is_draining)| !(is_lossy && *is_draining));
        members.map(move |(id, is_draining)| rank(key, id, is_draining))
    }
}

/// Whether a member is serving, its weight, and its id, which breaks ties.
type Rank = (bool, u64, MemberId);

#[inline]
fn rank(key: u64, id: MemberId, is_draining: bool) -> Rank {
    (!is_draining, weight(key, &id), id)
}

fn hash(key: &[u8]) -> u64 {
    prefix_u64(&Sha256::digest(key).into())
}

/// Reads the first 8 bytes as a big-endian number.
#[inline]
fn prefix_u64(bytes: &[u8; 32]) -> u64 {
    u64::from_be_bytes(bytes.as_chunks().0[0])
}

/// Returns a member's weight for a hashed key, as defined in the module documentation.
#[inline]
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
