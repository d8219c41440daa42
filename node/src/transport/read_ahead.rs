//! Reads from quinn's streams, and takes over the data of a stream whose reader is behind.
//!
//! quinn closes the whole connection if one stream holds more than 1,024 chunks that it cannot
//! merge. Messages of mixed sizes reach that limit as soon as their reader pauses.

use super::read::{Read, Reset};
use bytes::{Buf, BufMut};
use quinn_proto::{Connection, Dir, ReadError, StreamId};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Number of unread arrivals on a link after which their data is taken from quinn. The rest of quinn's
/// limit is left for packets that arrive out of order.
const ARRIVALS_MAX: usize = 256;
/// Number of bytes taken at once. quinn grants credit for them before the link can withhold it, so the
/// peer can exceed the window by this much.
const PIECE: usize = 16 * 1024;
/// Maximum number of bytes held of a lane. Each byte lets the peer send another, so a paused lane would
/// otherwise fill the link's window, and block the other lanes. Messages, whose reader may pause for
/// good, have a window of half this size. The core pauses its own lanes only briefly.
const LANE_MAX: usize = ifrit_core::internals::LANE_QUEUE_MAX;

#[derive(Debug, Default)]
pub(super) struct ReadAhead {
    /// One entry for each arrival on a stream that has not been drained since.
    arrivals: Vec<StreamId>,
    streams: BTreeMap<StreamId, Held>,
    /// The total of `streams`, which the link must withhold from its receive window.
    len: usize,
}

/// What has been taken from one of quinn's streams.
#[derive(Debug, Default)]
struct Held {
    bytes: VecDeque<u8>,
    /// How the stream ends after `bytes`. quinn reports that only once.
    end: Option<Read>,
}

impl ReadAhead {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Counts an arrival. Returns the streams whose data must now be [taken](Self::take).
    pub(super) fn on_arrival(&mut self, id: StreamId) -> BTreeSet<StreamId> {
        self.arrivals.push(id);
        if self.arrivals.len() < ARRIVALS_MAX {
            return BTreeSet::new();
        }
        self.arrivals.drain(..).collect()
    }

    /// Takes one piece of a stream's data from quinn. Returns `false` if there is none to take.
    pub(super) fn take(&mut self, conn: &mut Connection, id: StreamId) -> bool {
        // The link's window bounds the other streams.
        let held = self.streams.get(&id).map_or(0, |held| held.bytes.len());
        if id.dir() == Dir::Uni && held >= LANE_MAX {
            return false;
        }

        let mut bytes = Vec::new();
        let Some(outcome) = read_quinn(conn, id, PIECE, &mut bytes) else { return false };
        self.keep_end(id, outcome);
        if bytes.is_empty() {
            return false;
        }

        self.len += bytes.len();
        self.streams.entry(id).or_default().bytes.extend(bytes);
        true
    }

    /// Makes a later read report `outcome`, if that is the end of the stream.
    pub(super) fn keep_end(&mut self, id: StreamId, outcome: Read) {
        if matches!(outcome, Read::Finished | Read::Reset(_)) {
            self.streams.entry(id).or_default().end = Some(outcome);
        }
    }

    /// Appends up to `max` bytes to `into`. Returns why it has stopped.
    pub(super) fn read(
        &mut self,
        conn: &mut Connection,
        id: StreamId,
        max: usize,
        into: &mut Vec<u8>,
    ) -> Read {
        let before = into.len();
        let outcome = self.read_held_first(conn, id, max, into);

        // As in quinn, a reset discards what has not been read.
        if matches!(outcome, Read::Reset(_)) {
            into.truncate(before);
        }
        outcome
    }

    fn read_held_first(
        &mut self,
        conn: &mut Connection,
        id: StreamId,
        max: usize,
        into: &mut Vec<u8>,
    ) -> Read {
        let mut taken = 0;
        if let Some(held) = self.streams.get_mut(&id) {
            taken = held.bytes.len().min(max);
            into.put(Buf::take(&mut held.bytes, taken));
            self.len -= taken;
            if !held.bytes.is_empty() {
                return Read::Bytes(taken);
            }
            if let Some(end) = self.streams.remove(&id).and_then(|held| held.end) {
                return end;
            }
        }

        match read_quinn(conn, id, max - taken, into) {
            Some(Read::Bytes(len)) => Read::Bytes(taken + len),
            outcome => {
                self.arrivals.retain(|other| *other != id);
                outcome.unwrap_or(Read::Reset(Reset::Dropped))
            }
        }
    }

    /// Drops what is held of a stream that will not be read.
    pub(super) fn discard(&mut self, id: StreamId) {
        self.len -= self.streams.remove(&id).map_or(0, |held| held.bytes.len());
    }
}

/// Appends up to `max` bytes, unless quinn no longer has the stream. The data is copied, because a
/// slice from quinn would keep a whole buffer alive.
fn read_quinn(conn: &mut Connection, id: StreamId, max: usize, into: &mut Vec<u8>) -> Option<Read> {
    let mut stream = conn.recv_stream(id);
    // Dropping the chunks grants the credit. The caller queues the link for sending.
    let mut chunks = stream.read(true).ok()?;

    let mut len = 0;
    while len < max {
        match chunks.next(max - len) {
            Ok(Some(chunk)) => {
                into.extend_from_slice(&chunk.bytes);
                len += chunk.bytes.len();
            }
            Ok(None) => return Some(Read::Finished),
            Err(ReadError::Blocked) => return Some(Read::Blocked),
            Err(ReadError::Reset(code)) => return Some(Read::Reset(Reset::from_code(code))),
        }
    }
    Some(Read::Bytes(len))
}
