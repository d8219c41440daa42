//! Bidirectional streams for the application's part.

use super::{CloseReason, LinkEvent, LinkKey, Links, StreamKey};
use crate::limits::{
    KEEP_ALIVE, PEER_STREAMS_MAX, SEND_WIDE, SEND_WINDOW, STREAM_WIDE, STREAMS_BUSY, STREAMS_TURNS,
};
use bytes::Bytes;
use ifrit_core::{id::MemberId, time::Now};
use quinn_proto::{Chunks, Dir, ReadError, SendStream, StreamId, VarInt, WriteError};
use std::ops::Range;

/// The result of reading a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Read {
    /// This many bytes were appended.
    Bytes(usize),
    /// Nothing is available now. `Readable` tells when to try again.
    Blocked,
    /// The peer has finished it.
    Finished,
    /// The peer has reset the stream, or the link is gone.
    Reset(Reset),
}

/// Why one half of a stream ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reset {
    /// The peer does not accept the stream.
    Refused,
    /// Cancelled, or the link is gone.
    Dropped,
    /// An error code of the application.
    Code(u32),
}

/// Codes of applications start here. Lower ones are those of [`CloseReason`].
const CODES: u64 = 1 << 32;

impl Reset {
    fn code(self) -> VarInt {
        match self {
            Self::Refused => CloseReason::Refused.code(),
            Self::Dropped => CloseReason::Idle.code(),
            Self::Code(code) => VarInt::from_u64(CODES | u64::from(code)).expect("33 bits"),
        }
    }

    /// Decodes a peer's code. An unknown one counts as `Dropped`.
    fn of(code: VarInt) -> Self {
        match code.into_inner().checked_sub(CODES).map(u32::try_from) {
            Some(Ok(code)) => Self::Code(code),
            None if code == CloseReason::Refused.code() => Self::Refused,
            _ => Self::Dropped,
        }
    }
}

impl Links {
    /// The active link to a member.
    pub(crate) fn link_to(&self, member: &MemberId) -> Option<LinkKey> {
        self.connections.key(self.up(member)?)
    }

    /// Opens a stream on the link to a member; `None` without a link or without credit.
    pub(crate) fn open(&mut self, to: MemberId) -> Option<StreamKey> {
        let slot = self.up(&to)?;
        let link = self.connections.key(slot)?;
        let id = self.with(slot, |link| link.conn.streams().open(Dir::Bi)).flatten()?;
        Some(StreamKey::new(link, id))
    }

    /// Appends up to `max` bytes. The end is reported only when nothing is left to read.
    pub(crate) fn read(&mut self, key: StreamKey, max: usize, into: &mut Vec<u8>) -> Read {
        self.read_with(key, |chunks| match next(chunks, max, into) {
            Ok(read) => Read::Bytes(read),
            Err(end) => end,
        })
    }

    /// Appends everything that has arrived, up to `max` bytes. Returns how many, and why it stopped. The end
    /// is reported once.
    pub(crate) fn read_all(&mut self, key: StreamKey, max: usize, into: &mut Vec<u8>) -> (usize, Read) {
        let mut total = 0;
        let stop = self.read_with(key, |chunks| {
            while total < max {
                match next(chunks, max - total, into) {
                    Ok(read) => total += read,
                    Err(end) => return end,
                }
            }
            Read::Bytes(total)
        });
        (total, stop)
    }

