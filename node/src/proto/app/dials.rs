//! Finds a link to a member id or to an address, dials where needed, and keeps what waits for a link.

use super::{
    api::{RequestId, StreamId},
    directory::Directory,
};
use crate::{
    limits::{DEAD_MAX, LINK_WINDOW, REDIAL_WAIT, STREAM_FIRST},
    proto::transport::{DialToken, LinkKey, Transport},
};
use ifrit_core::{MemberId, Mono, Now};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::SocketAddr,
};

/// Something that waits for a link, or for credit on it. Lower numbers are older.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Waiter {
    Request(RequestId),
    Stream(StreamId),
}

/// Everything that waits for one member.
#[derive(Debug, Default)]
pub(crate) struct Waiters {
    pub(super) requests: BTreeSet<RequestId>,
    pub(super) streams: BTreeSet<StreamId>,
    /// Addresses still to try; `None` if they were not looked up, because there was a link.
    addrs: Option<VecDeque<SocketAddr>>,
}

/// Why waiting is useless.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AddressError {
    Unknown,
    Unreachable,
}

/// The dial of an address whose owner is unknown, and the requests that wait for it.
#[derive(Debug)]
struct AddressDial {
    addr: SocketAddr,
    requests: BTreeSet<RequestId>,
}

/// Everything that waits for a link.
#[derive(Debug, Default)]
pub(crate) struct Addresses {
    /// Dials of addresses, by the number in their [`DialToken::Request`].
    dials: BTreeMap<u64, AddressDial>,
    next_dial: u64,
    waiting: BTreeMap<MemberId, Waiters>,
    /// Members to which something may open a stream now.
    ready: VecDeque<MemberId>,
    /// Members that could not be reached, and the time before which no new dial is made.
    dead: BTreeMap<MemberId, Mono>,
}

impl Addresses {
    /// Checks whether a member can be tried. Returns the addresses to dial, or `None` if there is a link or a
    /// dial already.
    pub(super) fn admit(
        &mut self,
        now: Now,
        to: MemberId,
        transport: &Transport,
        view: &dyn Directory,
    ) -> Result<Option<VecDeque<SocketAddr>>, AddressError> {
        if transport.is_up(&to) || self.waiting.contains_key(&to) {
            return Ok(None);
        }
        let addrs = view.addrs(&to).ok_or(AddressError::Unknown)?;
        self.dead.retain(|_, until| *until > now.mono);
        if addrs.is_empty() || to == transport.me() || self.dead.contains_key(&to) {
            return Err(AddressError::Unreachable);
        }
        Ok(Some(addrs.into()))
    }

    /// Lets something wait for a stream to `to`. Dials the first of `addrs`, if [`Addresses::admit`] returned
    /// some.
    pub(super) fn wait_for_stream(
        &mut self,
        now: Now,
        to: MemberId,
        want: Waiter,
        addrs: Option<VecDeque<SocketAddr>>,
        transport: &mut Transport,
    ) {
        let waiting = self.waiting.entry(to).or_default();
        match want {
            Waiter::Request(id) => waiting.requests.insert(id),
            Waiter::Stream(id) => waiting.streams.insert(id),
        };
        let Some(mut addrs) = addrs else { return self.set_ready(to) };
        let first = addrs.pop_front();
        waiting.addrs = Some(addrs);
        if let Some(addr) = first {
            transport.dial(now, to, addr);
        }
    }

    /// Lets a request wait for the owner of an address.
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

    /// The dial of an address has ended. Returns the requests that waited for it.
    pub(super) fn end_dial(&mut self, token: DialToken) -> BTreeSet<RequestId> {
        let DialToken::Request(key) = token else { return BTreeSet::new() };
        self.dials.remove(&key).map(|dial| dial.requests).unwrap_or_default()
    }

