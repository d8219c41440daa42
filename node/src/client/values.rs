//! Key-value pairs that each member publishes to the whole network.

use super::{Client, ClientError, Stopped, WeakClient};
use crate::{driver::events::Subscription, proto::Node, types::event::Event};
use bytes::Bytes;
use futures_util::{
    FutureExt,
    future::{BoxFuture, poll_fn},
    stream::Stream,
};
use ifrit_core::{Command, MemberId, SetValue, view::State};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fmt,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

impl Client {
    /// Returns a handle for reading all members' values and publishing this member's own.
    pub fn values(&self) -> Values<'_> {
        Values(self)
    }
}

/// Key-value pairs that each member publishes to all members, including those that join later.
/// Returned by [`Client::values`].
///
/// ```
/// # use ifrit_node::client::{Client, ClientError};
/// # use std::time::Duration;
/// async fn announce(me: &Client) -> Result<(), ClientError> {
///     me.values().set("web/port", "8080").await?;
///     me.values().set_with_ttl("job/42", "running", Duration::from_secs(60)).await?; // expires unless refreshed
///     for found in me.values().find("web/").await? {
///         println!("{}: {} = {:?}", found.member, found.key, found.value);
///     }
///     Ok(())
/// }
/// ```
///
/// Keys are scoped to a member: if two members both set `leader`, both values are visible. A
/// Byzantine member can falsify only its own values. All members converge on the same values,
/// within a second unless the network is busy. Each member's values are seen as a consistent
/// snapshot, never as a mix of old and new.
///
/// A member can publish up to [`VALUES_MAX`](ifrit_core::limits::VALUES_MAX) bytes. For larger
/// data, publish a version and serve the data through requests. Changes are cheap locally but
/// create work for every member, so frequent updates are coalesced and propagated less often (R21).
/// Values do not survive a restart.
#[derive(Clone, Copy, Debug)]
pub struct Values<'a>(&'a Client);

/// A value published by a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The member that published the value.
    pub member: MemberId,
    /// The key.
    pub key: String,
    /// The value.
    pub value: Bytes,
}

/// A batch of changes that other members observe atomically. See [`Values::update`].
#[derive(Clone, Debug, Default)]
pub struct ValueUpdate(pub(super) Vec<SetValue>);

impl ValueUpdate {
    /// Sets a value.
    pub fn set(&mut self, key: impl Into<String>, value: impl Into<Vec<u8>>) {
        self.0.push(SetValue { key: key.into(), value: Some(value.into()), lifetime: None });
    }

    /// Sets a value that is removed after `lifetime`, unless it is set again.
    pub fn set_with_ttl(
        &mut self,
        key: impl Into<String>,
        value: impl Into<Vec<u8>>,
        lifetime: Duration,
    ) {
        self.0.push(SetValue {
            key: key.into(),
            value: Some(value.into()),
            lifetime: Some(lifetime),
        });
    }

    /// Removes a value.
    pub fn remove(&mut self, key: impl Into<String>) {
        self.0.push(SetValue { key: key.into(), value: None, lifetime: None });
    }
}

