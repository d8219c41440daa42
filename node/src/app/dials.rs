//! Resolves a member id or address to a link, dialling if necessary, and queues the operations
//! waiting for one.

use super::{
    api::{RequestId, StreamId},
    directory::Directory,
};
use crate::{
    limits::{LINK_WINDOW, REDIAL_BACKOFF, STREAM_INITIAL_WINDOW, UNREACHABLE_MEMBERS_MAX},
    transport::{DialToken, LinkKey, Transport},
};
use ifrit_core::{MemberId, Mono, Now};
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
    /// Addresses left to try, or `None` if the next failure starts over with all of them.
    addrs: Option<VecDeque<SocketAddr>>,
    /// Whether a handshake has timed out after a response, which need not be authentic.
    has_stalled: bool,
}

/// Reason why a member cannot be dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressError {
    Unknown,
    Unreachable,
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
    /// Members whose waiters wait for the check of a stale link, and whether the core has been
    /// asked for that check.
    checks: BTreeMap<MemberId, bool>,
    /// Unreachable members, with the earliest time at which to redial.
    unreachable: BTreeMap<MemberId, Mono>,
}

impl Dials {
    /// Checks whether a member may be contacted. Returns the addresses to dial, or `None` if a link
    /// or dial already exists.
    pub(super) fn admit(
        &mut self,
        now: Now,
        to: MemberId,
        transport: &Transport,
        view: &dyn Directory,
    ) -> Result<Option<VecDeque<SocketAddr>>, AddressError> {
        if view.is_revoked(&to) {
            return Err(AddressError::Unknown);
        }
        if transport.is_up(&to) || self.waiting.contains_key(&to) {
            return Ok(None);
        }

        let addrs = view.addrs(&to).ok_or(AddressError::Unknown)?;
        self.unreachable.retain(|_, until| *until > now.mono);
        if addrs.is_empty() || to == transport.me() || self.unreachable.contains_key(&to) {
            return Err(AddressError::Unreachable);
        }
        Ok(Some(addrs.into()))
    }

