//! Stream of snapshots of the live members.

use super::{Client, Stopped, WeakClient};
use crate::driver::events::Subscription;
use futures_util::{
    FutureExt,
    future::{BoxFuture, poll_fn},
    stream::Stream,
};
use ifrit_core::{MemberId, view::State};
use ifrit_node::{Event, Member, Node};
use std::{
    collections::BTreeMap,
    fmt,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

/// A snapshot of the live members, excluding the local member, and the changes since the previous
/// snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// The other live members, except those that are [draining](Member::is_draining).
    ///
    /// The map is shared with the [`Watch`], which clones it only if a snapshot is still in use when the next
    /// change occurs.
    pub members: Arc<BTreeMap<MemberId, Member>>,
    /// The local member. It owns no keys while its state is not live.
    pub me: Member,
    /// Whether the local member is [ready](Client::readiness).
    pub is_ready: bool,
    /// Changes to `members` since the previous snapshot, in order. The first snapshot reports every member as
    /// added.
    ///
    /// The list is empty if `members` is unchanged, for example because only the local member has changed.
    pub changes: Vec<Change>,
    /// The other live members that are draining. They own the keys only if all members are draining.
    pub draining: BTreeMap<MemberId, Member>,
}

/// A change to the set of live members.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    /// A member became live, or has stopped draining.
    Added(Member),
    /// The state, addresses or tags of a live member changed.
    Updated(Member),
    /// A live member has restarted, so its sessions are gone. Its addresses and tags may have
    /// changed.
    Restarted(Member),
    /// A member is no longer live, or is [draining](Member::is_draining). A draining member still serves, and may be
    /// added again with its state intact.
    Removed(Member),
}

/// A stream of snapshots of the live members, created by [`Client::watch`].
///
/// The first snapshot is available immediately. Changes that occur between two reads are coalesced,
/// so a slow reader receives fewer snapshots, but never an incorrect one. The stream ends when the
/// member stops, and does not keep the member running.
#[must_use = "a watch does nothing unless polled"]
pub struct Watch {
    me: Member,
    is_ready: bool,
    client: WeakClient,
    events: Subscription<Event>,
    members: Arc<BTreeMap<MemberId, Member>>,
    draining: BTreeMap<MemberId, Member>,
    changes: Vec<Change>,
    /// Pending query that reloads all members after the join, or after events were missed.
    refresh: Option<BoxFuture<'static, Result<Reloaded, Stopped>>>,
    /// Whether a snapshot is due even if `changes` is empty.
    is_due: bool,
}

impl Client {
    /// Watches the live members and the state of the local member. A snapshot follows every change
    /// to either, and therefore every change of a key's [owner](Snapshot::owner).
    ///
    /// ```
    /// # use ifrit_driver::{Change, Client, error::Stopped};
    /// async fn balance(me: Client) -> Result<(), Stopped> {
    ///     let mut watch = me.watch().await?;
    ///     while let Some(snapshot) = watch.next().await {
    ///         println!("{} other members take work", snapshot.members.len());
    ///         for change in &snapshot.changes {
    ///             match change {
    ///                 Change::Added(member) => println!("{member}: giving it work"),
    ///                 Change::Removed(member) => println!("{member}: reassigning its work"),
    ///                 _ => {}
    ///             }
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    ///
    /// # Cancel safety
    /// This method is cancel safe: it changes nothing.
    pub async fn watch(&self) -> Result<Watch, Stopped> {
        let publisher = self.shared.member.events.clone();
        // Subscribe inside the event loop, so that no event is lost between subscribing and taking
        // the snapshot.
        let snapshot = move |node: &Node| {
            let view = node.view();
            let me = Member::in_view(view.me(), &view, State::Expired);
            (publisher.subscribe(), live_members(node), me, view.is_ready())
        };
        let (events, members, me, is_ready) = self.query(snapshot).await?;

        let mut watch = Watch {
            me,
            is_ready,
            client: self.downgrade(),
            events,
            members: Arc::default(),
            draining: BTreeMap::new(),
            changes: Vec::new(),
            refresh: None,
            is_due: true,
        };
        watch.replace(members);
        Ok(watch)
    }
}

/// Returns the live members other than the local member, sorted by id.
pub(super) fn live_members(node: &Node) -> Vec<Member> {
    let view = node.view();
    let me = view.me();
    let others = view.live_members().filter(|id| *id != me);
    others.filter_map(|id| view.member(&id)).map(Member::new).collect()
}

