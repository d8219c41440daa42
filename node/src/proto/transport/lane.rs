//! Lanes: one unidirectional stream for each lane and direction.
//!
//! The first byte of a stream names the lane. It also confirms the link: the accepting side opens its Urgent
//! lane once it has checked the dialer's certificate, and the byte tells the dialer that the link is up.
//! Frames follow, each preceded by its length (u32, big-endian), with 1 to [`FRAME_MAX`] bytes.

use crate::limits::LANE_BYTES_MAX;
use ifrit_core::{Lane, limits::FRAME_MAX};
use quinn_proto::{Connection, Dir, ReadError, StreamId, WriteError};
use std::collections::VecDeque;

/// Size of a frame's length.
const PREFIX: usize = 4;

/// The byte that names a lane.
fn opener(lane: Lane) -> u8 {
    lane as u8
}

/// The lane that a byte names; `None` for a lane of a later version.
pub(super) fn lane_of(opener: u8) -> Option<Lane> {
    Lane::ALL.into_iter().find(|&lane| lane as u8 == opener)
}

/// Requests have priority 0. Of the lanes, earlier ones come first.
fn priority(lane: Lane) -> i32 {
    3 - lane as i32
}

/// The peer sent invalid framing, or closed a lane. The link has to be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct FramingError;

/// The sending side of a lane.
#[derive(Debug, Default)]
pub(super) struct LaneOut {
    stream: Option<StreamId>,
    /// Bytes to write, and how many of them count as bytes of a frame.
    queue: VecDeque<(Vec<u8>, usize)>,
    /// How much of the first entry is written.
    written: usize,
    /// Bytes in the queue.
    bytes: usize,
}

impl LaneOut {
    /// Queues a frame. Fails if the queue is full, which the core has to prevent.
    pub(super) fn push(&mut self, frame: &[u8]) -> Result<(), FramingError> {
        if self.bytes + frame.len() > LANE_BYTES_MAX || frame.len() > FRAME_MAX || frame.is_empty() {
            return Err(FramingError);
        }
        let mut entry = Vec::with_capacity(PREFIX + frame.len());
        entry.extend_from_slice(&(frame.len() as u32).to_be_bytes());
        entry.extend_from_slice(frame);
        self.bytes += frame.len();
        self.queue.push_back((entry, frame.len()));
        Ok(())
    }

    /// Queues raw bytes without a length.
    #[cfg(test)]
    pub(super) fn push_raw(&mut self, bytes: Vec<u8>) {
        self.queue.push_back((bytes, 0));
    }

    /// Everything that is sent on a new stream.
    #[cfg(test)]
    pub(super) fn all(&self, lane: Lane) -> Vec<u8> {
        [vec![opener(lane)], self.queue.iter().flat_map(|(entry, _)| entry.clone()).collect()].concat()
    }

    #[cfg(any(test, feature = "fault-injection"))]
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queue.is_empty()
    }

    /// Opens the stream, unless it is open or the peer does not allow it yet.
    pub(super) fn open(&mut self, lane: Lane, conn: &mut Connection) -> Option<StreamId> {
        if self.stream.is_none() {
            let stream = conn.streams().open(Dir::Uni)?;
            // These cannot fail on a new stream.
            let _ = conn.send_stream(stream).set_priority(priority(lane));
            self.queue.push_front((vec![opener(lane)], 0));
            self.stream = Some(stream);
        }
        self.stream
    }

    /// Writes as much as flow control allows. Returns the bytes of the frames that have left the queue.
    pub(super) fn flush(&mut self, lane: Lane, conn: &mut Connection) -> Result<u32, FramingError> {
        let Some(stream) = self.open(lane, conn) else { return Ok(0) };
        let mut left = 0;
        while let Some((entry, frame)) = self.queue.front() {
            match conn.send_stream(stream).write(&entry[self.written..]) {
                Ok(written) => self.written += written,
                Err(WriteError::Blocked) => break,
                Err(WriteError::Stopped(_) | WriteError::ClosedStream) => return Err(FramingError),
            }
            if self.written == entry.len() {
                left += *frame;
                self.bytes -= *frame;
                self.written = 0;
                self.queue.pop_front();
            }
        }
        Ok(left as u32)
    }
}

/// The receiving side of a lane.
#[derive(Debug)]
pub(super) struct LaneIn {
    pub(super) stream: StreamId,
    /// The beginning of a frame, including its length.
    partial: Vec<u8>,
    /// A frame that the core refused. It must be offered again before the lane is read on.
    pub(super) kept: Option<Vec<u8>>,
    /// Whether the lane is queued for reading.
    pub(super) queued: bool,
    /// Whether its link has an extra window for it, because the core refuses its frames.
    pub(super) wide: bool,
}

impl LaneIn {
    pub(super) fn new(stream: StreamId) -> Self {
        Self { stream, partial: Vec::new(), kept: None, queued: false, wide: false }
    }

    /// The next complete frame; `None` if it has not arrived yet. Data is copied, because a slice from quinn
    /// would keep a whole buffer alive.
    pub(super) fn next(&mut self, conn: &mut Connection) -> Result<Option<Vec<u8>>, FramingError> {
        if let Some(kept) = self.kept.take() {
            return Ok(Some(kept));
        }
        while let Some(want) = self.missing()? {
            if want == 0 {
                let mut frame = std::mem::take(&mut self.partial);
                frame.drain(..PREFIX);
                return Ok(Some(frame));
            }
            if !read(conn, self.stream, want, &mut self.partial)? {
                break;
            }
        }
        Ok(None)
    }

    /// How many bytes are missing of the length, or of the frame.
    fn missing(&self) -> Result<Option<usize>, FramingError> {
        let Some(prefix) = self.partial.first_chunk::<PREFIX>() else {
            return Ok(Some(PREFIX - self.partial.len()));
        };
        let length = u32::from_be_bytes(*prefix) as usize;
        if length == 0 || length > FRAME_MAX {
            return Err(FramingError);
        }
        Ok(Some(PREFIX + length - self.partial.len()))
    }
}

/// Appends up to `max` bytes to `into`. Returns whether there were any. Lanes live as long as their link, so
/// an end or a reset is an error.
pub(super) fn read(
    conn: &mut Connection,
    stream: StreamId,
    max: usize,
    into: &mut Vec<u8>,
) -> Result<bool, FramingError> {
    let mut stream = conn.recv_stream(stream);
    let mut chunks = stream.read(true).map_err(|_| FramingError)?;
    let result = match chunks.next(max) {
        Ok(Some(chunk)) => {
            into.extend_from_slice(&chunk.bytes);
            Ok(true)
        }
        Err(ReadError::Blocked) => Ok(false),
        Ok(None) | Err(ReadError::Reset(_)) => Err(FramingError),
    };
    let _ = chunks.finalize();
    result
}