impl Values<'_> {
    /// Publishes a value, replacing this member's previous value for `key`. Peers receive it once
    /// this member has joined.
    ///
    /// # Errors
    /// Fails without making any change if the key is longer than
    /// [`VALUE_KEY_MAX`](ifrit_core::limits::VALUE_KEY_MAX), or if this member's values would
    /// exceed [`VALUES_MAX`](ifrit_core::limits::VALUES_MAX) bytes in total.
    pub async fn set(
        self,
        key: impl Into<String>,
        value: impl Into<Vec<u8>>,
    ) -> Result<(), ClientError> {
        self.update(|own| own.set(key, value)).await
    }

    /// Publishes a value that is removed after `lifetime` unless it is set again. Refreshing an
    /// unchanged value causes no network traffic. If this member crashes, its values disappear once
    /// it is marked down.
    ///
    /// # Errors
    /// Same as [`Values::set`].
    pub async fn set_with_ttl(
        self,
        key: impl Into<String>,
        value: impl Into<Vec<u8>>,
        lifetime: Duration,
    ) -> Result<(), ClientError> {
        self.update(|own| own.set_with_ttl(key, value, lifetime)).await
    }

    /// Removes this member's value for `key`, if any.
    ///
    /// # Errors
    /// Fails if the member has stopped.
    pub async fn remove(self, key: impl Into<String>) -> Result<(), ClientError> {
        self.update(|own| own.remove(key)).await
    }

    /// Applies several changes to this member's values atomically.
    ///
    /// ```
    /// # use ifrit_node::client::{Client, ClientError};
    /// # async fn moved(me: Client) -> Result<(), ClientError> {
    /// me.values().update(|own| { own.set("web/port", "8081"); own.remove("web/old-port"); }).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Same as [`Values::set`].
    pub async fn update(self, change: impl FnOnce(&mut ValueUpdate)) -> Result<(), ClientError> {
        let mut update = ValueUpdate::default();
        change(&mut update);
        self.0.command(Command::SetValues(update.0)).await
    }

    /// Returns the values of all live members, including this member, whose keys start with
    /// `prefix`, sorted by member and key.
    pub async fn find(self, prefix: impl Into<String>) -> Result<Vec<Value>, Stopped> {
        let prefix = prefix.into();
        let found = self
            .0
            .query(move |node| collect_values(node, node.view().live_members(), &prefix))
            .await?;
        let value = |member, (key, value)| Value { member, key, value };
        Ok(found
            .into_iter()
            .flat_map(|(id, pairs)| pairs.into_iter().map(move |pair| value(id, pair)))
            .collect())
    }

    /// Returns the last known values of `member`, whether or not it is live.
    pub async fn of(self, member: MemberId) -> Result<BTreeMap<String, Bytes>, Stopped> {
        self.0.query(move |node| pairs(node, &member, "")).await
    }

    /// Waits until this member has synced with enough peers to have all values that were published
    /// before it joined.
    pub async fn complete(self) -> Result<(), Stopped> {
        self.0.wait_for(|view| view.has_all_values()).await
    }

    /// Watches the values of live members whose keys start with `prefix`. The watch first yields
    /// all existing values.
    ///
    /// ```
    /// # use ifrit_node::client::{Client, Stopped, ValueChange};
    /// # use std::collections::BTreeMap;
    /// async fn route(me: Client) -> Result<(), Stopped> {
    ///     let mut table = BTreeMap::new();
    ///     let mut watch = me.values().watch("web/").await?;
    ///     while let Some(change) = watch.next().await {
    ///         match change {
    ///             ValueChange::Set(new) => drop(table.insert((new.member, new.key), new.value)),
    ///             ValueChange::Removed { member, key } => drop(table.remove(&(member, key))),
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn watch(self, prefix: impl Into<String>) -> Result<ValueWatch, Stopped> {
        let events = self.0.shared.member.events.clone();
        // Subscribe on the event loop so that no event is missed between the subscription and the
        // first query.
        let events = self.0.query(move |_| events.subscribe()).await?;
        Ok(ValueWatch {
            client: self.0.downgrade(),
            events,
            prefix: prefix.into(),
            known: BTreeMap::new(),
            changes: VecDeque::new(),
            stale: Stale::All,
            pending_query: None,
        })
    }
}

/// Key-value pairs, grouped by member.
type MemberValues = Vec<(MemberId, BTreeMap<String, Bytes>)>;

fn pairs(node: &Node, member: &MemberId, prefix: &str) -> BTreeMap<String, Bytes> {
    let view = node.view();
    let found = view.values(member).filter(|(key, _)| key.starts_with(prefix));
    found.map(|(key, value)| (key.to_owned(), Bytes::copy_from_slice(value))).collect()
}

/// Returns the values of `members` whose keys start with `prefix`. Members that are not live yield
/// an empty map.
fn collect_values(
    node: &Node,
    members: impl IntoIterator<Item = MemberId>,
    prefix: &str,
) -> MemberValues {
    let view = node.view();
    let is_live = |id: &MemberId| view.state_of(id).is_some_and(State::is_live);
    let found = |id| (id, if is_live(&id) { pairs(node, &id, prefix) } else { BTreeMap::new() });
    members.into_iter().map(found).collect()
}

