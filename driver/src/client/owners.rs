//! Assigns keys to live members using rendezvous hashing.
//!
//! A member's weight for a key is a hash of the key and the member's id, and the live member with
//! the highest weight owns the key. Members with equal views therefore agree on the owner without
//! communicating, and when a member departs, only its keys are reassigned. The weight is `mix(first
//! 8 bytes of SHA-256(key) XOR first 8 bytes of the id)`, big-endian, where `mix` is the SplitMix64
//! finaliser.

use super::{Client, Snapshot, Stopped};
use ifrit_core::MemberId;
use ifrit_node::{Member, Node};
use sha2::{Digest, Sha256};
use std::{borrow::Borrow, collections::BinaryHeap, fmt, sync::Arc};

impl Client {
    /// Returns the live member that owns `key`, which may be this member. Use this method to shard data or work.
    ///
    /// Keys are assigned by rendezvous hashing, so members with equal views agree on the owner without
    /// communicating. A member that is [draining](Member::is_draining) owns no keys, unless all members are
    /// draining. If only some members serve the keys, use [`Client::among`].
    ///
    /// Returns `None` if this member is not [ready](Client::readiness), or if no member is live. The owner of a key
    /// can change with each snapshot of [`Client::watch`], and at no other time.
    ///
    /// **Ownership is not a lock.** During a partition, each side has its own owner. Views also differ briefly
    /// while a member joins or leaves. A request can therefore reach a member that does not own the key, or that is
    /// not ready yet. If your handler cannot serve such a request, check [`Client::owns`] in the handler, and let
    /// the caller retry:
    ///
    /// ```
    /// # use ifrit_driver::{Client, Context, error::CallError};
    /// # use bytes::Bytes;
    /// # use ifrit_node::Failure;
    /// # use ifrit_driver::Code;
    /// # async fn backoff() {}
    /// const WRONG_OWNER: u32 = 421;
    ///
    /// async fn get(me: &Client, key: &str) -> Result<Bytes, Box<dyn std::error::Error + Send + Sync>> {
    ///     for _ in 0..10 {
    ///         let owner = me.owner(key).await?.ok_or("this member is not ready")?;
    ///         match me.request(owner.id, key.to_owned()).await {
    ///             Err(CallError::Remote(failure)) if failure.code == Code::from(WRONG_OWNER) => backoff().await,
    ///             // The owner began to leave while the request was waiting.
    ///             Err(CallError::Refused | CallError::Unreachable(_)) => backoff().await,
    ///             result => return Ok(result?),
    ///         }
    ///     }
    ///     Err("the members disagree about the owner".into())
    /// }
    ///
    /// /// Serves a request on the key's owner.
    /// async fn handle(context: Context, key: Bytes) -> Result<Bytes, Failure> {
    ///     let me = context.client()?;
    ///     // Peers can see a new member as live before it has joined.
    ///     me.joined().await?;
    ///     if !me.owns(&key).await? {
    ///         return Err(Failure::new(WRONG_OWNER, "another member owns this key: retry"));
    ///     }
    ///     Ok(key) // a real cache would return the value
    /// }
    /// ```
    ///
    /// # Cancel safety
    /// This method is cancel safe: it changes nothing.
    pub async fn owner(&self, key: impl AsRef<[u8]>) -> Result<Option<Member>, Stopped> {
        self.among(|_| true).owner(key).await
    }

    /// Returns the top `count` live members for `key`, starting with the owner. Use this method to place replicas.
    ///
    /// The list is empty until this member has [joined](Client::joined). Note that handlers can run before the
    /// member has joined.
    ///
    /// # Cancel safety
    /// This method is cancel safe: it changes nothing.
    pub async fn owners(
        &self,
        key: impl AsRef<[u8]>,
        count: usize,
    ) -> Result<Vec<Member>, Stopped> {
        self.among(|_| true).owners(key, count).await
    }

    /// Returns `true` if this member is the [owner](Client::owner) of `key` according to its local
    /// view. A member that is not [ready](Client::readiness) owns no keys.
    ///
    /// # Cancel safety
    /// This method is cancel safe: it changes nothing.
    pub async fn owns(&self, key: impl AsRef<[u8]>) -> Result<bool, Stopped> {
        self.among(|_| true).owns(key).await
    }

    /// Restricts key ownership to the members that match `filter`, such as the members that run a service.
    ///
    /// All members must use the same filter. The filter runs on the event loop, so it must be fast.
    ///
    /// ```
    /// # use ifrit_driver::{Client, error::Stopped};
    /// # async fn example(me: Client) -> Result<(), Stopped> {
    /// let shards = me.among(|member| member.tag("zone") == Some("eu"));
    /// let owner = shards.owner("apples").await?;
    /// # Ok(()) }
    /// ```
    pub fn among(&self, filter: impl Fn(&Member) -> bool + Send + Sync + 'static) -> Among {
        Among { client: self.clone(), filter: Arc::new(filter) }
    }

    /// Restricts key ownership to the members to which the CA has granted `role`.
    ///
    /// ```
    /// # use ifrit_driver::{Client, error::Stopped};
    /// # async fn example(me: Client) -> Result<(), Stopped> {
    /// let owner = me.with_role("db").owner("apples").await?;
    /// # Ok(()) }
    /// ```
    pub fn with_role(&self, role: impl Into<String>) -> Among {
        let role = role.into();
        self.among(move |member| member.has_role(&role))
    }
}

