//! Key-value pairs that each member publishes to the whole cluster.

use super::{Client, ClientError, Stopped};
use crate::driver::inbox::Call;
use bytes::Bytes;
use futures_util::{future::poll_fn, stream::Stream};
use ifrit_core::{Command, MemberId, SetValue, view::State};
use ifrit_node::{Event, Node, NodeInput};
use std::{
    collections::{BTreeMap, VecDeque},
    fmt,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    task::{Context, Poll, Waker},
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
/// # use ifrit_driver::{Client, error::ClientError};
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
/// Byzantine member can falsify only its own values. Each member's values are seen as a consistent
/// snapshot, never as a mix of old and new.
///
/// A member can publish up to [`VALUES_MAX`](ifrit_core::VALUES_MAX) bytes. For larger
/// data, publish a version and serve the data through requests. Values do not survive a restart.
/// When a member restarts or comes back after being down, its old values stay hidden until they are
/// known to be current.
///
/// # Update rate
/// A change normally reaches all members within a second. Every change creates work for all
/// members, however, so a token bucket limits each member's changes (R29). This *budget* allows a
/// burst of 16 KiB. A change costs its size plus 768 bytes, so batch changes with
/// [`update`](Self::update). With the default *value rate*, the budget refills at 2 kB/s in a
/// cluster of up to 59 members, and at 100 B/s in a cluster of 1,000. With the preset `wan`, it
/// refills a quarter as fast.
///
/// **A member can therefore make a burst of about 19 small changes. After that, it can make two
/// changes per second among 50 members, or one change per 9 s among 1,000 members.** Further
/// changes, to any key, are coalesced and delayed. [`Scheduled::delay`] tells you for how long, and
/// a delay of more than a second is reported as
/// [`Problem::ValuesDelayed`](crate::Problem::ValuesDelayed). If the cluster's links can carry
/// more, raise the rate with `ifrit ca rotate --values-rate`.
#[derive(Clone, Copy, Debug)]
pub struct Values<'a>(&'a Client);

/// A value published by a member.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Value {
    /// The member that published the value.
    pub member: MemberId,
    /// The key.
    pub key: String,
    /// The value.
    pub value: Bytes,
}

/// The result of a change to this member's values. Local reads see the change immediately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Scheduled {
    /// Time until the [budget](Values#update-rate) allows the change to be published. Normally
    /// zero.
    pub delay: Duration,
}

/// A batch of changes that other members observe atomically. See [`Values::update`].
#[derive(Clone, Debug, Default)]
pub struct ValueUpdate(pub(super) Vec<SetValue>);

impl ValueUpdate {
    /// Sets a value.
    pub fn set(&mut self, key: impl Into<String>, value: impl Into<Vec<u8>>) {
        self.push(key.into(), Some(value.into()), None);
    }

    /// Sets a value that is removed after `lifetime`, unless it is set again.
    pub fn set_with_ttl(
        &mut self,
        key: impl Into<String>,
        value: impl Into<Vec<u8>>,
        lifetime: Duration,
    ) {
        self.push(key.into(), Some(value.into()), Some(lifetime));
    }

    /// Removes a value.
    pub fn remove(&mut self, key: impl Into<String>) {
        self.push(key.into(), None, None);
    }

    fn push(&mut self, key: String, value: Option<Vec<u8>>, lifetime: Option<Duration>) {
        let mut change = SetValue::new(key, value);
        change.lifetime = lifetime;
        self.0.push(change);
    }
}