/// A change reported by a [`ValueWatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueChange {
    /// A value was added or changed.
    Set(Value),
    /// A value was removed, or the member that published it is no longer live.
    Removed {
        /// The member that published the value.
        member: MemberId,
        /// The key.
        key: String,
    },
}

/// A stream of value changes, created by [`Values::watch`].
///
/// A slow reader skips values that have since been overwritten, but always converges on the current
/// state. The stream ends when the member stops, and does not keep the member running.
#[must_use = "a watch does nothing unless polled"]
pub struct ValueWatch {
    client: WeakClient,
    events: Subscription<Event>,
    prefix: String,
    /// Values that have been reported to the reader.
    known: BTreeMap<MemberId, BTreeMap<String, Bytes>>,
    changes: VecDeque<ValueChange>,
    stale: Stale,
    pending_query: Option<BoxFuture<'static, Result<MemberValues, Stopped>>>,
}

/// The members whose values must be queried again.
#[derive(Debug)]
enum Stale {
    All,
    Members(BTreeSet<MemberId>),
}

impl ValueWatch {
    /// Waits for the next change. Returns `None` once the member has stopped. Cancel-safe.
    pub async fn next(&mut self) -> Option<ValueChange> {
        poll_fn(|cx| self.poll(cx)).await
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<ValueChange>> {
        loop {
            if let Some(change) = self.changes.pop_front() {
                return Poll::Ready(Some(change));
            }
            if let Some(query) = &mut self.pending_query {
                let found = ready!(query.poll_unpin(cx));
                self.pending_query = None;
                match found {
                    Ok(found) => {
                        for (member, pairs) in found {
                            self.queue_changes(member, pairs);
                        }
                    }
                    Err(Stopped) => return Poll::Ready(None),
                }
                continue;
            }
            match self.events.poll(cx) {
                Poll::Ready(Some(Event::Lagged { .. } | Event::Joined { .. })) => {
                    self.stale = Stale::All
                }
                Poll::Ready(Some(event)) => {
                    if let (Stale::Members(members), Some(member)) =
                        (&mut self.stale, event.member())
                    {
                        members.insert(member.id);
                    }
                }
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => {
                    match std::mem::replace(&mut self.stale, Stale::Members(BTreeSet::new())) {
                        Stale::Members(members) if members.is_empty() => return Poll::Pending,
                        stale => self.start_query(stale),
                    }
                }
            }
        }
    }

    fn start_query(&mut self, stale: Stale) {
        let (client, prefix) = (self.client.clone(), self.prefix.clone());
        let known: Vec<MemberId> = self.known.keys().copied().collect();
        let find = move |node: &Node| match stale {
            Stale::Members(members) => collect_values(node, members, &prefix),
            Stale::All => {
                let members: BTreeSet<_> = node.view().live_members().chain(known).collect();
                collect_values(node, members, &prefix)
            }
        };
        self.pending_query = Some(async move { client.upgrade()?.query(find).await }.boxed());
    }

    fn queue_changes(&mut self, member: MemberId, pairs: BTreeMap<String, Bytes>) {
        let known = self.known.remove(&member).unwrap_or_default();
        let gone = known.keys().filter(|key| !pairs.contains_key(*key)).cloned();
        self.changes.extend(gone.map(|key| ValueChange::Removed { member, key }));
        let new = pairs.iter().filter(|(key, value)| known.get(*key) != Some(*value));
        let set = |(key, value): (&String, &Bytes)| Value {
            member,
            key: key.clone(),
            value: value.clone(),
        };
        self.changes.extend(new.map(set).map(ValueChange::Set));
        if !pairs.is_empty() {
            self.known.insert(member, pairs);
        }
    }
}

impl Stream for ValueWatch {
    type Item = ValueChange;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ValueChange>> {
        self.poll(cx)
    }
}

impl fmt::Debug for ValueWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ValueWatch").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}
