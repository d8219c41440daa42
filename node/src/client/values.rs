//! Values: what each member publishes for all.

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
    /// The values that all members publish, and those of this one.
    pub fn values(&self) -> Values<'_> {
        Values(self)
    }
}

/// Key → value pairs that each member publishes for all, newcomers too. From [`Client::values`].
///
/// ```
/// # use ifrit_node::client::{Client, ClientError};
/// # use std::time::Duration;
/// async fn announce(me: &Client) -> Result<(), ClientError> {
///     me.values().set("web/port", "8080").await?;
///     me.values().set_for("job/42", "running", Duration::from_secs(60)).await?; // gone unless it is set again
///     for found in me.values().find("web/").await? {
///         println!("{}: {} = {:?}", found.member, found.key, found.value);
///     }
///     Ok(())
/// }
/// ```
///
/// Keys belong to a member: two members can both set `leader`, and both values are found. A member can lie about its own values, and about
/// nobody else's. All members see the same, soon: within a second if the network is not busy. Of one member they see the values of one
/// moment, never some old and some new ones.
///
/// A member has room for [`VALUES_MAX`](ifrit_core::limits::VALUES_MAX) bytes. For larger data, publish a version here and answer
/// requests. Changes are free to make, but each costs all members something: one that changes its values all the time is heard less often
/// (R21). A restart begins without values.
#[derive(Clone, Copy, Debug)]
pub struct Values<'a>(&'a Client);

/// A value of a member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Value {
    /// The member that published it.
    pub member: MemberId,
    /// Its key.
    pub key: String,
    /// The value.
    pub value: Bytes,
}

/// Several changes that all others see at once: see [`Values::update`].
#[derive(Clone, Debug, Default)]
pub struct ValueUpdate(pub(super) Vec<SetValue>);

impl ValueUpdate {
    /// Sets a value.
    pub fn set(&mut self, key: impl Into<String>, value: impl Into<Vec<u8>>) {
        self.0.push(SetValue { key: key.into(), value: Some(value.into()), lifetime: None });
    }

    /// Sets a value that is removed after `lifetime`, unless it is set again.
    pub fn set_for(&mut self, key: impl Into<String>, value: impl Into<Vec<u8>>, lifetime: Duration) {
        self.0.push(SetValue { key: key.into(), value: Some(value.into()), lifetime: Some(lifetime) });
    }

    /// Removes a value.
    pub fn remove(&mut self, key: impl Into<String>) {
        self.0.push(SetValue { key: key.into(), value: None, lifetime: None });
    }
}

impl Values<'_> {
    /// Publishes a value of this member, in place of the last one with that key. Others receive it when this member has joined.
    ///
    /// # Errors
    /// The key is longer than [`VALUE_KEY_MAX`](ifrit_core::limits::VALUE_KEY_MAX), or all values of this member take more than
    /// [`VALUES_MAX`](ifrit_core::limits::VALUES_MAX) bytes. Nothing has changed.
    pub async fn set(self, key: impl Into<String>, value: impl Into<Vec<u8>>) -> Result<(), ClientError> {
        self.update(|own| own.set(key, value)).await
    }

    /// Publishes a value that is removed after `lifetime`, unless it is set again. To set the same value again costs no traffic. If this
    /// member dies, its values are gone when it is down.
    ///
    /// # Errors
    /// Those of [`Values::set`].
    pub async fn set_for(
        self,
        key: impl Into<String>,
        value: impl Into<Vec<u8>>,
        lifetime: Duration,
    ) -> Result<(), ClientError> {
        self.update(|own| own.set_for(key, value, lifetime)).await
    }

    /// Removes a value of this member, if there is one.
    ///
    /// # Errors
    /// The member has stopped.
    pub async fn remove(self, key: impl Into<String>) -> Result<(), ClientError> {
        self.update(|own| own.remove(key)).await
    }

    /// Makes several changes of this member's values. Nobody sees only some of them.
    ///
    /// ```
    /// # use ifrit_node::client::{Client, ClientError};
    /// # async fn moved(me: Client) -> Result<(), ClientError> {
    /// me.values().update(|own| { own.set("web/port", "8081"); own.remove("web/old-port"); }).await
    /// # }
    /// ```
    ///
    /// # Errors
    /// Those of [`Values::set`].
    pub async fn update(self, change: impl FnOnce(&mut ValueUpdate)) -> Result<(), ClientError> {
        let mut update = ValueUpdate::default();
        change(&mut update);
        self.0.command(Command::SetValues(update.0)).await
    }

    /// The values of all live members whose keys begin with `prefix`, by member and key. This member's own are among them.
    pub async fn find(self, prefix: impl Into<String>) -> Result<Vec<Value>, Stopped> {
        let prefix = prefix.into();
        let found = self.0.query(move |node| look(node, node.view().live_members(), &prefix)).await?;
        let value = |member, (key, value)| Value { member, key, value };
        Ok(found
            .into_iter()
            .flat_map(|(id, pairs)| pairs.into_iter().map(move |pair| value(id, pair)))
            .collect())
    }

    /// The last values of one member, live or not.
    pub async fn of(self, member: MemberId) -> Result<BTreeMap<String, Bytes>, Stopped> {
        self.0.query(move |node| pairs(node, &member, "")).await
    }

    /// Returns when this member has the values that the network held when it joined, as far as enough others show them.
    pub async fn complete(self) -> Result<(), Stopped> {
        self.0.wait_for(|view| view.has_all_values()).await
    }

    /// Watches the values of live members whose keys begin with `prefix`. It starts with all present ones.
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
    ///             ValueChange::Gone { member, key } => drop(table.remove(&(member, key))),
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn watch(self, prefix: impl Into<String>) -> Result<ValueWatch, Stopped> {
        let events = self.0.shared.member.events.clone();
        // Inside the loop, so that no event falls between the subscription and the first look.
        let events = self.0.query(move |_| events.subscribe()).await?;
        Ok(ValueWatch {
            client: self.0.downgrade(),
            events,
            prefix: prefix.into(),
            known: BTreeMap::new(),
            changes: VecDeque::new(),
            stale: Stale::All,
            look: None,
        })
    }
}

