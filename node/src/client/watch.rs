//! The live members, as a stream of snapshots.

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

/// The other live members at one moment, and what has changed since the snapshot before.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Live {
    /// All of them. Shared with the [`Watch`]: it copies them only if a snapshot is still in use when the next change comes.
    pub members: Arc<BTreeMap<MemberId, Member>>,
    /// What has changed, in order. In the first snapshot all members are new.
    pub changes: Vec<Change>,
}

/// A change of the live set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// A member is live now.
    Added(Member),
    /// A live member has another state, address or tag.
    Updated(Member),
    /// A member is not live any more. Its state tells why.
    Removed(Member),
}

/// A stream of the live members, made by [`Client::watch`].
///
/// The first item comes at once. Changes that happen before the next item is read come in it together, so a slow reader gets fewer
/// snapshots, and never a wrong one. Ends with the member, and does not keep it running.
#[must_use = "nothing is watched before next()"]
pub struct Watch {
    me: MemberId,
    client: WeakClient,
    events: Subscription<Event>,
    members: Arc<BTreeMap<MemberId, Member>>,
    changes: Vec<Change>,
    /// All members again, after events were missed.
    refresh: Option<BoxFuture<'static, Result<Vec<Member>, Stopped>>>,
    is_first: bool,
}

impl Client {
    /// Watches which other members are live.
    ///
    /// ```
    /// # use ifrit_node::client::{Change, Client, Stopped};
    /// async fn balance(me: Client) -> Result<(), Stopped> {
    ///     let mut watch = me.watch().await?;
    ///     while let Some(live) = watch.next().await {
    ///         println!("{} others are live", live.members.len());
    ///         for change in &live.changes {
    ///             if let Change::Removed(member) = change {
    ///                 println!("{member}: its work goes to others");
    ///             }
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn watch(&self) -> Result<Watch, Stopped> {
        let events = self.shared.member.events.clone();
        // Inside the loop, so that no event falls between the subscription and the look.
        let look = move |node: &crate::proto::Node| (events.subscribe(), live(node));
        let (events, members) = self.query(look).await?;
        let members: BTreeMap<_, _> = members.into_iter().map(|member| (member.id, member)).collect();
        let changes = members.values().cloned().map(Change::Added).collect();
        let (me, client, members) = (self.id(), self.downgrade(), Arc::new(members));
        Ok(Watch { me, client, events, members, changes, refresh: None, is_first: true })
    }
}

/// The other live members, by id.
pub(super) fn live(node: &crate::proto::Node) -> Vec<Member> {
    let (view, me) = (node.view(), node.view().me());
    let others = view.live_members().filter(|id| *id != me);
    others.filter_map(|id| view.member(&id)).map(Member::from).collect()
}

/// All members in any state, by id.
fn all(node: &crate::proto::Node) -> Vec<Member> {
    node.view().members().map(Member::from).collect()
}

impl Watch {
    /// Waits for the first snapshot, or for a change. `None` once the member has stopped. Cancel-safe.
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
                    self.refresh = Some(async move { client.upgrade()?.query(all).await }.boxed());
                }
                Poll::Ready(Some(event)) => event.member().into_iter().for_each(|member| self.apply(member)),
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

    /// An event tells how its member stands now, so what counts is the last one, whatever its kind.
    fn apply(&mut self, member: &Member) {
        // Events tell of this member too, when its own links turn bad or good.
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
        let is_gone = |known: &&Member| members.binary_search_by_key(&known.id, |member| member.id).is_err();
        let gone: Vec<Member> = self.members.values().filter(is_gone).cloned().collect();
        for mut member in gone {
            member.state = ifrit_core::view::State::Expired; // it is forgotten
            self.apply(&member);
        }
        members.iter().for_each(|member| self.apply(member));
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