impl Values<'_> {
    /// Publishes a value, replacing this member's previous value for `key`. Peers receive it once
    /// this member has joined.
    ///
    /// # Errors
    /// Fails without making any change if the key is longer than
    /// [`VALUE_KEY_MAX`](ifrit_core::VALUE_KEY_MAX), or if this member's values would
    /// exceed [`VALUES_MAX`](ifrit_core::VALUES_MAX) bytes in total.
    pub async fn set(
        self,
        key: impl Into<String>,
        value: impl Into<Vec<u8>>,
    ) -> Result<Scheduled, ClientError> {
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
    ) -> Result<Scheduled, ClientError> {
        self.update(|own| own.set_with_ttl(key, value, lifetime)).await
    }

    /// Removes this member's value for `key`, if any.
    ///
    /// # Errors
    /// Fails if the member has stopped.
    pub async fn remove(self, key: impl Into<String>) -> Result<Scheduled, ClientError> {
        self.update(|own| own.remove(key)).await
    }

    /// Applies several changes to this member's values atomically.
    ///
    /// ```
    /// # use ifrit_driver::{Client, error::ClientError};
    /// # async fn moved(me: Client) -> Result<(), ClientError> {
    /// me.values().update(|own| { own.set("web/port", "8081"); own.remove("web/old-port"); }).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Same as [`Values::set`].
    pub async fn update(
        self,
        change: impl FnOnce(&mut ValueUpdate),
    ) -> Result<Scheduled, ClientError> {
        let mut update = ValueUpdate::default();
        change(&mut update);

        let publish = move |node: &mut Node, now| {
            node.handle(now, NodeInput::Command(Command::SetValues(update.0.clone())))?;
            Ok(Scheduled { delay: node.view().values_delay() })
        };
        self.0.retry(publish).await
    }

    /// Returns the values of all live members, including this member, whose keys start with
    /// `prefix`, sorted by member and key.
    pub async fn find(self, prefix: impl Into<String>) -> Result<Vec<Value>, Stopped> {
        let prefix = prefix.into();
        let collect = move |node: &Node| collect_values(node, node.view().live_members(), &prefix);
        let by_member = self.0.query(collect).await?;

        let mut values = Vec::new();
        for (member, pairs) in by_member {
            values.extend(pairs.into_iter().map(|(key, value)| Value { member, key, value }));
        }
        Ok(values)
    }

    /// Returns the last known values of `member`, whether or not it is live.
    pub async fn of(self, member: MemberId) -> Result<BTreeMap<String, Bytes>, Stopped> {
        self.0.query(move |node| pairs_of(node, &member, "")).await
    }

    /// Waits until this member has the values that the live members had published when it joined.
    ///
    /// The wait does not cover members that started at the same time as this member, or later. It
    /// lasts at most for the cluster's *detection bound*, the time that the rings need to detect a
    /// crash (25.6 s among 1,000 members on a LAN).
    ///
    /// Returns immediately if this member has joined and sees no other live member.
    pub async fn complete(self) -> Result<(), Stopped> {
        self.0.diagnostics().wait_for(|view| view.has_all_values()).await
    }

    /// Watches the values of live members whose keys start with `prefix`. The watch first yields
    /// all existing values.
    ///
    /// ```
    /// # use ifrit_driver::{Client, error::Stopped, values::ValueChange};
    /// # use std::collections::BTreeMap;
    /// async fn route(me: Client) -> Result<(), Stopped> {
    ///     let mut table = BTreeMap::new();
    ///     let mut watch = me.values().watch("web/").await?;
    ///     while let Some(change) = watch.next().await {
    ///         match change {
    ///             ValueChange::Set(new) => drop(table.insert((new.member, new.key), new.value)),
    ///             ValueChange::Removed { member, key } => drop(table.remove(&(member, key))),
    ///             _ => {}
    ///         }
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub async fn watch(self, prefix: impl Into<String>) -> Result<ValueWatch, Stopped> {
        let state = Arc::<Mutex<Watched>>::default();
        let feed = Feed { state: Arc::downgrade(&state), prefix: prefix.into() };
        self.0.call(Call::Observe(Box::new(move |node, event| feed.update(node, event)))).await?;

        // Calls are handled in order, so the existing values are queued once this query returns.
        self.0.query(|_| ()).await?;
        Ok(ValueWatch { state, changes: VecDeque::new() })
    }
}

/// Key-value pairs, grouped by member.
type MemberValues = Vec<(MemberId, Pairs)>;
type Pairs = BTreeMap<String, Bytes>;