/// Values by key, of each of some members.
type Found = Vec<(MemberId, BTreeMap<String, Bytes>)>;

fn pairs(node: &Node, member: &MemberId, prefix: &str) -> BTreeMap<String, Bytes> {
    let view = node.view();
    let found = view.values(member).filter(|(key, _)| key.starts_with(prefix));
    found.map(|(key, value)| (key.to_owned(), Bytes::copy_from_slice(value))).collect()
}

/// The values of these members. Those that are not live have none.
fn look(node: &Node, members: impl IntoIterator<Item = MemberId>, prefix: &str) -> Found {
    let view = node.view();
    let is_live = |id: &MemberId| view.state_of(id).is_some_and(State::is_live);
    let found = |id| (id, if is_live(&id) { pairs(node, &id, prefix) } else { BTreeMap::new() });
    members.into_iter().map(found).collect()
}

/// A change of the values that a [`ValueWatch`] shows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ValueChange {
    /// A value is new, or another one.
    Set(Value),
    /// A value was removed, or its member is not live any more.
    Gone {
        /// The member.
        member: MemberId,
        /// The key.
        key: String,
    },
}

/// A stream of changes, made by [`Values::watch`].
///
/// A slow reader gets fewer changes, and never a wrong end: what was replaced meanwhile is left out. Ends with the member, and does not
/// keep it running.
#[must_use = "nothing is watched before next()"]
pub struct ValueWatch {
    client: WeakClient,
    events: Subscription<Event>,
    prefix: String,
    /// What the reader knows.
    known: BTreeMap<MemberId, BTreeMap<String, Bytes>>,
    changes: VecDeque<ValueChange>,
    stale: Stale,
    look: Option<BoxFuture<'static, Result<Found, Stopped>>>,
}

/// Whose values are to be looked at again.
#[derive(Debug)]
enum Stale {
    All,
    Members(BTreeSet<MemberId>),
}

impl ValueWatch {
    /// Waits for the next change. `None` once the member has stopped. Cancel-safe.
    pub async fn next(&mut self) -> Option<ValueChange> {
        poll_fn(|cx| self.poll(cx)).await
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<ValueChange>> {
        loop {
            if let Some(change) = self.changes.pop_front() {
                return Poll::Ready(Some(change));
            }
            if let Some(look) = &mut self.look {
                let found = ready!(look.poll_unpin(cx));
                self.look = None;
                match found {
                    Ok(found) => found.into_iter().for_each(|(member, pairs)| self.compare(member, pairs)),
                    Err(Stopped) => return Poll::Ready(None),
                }
                continue;
            }
            match self.events.poll(cx) {
                Poll::Ready(Some(Event::Lagged { .. } | Event::Joined { .. })) => self.stale = Stale::All,
                Poll::Ready(Some(event)) => {
                    if let (Stale::Members(members), Some(member)) = (&mut self.stale, event.member()) {
                        members.insert(member.id);
                    }
                }
                Poll::Ready(None) => return Poll::Ready(None),
                Poll::Pending => match std::mem::replace(&mut self.stale, Stale::Members(BTreeSet::new())) {
                    Stale::Members(members) if members.is_empty() => return Poll::Pending,
                    stale => self.look(stale),
                },
            }
        }
    }

    fn look(&mut self, stale: Stale) {
        let (client, prefix) = (self.client.clone(), self.prefix.clone());
        let known: Vec<MemberId> = self.known.keys().copied().collect();
        let find = move |node: &Node| match stale {
            Stale::Members(members) => look(node, members, &prefix),
            Stale::All => {
                let members: BTreeSet<_> = node.view().live_members().chain(known).collect();
                look(node, members, &prefix)
            }
        };
        self.look = Some(async move { client.upgrade()?.query(find).await }.boxed());
    }

    fn compare(&mut self, member: MemberId, pairs: BTreeMap<String, Bytes>) {
        let known = self.known.remove(&member).unwrap_or_default();
        let gone = known.keys().filter(|key| !pairs.contains_key(*key)).cloned();
        self.changes.extend(gone.map(|key| ValueChange::Gone { member, key }));
        let new = pairs.iter().filter(|(key, value)| known.get(*key) != Some(*value));
        let set = |(key, value): (&String, &Bytes)| Value { member, key: key.clone(), value: value.clone() };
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