    /// Queues a waiter for a stream to `to`. Dials the first of `addrs` if [`Dials::admit`]
    /// returned any.
    pub(super) fn wait_for_stream(
        &mut self,
        now: Now,
        to: MemberId,
        waiter: Waiter,
        addrs: Option<VecDeque<SocketAddr>>,
        transport: &mut Transport,
    ) {
        let waiting = self.waiting.entry(to).or_default();
        match waiter {
            Waiter::Request(id) => waiting.requests.insert(id),
            Waiter::Stream(id) => waiting.streams.insert(id),
        };

        let Some(mut addrs) = addrs else {
            self.set_ready(to);
            return;
        };
        let first = addrs.pop_front();
        waiting.addrs = Some(addrs);
        if let Some(addr) = first {
            transport.dial_afresh(now, to, addr);
        }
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

    /// Dials a member's next address after a link or dial has failed, if there are any waiters.
    /// Returns the waiters if no addresses remain.
    pub(super) fn dial_next(
        &mut self,
        now: Now,
        to: MemberId,
        transport: &mut Transport,
        view: &dyn Directory,
    ) -> Option<Waiters> {
        let waiting = self.waiting.get_mut(&to)?;
        if transport.is_up(&to) || transport.is_dialing(&to) {
            return None;
        }

        // Waiters that were blocked on stream credit have sent nothing yet, so they can retry on a
        // new link.
        let addrs = waiting.addrs.get_or_insert_with(|| view.addrs(&to).unwrap_or_default().into());
        if let Some(addr) = addrs.pop_front() {
            transport.dial(now, to, addr);
            return None;
        }

        // After a stall, the member may well be reachable, and the timeout has spaced the dials.
        if !waiting.has_stalled && self.unreachable.len() < UNREACHABLE_MEMBERS_MAX {
            self.unreachable.insert(to, now.mono + REDIAL_BACKOFF);
        }
        self.waiting.remove(&to)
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

    /// Makes the waiters for a member wait until its link has been checked, if there are any.
    pub(super) fn wait_for_check(&mut self, to: MemberId) {
        if self.waiting.contains_key(&to) {
            self.checks.entry(to).or_insert(false);
        }
    }

    pub(super) fn has_checks(&self) -> bool {
        !self.checks.is_empty()
    }

    /// Releases the waiters whose link is no longer stale. Returns the members whose link the core
    /// has yet to check.
    pub(super) fn poll_checks(&mut self, view: &dyn Directory) -> Vec<MemberId> {
        let mut unchecked = Vec::new();
        self.checks.retain(|member, is_requested| {
            if !view.is_link_stale(member) {
                self.ready.push_back(*member);
                return false;
            }
            if !*is_requested {
                *is_requested = true;
                unchecked.push(*member);
            }
            true
        });
        unchecked
    }

    /// Makes the waiters for a member start over with its current addresses.
    pub(super) fn start_over(&mut self, to: &MemberId) {
        if let Some(waiting) = self.waiting.get_mut(to) {
            waiting.addrs = None;
            waiting.has_stalled = false;
        }
    }

    /// Gives all of a member's addresses another try after a stalled handshake. It may have begun
    /// long before the waiters arrived, and at an address that the member has since left.
    ///
    /// This happens only once until the waiters start over, so that they fail if every handshake
    /// stalls.
    pub(super) fn on_stalled(&mut self, to: &MemberId, view: &dyn Directory) {
        let Some(waiting) = self.waiting.get_mut(to) else { return };
        if let Some(addrs) = &mut waiting.addrs
            && !waiting.has_stalled
        {
            addrs.extend(view.addrs(to).unwrap_or_default());
        }
        waiting.has_stalled = true;
    }

    /// Forgets the earlier dials to a member, because it has turned out to be reachable.
    pub(super) fn set_reachable(&mut self, member: &MemberId) {
        self.unreachable.remove(member);
        self.start_over(member);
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

    pub(super) fn begin(
        &mut self,
        now: Now,
        link: LinkKey,
        purpose: LinkUse,
        transport: &mut Transport,
    ) {
        let (uses, _) = self.0.entry(link).or_default();
        uses[purpose as usize] += 1;
        self.apply(now, link, purpose, transport);
    }

    pub(super) fn end(
        &mut self,
        now: Now,
        link: LinkKey,
        purpose: LinkUse,
        transport: &mut Transport,
    ) {
        // The entry has already been removed if the link was lost.
        let Some((uses, _)) = self.0.get_mut(&link) else { return };
        uses[purpose as usize] -= 1;
        self.apply(now, link, purpose, transport);

        if self.0.get(&link).is_some_and(|(uses, _)| *uses == [0; 3]) {
            self.0.remove(&link);
        }
    }

    /// Updates the number of extra bytes granted to the link's message streams.
    pub(super) fn set_extra_window(
        &mut self,
        now: Now,
        link: LinkKey,
        extra: u64,
        transport: &mut Transport,
    ) {
        if let Some((_, extra_window)) = self.0.get_mut(&link) {
            *extra_window = extra;
            self.apply(now, link, LinkUse::LocalStream, transport);
        }
    }

    pub(super) fn remove(&mut self, link: LinkKey) {
        self.0.remove(&link);
    }

    pub(super) fn contains(&self, link: LinkKey) -> bool {
        self.0.contains_key(&link)
    }

    /// Enables keep-alives while the link is in use and sizes its receive window. Each message
    /// stream gets its own share of the window, so that an unread stream cannot block the rest. The
    /// 25 % headroom is needed because quinn only sends a window update once an eighth of the
    /// window has been freed.
    fn apply(&self, now: Now, link: LinkKey, changed: LinkUse, transport: &mut Transport) {
        let count = |purpose| self.count(link, purpose);
        let mut flow = transport.flow_control(link);
        flow.set_keep_alive(now, count(LinkUse::Request) + count(LinkUse::LocalStream) > 0);

        if changed != LinkUse::Request {
            let streams = (count(LinkUse::LocalStream) + count(LinkUse::RemoteStream)) as u64;
            let extra = self.0.get(&link).map_or(0, |(_, extra)| *extra);
            let granted = streams * STREAM_INITIAL_WINDOW + extra;
            flow.set_receive_window(u64::from(LINK_WINDOW) + granted * 5 / 4);
        }
    }
}
