//! Snapshots of the membership, and the stream of them.

use super::{Client, Stopped};
use crate::driver::roster::{Roster, SharedRoster};
use async_channel::Receiver;
use futures_util::{Stream, StreamExt};
use ifrit_core::{MemberId, view::Readiness};
use ifrit_node::Member;
use std::{
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

impl Client {
    /// Returns the live members as this member sees them now, and the owner of each key.
    ///
    /// This is as cheap as cloning an `Arc`, so take a new snapshot for each decision. It reflects
    /// every write that this member has completed, and every [event](Client::events) that you have
    /// received.
    ///
    /// ```
    /// # fn example(me: &ifrit_driver::Client) {
    /// let snapshot = me.snapshot();
    /// for peer in snapshot.peers() {
    ///     println!("{peer}");
    /// }
    /// if let Some(owner) = snapshot.owner("apples") {
    ///     println!("{} has the apples", owner.id);
    /// }
    /// # }
    /// ```
    pub fn snapshot(&self) -> Snapshot {
        Snapshot { roster: self.shared.member.roster.latest(), previous: None }
    }

    /// Returns a stream that yields the current [snapshot](Client::snapshot), and another after
    /// each change.
    ///
    /// ```
    /// # use ifrit_driver::{Change, Client};
    /// async fn balance(me: Client) {
    ///     let mut watch = me.watch();
    ///     while let Some(snapshot) = watch.next().await {
    ///         for change in snapshot.changes() {
    ///             match change {
    ///                 Change::Added(peer) => println!("giving work to {}", peer.id),
    ///                 Change::Removed(peer) => println!("reassigning the work of {}", peer.id),
    ///                 _ => {}
    ///             }
    ///         }
    ///     }
    /// }
    /// ```
    pub fn watch(&self) -> Watch {
        let roster = self.shared.member.roster.clone();
        Watch { changed: Box::pin(roster.subscribe()), roster, previous: None }
    }
}

/// The live members at one moment, as one member saw them. It is cheap to clone, and never changes.
///
/// Until that member is [ready](Self::is_ready), the snapshot may lack members, and names no
/// [owner](Self::owner). Once it has stopped, the snapshot has no members. A peer's
/// [`epoch`](Member::epoch) is that of its latest event.
///
/// For a member that is down or has left, see [`Client::events`] and
/// [`Diagnostics::explain`](super::diagnostics::Diagnostics::explain).
#[derive(Clone)]
pub struct Snapshot {
    roster: Arc<Roster>,
    /// What the same watch has yielded before.
    previous: Option<Arc<Roster>>,
}

impl Snapshot {
    /// Creates the snapshot of a ready member `me`, for tests of your own code. It has `me` and
    /// those of `others` that are live. [`Member::placeholder`] creates such members.
    pub fn new(me: Member, others: impl IntoIterator<Item = Member>) -> Self {
        let mut roster = Roster {
            me: Arc::new(me.clone()),
            live: Vec::new(),
            readiness: Some(Readiness::Ready),
            is_lossy: false,
            stalls: 0,
        };
        others.into_iter().chain([me]).for_each(|member| roster.set(member));
        Self { roster: Arc::new(roster), previous: None }
    }

    /// Returns `true` if the local member is part of the cluster. It is from its join until it
    /// leaves, stops, is revoked, or its certificate expires.
    pub fn is_ready(&self) -> bool {
        self.readiness() == Ok(Readiness::Ready)
    }

    /// Returns whether the local member is [ready](Self::is_ready), and if not, why.
    ///
    /// # Errors
    /// Fails if the member has stopped.
    pub fn readiness(&self) -> Result<Readiness, Stopped> {
        self.roster.readiness.ok_or(Stopped)
    }

    /// Returns how often the local member has been stalled for longer than the cluster's patience, as
    /// by a paused machine. A stall of more than three quarters of the patience can count too.
    ///
    /// The others may have taken the member for dead meanwhile, and **its keys have then had another
    /// owner,** although no snapshot has shown that. If this number has risen, distrust what you store
    /// for those keys. It rises before any handler receives what has arrived since the stall, and
    /// wakes every [`Watch`]. Only the local clock moves it, so no peer can.
    pub fn stalls(&self) -> u64 {
        self.roster.stalls
    }

    /// Returns the local member, whether or not it is live.
    pub fn me(&self) -> &Member {
        &self.roster.me
    }

    /// Returns the other members that take work, sorted by id. They are live, and not
    /// [draining](Member::is_draining).
    pub fn peers(&self) -> impl Iterator<Item = &Member> {
        self.members().filter(|member| self.is_peer(member))
    }

    /// Returns all live members, sorted by id. Unlike [`peers`](Self::peers), they include the
    /// local member and those that are draining.
    pub fn members(&self) -> impl Iterator<Item = &Member> {
        self.roster.live.iter().map(Arc::as_ref)
    }

    /// Returns a member if it is live.
    pub fn member(&self, id: MemberId) -> Option<&Member> {
        self.roster.get(&id)
    }

    /// Returns how the [peers](Self::peers) differ from those in the previous snapshot of the same
    /// [`Watch`], with at most one change for each. If there is no such snapshot, every peer has
    /// been added. Takes time linear in the number of members.
    ///
    /// A peer that went down and came back between the two snapshots is not listed. Use
    /// [`Client::events`] to see every transition.
    pub fn changes(&self) -> Vec<Change> {
        let Some(previous) = &self.previous else {
            return self.peers().cloned().map(Change::Added).collect();
        };

        let removed = previous.live.iter().filter(|old| self.is_peer(old)).filter_map(|old| {
            match self.member(old.id) {
                Some(new) => new.is_draining.then(|| Change::Removed(new.clone())),
                None => Some(Change::Removed(Member::clone(old))),
            }
        });
        let others = self.peers().filter_map(|new| {
            match previous.get(&new.id).filter(|old| self.is_peer(old)) {
                None => Some(Change::Added(new.clone())),
                Some(old) if old.generation != new.generation => {
                    Some(Change::Restarted(new.clone()))
                }
                Some(old) => (old != new).then(|| Change::Updated(new.clone())),
            }
        });
        removed.chain(others).collect()
    }

    /// Returns a snapshot with only the members that match `filter`, and without earlier
    /// [changes](Self::changes). Use it if only some members serve the keys.
    ///
    /// A key has no owner while no member matches, even if the local member is ready. If all that
    /// match are draining, they keep the keys.
    ///
    /// ```
    /// # fn example(me: &ifrit_driver::Client) {
    /// let databases = me.snapshot().among(|member| member.has_role("db"));
    /// let replicas = databases.owners("apples", 3);
    /// # }
    /// ```
    #[must_use]
    pub fn among(&self, mut filter: impl FnMut(&Member) -> bool) -> Self {
        self.modified(|roster| roster.live.retain(|member| filter(member)))
    }

    /// Returns the snapshot as it would be if `member` stopped draining, to find the keys that it
    /// would own.
    ///
    /// ```
    /// # use ifrit_driver::Snapshot;
    /// fn keys_to_fetch(snapshot: &Snapshot, keys: Vec<String>) -> Vec<String> {
    ///     let later = snapshot.as_if_serving(snapshot.me().id);
    ///     keys.into_iter().filter(|key| later.owns(key)).collect()
    /// }
    /// ```
    #[must_use]
    pub fn as_if_serving(&self, member: MemberId) -> Self {
        self.modified(|roster| {
            if let Some(mut member) = roster.get(&member).cloned() {
                member.is_draining = false;
                roster.set(member);
            }
        })
    }

    fn modified(&self, change: impl FnOnce(&mut Roster)) -> Self {
        let mut roster = Roster::clone(&self.roster);
        change(&mut roster);
        Self { roster: Arc::new(roster), previous: None }
    }

    pub(super) fn is_lossy(&self) -> bool {
        self.roster.is_lossy
    }

    fn is_peer(&self, member: &Member) -> bool {
        member.id != self.me().id && !member.is_draining
    }
}

impl fmt::Debug for Snapshot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Snapshot")
            .field("me", &self.me().id)
            .field("readiness", &self.readiness())
            .field("members", &self.roster.live)
            .finish()
    }
}

