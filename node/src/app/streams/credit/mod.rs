//! Flow control for message streams. Each window starts small and grows as the application reads.
//!
//! QUIC uses one window size for all streams of a link, fixed when the link is established. It must
//! be as large as any single stream may need ([`STREAM_WINDOW`]). An unread stream must buffer less
//! than that, or a few such streams would block the link. The reader therefore grants credit, and
//! the writer stays within it.
//!
//! One stream per link and direction carries the grants. A grant is 16 bytes long: the QUIC stream
//! id (u64, big-endian) and the total number of bytes that may be written to that stream (u64,
//! big-endian). A peer that exceeds its credit blocks only its own link and uses no additional
//! memory, because the link's window is the sum of all grants.
//!
//! Every window grows to [`STREAM_BASE_WINDOW`]. It grows further only if the stream is fast and
//! its path is long, so that a stream on a slow path does not use up the budget of other streams.

use crate::{
    app::{
        api::StreamId,
        io::{Io, Owner},
        stream_type,
    },
    limits::*,
    transport::{LinkKey, Read, Reset, StreamKey},
    types::flow::Flow,
};
use ifrit_core::{MemberId, Mono};
use std::{collections::BTreeMap, time::Duration};

/// Size of an encoded grant, in bytes.
const GRANT_LEN: usize = 16;

/// Encodes a grant that allows a total of `granted` bytes on the QUIC stream with id `stream`.
pub(crate) fn encode(stream: u64, granted: u64) -> Vec<u8> {
    [stream, granted].map(u64::to_be_bytes).concat()
}

/// Decodes a grant of [`GRANT_LEN`] bytes into the arguments of [`encode`].
fn decode(grant: &[u8; GRANT_LEN]) -> (u64, u64) {
    let word = |at: usize| {
        u64::from_be_bytes(grant[at..at + 8].try_into().expect("slice is 8 bytes long"))
    };
    (word(0), word(8))
}

/// Flow control state of one stream, for both directions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// Total bytes granted by the peer.
    limit: u64,
    written: u64,
    /// Total bytes granted to the peer.
    granted: u64,
    read: u64,
    /// Size of the receive window: the number of bytes by which the peer may be ahead of the
    /// reader.
    size: u64,
    read_rate: ReadRate,
}

impl Default for Window {
    fn default() -> Self {
        Self {
            limit: STREAM_INITIAL_WINDOW,
            written: 0,
            granted: STREAM_INITIAL_WINDOW,
            read: 0,
            size: STREAM_INITIAL_WINDOW,
            read_rate: ReadRate::default(),
        }
    }
}

impl Window {
    /// Returns the number of bytes that may be written now, up to `bytes`.
    pub(crate) fn send_capacity(&self, bytes: usize) -> usize {
        usize::try_from(self.limit - self.written).unwrap_or(usize::MAX).min(bytes)
    }

    /// Raises the total send limit to `limit` bytes, as granted by the peer. Returns `true` if the
    /// limit increased.
    pub(crate) fn extend(&mut self, limit: u64) -> bool {
        let has_grown = limit > self.limit;
        self.limit = self.limit.max(limit);
        has_grown
    }

    pub(crate) fn on_written(&mut self, bytes: usize) {
        self.written += bytes as u64;
    }

    /// Returns the size that the receive window needs: what the application reads in a round trip,
    /// plus some slack.
    fn target(&self, round_trip: Duration) -> u64 {
        let slack = (round_trip * STREAM_SLACK_ROUND_TRIPS).min(STREAM_SLACK_MAX);
        let useful = self.read_rate.get() * (round_trip + slack).as_secs_f64();
        (useful as u64).clamp(STREAM_BASE_WINDOW, STREAM_WINDOW_MAX)
    }

    /// Moves the size towards `target`, but not above `max`. `consumed` bytes have been read since
    /// the last grant.
    fn resize(&mut self, target: u64, max: u64, consumed: u64) {
        // The rate fluctuates, so the window shrinks only if it is twice too large.
        let wanted = self.size.clamp(target, 2 * target).min(max);

        // Credit cannot be taken back. Tripling per round trip keeps the window ahead of slow
        // start.
        self.size = wanted.clamp(self.size.saturating_sub(consumed), self.size + 2 * consumed);
    }

