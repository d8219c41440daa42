//! Queues the operations that wait for a link. The core decides how to open one (R12).

use super::api::{RequestId, StreamId};
use crate::{
    limits::{LINK_WINDOW, STREAM_INITIAL_WINDOW},
    transport::{DialToken, LinkKey, Transport},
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

/// The operations waiting for a link to one member.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    pub(super) requests: BTreeSet<RequestId>,
    pub(super) streams: BTreeSet<StreamId>,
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
    waiting: BTreeMap<MemberId, Waiters>,
    /// Members whose waiters may now be able to open a stream.
    ready: VecDeque<MemberId>,
    /// Members to whom the core has yet to be asked for a working link.
    needed: BTreeSet<MemberId>,
}

impl Dials {
    /// Queues a waiter for a stream to `to`.
    pub(super) fn wait_for_stream(&mut self, to: MemberId, waiter: Waiter) {
        let waiting = self.waiting.entry(to).or_default();
        match waiter {
            Waiter::Request(id) => waiting.requests.insert(id),
            Waiter::Stream(id) => waiting.streams.insert(id),
        };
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
    pub(super) fn take_waiters(&mut self, to: &MemberId) -> Waiters {
        self.waiting.remove(to).unwrap_or_default()
    }

    pub(super) fn remove_waiter(&mut self, to: &MemberId, waiter: Waiter) {
        let Some(waiting) = self.waiting.get_mut(to) else { return };
        match waiter {
            Waiter::Request(id) => waiting.requests.remove(&id),
            Waiter::Stream(id) => waiting.streams.remove(&id),
        };

        if waiting.requests.is_empty() && waiting.streams.is_empty() {
            self.waiting.remove(to);
        }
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
    pub(super) fn next(&self, to: &MemberId, allows_requests: bool) -> Option<Waiter> {
        let waiting = self.waiting.get(to)?;
        if allows_requests && let Some(id) = waiting.requests.first() {
            return Some(Waiter::Request(*id));
        }
        waiting.streams.first().map(|id| Waiter::Stream(*id))
    }
}

/// The reason that a link is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkUse {
    /// An outgoing request.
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
    pub(super) fn count(&self, link: LinkKey, purpose: LinkUse) -> usize {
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