/// The state from which a watch starts afresh.
struct Reloaded {
    /// All known members, regardless of state, sorted by id.
    members: Vec<Member>,
    /// Whether the local member is ready.
    is_ready: bool,
}

impl Watch {
    /// Waits for the first snapshot or the next change. Returns `None` once the member has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe: if it is cancelled, no item is lost.
    pub async fn next(&mut self) -> Option<Snapshot> {
        poll_fn(|cx| self.poll(cx)).await
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Snapshot>> {
        loop {
            if let Some(refresh) = &mut self.refresh {
                let result = ready!(refresh.poll_unpin(cx));
                self.refresh = None;
                let Ok(Reloaded { members, is_ready }) = result else { return Poll::Ready(None) };

                self.replace(members);
                self.is_due |= is_ready != self.is_ready;
                self.is_ready = is_ready;
            }

            match self.events.poll(cx) {
                Poll::Ready(Some(Event::Lagged { .. } | Event::Joined { .. })) => {
                    self.start_reload()
                }
                Poll::Ready(Some(event)) => {
                    if let Some(member) = event.member() {
                        self.apply(member);
                    }
                }
                Poll::Ready(None) if self.changes.is_empty() => return Poll::Ready(None),
                Poll::Pending if self.changes.is_empty() && !self.is_due => return Poll::Pending,
                Poll::Ready(None) | Poll::Pending => {
                    return Poll::Ready(Some(self.take_snapshot()));
                }
            }
        }
    }

    /// Starts reading all members again.
    fn start_reload(&mut self) {
        let events = self.events.clone();
        let reload = move |node: &Node| {
            // The queued events are older than the reload, and must not undo it.
            while events.try_next().is_some() {}

            let view = node.view();
            Reloaded {
                members: view.members().map(Member::new).collect(),
                is_ready: view.is_ready(),
            }
        };

        let client = self.client.clone();
        self.refresh = Some(async move { client.query(reload).await }.boxed());
    }

    /// Returns the current state, with the changes since the previous snapshot.
    fn take_snapshot(&mut self) -> Snapshot {
        self.is_due = false;
        Snapshot {
            members: self.members.clone(),
            me: self.me.clone(),
            is_ready: self.is_ready,
            changes: std::mem::take(&mut self.changes),
            draining: self.draining.clone(),
        }
    }

    /// Applies the member state carried by an event. Every event carries the full state, so the
    /// latest one wins regardless of its kind.
    fn apply(&mut self, member: &Member) {
        if member.id == self.me.id {
            self.is_ready &= !member.state.is_gone();
            self.is_due |= *member != self.me;
            self.me = member.clone();
            return;
        }

        let previous = self.draining.remove(&member.id);
        let is_draining = member.is_draining && member.state.is_live();
        if is_draining {
            self.draining.insert(member.id, member.clone());
        }
        self.is_due |= previous.as_ref() != is_draining.then_some(member);

        let known = self.members.get(&member.id);
        let change = match (known, member.state.is_live() && !is_draining) {
            (None, false) => return,
            (Some(known), true) if known == member => return,
            (None, true) => Change::Added(member.clone()),
            (Some(known), true) if known.generation != member.generation => {
                Change::Restarted(member.clone())
            }
            (Some(_), true) => Change::Updated(member.clone()),
            (Some(_), false) => Change::Removed(member.clone()),
        };

        let members = Arc::make_mut(&mut self.members);
        match &change {
            Change::Added(member) | Change::Updated(member) | Change::Restarted(member) => {
                members.insert(member.id, member.clone());
            }
            Change::Removed(member) => {
                members.remove(&member.id);
            }
        }
        self.changes.push(change);
    }

    /// Applies a full list of members, which must be sorted by id.
    fn replace(&mut self, members: Vec<Member>) {
        let is_gone =
            |known: &&Member| members.binary_search_by_key(&known.id, |member| member.id).is_err();
        let known = self.members.values().chain(self.draining.values());
        let gone: Vec<Member> = known.filter(is_gone).cloned().collect();
        for mut member in gone {
            member.state = State::Expired; // removed from the view
            self.apply(&member);
        }

        for member in &members {
            self.apply(member);
        }
    }
}

impl Stream for Watch {
    type Item = Snapshot;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Snapshot>> {
        self.poll(cx)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("members", &self.members.len()).finish_non_exhaustive()
    }
}
