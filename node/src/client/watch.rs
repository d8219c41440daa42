//! Stream of snapshots of the live members.

use super::{Client, Stopped, WeakClient};
use crate::{
    driver::events::Subscription,
    types::{event::Event, member::Member},
};
use futures_util::{
    FutureExt,
    future::{BoxFuture, poll_fn},
    stream::Stream,
};
use ifrit_core::MemberId;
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
pub struct Live {
    /// All other live members. The map is shared with the [`Watch`], which clones it only if a
    /// snapshot is still in use when the next change occurs.
    pub members: Arc<BTreeMap<MemberId, Member>>,
    /// Changes since the previous snapshot, in order. The first snapshot reports every member as
    /// added.
    pub changes: Vec<Change>,
}

/// A change to the set of live members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A member became live.
    Added(Member),
    /// The state, addresses or tags of a live member changed.
    Updated(Member),
    /// A member is no longer live. Its state gives the reason.
    Removed(Member),
}

/// A stream of snapshots of the live members, created by [`Client::watch`].
///
/// The first snapshot is available immediately. Changes that occur between two reads are coalesced,
/// so a slow reader receives fewer snapshots, but never an incorrect one. The stream ends when the
/// member stops, and does not keep the member running.
#[must_use = "a watch does nothing unless polled"]
pub struct Watch {
    me: MemberId,
    client: WeakClient,
    events: Subscription<Event>,
    members: Arc<BTreeMap<MemberId, Member>>,
    changes: Vec<Change>,
    /// Pending query that reloads all members after events were missed.
    refresh: Option<BoxFuture<'static, Result<Vec<Member>, Stopped>>>,
    is_first: bool,
}

impl Client {
    /// Watches the set of live members, excluding the local member.
    ///
    /// ```
    /// # use ifrit_node::client::{Change, Client, Stopped};
    /// async fn balance(me: Client) -> Result<(), Stopped> {
    ///     let mut watch = me.watch().await?;
    ///     while let Some(live) = watch.next().await {
    ///         println!("{} other members are live", live.members.len());
    ///         for change in &live.changes {
    ///             if let Change::Removed(member) = change {
    ///                 println!("{member}: reassigning its work");
    ///             }
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn watch(&self) -> Result<Watch, Stopped> {
        let events = self.shared.member.events.clone();
        // Subscribe inside the event loop, so that no event is lost between subscribing and taking
        // the snapshot.
        let snapshot = move |node: &crate::proto::Node| (events.subscribe(), live_members(node));
        let (events, members) = self.query(snapshot).await?;
        let members: BTreeMap<_, _> =
            members.into_iter().map(|member| (member.id, member)).collect();
        let changes = members.values().cloned().map(Change::Added).collect();
        let (me, client, members) = (self.id(), self.downgrade(), Arc::new(members));
        Ok(Watch { me, client, events, members, changes, refresh: None, is_first: true })
    }
}

/// Returns the live members other than the local member, sorted by id.
pub(super) fn live_members(node: &crate::proto::Node) -> Vec<Member> {
    let (view, me) = (node.view(), node.view().me());
    let others = view.live_members().filter(|id| *id != me);
    others.filter_map(|id| view.member(&id)).map(Member::from).collect()
}

/// Returns all members, regardless of state, sorted by id.
fn all_members(node: &crate::proto::Node) -> Vec<Member> {
    node.view().members().map(Member::from).collect()
}

impl Watch {
    /// Waits for the first snapshot or the next change. Returns `None` once the member has stopped.
    /// This method is cancel-safe.
    pub async fn next(&mut self) -> Option<Live> {
        poll_fn(|cx| self.poll(cx)).await
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Live>> {
        loop {
            if let Some(refresh) = &mut self.refresh {
                let members = ready!(refresh.poll_unpin(cx));
                self.refresh = None;
                match members {
                    Ok(members) => self.replace(members),
                    Err(Stopped) => return Poll::Ready(None),
                }
            }
            match self.events.poll(cx) {
                Poll::Ready(Some(Event::Lagged { .. })) => {
                    let client = self.client.clone();
                    self.refresh =
                        Some(async move { client.upgrade()?.query(all_members).await }.boxed());
                }
                Poll::Ready(Some(event)) => {
                    if let Some(member) = event.member() {
                        self.apply(member);
                    }
                }
                Poll::Ready(None) if self.changes.is_empty() => return Poll::Ready(None),
                Poll::Pending if self.changes.is_empty() && !self.is_first => return Poll::Pending,
                Poll::Ready(None) | Poll::Pending => {
                    self.is_first = false;
                    let changes = std::mem::take(&mut self.changes);
                    return Poll::Ready(Some(Live { members: self.members.clone(), changes }));
                }
            }
        }
    }

    /// Applies the member state carried by an event. Every event carries the full state, so the
    /// latest one wins regardless of its kind.
    fn apply(&mut self, member: &Member) {
        // Events are also emitted for the local member when its connectivity degrades or recovers.
        if member.id == self.me {
            return;
        }
        let known = self.members.get(&member.id);
        let change = match (known, member.state.is_live()) {
            (None, false) => return,
            (Some(known), true) if known == member => return,
            (None, true) => Change::Added(member.clone()),
            (Some(_), true) => Change::Updated(member.clone()),
            (Some(_), false) => Change::Removed(member.clone()),
        };
        let members = Arc::make_mut(&mut self.members);
        match &change {
            Change::Added(member) | Change::Updated(member) => {
                members.insert(member.id, member.clone());
            }
            Change::Removed(member) => {
                members.remove(&member.id);
            }
        }
        self.changes.push(change);
    }

    fn replace(&mut self, members: Vec<Member>) {
        let is_gone =
            |known: &&Member| members.binary_search_by_key(&known.id, |member| member.id).is_err();
        let gone: Vec<Member> = self.members.values().filter(is_gone).cloned().collect();
        for mut member in gone {
            member.state = ifrit_core::view::State::Expired; // removed from the view
            self.apply(&member);
        }
        for member in &members {
            self.apply(member);
        }
    }
}

impl Stream for Watch {
    type Item = Live;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Live>> {
        self.poll(cx)
    }
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("members", &self.members.len()).finish_non_exhaustive()
    }
}