    /// A link or a dial has failed. Dials the next address of the member, if anything waits for it. If none is
    /// left, returns what has waited.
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
        // What was waiting for credit on the link has not been sent, so it starts over.
        let addrs = waiting.addrs.get_or_insert_with(|| view.addrs(&to).unwrap_or_default().into());
        if let Some(addr) = addrs.pop_front() {
            transport.dial(now, to, addr);
            return None;
        }
        if self.dead.len() < DEAD_MAX {
            self.dead.insert(to, now.mono + REDIAL_WAIT);
        }
        self.waiting.remove(&to)
    }

    /// Removes something that waits for a member.
    pub(super) fn forget(&mut self, to: &MemberId, want: Waiter) {
        let Some(waiting) = self.waiting.get_mut(to) else { return };
        match want {
            Waiter::Request(id) => waiting.requests.remove(&id),
            Waiter::Stream(id) => waiting.streams.remove(&id),
        };
        if waiting.requests.is_empty() && waiting.streams.is_empty() {
            self.waiting.remove(to);
        }
    }

    /// Removes a request that waits for the owner of an address.
    pub(super) fn forget_at(&mut self, addr: SocketAddr, id: RequestId) {
        let dials = self.dials.values_mut().filter(|dial| dial.addr == addr);
        dials.for_each(|dial| _ = dial.requests.remove(&id));
    }

    /// Something may open a stream to this member now.
    pub(super) fn set_ready(&mut self, to: MemberId) {
        if self.waiting.contains_key(&to) {
            self.ready.push_back(to);
        }
    }

    pub(super) fn next_ready(&mut self) -> Option<MemberId> {
        self.ready.pop_front()
    }

    /// A stream to this member was opened, so it can be reached.
    pub(super) fn set_reachable(&mut self, member: &MemberId) {
        self.dead.remove(member);
    }

    /// The next waiter that may open a stream on the link to `to`.
    pub(super) fn next(&self, to: &MemberId, requests: bool) -> Option<Waiter> {
        let waiting = self.waiting.get(to)?;
        let request = waiting.requests.first().filter(|_| requests).map(|id| Waiter::Request(*id));
        request.or_else(|| waiting.streams.first().map(|id| Waiter::Stream(*id)))
    }
}

/// What a link is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LinkUse {
    /// A request of this member.
    Request,
    /// A message stream that this member has opened.
    Own,
    /// A message stream opened by the peer.
    Theirs,
}

/// How often each link is used for each purpose, and the bytes granted to its message streams beyond
/// [`STREAM_FIRST`] each.
#[derive(Debug, Default)]
pub(crate) struct LinkUses(BTreeMap<LinkKey, ([usize; 3], u64)>);

impl LinkUses {
    pub(super) fn of(&self, link: LinkKey, what: LinkUse) -> usize {
        self.0.get(&link).map_or(0, |(uses, _)| uses[what as usize])
    }

    pub(super) fn begin(&mut self, now: Now, link: LinkKey, what: LinkUse, transport: &mut Transport) {
        self.0.entry(link).or_default().0[what as usize] += 1;
        self.apply(now, link, what, transport);
    }

    pub(super) fn end(&mut self, now: Now, link: LinkKey, what: LinkUse, transport: &mut Transport) {
        // If the link is gone, so is its entry.
        let Some((uses, _)) = self.0.get_mut(&link) else { return };
        uses[what as usize] -= 1;
        self.apply(now, link, what, transport);
        if self.0.get(&link).is_some_and(|(uses, _)| *uses == [0; 3]) {
            self.0.remove(&link);
        }
    }

    /// More bytes were granted to the link's message streams.
    pub(super) fn widen(&mut self, now: Now, link: LinkKey, wide: u64, transport: &mut Transport) {
        if let Some(uses) = self.0.get_mut(&link) {
            uses.1 = wide;
            self.apply(now, link, LinkUse::Own, transport);
        }
    }

    pub(super) fn forget(&mut self, link: LinkKey) {
        self.0.remove(&link);
    }

    pub(super) fn contains(&self, link: LinkKey) -> bool {
        self.0.contains_key(&link)
    }

    /// Keeps the link alive while it is used, and sets the size of its window. Every message stream gets a
    /// window of its own, so that an unread one blocks nothing else. A quarter is added because quinn
    /// announces new room only once it is an eighth of the whole.
    fn apply(&self, now: Now, link: LinkKey, changed: LinkUse, transport: &mut Transport) {
        let of = |what| self.of(link, what);
        let mut flow = transport.flow_control(link);
        flow.set_keep_alive(now, of(LinkUse::Request) + of(LinkUse::Own) > 0);
        if changed != LinkUse::Request {
            let streams = (of(LinkUse::Own) + of(LinkUse::Theirs)) as u64;
            let wide = self.0.get(&link).map_or(0, |(_, wide)| *wide);
            flow.set_receive_window(u64::from(LINK_WINDOW) + (streams * STREAM_FIRST + wide) * 5 / 4);
        }
    }
}