    /// Returns the part of the receive window that counts against the budgets.
    fn extra(&self) -> Extra {
        Extra {
            all: self.size - STREAM_INITIAL_WINDOW,
            large: self.size.saturating_sub(STREAM_BASE_WINDOW),
        }
    }
}

/// The rate at which the application reads a stream, sampled once per window.
#[derive(Clone, Copy, Debug, Default)]
struct ReadRate {
    /// Start of the current sample, and the bytes that have been read since.
    current: (Mono, u64),
    /// The last two samples, in bytes per second.
    samples: [f64; 2],
}

impl ReadRate {
    fn on_read(&mut self, bytes: u64, window: u64, now: Mono) {
        let (start, read) = &mut self.current;
        *read += bytes;

        if *read >= window {
            self.samples = [self.samples[1], *read as f64 / now.since(*start).as_secs_f64()];
            self.current = (now, 0);
        }
    }

    /// Returns the last sample, but at most twice the one before. After a pause, the application
    /// reads a window in an instant, so a low sample is followed by one that is far too high.
    fn get(&self) -> f64 {
        self.samples[1].min(2.0 * self.samples[0])
    }
}

/// Bytes by which receive windows have grown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Extra {
    /// The growth beyond [`STREAM_INITIAL_WINDOW`].
    all: u64,
    /// The part of `all` that is beyond [`STREAM_BASE_WINDOW`].
    large: u64,
}

impl Extra {
    /// Replaces one summand of this sum.
    fn replace(&mut self, old: Self, new: Self) {
        self.all = self.all - old.all + new.all;
        self.large = self.large - old.large + new.large;
    }
}

/// Returns the bytes that a peer may still take, given what it and all peers have taken from a
/// budget.
fn available(by_peer: u64, by_all: u64, peer_max: u64, total_max: u64) -> u64 {
    peer_max.min((total_max - by_all).div_ceil(2)).saturating_sub(by_peer)
}

/// Flow control state of one link.
#[derive(Debug, Default)]
struct LinkCredit {
    /// The growth of the link's streams.
    extra: Extra,
    /// Grants that have not been sent yet.
    pending: BTreeMap<StreamKey, u64>,
    send_stream: Option<StreamKey>,
    /// The peer's credit stream. An incomplete grant is buffered in `recv_buf`.
    recv_stream: Option<StreamKey>,
    recv_buf: Vec<u8>,
}

/// Flow control state of all links.
#[derive(Debug, Default)]
pub(crate) struct Credit {
    links: BTreeMap<LinkKey, LinkCredit>,
    /// The growth of all streams.
    extra: Extra,
}

impl Credit {
    /// Returns the size up to which the budgets let a window grow.
    ///
    /// An idle stream keeps its window, so growth beyond the base window may use only half of each
    /// budget.
    fn max_size(&self, link: LinkKey, size: u64) -> u64 {
        let peer = self.links.get(&link).map(|share| share.extra).unwrap_or_default();
        let (peer_max, total_max) = (STREAM_EXTRA_WINDOW_PER_PEER, STREAM_EXTRA_WINDOW_TOTAL);

        let all = available(peer.all, self.extra.all, peer_max, total_max);
        let large = available(peer.large, self.extra.large, peer_max / 2, total_max / 2);
        (size + all).min(size.max(STREAM_BASE_WINDOW) + large)
    }

    pub(crate) fn remove_link(&mut self, link: LinkKey) {
        if let Some(share) = self.links.remove(&link) {
            self.extra.replace(share.extra, Extra::default());
        }
    }

