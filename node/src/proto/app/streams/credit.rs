//! Flow control of message streams: a window that is small at first, and grows while the program reads.
//!
//! QUIC uses one window size for all streams of a link, and fixes it when the link is made. It has to be as
//! large as a single stream may need ([`STREAM_WINDOW`]). But a stream that nobody reads must hold less, or a
//! few of them would block the link. So the reader grants bytes, and the writer keeps to that.
//!
//! One stream per link and direction carries the grants. Each has 16 bytes: the stream (QUIC's number, u64,
//! big-endian), and the total number of bytes that may be written to it (u64, big-endian). A peer that writes
//! more than granted blocks only its own link, and costs no more memory: the link's window is the sum of all
//! grants.

use crate::{
    limits::*,
    proto::{
        app::{
            api::StreamId,
            io::{Io, Owner},
            stream_type,
        },
        transport::{LinkKey, Read, Reset, StreamKey},
    },
};
use ifrit_core::MemberId;
use std::collections::BTreeMap;

/// Size of a grant.
const GRANT: usize = 16;

/// A grant: QUIC's number of the stream, and how many bytes it may carry in total.
pub(crate) fn encode(stream: u64, granted: u64) -> Vec<u8> {
    [stream, granted].map(u64::to_be_bytes).concat()
}

/// The window of one stream, in both directions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// Bytes that the peer has granted, and bytes written.
    limit: u64,
    written: u64,
    /// Bytes granted to the peer, and bytes read.
    granted: u64,
    read: u64,
    /// How far the peer may be ahead of the reader.
    width: u64,
}

impl Default for Window {
    fn default() -> Self {
        Self { limit: STREAM_FIRST, written: 0, granted: STREAM_FIRST, read: 0, width: STREAM_FIRST }
    }
}

impl Window {
    /// How many of `bytes` may be written now.
    pub(crate) fn room(&self, bytes: usize) -> usize {
        usize::try_from(self.limit - self.written).unwrap_or(usize::MAX).min(bytes)
    }

    pub(crate) fn wrote(&mut self, bytes: usize) {
        self.written += bytes as u64;
    }

    /// The bytes it uses beyond the first window, and whether the peer has granted more than that.
    fn share(&self) -> (u64, bool) {
        (self.width - STREAM_FIRST, self.limit > STREAM_FIRST)
    }
}

/// The grants of one link.
#[derive(Debug, Default)]
struct LinkCredit {
    /// Bytes granted to its streams beyond [`STREAM_FIRST`] each.
    wide: u64,
    /// Streams for which the peer has granted more than that.
    granted: u64,
    /// New grants that were not sent yet.
    due: BTreeMap<StreamKey, u64>,
    /// The grant being written, and the stream that carries the grants.
    grant: Vec<u8>,
    own: Option<StreamKey>,
    /// The peer's stream of grants, and the bytes of an incomplete grant.
    theirs: Option<StreamKey>,
    arriving: Vec<u8>,
}

/// The grants of all links.
#[derive(Debug, Default)]
pub(crate) struct Credit {
    shares: BTreeMap<LinkKey, LinkCredit>,
    /// Bytes granted to all streams beyond [`STREAM_FIRST`] each.
    wide: u64,
}

impl Credit {
    /// By how much a window of this width may grow.
    fn more(&self, link: LinkKey, width: u64) -> u64 {
        let of_peer = self.shares.get(&link).map_or(0, |share| share.wide);
        let left = (STREAM_WIDE_TOTAL - self.wide) as usize;
        let share = fair_share(STREAM_WIDE_PER_PEER as usize, left, 2) as u64;
        width.min(STREAM_WIDE - width).min(share.saturating_sub(of_peer))
    }

    pub(crate) fn forget(&mut self, link: LinkKey) {
        if let Some(share) = self.shares.remove(&link) {
            self.wide -= share.wide;
        }
    }