/// Returns the values of `member` whose keys start with `prefix`.
fn pairs_of(node: &Node, member: &MemberId, prefix: &str) -> Pairs {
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
    let live_pairs =
        |id: MemberId| if is_live(&id) { pairs_of(node, &id, prefix) } else { Pairs::new() };
    members.into_iter().map(|id| (id, live_pairs(id))).collect()
}

/// A change reported by a [`ValueWatch`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
    state: Arc<Mutex<Watched>>,
    changes: VecDeque<ValueChange>,
}

/// State shared between a watch and the event loop.
#[derive(Default)]
struct Watched {
    /// Values that have been reported to the reader.
    known: BTreeMap<MemberId, Pairs>,
    /// The current values of the members for which they differ from `known`.
    changed: BTreeMap<MemberId, Pairs>,
    reader: Option<Waker>,
    has_ended: bool,
}

/// Locks the state, ignoring poisoning: no update can panic halfway.
fn lock(state: &Mutex<Watched>) -> MutexGuard<'_, Watched> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The event loop's end of a watch.
struct Feed {
    state: Weak<Mutex<Watched>>,
    prefix: String,
}

impl Feed {
    /// Records the values that `event` may have changed, or all values if there is no event.
    /// Returns `false` once the watch has been dropped.
    fn update(&self, node: &Node, event: Option<&Event>) -> bool {
        let Some(state) = self.state.upgrade() else { return false };
        let current = match event {
            Some(event) => {
                collect_values(node, event.member().map(|member| member.id), &self.prefix)
            }
            None => collect_values(node, node.view().live_members(), &self.prefix),
        };

        let mut state = lock(&state);
        for (member, pairs) in current {
            let is_reported =
                state.known.get(&member).map_or(pairs.is_empty(), |known| *known == pairs);
            if is_reported {
                state.changed.remove(&member);
            } else {
                state.changed.insert(member, pairs);
            }
        }

        let reader = if state.changed.is_empty() { None } else { state.reader.take() };
        drop(state);
        if let Some(reader) = reader {
            reader.wake();
        }
        true
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        let Some(shared) = self.state.upgrade() else { return };

        let mut state = lock(&shared);
        state.has_ended = true;
        let reader = state.reader.take();
        drop(state);

        if let Some(reader) = reader {
            reader.wake();
        }
    }
}

impl ValueWatch {
    /// Waits for the next change. Returns `None` once the member has stopped.
    pub async fn next(&mut self) -> Option<ValueChange> {
        poll_fn(|cx| self.poll(cx)).await
    }

    fn poll(&mut self, cx: &Context<'_>) -> Poll<Option<ValueChange>> {
        if self.changes.is_empty() {
            let mut state = lock(&self.state);
            let Some((member, pairs)) = state.changed.pop_first() else {
                state.reader = Some(cx.waker().clone());
                return if state.has_ended { Poll::Ready(None) } else { Poll::Pending };
            };

            let known = state.known.remove(&member).unwrap_or_default();
            self.changes.extend(diff(member, &known, &pairs));
            if !pairs.is_empty() {
                state.known.insert(member, pairs);
            }
        }

        Poll::Ready(self.changes.pop_front())
    }
}

/// Returns the changes that turn a member's `old` values into its `new` ones, removals first.
fn diff(member: MemberId, old: &Pairs, new: &Pairs) -> Vec<ValueChange> {
    let mut changes = Vec::new();
    for key in old.keys() {
        if !new.contains_key(key) {
            changes.push(ValueChange::Removed { member, key: key.clone() });
        }
    }

    for (key, value) in new {
        if old.get(key) != Some(value) {
            changes.push(ValueChange::Set(Value {
                member,
                key: key.clone(),
                value: value.clone(),
            }));
        }
    }
    changes
}

impl Stream for ValueWatch {
    type Item = ValueChange;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<ValueChange>> {
        self.poll(cx)
    }
}

impl fmt::Debug for ValueWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ValueWatch").finish_non_exhaustive()
    }
}
