//! Queues the requests and streams that wait for a link, or for their share of a link. The core
//! decides how to open a link (R24).

use super::api::{RequestId, StreamId};
use crate::{
    limits::{
        LINK_WINDOW, REQUESTS_PER_PEER, STREAM_INITIAL_WINDOW, STREAMS_PER_PEER,
        fair::{RoundRobin, Usage, has_share},
    },
    transport::{DialToken, LinkKey, Transport},
    types::flow::{Flow, Size},
};
use ifrit_core::{MemberId, Now};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
};

/// An operation waiting for a link or for stream credit. Lower ids are older.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Waiter {
    Request(RequestId),
    Stream(StreamId),
}

/// The operations that share a queue, and a share of the limit per peer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    Requests(Flow, Size),
    Streams(Flow),
}

/// The operations that are open to one member.
#[derive(Debug, Default)]
struct Slots {
    requests: Usage<Class>,
    streams: Usage<Class>,
}

impl Slots {
    fn admits(&self, class: &Class) -> bool {
        let (usage, limit) = match class {
            Class::Requests(..) => (&self.requests, REQUESTS_PER_PEER),
            Class::Streams(_) => (&self.streams, STREAMS_PER_PEER),
        };
        has_share(usage.of(class), usage.total(), limit)
    }

    fn usage(&mut self, class: &Class) -> &mut Usage<Class> {
        match class {
            Class::Requests(..) => &mut self.requests,
            Class::Streams(_) => &mut self.streams,
        }
    }
}

/// A dial to an address whose owner is not yet known, and the requests waiting on it.
#[derive(Debug)]
struct AddressDial {
    addr: SocketAddr,
    requests: BTreeSet<RequestId>,
}

/// Pending dials and the operations waiting for links.
#[derive(Debug, Default)]
pub(crate) struct Dials {
    /// Pending address dials, keyed by the number in their [`DialToken::Request`].
    dials: BTreeMap<u64, AddressDial>,
    next_dial: u64,
    waiting: BTreeMap<MemberId, RoundRobin<Class, Waiter>>,
    open: BTreeMap<MemberId, Slots>,
    /// Members whose waiters may now be able to open a stream.
    ready: VecDeque<MemberId>,
    /// Members that need a working link, which has not been requested from the core yet.
    needed: BTreeSet<MemberId>,
}

impl Dials {
    /// Queues a waiter for a stream to `to`.
    pub(super) fn wait_for_stream(&mut self, to: MemberId, class: Class, waiter: Waiter) {
        self.waiting.entry(to).or_default().push(class, waiter);
        self.set_ready(to);
    }

    /// Queues a request until the owner of `addr` is known, dialling the address if necessary.
    pub(super) fn wait_for_owner(
        &mut self,
        now: Now,
        addr: SocketAddr,
        id: RequestId,
        transport: &mut Transport,
    ) {
        if let Some(dial) = self.dials.values_mut().find(|dial| dial.addr == addr) {
            dial.requests.insert(id);
            return;
        }

        self.next_dial += 1;
        self.dials.insert(self.next_dial, AddressDial { addr, requests: BTreeSet::from([id]) });
        transport.dial_addr(now, DialToken::Request(self.next_dial), addr);
    }

    /// Removes a completed address dial and returns the requests that were waiting on it.
    pub(super) fn end_dial(&mut self, token: DialToken) -> BTreeSet<RequestId> {
        let DialToken::Request(key) = token else { return BTreeSet::new() };
        self.dials.remove(&key).map(|dial| dial.requests).unwrap_or_default()
    }

    /// Removes and returns everything that is waiting for `to`.
    pub(super) fn take_waiters(&mut self, to: &MemberId) -> Vec<Waiter> {
        self.waiting.remove(to).unwrap_or_default().into_items().collect()
    }

    /// Returns `true` if an operation waits because its class has used up its share of the streams
    /// to `to`.
    pub(super) fn is_blocked(&self, to: &MemberId, class: &Class) -> bool {
        self.waiting.get(to).is_some_and(|waiting| waiting.first_of(class).is_some())
            && self.open.get(to).is_some_and(|slots| !slots.admits(class))
    }

    /// Removes and returns the first waiter of a class.
    pub(super) fn take_first(&mut self, to: &MemberId, class: &Class) -> Option<Waiter> {
        let waiter = self.waiting.get(to)?.first_of(class)?;
        self.remove_waiter(to, class, waiter);
        Some(waiter)
    }

    pub(super) fn remove_waiter(&mut self, to: &MemberId, class: &Class, waiter: Waiter) {
        let Some(waiting) = self.waiting.get_mut(to) else { return };
        waiting.remove(class, waiter);
        if waiting.is_empty() {
            self.waiting.remove(to);
        }
    }

