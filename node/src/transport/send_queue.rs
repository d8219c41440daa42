//! Shares a link's send window among its streams.
//!
//! quinn sends the streams that have data in turn, but gives free space in the window to whichever stream is
//! written first. All writes therefore pass through this queue, which has three levels:
//!
//! 1. Small writes go first, unless they are a quantum ahead of large ones.
//! 2. Within each size, [flows](Flow) take turns of one quantum.
//! 3. Within a flow, writes go in order, so that few bodies are incomplete at the receiver.
//!
//! A stream that is blocked blocks the queue. With a correct peer, only the link's windows do that for longer than
//! a round trip: a request fits into its stream's window, and a message stream stays within its credit.

use crate::{
    limits::{SEND_QUANTUM, SEND_WINDOW, SMALL_RESERVE, fair::RoundRobin},
    types::flow::{BySize, Flow, Size},
};
use bytes::Bytes;
use quinn_proto::{Connection, StreamId, WriteError};
use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
};

/// The priority of all application data that is not expedited. quinn's priorities are strict, so anything above it
/// must be limited.
pub(super) const BULK_PRIORITY: i32 = -1;

#[derive(Default)]
pub(super) struct SendQueue {
    /// The streams that have unwritten data.
    streams: BTreeMap<StreamId, Backlog>,
    classes: BySize<Class>,
    window: Window,
    next_ticket: u64,
}

/// The link's send window, and how the two sizes have used it.
struct Window {
    /// Maximum number of unacknowledged bytes, excluding any reserve.
    size: u64,
    /// Bytes by which small writes are ahead of large ones.
    lead: usize,
}

impl Default for Window {
    fn default() -> Self {
        Self { size: SEND_WINDOW, lead: 0 }
    }
}

impl Window {
    /// Returns `true` if a write of this size may overtake large ones.
    fn expedites(&self, size: Size) -> bool {
        size == Size::Small && self.lead < SEND_QUANTUM
    }

    fn on_written(&mut self, size: Size, bytes: usize) {
        self.lead = match size {
            Size::Small => (self.lead + bytes).min(2 * SEND_QUANTUM),
            Size::Large => self.lead.saturating_sub(bytes),
        };
    }
}

/// The streams whose next write has one size.
#[derive(Default)]
struct Class {
    /// Each stream is listed with its ticket.
    queue: RoundRobin<Flow, (u64, StreamId)>,
    /// Bytes that the first flow has written in its turn.
    turn: usize,
}

struct Backlog {
    flow: Flow,
    /// Orders the streams of a flow.
    ticket: u64,
    writes: VecDeque<Write>,
    /// Whether to finish the stream after these writes.
    is_finishing: bool,
}

/// What remains to be written of a part of a message.
struct Write {
    message: Bytes,
    part: Range<usize>,
    size: Size,
}

impl Write {
    /// Writes up to `max` bytes, and returns their number.
    ///
    /// Only writes that start in the first half of the message avoid a copy. Otherwise a peer that
    /// acknowledges all but the last byte would pin the whole message in memory, while only that
    /// byte counts towards the window.
    fn advance(
        &mut self,
        conn: &mut Connection,
        id: StreamId,
        max: usize,
        window: &mut Window,
    ) -> Result<usize, WriteError> {
        // In slow start, quinn needs several round trips to send a full window. An expedited write therefore waits
        // neither for space in the window, nor for what is already in it.
        let is_expedited = window.expedites(self.size);
        let reserve = if is_expedited { SMALL_RESERVE } else { 0 };
        // A stream never regains its initial priority, which would apply to all of its buffered data.
        if !is_expedited {
            conn.send_stream(id)
                .set_priority(BULK_PRIORITY)
                .map_err(|_| WriteError::ClosedStream)?;
        }

        let part = self.part.start..self.part.start + self.part.len().min(max);
        conn.set_send_window(window.size + reserve);
        let result = if part.start > self.message.len() / 2 {
            conn.send_stream(id).write(&self.message[part])
        } else {
            conn.send_stream(id).write_chunks(&mut [self.message.slice(part)]).map(|it| it.bytes)
        };
        conn.set_send_window(window.size);

        let written = result?;
        self.part.start += written;
        window.on_written(self.size, written);
        Ok(written)
    }
}

impl SendQueue {
    pub(super) fn window(&self) -> u64 {
        self.window.size
    }

    pub(super) fn set_window(&mut self, size: u64) {
        self.window.size = size;
    }