    /// Records that the application has read `read` bytes. Once an eighth of the window is
    /// consumed, resizes the window and grants the peer more credit. The rest of the window keeps
    /// the peer sending until the grant arrives.
    pub(crate) fn grant(
        &mut self,
        to: MemberId,
        key: StreamKey,
        window: &mut Window,
        read: usize,
        io: &mut Io<'_>,
    ) {
        window.read += read as u64;
        window.read_rate.on_read(read as u64, window.size, io.now.mono);

        let consumed = window.read + window.size - window.granted;
        if consumed < window.size / 8 {
            return;
        }

        let round_trip = io.transport.flow_control(key.link).min_round_trip().unwrap_or_default();
        let before = window.extra();
        window.resize(window.target(round_trip), self.max_size(key.link, window.size), consumed);
        window.granted = window.read + window.size;

        // The stream's link is still open, so this never recreates the entry of a closed link.
        let share = self.links.entry(key.link).or_default();
        share.extra.replace(before, window.extra());
        self.extra.replace(before, window.extra());
        share.pending.insert(key, window.granted);

        io.uses.set_extra_window(key.link, share.extra.all, io.transport);
        self.send(to, key.link, io);
    }

    /// Releases the credit of a closed stream for use by other streams.
    pub(crate) fn release(&mut self, key: StreamKey, window: &Window, io: &mut Io<'_>) {
        let Some(share) = self.links.get_mut(&key.link) else { return };
        share.pending.remove(&key);
        share.extra.replace(window.extra(), Extra::default());
        self.extra.replace(window.extra(), Extra::default());

        io.uses.set_extra_window(key.link, share.extra.all, io.transport);
    }

    /// Sends a link's pending grants, unless earlier ones are still queued. Discards them if the
    /// peer has stopped the credit stream.
    pub(crate) fn send(&mut self, to: MemberId, link: LinkKey, io: &mut Io<'_>) {
        let Some(share) = self.links.get_mut(&link).filter(|share| !share.pending.is_empty())
        else {
            return;
        };
        let flow = Flow::of_type(stream_type::CREDIT);

        let mut bytes = Vec::new();
        let key = match share.send_stream {
            Some(key) if io.transport.stream(key).is_flushed() => key,
            Some(_) => return,
            None => {
                let Some(key) = io.transport.open_stream_on(link) else { return };
                io.streams.insert(key, Owner::Credit(to));
                bytes.push(stream_type::CREDIT);
                *share.send_stream.insert(key)
            }
        };

        for (stream, granted) in std::mem::take(&mut share.pending) {
            bytes.extend(encode(stream.number(), granted));
        }
        _ = io.transport.stream(key).send(&flow, bytes.into());
    }

    /// Accepts the peer's credit stream. Returns `None` if the link already has one.
    pub(crate) fn accept(&mut self, key: StreamKey, from: MemberId) -> Option<Owner> {
        let share = self.links.entry(key.link).or_default();
        if share.recv_stream.is_some() {
            return None;
        }
        share.recv_stream = Some(key);
        Some(Owner::Credit(from))
    }

    /// Reads grants from the peer. Returns the number of bytes read and the new send limit of each
    /// affected stream.
    pub(crate) fn read(
        &mut self,
        key: StreamKey,
        budget: usize,
        io: &mut Io<'_>,
    ) -> (usize, Vec<(StreamId, u64)>) {
        let none = (0, Vec::new());
        let Some(share) = self.links.get_mut(&key.link) else { return none };
        if share.recv_stream != Some(key) {
            return none;
        }

        let read = match io.transport.stream(key).read(budget, &mut share.recv_buf) {
            Read::Bytes(read) => read,
            Read::Blocked => return none,
            Read::Finished | Read::Reset(_) => {
                io.streams.remove(key);
                io.transport.stream(key).abandon(Reset::Dropped);
                return none;
            }
        };

        let complete_len = share.recv_buf.len() / GRANT_LEN * GRANT_LEN;
        let complete: Vec<_> = share.recv_buf.drain(..complete_len).collect();

        let mut grants = Vec::new();
        for grant in complete.as_chunks::<GRANT_LEN>().0 {
            let (stream, granted) = decode(grant);
            let owner = key.on_same_link(stream).and_then(|stream| io.streams.owner(stream));
            if let Some(Owner::MessageStreams(id)) = owner {
                grants.push((id, granted));
            }
        }
        (read, grants)
    }
}

#[cfg(test)]
mod tests;