    /// Records that a waiter has opened its stream, which ends the turn of its class.
    pub(super) fn on_opened(&mut self, to: MemberId, class: &Class, waiter: Waiter) {
        self.remove_waiter(&to, class, waiter);
        if let Some(waiting) = self.waiting.get_mut(&to) {
            waiting.end_turn(class);
        }
        self.open.entry(to).or_default().usage(class).add(class, 1);
    }

    /// Records that an operation has closed its stream, which a waiter may then replace.
    pub(super) fn on_closed(&mut self, to: MemberId, class: &Class) {
        let Some(slots) = self.open.get_mut(&to) else { return };
        slots.usage(class).remove(class, 1);
        if slots.requests.total() + slots.streams.total() == 0 {
            self.open.remove(&to);
        }
        self.set_ready(to);
    }

    /// Removes a request that is waiting on a dial to `addr`.
    pub(super) fn remove_addr_waiter(&mut self, addr: SocketAddr, id: RequestId) {
        let dials = self.dials.values_mut().filter(|dial| dial.addr == addr);
        for dial in dials {
            dial.requests.remove(&id);
        }
    }

    /// Signals that the waiters for a member may now be able to open a stream.
    pub(super) fn set_ready(&mut self, to: MemberId) {
        if self.waiting.contains_key(&to) {
            self.ready.push_back(to);
        }
    }

    pub(super) fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub(super) fn next_ready(&mut self) -> Option<MemberId> {
        self.ready.pop_front()
    }

    /// Asks the core for a working link to `to`, if anything is still waiting for one.
    pub(super) fn need_link(&mut self, to: MemberId) {
        if self.waiting.contains_key(&to) {
            self.needed.insert(to);
        }
    }

    pub(super) fn next_needed(&mut self) -> Option<MemberId> {
        std::iter::from_fn(|| self.needed.pop_first()).find(|to| self.waiting.contains_key(to))
    }

    /// Returns the next waiter that may open a stream on the link to `to`.
    pub(super) fn next(&self, to: &MemberId) -> Option<Waiter> {
        let slots = self.open.get(to);
        let mut heads = self.waiting.get(to)?.heads();
        let (_, waiter) = heads.find(|(class, _)| slots.is_none_or(|slots| slots.admits(class)))?;
        Some(waiter)
    }
}

/// The reason that a link is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkUse {
    /// An outgoing request, or an incoming stream that waits to be accepted. Neither needs a
    /// receive window.
    Request,
    /// A locally opened message stream.
    LocalStream,
    /// A message stream opened by the peer.
    RemoteStream,
}

/// Per-link usage counts by purpose, and the bytes granted to the link's message streams beyond
/// their [`STREAM_INITIAL_WINDOW`].
#[derive(Debug, Default)]
pub(crate) struct LinkUses(BTreeMap<LinkKey, ([usize; 3], u64)>);

impl LinkUses {
    fn count(&self, link: LinkKey, purpose: LinkUse) -> usize {
        self.0.get(&link).map_or(0, |(uses, _)| uses[purpose as usize])
    }

    pub(super) fn begin(&mut self, link: LinkKey, purpose: LinkUse, transport: &mut Transport) {
        let (uses, _) = self.0.entry(link).or_default();
        uses[purpose as usize] += 1;
        self.apply(link, purpose, transport);
    }

    pub(super) fn end(&mut self, link: LinkKey, purpose: LinkUse, transport: &mut Transport) {
        // The entry has already been removed if the link was lost.
        let Some((uses, _)) = self.0.get_mut(&link) else { return };
        uses[purpose as usize] -= 1;
        self.apply(link, purpose, transport);

        if self.0.get(&link).is_some_and(|(uses, _)| *uses == [0; 3]) {
            self.0.remove(&link);
        }
    }

    /// Updates the number of extra bytes granted to the link's message streams.
    pub(super) fn set_extra_window(
        &mut self,
        link: LinkKey,
        extra: u64,
        transport: &mut Transport,
    ) {
        if let Some((_, extra_window)) = self.0.get_mut(&link) {
            *extra_window = extra;
            self.apply(link, LinkUse::LocalStream, transport);
        }
    }

    pub(super) fn remove(&mut self, link: LinkKey) {
        self.0.remove(&link);
    }

    pub(super) fn contains(&self, link: LinkKey) -> bool {
        self.0.contains_key(&link)
    }

    /// Sizes the link's receive window. Each message
    /// stream gets its own share of the window, so that an unread stream cannot block the rest. The
    /// 25 % headroom is needed because quinn only sends a window update once an eighth of the
    /// window has been freed.
    fn apply(&self, link: LinkKey, changed: LinkUse, transport: &mut Transport) {
        if changed == LinkUse::Request {
            return;
        }

        let streams =
            self.count(link, LinkUse::LocalStream) + self.count(link, LinkUse::RemoteStream);
        let extra = self.0.get(&link).map_or(0, |(_, extra)| *extra);
        let granted = streams as u64 * STREAM_INITIAL_WINDOW + extra;
        transport.flow_control(link).set_receive_window(u64::from(LINK_WINDOW) + granted * 5 / 4);
    }
}