/// Key ownership among a subset of the live members. Created by [`Client::among`]. It keeps the
/// member running.
#[derive(Clone)]
pub struct Among {
    client: Client,
    filter: Arc<dyn Fn(&Member) -> bool + Send + Sync>,
}

impl Among {
    /// See [`Client::owner`].
    ///
    /// # Cancel safety
    /// This method is cancel safe: it changes nothing.
    pub async fn owner(&self, key: impl AsRef<[u8]>) -> Result<Option<Member>, Stopped> {
        Ok(self.owners(key, 1).await?.pop())
    }

    /// See [`Client::owners`].
    ///
    /// # Cancel safety
    /// This method is cancel safe: it changes nothing.
    pub async fn owners(
        &self,
        key: impl AsRef<[u8]>,
        count: usize,
    ) -> Result<Vec<Member>, Stopped> {
        let key = hash(key.as_ref());
        let filter = self.filter.clone();

        let owners = move |node: &Node| {
            // A member that is not ready may see only itself, and would therefore own every key.
            let view = node.view();
            let ranked = rank(key, view.live_members().filter(|_| view.is_ready()));
            let members = ranked.filter_map(|id| view.member(&id)).map(Member::new);
            first_owners(members.filter(|member| filter(member)), count)
        };
        self.client.query(owners).await
    }

    /// See [`Client::owns`].
    ///
    /// # Cancel safety
    /// This method is cancel safe: it changes nothing.
    pub async fn owns(&self, key: impl AsRef<[u8]>) -> Result<bool, Stopped> {
        Ok(self.owner(key).await?.is_some_and(|owner| owner.id == self.client.id()))
    }
}

impl fmt::Debug for Among {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Among").field("client", &self.client).finish_non_exhaustive()
    }
}

impl Snapshot {
    /// Returns the snapshot as it would be if `member` stopped draining, to find the keys that it would own.
    ///
    /// ```
    /// # use ifrit_driver::Snapshot;
    /// fn keys_to_fetch(snapshot: &Snapshot, keys: Vec<String>) -> Vec<String> {
    ///     let me = snapshot.me.id;
    ///     let later = snapshot.as_if_serving(me);
    ///     keys.into_iter().filter(|key| later.owner(key).is_some_and(|owner| owner.id == me)).collect()
    /// }
    /// ```
    #[must_use]
    pub fn as_if_serving(&self, member: MemberId) -> Self {
        let mut snapshot = self.clone();
        snapshot.me.is_draining &= member != self.me.id;

        if let Some(mut other) = snapshot.draining.remove(&member) {
            other.is_draining = false;
            Arc::make_mut(&mut snapshot.members).insert(member, other);
        }
        snapshot
    }

    /// Returns the [owner](Client::owner) of `key` in this snapshot, which may be [`Snapshot::me`].
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<&Member> {
        self.owner_among(key, |_| true)
    }

    /// Like [`Snapshot::owner`], but [among](Client::among) the members that match `filter`.
    pub fn owner_among(
        &self,
        key: impl AsRef<[u8]>,
        filter: impl Fn(&Member) -> bool,
    ) -> Option<&Member> {
        self.owners_among(key, 1, filter).pop()
    }

    /// Returns the top `count` [owners](Client::owners) of `key` in this snapshot.
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&Member> {
        self.owners_among(key, count, |_| true)
    }

    /// Like [`Snapshot::owners`], but [among](Client::among) the members that match `filter`.
    pub fn owners_among(
        &self,
        key: impl AsRef<[u8]>,
        count: usize,
        filter: impl Fn(&Member) -> bool,
    ) -> Vec<&Member> {
        let me_if_live = self.me.state.is_live().then_some(&self.me);
        let live = self.members.values().chain(self.draining.values()).chain(me_if_live);
        let candidates = live.filter(|member| self.is_ready && filter(member));

        let ranked = rank(hash(key.as_ref()), candidates.map(|member| member.id));
        let find =
            |id| self.members.get(&id).or_else(|| self.draining.get(&id)).unwrap_or(&self.me);
        first_owners(ranked.map(find), count)
    }
}

/// Returns the first `count` ranked members that are not draining. If all members are draining, returns the first
/// `count` of those.
fn first_owners<M: Borrow<Member>>(ranked: impl Iterator<Item = M>, count: usize) -> Vec<M> {
    let mut serving = Vec::new();
    let mut draining = Vec::new();

    for member in ranked {
        if serving.len() == count {
            break;
        }
        let owners = if member.borrow().is_draining { &mut draining } else { &mut serving };
        owners.push(member);
    }

    draining.truncate(count);
    if serving.is_empty() { draining } else { serving }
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

/// Orders members by descending weight. Takes linear time, plus logarithmic time per member taken.
fn rank(key: u64, members: impl Iterator<Item = MemberId>) -> impl Iterator<Item = MemberId> {
    let mut heap: BinaryHeap<_> = members.map(|id| (weight(key, &id), id)).collect();
    std::iter::from_fn(move || heap.pop().map(|(_, id)| id))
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