    pub(super) fn is_empty(&self) -> bool {
        self.streams.is_empty()
    }

    /// Returns `true` if a stream has unwritten data.
    pub(super) fn contains(&self, id: StreamId) -> bool {
        self.streams.contains_key(&id)
    }

    /// Writes `message[part]` if nothing has precedence, and queues what remains.
    pub(super) fn write(
        &mut self,
        conn: &mut Connection,
        (id, flow): (StreamId, &Flow),
        message: Bytes,
        part: Range<usize>,
    ) -> Result<(), WriteError> {
        let mut write = Write { size: Size::of(part.len()), message, part };
        let may_overtake = self.window.expedites(write.size)
            && self.classes[Size::Small].queue.is_empty()
            && !self.contains(id);

        while (self.is_empty() || may_overtake) && !write.part.is_empty() {
            match write.advance(conn, id, usize::MAX, &mut self.window) {
                Ok(_) => {}
                Err(WriteError::Blocked) => break,
                Err(error) => return Err(error),
            }
        }
        if write.part.is_empty() {
            return Ok(());
        }

        match self.streams.get_mut(&id) {
            Some(backlog) => backlog.writes.push_back(write),
            None => {
                self.next_ticket += 1;
                let ticket = self.next_ticket;
                let writes = VecDeque::from([write]);
                self.enqueue(
                    id,
                    Backlog { flow: flow.clone(), ticket, writes, is_finishing: false },
                );
            }
        }
        Ok(())
    }

    /// Finishes a stream after its queued data.
    pub(super) fn finish(&mut self, conn: &mut Connection, id: StreamId) {
        match self.streams.get_mut(&id) {
            Some(backlog) => backlog.is_finishing = true,
            // This fails only if the stream has already ended.
            None => _ = conn.send_stream(id).finish(),
        }
    }

    /// Discards a stream's queued data.
    pub(super) fn discard(&mut self, id: StreamId) {
        self.dequeue(id);
    }

    /// Writes until the link is blocked. Calls `on_flushed` for each stream that has no more queued data.
    pub(super) fn flush(&mut self, conn: &mut Connection, mut on_flushed: impl FnMut(StreamId)) {
        while let Some((size, id)) = self.next() {
            let Some(backlog) = self.streams.get_mut(&id) else { return };
            let Some(write) = backlog.writes.front_mut() else { return };
            let class = &mut self.classes[size];

            let written = match write.advance(conn, id, SEND_QUANTUM - class.turn, &mut self.window)
            {
                Ok(written) => written,
                Err(WriteError::Blocked) => return,
                // The stream's owner learns of this from quinn's event.
                Err(WriteError::Stopped(_) | WriteError::ClosedStream) => {
                    self.discard(id);
                    continue;
                }
            };

            class.turn += written;
            if class.turn == SEND_QUANTUM {
                class.turn = 0;
                class.queue.end_turn(&backlog.flow);
            }

            if write.part.is_empty() && self.end_write(conn, id) {
                on_flushed(id);
            }
        }
    }

    /// Returns the stream whose turn it is, and the size of its write.
    fn next(&self) -> Option<(Size, StreamId)> {
        let first = |size| self.classes[size].queue.heads().next().map(|(_, (_, id))| (size, id));
        if self.window.expedites(Size::Small) {
            first(Size::Small).or_else(|| first(Size::Large))
        } else {
            first(Size::Large).or_else(|| first(Size::Small))
        }
    }

    /// Moves on to a stream's next write. Returns `true` if there is none.
    fn end_write(&mut self, conn: &mut Connection, id: StreamId) -> bool {
        let Some(mut backlog) = self.dequeue(id) else { return true };
        backlog.writes.pop_front();

        if !backlog.writes.is_empty() {
            self.enqueue(id, backlog);
            return false;
        }
        if backlog.is_finishing {
            self.finish(conn, id);
        }
        true
    }

    /// Lists a stream under the size of its next write.
    fn enqueue(&mut self, id: StreamId, backlog: Backlog) {
        let Some(write) = backlog.writes.front() else { return };
        self.classes[write.size].queue.push(backlog.flow.clone(), (backlog.ticket, id));
        self.streams.insert(id, backlog);
    }

    fn dequeue(&mut self, id: StreamId) -> Option<Backlog> {
        let backlog = self.streams.remove(&id)?;
        let size = backlog.writes.front()?.size;
        self.classes[size].queue.remove(&backlog.flow, (backlog.ticket, id));
        Some(backlog)
    }
}
