//! The owners of keys in a snapshot. The node's module of the same name has the rule.

use super::Snapshot;
use ifrit_core::MemberId;
use ifrit_node::{Member, internals::Candidates};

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
        self.member(self.candidates()?.owner(key.as_ref())?)
    }

    /// Returns `true` if the local member is the [owner](Self::owner) of `key`.
    pub fn owns(&self, key: impl AsRef<[u8]>) -> bool {
        let me = self.member(self.me().id).zip(self.candidates());
        me.is_some_and(|(me, candidates)| candidates.is_owner(key.as_ref(), me.id, me.is_draining))
    }

    /// Returns the [owner](Self::owner) of `key`, followed by the members that would own it next,
    /// up to `count` in all. Use this method to place replicas.
    pub fn owners(&self, key: impl AsRef<[u8]>, count: usize) -> Vec<&Member> {
        let owners = self.candidates().map(|it| it.owners(key.as_ref(), count)).unwrap_or_default();
        owners.into_iter().filter_map(|id| self.member(id)).collect()
    }

    fn candidates(&self) -> Option<Candidates<impl Iterator<Item = (MemberId, bool)>>> {
        let members = self.members().map(|member| (member.id, member.is_draining));
        Candidates::new(members, self.is_ready(), self.is_lossy())
    }
}
