//! The table of all QUIC streams: the type of each, and the part that owns it.

use super::{
    addresses::{Addresses, LinkUses},
    api::{RequestId, RequestToken, StreamId},
    stream_type,
};
use crate::{
    limits::{ECHO_MAX, GOSSIP_MAX, REQUEST_MAX},
    proto::{
        api::NodeEvent,
        transport::{LinkKey, Links, Reset, StreamKey},
    },
};
use bytes::Bytes;
use ifrit_core::{id::MemberId, time::Now};
use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

/// What a part needs to talk to other members and to the application.
pub(super) struct Io<'a> {
    pub(super) now: Now,
    pub(super) streams: &'a mut StreamTable,
    pub(super) links: &'a mut Links,
    pub(super) uses: &'a mut LinkUses,
    pub(super) addresses: &'a mut Addresses,
    pub(super) events: &'a mut VecDeque<NodeEvent>,
}

/// The kind of an exchange that consists of one question and one answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// A request of the application.
    Request,
    /// Gossip of the application. Nobody waits for its answer.
    Gossip,
    /// A ping: the other node returns the question.
    Echo,
}

impl Purpose {
    /// The first byte of the stream.
    pub(super) fn tag(self) -> u8 {
        match self {
            Self::Request => stream_type::REQUEST,
            Self::Gossip => stream_type::GOSSIP,
            Self::Echo => stream_type::ECHO,
        }
    }

    /// The largest size of a question, and of the body of an answer.
    pub(super) fn max(self) -> usize {
        match self {
            Self::Request => REQUEST_MAX,
            Self::Gossip => GOSSIP_MAX,
            Self::Echo => ECHO_MAX,
        }
    }
}

/// The part that owns a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Owner {
    /// A peer has opened it, and its first byte has not arrived.
    Unnamed(MemberId),
    Out(RequestId),
    In(RequestToken),
    Messages(StreamId),
    /// To a neighbour; either side may have opened it.
    Relay(MemberId),
    /// Carries grants, to this peer or from it.
    Credit(MemberId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct StreamEntry {
    owner: Owner,
    /// Whether it is in the queue of streams to read.
    queued: bool,
    /// The byte that comes first, until it is written: the stream's type, or an answer's.
    tag: Option<u8>,
}

impl StreamEntry {
    fn of(owner: Owner, tag: Option<u8>) -> Self {
        Self { owner, queued: false, tag }
    }
}

/// All streams that have not ended.
#[derive(Debug, Default)]
pub(super) struct StreamTable {
    all: BTreeMap<StreamKey, StreamEntry>,
    /// Streams that may have something to read. Each is listed once.
    readable: VecDeque<StreamKey>,
}

impl StreamTable {
    /// Opens a stream on the link to a member and writes the byte of its type. `None` if there is no link, or
    /// no credit on it: try again after `LinkEvent::Up` or `Available`.
    pub(super) fn open(
        &mut self,
        to: MemberId,
        tag: u8,
        owner: Owner,
        links: &mut Links,
    ) -> Option<StreamKey> {
        let key = links.open(to)?;
        self.all.insert(key, StreamEntry::of(owner, Some(tag)));
        // An error shows at the next write.
        let _ = self.write(key, &[], links);
        Some(key)
    }

    /// Writes as much as flow control allows, after the byte of the type. An error ends the sending half.
    pub(super) fn write(&mut self, key: StreamKey, bytes: &[u8], links: &mut Links) -> Result<usize, Reset> {
        self.write_with(key, links, |links| links.write(key, bytes))
    }

    /// The same for a part of a message, without a copy where possible.
    pub(super) fn write_part(
        &mut self,
        key: StreamKey,
        message: &Bytes,
        part: Range<usize>,
        links: &mut Links,
    ) -> Result<usize, Reset> {
        let mut at = part.start;
        loop {
            let written =
                self.write_with(key, links, |links| links.write_part(key, message, at..part.end))?;
            at += written;
            // Quinn reports room for more only after a write for which there was none.
            if written == 0 || at == part.end {
                return Ok(at - part.start);
            }
        }
    }

    fn write_with(
        &mut self,
        key: StreamKey,
        links: &mut Links,
        write: impl FnOnce(&mut Links) -> Result<usize, Reset>,
    ) -> Result<usize, Reset> {
        let Some(stream) = self.all.get_mut(&key) else { return Err(Reset::Dropped) };
        if let Some(tag) = stream.tag {
            if links.write(key, &[tag])? == 0 {
                return Ok(0);
            }
            stream.tag = None;
        }
        let owner = stream.owner;
        let written = write(links)?;
        let sum = match owner {
            Owner::Out(_) | Owner::In(_) => &mut links.counters.request_bytes_out,
            Owner::Messages(_) => &mut links.counters.stream_bytes_out,
            Owner::Relay(_) => &mut links.counters.broadcast_bytes_out,
            // Grants are small enough to ignore, and nothing is written to an unnamed stream.
            Owner::Credit(_) | Owner::Unnamed(_) => return Ok(written),
        };
        *sum += written as u64;
        Ok(written)
    }

    /// Puts a byte in front of what is written next.
    pub(super) fn begin(&mut self, key: StreamKey, tag: u8) {
        if let Some(stream) = self.all.get_mut(&key) {
            stream.tag = Some(tag);
        }
    }

    /// Whether the byte that comes first is written. The stream cannot be finished before that.
    pub(super) fn is_typed(&self, key: StreamKey) -> bool {
        self.all.get(&key).is_some_and(|stream| stream.tag.is_none())
    }

    pub(super) fn owner(&self, key: StreamKey) -> Option<Owner> {
        Some(self.all.get(&key)?.owner)
    }

    /// Adds a stream to the queue of those that may have something to read.
    pub(super) fn queue(&mut self, key: StreamKey) {
        if let Some(stream) = self.all.get_mut(&key)
            && !std::mem::replace(&mut stream.queued, true)
        {
            self.readable.push_back(key);
        }
    }

    /// Whether that queue has entries.
    pub(super) fn has_readable(&self) -> bool {
        !self.readable.is_empty()
    }

    /// The next stream of that queue. It may have ended meanwhile.
    pub(super) fn next_readable(&mut self) -> Option<(StreamKey, Option<Owner>)> {
        let key = self.readable.pop_front()?;
        let owner = self.all.get_mut(&key).map(|stream| {
            stream.queued = false;
            stream.owner
        });
        Some((key, owner))
    }

    /// A peer has opened a stream.
    pub(super) fn opened(&mut self, key: StreamKey, from: MemberId) {
        self.all.insert(key, StreamEntry::of(Owner::Unnamed(from), None));
        // Data that arrived together with the stream is not reported as readable.
        self.queue(key);
    }

    /// Sets the owner of a stream once its first byte has arrived.
    pub(super) fn name(&mut self, key: StreamKey, owner: Owner) {
        self.all.insert(key, StreamEntry::of(owner, None));
    }

    pub(super) fn remove(&mut self, key: StreamKey) {
        self.all.remove(&key);
    }

    /// Removes and returns the streams of a link that is gone.
    pub(super) fn take_lost(&mut self, link: LinkKey) -> Vec<(StreamKey, Owner)> {
        let lost: Vec<_> =
            self.all.range(StreamKey::all_of(link)).map(|(key, stream)| (*key, stream.owner)).collect();
        lost.iter().for_each(|(key, _)| self.remove(*key));
        lost
    }

    #[cfg(test)]
    pub(super) fn len(&self) -> usize {
        self.all.len()
    }
}
