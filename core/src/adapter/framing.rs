//! The byte stream of one connection. Each record is a kind (`u8`), a length (`u32`, big-endian)
//! and a payload. `docs/internals/wire.md` lists the kinds.

use crate::{api::input::Lane, limits::FRAME_MAX};
use alloc::{collections::VecDeque, vec::Vec};

const HEADER_LEN: usize = 5;
/// Size at which a chunk is complete: one TLS record. An urgent frame waits for at most one chunk.
const CHUNK_LEN: usize = 16 * 1024;
/// Maximum size of the queued datagrams. Later ones are dropped, since they would arrive too late.
const DATAGRAM_BACKLOG_MAX: usize = 16 * 1024;

/// What a record carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Frame(Lane),
    /// Proposes the connection as the link. The payload is a session.
    Offer,
    /// Makes the connection the link.
    Accept,
    Datagram,
}

impl Kind {
    const OFFER: u8 = 253;
    const ACCEPT: u8 = 254;
    const DATAGRAM: u8 = 255;

    fn decode(code: u8) -> Option<Self> {
        match code {
            Self::OFFER => Some(Self::Offer),
            Self::ACCEPT => Some(Self::Accept),
            Self::DATAGRAM => Some(Self::Datagram),
            lane => Lane::ALL.get(usize::from(lane)).copied().map(Self::Frame),
        }
    }

    fn encode(self) -> u8 {
        match self {
            Self::Frame(lane) => lane as u8,
            Self::Offer => Self::OFFER,
            Self::Accept => Self::ACCEPT,
            Self::Datagram => Self::DATAGRAM,
        }
    }
}

/// The start of the received bytes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Next<'a> {
    /// A complete record. Its kind is `None` if a later version has introduced it.
    Record(Option<Kind>, &'a [u8]),
    Incomplete,
    /// The peer has announced more than [`FRAME_MAX`] bytes.
    TooLarge,
}

/// Splits the received bytes into records.
#[derive(Debug, Default)]
pub(super) struct Reader {
    buffer: Vec<u8>,
    /// Number of bytes at the start of `buffer` that have been consumed.
    consumed: usize,
}

impl Reader {
    pub(super) fn extend(&mut self, bytes: &[u8]) {
        self.buffer.drain(..core::mem::take(&mut self.consumed));
        self.buffer.extend_from_slice(bytes);
    }

    pub(super) fn peek(&self) -> Next<'_> {
        let unread = &self.buffer[self.consumed..];
        let Some((&[code, len @ ..], rest)) = unread.split_first_chunk::<HEADER_LEN>() else {
            return Next::Incomplete;
        };

        let len = u32::from_be_bytes(len) as usize;
        if len > FRAME_MAX {
            return Next::TooLarge;
        }
        rest.get(..len)
            .map_or(Next::Incomplete, |payload| Next::Record(Kind::decode(code), payload))
    }

    /// Discards the record that [`Reader::peek`] returns.
    pub(super) fn advance(&mut self) {
        if let Next::Record(_, payload) = self.peek() {
            self.consumed += HEADER_LEN + payload.len();
        }
    }
}

/// Bytes to write, and the total size of their frames in each lane.
#[derive(Debug, Default)]
pub(super) struct Chunk {
    pub(super) bytes: Vec<u8>,
    pub(super) written: [u32; Lane::ALL.len()],
}

/// Queues records, and hands them out by priority. The core limits the size of each lane.
#[derive(Debug, Default)]
pub(super) struct Writer {
    /// The encoded records that are not frames. They precede all frames.
    control: Vec<u8>,
    lanes: [VecDeque<Vec<u8>>; Lane::ALL.len()],
}

impl Writer {
    pub(super) fn push(&mut self, kind: Kind, payload: Vec<u8>) {
        match kind {
            Kind::Frame(lane) => self.lanes[lane as usize].push_back(payload),
            Kind::Datagram if self.control.len() >= DATAGRAM_BACKLOG_MAX => {}
            Kind::Datagram | Kind::Offer | Kind::Accept => {
                encode(kind, &payload, &mut self.control)
            }
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.control.is_empty() && self.lanes.iter().all(VecDeque::is_empty)
    }

    pub(super) fn take_chunk(&mut self) -> Chunk {
        let mut chunk = Chunk { bytes: core::mem::take(&mut self.control), ..Chunk::default() };

        for (lane, queue) in Lane::ALL.into_iter().zip(&mut self.lanes) {
            while chunk.bytes.len() < CHUNK_LEN
                && let Some(frame) = queue.pop_front()
            {
                encode(Kind::Frame(lane), &frame, &mut chunk.bytes);
                chunk.written[lane as usize] += frame.len() as u32;
            }
        }
        chunk
    }
}

fn encode(kind: Kind, payload: &[u8], out: &mut Vec<u8>) {
    out.push(kind.encode());
    out.extend_from_slice(&(payload.len() as u32).to_be_bytes());
    out.extend_from_slice(payload);
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;

    #[test]
    fn records_leave_by_priority_and_survive_any_split() {
        let mut writer = Writer::default();
        writer.push(Kind::Frame(Lane::App), vec![3; 3]);
        writer.push(Kind::Frame(Lane::Urgent), vec![2; 2]);
        writer.push(Kind::Datagram, vec![1]);

        let chunk = writer.take_chunk();
        assert!(writer.is_empty());
        assert_eq!(chunk.written, [2, 0, 0, 3]);
        assert_eq!(chunk.bytes[..6], [255, 0, 0, 0, 1, 1]);

        for size in 1..=chunk.bytes.len() {
            let mut reader = Reader::default();
            let mut records = Vec::new();
            for part in chunk.bytes.chunks(size) {
                reader.extend(part);
                while let Next::Record(kind, payload) = reader.peek() {
                    records.push((kind.unwrap(), payload.len()));
                    reader.advance();
                }
            }

            let frames = [(Kind::Frame(Lane::Urgent), 2), (Kind::Frame(Lane::App), 3)];
            assert_eq!(records, [(Kind::Datagram, 1), frames[0], frames[1]]);
        }
    }

    #[test]
    fn urgent_frame_waits_for_one_chunk_at_most() {
        let mut writer = Writer::default();
        for _ in 0..4 {
            writer.push(Kind::Frame(Lane::App), vec![0; CHUNK_LEN]);
        }
        assert_eq!(writer.take_chunk().written, [0, 0, 0, CHUNK_LEN as u32]);

        writer.push(Kind::Frame(Lane::Urgent), vec![0; 10]);
        assert_eq!(writer.take_chunk().written[0], 10);
    }

    #[test]
    fn backlog_of_datagrams_is_bounded() {
        let mut writer = Writer::default();
        for _ in 0..10_000 {
            writer.push(Kind::Datagram, vec![0; 27]);
        }
        assert_eq!(writer.take_chunk().bytes.len(), DATAGRAM_BACKLOG_MAX);
    }

    #[test]
    fn oversized_record_is_detected_by_its_header() {
        let mut reader = Reader::default();
        reader.extend(&[0]);
        reader.extend(&(FRAME_MAX as u32 + 1).to_be_bytes());
        assert_eq!(reader.peek(), Next::TooLarge);
    }
}
