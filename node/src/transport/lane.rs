//! Lanes: one unidirectional stream per lane and direction.
//!
//! The first byte of a stream identifies the lane. It also confirms the link: the accepting side
//! opens its Urgent lane once it has verified the dialer's certificate, and this byte signals to
//! the dialer that the link is up. The rest of the stream consists of frames of 1 to [`FRAME_MAX`]
//! bytes, each prefixed with its length (u32, big-endian).

use super::{read::Read, read_ahead::ReadAhead};
use crate::limits::LANE_BYTES_MAX;
use ifrit_core::{FRAME_MAX, Lane};
use quinn_proto::{Connection, Dir, StreamId, WriteError};
use std::collections::VecDeque;

/// Size of a frame's length prefix.
const PREFIX: usize = 4;

/// Returns the byte that identifies a lane.
fn opener(lane: Lane) -> u8 {
    lane as u8
}

/// Returns the lane that a byte identifies, or `None` for a lane introduced by a later version.
pub(super) fn lane_of(opener: u8) -> Option<Lane> {
    Lane::ALL.into_iter().find(|&lane| lane as u8 == opener)
}

/// Returns the stream priority of a lane. Earlier lanes rank higher. Application messages take
/// turns with requests and streams.
fn priority(lane: Lane) -> i32 {
    match lane {
        Lane::App => super::send_queue::BULK_PRIORITY,
        _ => Lane::App as i32 - lane as i32,
    }
}

/// The peer sent invalid framing or closed a lane. The link must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FramingError;

/// Bytes waiting to be written to a lane.
#[derive(Debug)]
struct Entry {
    bytes: Vec<u8>,
    /// Length of the frame without its prefix, or 0 for the byte that opens the lane.
    frame_len: usize,
}

/// The sending side of a lane.
#[derive(Debug, Default)]
pub(super) struct LaneOut {
    stream: Option<StreamId>,
    queue: VecDeque<Entry>,
    /// Number of bytes of the first entry that have already been written.
    written: usize,
    /// Number of frame bytes in the queue.
    bytes: usize,
}

impl LaneOut {
    /// Queues a frame. Fails if the queue is full, which the core must prevent.
    pub(super) fn push(&mut self, frame: &[u8]) -> Result<(), FramingError> {
        let is_full = self.bytes + frame.len() > LANE_BYTES_MAX;
        if is_full || frame.len() > FRAME_MAX || frame.is_empty() {
            return Err(FramingError);
        }

        let mut bytes = Vec::with_capacity(PREFIX + frame.len());
        bytes.extend_from_slice(&(frame.len() as u32).to_be_bytes());
        bytes.extend_from_slice(frame);

        self.bytes += frame.len();
        self.queue.push_back(Entry { bytes, frame_len: frame.len() });
        Ok(())
    }

    /// Queues raw bytes without a length prefix.
    #[cfg(test)]
    pub(super) fn push_raw(&mut self, bytes: Vec<u8>) {
        self.queue.push_back(Entry { bytes, frame_len: 0 });
    }

    /// Returns all bytes that would be sent on a new stream.
    #[cfg(test)]
    pub(super) fn all(&self, lane: Lane) -> Vec<u8> {
        let queued = self.queue.iter().flat_map(|entry| entry.bytes.iter().copied());
        std::iter::once(opener(lane)).chain(queued).collect()
    }

    #[cfg(any(test, feature = "raw-frames"))]
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns about how many bytes have yet to be written. Length prefixes are not counted.
    pub(super) fn unwritten(&self) -> usize {
        self.bytes.saturating_sub(self.written)
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    /// Opens the stream, unless it is already open or the peer has not yet granted stream credit.
    pub(super) fn open(&mut self, lane: Lane, conn: &mut Connection) -> Option<StreamId> {
        if self.stream.is_none() {
            let stream = conn.streams().open(Dir::Uni)?;
            // This cannot fail on a new stream.
            let _ = conn.send_stream(stream).set_priority(priority(lane));
            self.queue.push_front(Entry { bytes: vec![opener(lane)], frame_len: 0 });
            self.stream = Some(stream);
        }
        self.stream
    }

    /// Writes as much as flow control allows. Returns the total size of the frames that left the
    /// queue.
    pub(super) fn flush(&mut self, lane: Lane, conn: &mut Connection) -> Result<u32, FramingError> {
        let Some(stream) = self.open(lane, conn) else { return Ok(0) };

        let mut flushed = 0;
        while let Some(entry) = self.queue.front() {
            match conn.send_stream(stream).write(&entry.bytes[self.written..]) {
                Ok(written) => self.written += written,
                Err(WriteError::Blocked) => break,
                Err(WriteError::Stopped(_) | WriteError::ClosedStream) => return Err(FramingError),
            }

            if self.written == entry.bytes.len() {
                flushed += entry.frame_len;
                self.bytes -= entry.frame_len;
                self.written = 0;
                self.queue.pop_front();
            }
        }
        Ok(flushed as u32)
    }
}

/// The receiving side of a lane.
#[derive(Debug)]
pub(super) struct LaneIn {
    pub(super) stream: StreamId,
    /// Partially received frame, including its length prefix.
    partial: Vec<u8>,
    /// A frame that the core rejected. It must be redelivered before reading continues.
    pub(super) deferred: Option<Vec<u8>>,
    /// Whether the lane is queued for reading.
    pub(super) queued: bool,
    /// Whether the link has an extra receive window for this lane, because the core is rejecting
    /// its frames.
    pub(super) wide: bool,
}

impl LaneIn {
    pub(super) fn new(stream: StreamId) -> Self {
        Self { stream, partial: Vec::new(), deferred: None, queued: false, wide: false }
    }

    /// Returns the next complete frame, or `None` if it has not arrived yet.
    pub(super) fn next(
        &mut self,
        conn: &mut Connection,
        ahead: &mut ReadAhead,
    ) -> Result<Option<Vec<u8>>, FramingError> {
        if let Some(frame) = self.deferred.take() {
            return Ok(Some(frame));
        }

        loop {
            let missing = self.missing()?;
            if missing == 0 {
                let mut frame = std::mem::take(&mut self.partial);
                frame.drain(..PREFIX);
                return Ok(Some(frame));
            }

            match ahead.read(conn, self.stream, missing, &mut self.partial) {
                Read::Bytes(_) => {}
                Read::Blocked => return Ok(None),
                // Lanes live as long as their link.
                Read::Finished | Read::Reset(_) => return Err(FramingError),
            }
        }
    }

    /// Returns the number of bytes needed to complete the length prefix or, once that is known, the
    /// frame.
    fn missing(&self) -> Result<usize, FramingError> {
        let Some(prefix) = self.partial.first_chunk::<PREFIX>() else {
            return Ok(PREFIX - self.partial.len());
        };

        let length = u32::from_be_bytes(*prefix) as usize;
        if length == 0 || length > FRAME_MAX {
            return Err(FramingError);
        }
        Ok(PREFIX + length - self.partial.len())
    }
}