/// A difference between the [peers](Snapshot::peers) of two snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// A member has become live, or has stopped draining.
    Added(Member),
    /// A peer's state, addresses, tags or any other field has changed.
    Updated(Member),
    /// A peer has restarted, so its sessions are gone. Its addresses and tags may have changed.
    Restarted(Member),
    /// A member is [draining](Member::is_draining), or is no longer live. In the second case, this
    /// is how it appeared in the earlier snapshot.
    Removed(Member),
}

/// A stream of [snapshots](Snapshot), created by [`Client::watch`].
///
/// Changes that occur between two reads are coalesced, so a slow reader receives fewer snapshots,
/// but never an outdated one. The stream ends when the member stops, and does not keep the member
/// running.
#[must_use = "a watch does nothing unless polled"]
pub struct Watch {
    roster: SharedRoster,
    changed: Pin<Box<Receiver<()>>>,
    previous: Option<Arc<Roster>>,
}

impl Watch {
    /// Waits for the first snapshot or the next change. Returns `None` once the member has stopped.
    pub async fn next(&mut self) -> Option<Snapshot> {
        StreamExt::next(self).await
    }
}

impl Stream for Watch {
    type Item = Snapshot;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Snapshot>> {
        loop {
            let roster = self.roster.latest();
            if roster.readiness.is_none() {
                return Poll::Ready(None);
            }
            if self.previous.as_ref().is_none_or(|previous| !Arc::ptr_eq(previous, &roster)) {
                let previous = self.previous.replace(roster.clone());
                return Poll::Ready(Some(Snapshot { roster, previous }));
            }

            ready!(self.changed.poll_next_unpin(cx));
        }
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").finish_non_exhaustive()
    }
}
