//! State shared by requests, streams and broadcasts, and the table that routes QUIC streams to
//! their owners.

use super::{
    api::{RequestId, RequestToken, StreamId},
    dials::{Dials, LinkUses},
    directory::Directory,
    event::NodeEvent,
    permits::Dispatcher,
    stream_type::Header,
};
use crate::{
    diagnostics::{offenders::Offenders, stats::AppCounters},
    transport::{LinkKey, StreamKey, Transport},
};
use ifrit_core::{MemberId, Now};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Access to the transport, the view and the application for the duration of one operation.
pub(crate) struct Io<'a> {
    pub(super) now: Now,
    pub(super) transport: &'a mut Transport,
    pub(super) view: &'a dyn Directory,
    pub(super) streams: &'a mut StreamTable,
    pub(super) uses: &'a mut LinkUses,
    pub(super) dials: &'a mut Dials,
    pub(super) dispatcher: &'a mut Dispatcher,
    pub(super) events: &'a mut VecDeque<NodeEvent>,
    pub(super) counters: &'a mut AppCounters,
    pub(super) offenders: &'a mut Offenders,
}

impl Io<'_> {
    /// Returns `true` if the member is revoked, or has neither a record nor a link.
    pub(super) fn is_unknown(&self, member: &MemberId) -> bool {
        self.view.is_revoked(member)
            || !(self.view.is_known(member) || self.transport.is_up(member))
    }

    /// Opens a QUIC stream for `owner`. Returns `None` if there is no link or no stream credit.
    pub(super) fn open_stream(
        &mut self,
        to: MemberId,
        header: &Header,
        owner: Owner,
    ) -> Option<StreamKey> {
        let key = self.transport.open_stream(&to)?;
        // The peer cannot have stopped a new stream, and the loss of the link has its own event.
        _ = self.transport.stream(key).send(&header.flow, header.encode());
        self.streams.assign(key, to, owner);
        Some(key)
    }
}

/// The component that handles the events of a QUIC stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Owner {
    /// A stream opened by the given peer whose header has not yet arrived.
    Unidentified(MemberId),
    Out(RequestId),
    In(RequestToken),
    MessageStreams(StreamId),
    /// Carries broadcasts to or from this neighbour.
    Broadcast(MemberId),
    /// Carries flow-control grants to or from this peer.
    Credit(MemberId),
}

#[derive(Debug)]
struct Entry {
    owner: Owner,
    is_queued: bool,
    /// The incomplete header of an unidentified stream.
    header: Vec<u8>,
}

/// The owners of all open QUIC streams.
#[derive(Debug, Default)]
pub(crate) struct StreamTable {
    entries: BTreeMap<StreamKey, Entry>,
    /// Streams that may have data to read, without duplicates.
    readable: VecDeque<StreamKey>,
    /// The peers of the requests and message streams opened since [`StreamTable::take_used`].
    used: BTreeSet<MemberId>,
}

impl StreamTable {
    pub(super) fn insert(&mut self, key: StreamKey, owner: Owner) {
        self.entries.insert(key, Entry { owner, is_queued: false, header: Vec::new() });
    }

    /// Like [`StreamTable::insert`], but also records that the link to `peer` is in use.
    pub(super) fn assign(&mut self, key: StreamKey, peer: MemberId, owner: Owner) {
        self.insert(key, owner);
        if let Owner::Out(_) | Owner::In(_) | Owner::MessageStreams(_) = owner {
            self.used.insert(peer);
        }
    }

    /// Returns the peers that have been in use since the last call.
    pub(super) fn take_used(&mut self, is_in_use: impl Fn(&MemberId) -> bool) -> Vec<MemberId> {
        let used = self.used.iter().copied().collect();
        self.used.retain(is_in_use);
        used
    }

    pub(super) fn remove(&mut self, key: StreamKey) {
        self.entries.remove(&key);
    }

    pub(super) fn owner(&self, key: StreamKey) -> Option<Owner> {
        Some(self.entries.get(&key)?.owner)
    }

    /// Returns the part of an unidentified stream's header that has been read.
    pub(super) fn header(&mut self, key: StreamKey) -> Option<&mut Vec<u8>> {
        Some(&mut self.entries.get_mut(&key)?.header)
    }

    /// Returns the streams of a link and their owners.
    pub(super) fn of_link(&self, link: LinkKey) -> Vec<(StreamKey, Owner)> {
        self.entries
            .range(StreamKey::all_of(link))
            .map(|(key, entry)| (*key, entry.owner))
            .collect()
    }

    pub(super) fn mark_readable(&mut self, key: StreamKey) {
        if let Some(entry) = self.entries.get_mut(&key)
            && !entry.is_queued
        {
            entry.is_queued = true;
            self.readable.push_back(key);
        }
    }

    pub(super) fn has_readable(&self) -> bool {
        !self.readable.is_empty()
    }

    /// Returns the next stream in the read queue. The stream may have closed since it was queued.
    pub(super) fn next_readable(&mut self) -> Option<StreamKey> {
        let key = self.readable.pop_front()?;
        if let Some(entry) = self.entries.get_mut(&key) {
            entry.is_queued = false;
        }
        Some(key)
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }
}