    /// The program has read `read` bytes. Once it has read half of the window, the peer may write more, and
    /// the window grows.
    pub(crate) fn grant(
        &mut self,
        to: MemberId,
        key: StreamKey,
        window: &mut Window,
        read: usize,
        io: &mut Io<'_>,
    ) {
        window.read += read as u64;
        if window.granted.saturating_sub(window.read) > window.width / 2 {
            return;
        }
        let more = self.more(key.link, window.width);
        window.width += more;
        window.granted = window.read + window.width;
        // The entry is removed when the link is gone, and this stream shows that the link still exists.
        let share = self.shares.entry(key.link).or_default();
        share.wide += more;
        self.wide += more;
        share.due.insert(key, window.granted);
        io.uses.widen(io.now, key.link, share.wide, io.transport);
        self.send(to, key.link, io);
    }

    /// A stream has ended. Others may use its share.
    pub(crate) fn take_back(&mut self, key: StreamKey, window: &Window, io: &mut Io<'_>) {
        let Some(share) = self.shares.get_mut(&key.link) else { return };
        let (wide, is_granted) = window.share();
        share.due.remove(&key);
        share.wide -= wide;
        self.wide -= wide;
        share.granted -= u64::from(is_granted);
        io.transport.flow_control(key.link).scale_send_window(share.granted);
        io.uses.widen(io.now, key.link, share.wide, io.transport);
    }

    /// Sends due grants over a link, as far as flow control allows. A peer may refuse grants.
    pub(crate) fn send(&mut self, to: MemberId, link: LinkKey, io: &mut Io<'_>) {
        let Some(share) = self.shares.get_mut(&link) else { return };
        loop {
            if share.grant.is_empty() {
                let Some((key, granted)) = share.due.pop_first() else { return };
                share.grant = encode(key.number(), granted);
            }
            if share.own.is_none() {
                share.own = io.open_stream(to, stream_type::CREDIT, Owner::Credit(to));
            }
            let Some(own) = share.own else { return };
            match io.transport.stream(own).write(&share.grant) {
                Ok(0) => return,
                Ok(written) => drop(share.grant.drain(..written)),
                Err(_) => return share.due.clear(),
            }
        }
    }

    /// Accepts the peer's stream of grants. There can be only one.
    pub(crate) fn accept(&mut self, key: StreamKey, from: MemberId) -> Option<Owner> {
        let share = self.shares.entry(key.link).or_default();
        if share.theirs.is_some() {
            return None;
        }
        share.theirs = Some(key);
        Some(Owner::Credit(from))
    }

    /// Reads grants of the peer. Returns the number of bytes, and for each stream how many bytes it may carry.
    pub(crate) fn read(
        &mut self,
        key: StreamKey,
        budget: usize,
        io: &mut Io<'_>,
    ) -> (usize, Vec<(StreamId, u64)>) {
        let none = (0, Vec::new());
        let Some(share) = self.shares.get_mut(&key.link) else { return none };
        if share.theirs != Some(key) {
            return none;
        }
        let read = match io.transport.stream(key).read(budget, &mut share.arriving) {
            Read::Bytes(read) => read,
            Read::Blocked => return none,
            Read::Finished | Read::Reset(_) => {
                io.streams.remove(key);
                io.transport.stream(key).abandon(Reset::Dropped);
                return none;
            }
        };
        let whole = share.arriving.len() / GRANT * GRANT;
        let mut grants = Vec::new();
        for grant in share.arriving.drain(..whole).collect::<Vec<_>>().chunks_exact(GRANT) {
            let word = |at: usize| u64::from_be_bytes(grant[at..at + 8].try_into().expect("eight bytes"));
            let stream = key.of_same_link(word(0)).and_then(|stream| io.streams.owner(stream));
            if let Some(Owner::Messages(id)) = stream {
                grants.push((id, word(8)));
            }
        }
        (read, grants)
    }

    /// The peer has granted `limit` bytes of a stream in total. Returns whether that is more than before.
    pub(crate) fn extend(&mut self, link: LinkKey, window: &mut Window, limit: u64, io: &mut Io<'_>) -> bool {
        if limit <= window.limit {
            return false;
        }
        let is_first = window.limit == STREAM_FIRST;
        window.limit = limit;
        if is_first && let Some(share) = self.shares.get_mut(&link) {
            share.granted += 1;
            io.transport.flow_control(link).scale_send_window(share.granted);
        }
        true
    }
}

#[cfg(test)]
mod tests;