    fn read_with(&mut self, key: StreamKey, read: impl FnOnce(&mut Chunks<'_>) -> Read) -> Read {
        if self.connections.by_key(key.link).is_none() {
            return Read::Reset(Reset::Dropped);
        }
        self.connections.mark_sender(key.link.slot);
        let read = self.with(key.link.slot, |link| {
            let mut stream = link.conn.recv_stream(key.id);
            let Ok(mut chunks) = stream.read(true) else { return Read::Reset(Reset::Dropped) };
            let read = read(&mut chunks);
            let _ = chunks.finalize();
            read
        });
        read.unwrap_or(Read::Reset(Reset::Dropped))
    }

    /// Why the peer has stopped reading, if it has.
    pub(crate) fn stopped(&mut self, key: StreamKey) -> Option<Reset> {
        self.connections.by_key(key.link)?;
        let stopped = self.with(key.link.slot, |link| link.conn.send_stream(key.id).stopped());
        stopped?.ok().flatten().map(Reset::of)
    }

    /// Writes as much as flow control allows. Fails if the peer has stopped reading, or the link is gone.
    pub(crate) fn write(&mut self, key: StreamKey, bytes: &[u8]) -> Result<usize, Reset> {
        self.write_with(key, |mut stream| stream.write(bytes))
    }

    /// Writes a part of a message, without a copy if it begins in the first half. Otherwise a peer that
    /// acknowledges all but the last byte would keep the whole message in memory, while only that byte counts
    /// towards the window.
    pub(crate) fn write_part(
        &mut self,
        key: StreamKey,
        message: &Bytes,
        part: Range<usize>,
    ) -> Result<usize, Reset> {
        if part.start > message.len() / 2 {
            return self.write(key, &message[part]);
        }
        let mut chunks = [message.slice(part)];
        self.write_with(key, |mut stream| stream.write_chunks(&mut chunks).map(|written| written.bytes))
    }

    fn write_with(
        &mut self,
        key: StreamKey,
        write: impl FnOnce(SendStream<'_>) -> Result<usize, WriteError>,
    ) -> Result<usize, Reset> {
        if self.connections.by_key(key.link).is_none() {
            return Err(Reset::Dropped);
        }
        self.connections.mark_sender(key.link.slot);
        let written = self.with(key.link.slot, |link| match write(link.conn.send_stream(key.id)) {
            Ok(written) => Ok(written),
            Err(WriteError::Blocked) => Ok(0),
            Err(WriteError::Stopped(code)) => Err(Reset::of(code)),
            Err(WriteError::ClosedStream) => Err(Reset::Dropped),
        });
        written.unwrap_or(Err(Reset::Dropped))
    }

    /// Ends the sending half after the bytes written so far.
    pub(crate) fn finish(&mut self, key: StreamKey) {
        self.on_key(key, |link, id| drop(link.conn.send_stream(id).finish()));
    }

    /// Resets the sending half of a stream.
    pub(crate) fn reset(&mut self, key: StreamKey, why: Reset) {
        // It may have ended before.
        self.on_key(key, |link, id| drop(link.conn.send_stream(id).reset(why.code())));
    }

    /// Stops the receiving half of a stream.
    pub(crate) fn stop(&mut self, key: StreamKey, why: Reset) {
        self.on_key(key, |link, id| drop(link.conn.recv_stream(id).stop(why.code())));
    }

    /// Resets and stops both halves of a stream.
    pub(crate) fn abandon(&mut self, key: StreamKey, why: Reset) {
        self.reset(key, why);
        self.stop(key, why);
    }

    /// Called for every accepted stream of a peer. The peer may open more at a time if it uses half of its
    /// credit or, up to [`STREAMS_BUSY`], if it has used its credit many times over. Credit is not simply
    /// generous, because it costs memory even if unused, and announcing every single new stream would cost
    /// packets.
    pub(crate) fn give_credit(&mut self, link: LinkKey) {
        if self.connections.by_key(link).is_some() {
            self.connections.mark_sender(link.slot);
            self.with(link.slot, |link| {
                let credit = link.conn.max_concurrent_streams(Dir::Bi);
                let open = link.conn.streams().remote_open_streams(Dir::Bi);
                let more = (2 * credit).min(PEER_STREAMS_MAX as u64);
                link.opened += 1;
                let busy = credit < STREAMS_BUSY && link.opened > STREAMS_TURNS * credit;
                if (open * 2 >= credit || busy) && more > credit {
                    let more = VarInt::from_u64(more).expect("a few thousand");
                    link.conn.set_max_concurrent_streams(Dir::Bi, more);
                }
            });
        }
    }

    /// Sets how many unread bytes the peer of a link may have sent, on all streams together.
    pub(crate) fn widen(&mut self, link: LinkKey, window: u64) {
        if self.connections.by_key(link).is_some() {
            self.connections.mark_sender(link.slot);
            self.with(link.slot, |link| link.set_receive_window(window));
        }
    }

    /// Lets this member have more unacknowledged bytes, since the peer accepts more than [`STREAM_FIRST`] on
    /// this number of streams.
    pub(crate) fn widen_sender(&mut self, link: LinkKey, streams: u64) {
        if self.connections.by_key(link).is_some() {
            let window = SEND_WINDOW + (streams * STREAM_WIDE).min(SEND_WIDE);
            self.with(link.slot, |link| link.set_send_window(window));
        }
    }

    /// Starts or stops keeping a link alive for open requests.
    pub(crate) fn keep_alive(&mut self, now: Now, link: LinkKey, wanted: bool) {
        let at = self.tick(now);
        if let Some(entry) = self.connections.by_key(link)
            && entry.keep_alive.is_some() != wanted
        {
            entry.keep_alive = wanted.then(|| at + KEEP_ALIVE);
            self.connections.mark_sender(link.slot);
        }
    }

    /// Accepts the streams that a peer has opened.
    pub(super) fn accept_streams(&mut self, slot: usize, from: MemberId) {
        while let Some(id) = self.with(slot, |link| link.conn.streams().accept(Dir::Bi)).flatten() {
            let Some(link) = self.connections.key(slot) else { return };
            self.events.push_back(LinkEvent::Opened { stream: StreamKey::new(link, id), from });
        }
    }

    /// Streams opened by a member that have not ended.
    #[cfg(test)]
    pub(crate) fn streams_of(&mut self, member: &MemberId) -> u64 {
        let slot = self.up(member).expect("a link");
        self.with(slot, |link| link.conn.streams().remote_open_streams(Dir::Bi)).expect("no panic")
    }

    fn on_key(&mut self, key: StreamKey, f: impl FnOnce(&mut super::Link, StreamId)) {
        if self.connections.by_key(key.link).is_some() {
            self.connections.mark_sender(key.link.slot);
            self.with(key.link.slot, |link| f(link, key.id));
        }
    }
}

/// Copies the next piece, because a slice from quinn would keep a whole buffer alive.
fn next(chunks: &mut Chunks<'_>, max: usize, into: &mut Vec<u8>) -> Result<usize, Read> {
    match chunks.next(max) {
        Ok(Some(chunk)) => {
            into.extend_from_slice(&chunk.bytes);
            Ok(chunk.bytes.len())
        }
        Ok(None) => Err(Read::Finished),
        Err(ReadError::Blocked) => Err(Read::Blocked),
        Err(ReadError::Reset(code)) => Err(Read::Reset(Reset::of(code))),
    }
}
