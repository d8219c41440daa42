//! Connects application tasks that use message streams to the node, and runs handlers for incoming
//! streams.

use super::{
    handler::StreamHandler,
    inbox::{Batch, Side, StreamCall, StreamHalf, StreamHalves, StreamReply, TaskResult},
    runtime::Runtime,
    tasks::Tasks,
};
use crate::{
    limits::{STREAMS_FROM_PEER, STREAMS_TOTAL, fair_share},
    proto::{
        CODE_BUSY, CODE_NO_HANDLER, Node, Received, Sent, Stream, StreamError, StreamEvent,
        StreamId,
    },
};
use async_channel::Sender;
use futures_channel::oneshot;
use ifrit_core::{MemberId, Now};
use std::{collections::BTreeMap, time::Duration};

/// Maximum size of a batch of received messages. Each handoff to a task costs two task switches.
const BATCH_BYTES: usize = 64 * 1024;
/// Per-message overhead counted towards the batch size, so that a batch of empty messages is also
/// bounded.
const MESSAGE_OVERHEAD: usize = 4;

/// Pending operations on a stream.
#[derive(Default)]
struct Waiters {
    send: Option<StreamReply<()>>,
    finish: Option<StreamReply<()>>,
    receive: Option<oneshot::Sender<Batch>>,
    /// Error to return from the next receive, after an eviction or link loss.
    receive_error: Option<StreamError>,
    /// Error to return from the next send or finish, after link loss.
    send_error: Option<StreamError>,
    /// Number of halves that the application has dropped.
    released: usize,
}

impl Waiters {
    /// Completes the pending send, unless flow control still blocks it.
    fn on_sent(&mut self, result: Result<Sent, StreamError>) {
        if let Some(done) = self.send.take_if(|_| result != Ok(Sent::Pending)) {
            _ = done.send(result.map(drop).map_err(|error| self.send_error.unwrap_or(error)));
        }
    }

    /// Completes the pending receive, if a message has arrived or the receiving half has ended.
    fn poll_receive(&mut self, mut stream: Stream<'_>) {
        if self.receive.is_none() {
            return;
        }
        let mut batch = Batch { end: self.receive_error.map(Err), ..Batch::default() };
        let mut bytes = 0;
        while bytes < BATCH_BYTES && batch.end.is_none() {
            match stream.recv() {
                Ok(Received::Message(message)) => {
                    bytes += MESSAGE_OVERHEAD + message.len();
                    batch.messages.push_back(message);
                }
                Ok(Received::Blocked) => break,
                Ok(Received::Finished) => batch.end = Some(Ok(())),
                Err(error) => batch.end = Some(Err(error)),
            }
        }
        if let Some(reply) = self.receive.take_if(|_| bytes > 0 || batch.end.is_some()) {
            _ = reply.send(batch);
        }
    }
}

/// All message streams of one member.
pub(crate) struct StreamMux {
    handler: Option<StreamHandler>,
    /// Number of running handlers, per peer and in total.
    running: BTreeMap<MemberId, usize>,
    total: usize,
    opening: BTreeMap<StreamId, (MemberId, StreamReply<StreamHalves>)>,
    streams: BTreeMap<StreamId, Waiters>,
    results: Sender<TaskResult>,
}

impl StreamMux {
    /// Creates a multiplexer whose streams send their calls to `results`.
    pub(crate) fn new(handler: Option<StreamHandler>, results: Sender<TaskResult>) -> Self {
        Self {
            handler,
            running: BTreeMap::new(),
            total: 0,
            opening: BTreeMap::new(),
            streams: BTreeMap::new(),
            results,
        }
    }

    pub(crate) fn open(
        &mut self,
        now: Now,
        node: &mut Node,
        to: MemberId,
        timeout: Duration,
        reply: StreamReply<StreamHalves>,
    ) {
        self.opening.insert(node.open_stream(now, to, timeout), (to, reply));
    }

    /// Handles a call on one half of a stream. The stream stays registered until both halves are
    /// released.
    pub(crate) fn on_call(&mut self, now: Now, node: &mut Node, id: StreamId, call: StreamCall) {
        let Some(waiters) = self.streams.get_mut(&id) else { return };
        let mut stream = node.stream(now, id);
        match call {
            StreamCall::Send(message, done) => {
                waiters.send = Some(done);
                waiters.on_sent(stream.send(message));
            }
            #[cfg(feature = "fault-injection")]
            StreamCall::SendRaw(bytes, done) => {
                waiters.send = Some(done);
                waiters.on_sent(stream.send_raw(bytes));
            }
            StreamCall::Finish(done) => match stream.finish() {
                Ok(()) => waiters.finish = Some(done),
                Err(error) => _ = done.send(Err(waiters.send_error.unwrap_or(error))),
            },
            StreamCall::Receive(reply) => {
                waiters.receive = Some(reply);
                waiters.poll_receive(stream);
            }
            StreamCall::Release(side, code) => {
                match (side, code) {
                    (Side::Sending, Some(code)) => stream.reset(code),
                    (Side::Receiving, Some(code)) => stream.stop(code),
                    (_, None) => {}
                }
                match side {
                    Side::Sending => waiters.send = None,
                    Side::Receiving => waiters.receive = None,
                }
                waiters.released += 1;
                if waiters.released == 2 {
                    self.streams.remove(&id);
                }
            }
        }
    }

    pub(crate) fn on_event<R: Runtime>(
        &mut self,
        now: Now,
        node: &mut Node,
        tasks: &Tasks<R>,
        event: StreamEvent,
    ) {
        match event {
            StreamEvent::Connected { id, result } => {
                let Some((peer, reply)) = self.opening.remove(&id) else { return };
                // If the caller was dropped, the halves are dropped too, which releases the stream.
                _ = reply.send(result.map(|()| self.register(id, peer)));
            }
            StreamEvent::Incoming { id, from } => {
                if let Err(code) = self.accept(tasks, id, from) {
                    let mut stream = node.stream(now, id);
                    stream.reset(code);
                    stream.stop(code);
                }
            }
            StreamEvent::Readable { id } => {
                let Some(waiters) = self.streams.get_mut(&id) else { return };
                waiters.poll_receive(node.stream(now, id));
            }
            StreamEvent::Writable { id } => {
                let Some(waiters) = self.streams.get_mut(&id) else { return };
                waiters.on_sent(node.stream(now, id).flush());
            }
            StreamEvent::Delivered { id, result } => {
                if let Some(done) =
                    self.streams.get_mut(&id).and_then(|waiters| waiters.finish.take())
                {
                    _ = done.send(result);
                }
            }
            StreamEvent::Evicted { id } => {
                let Some(waiters) = self.streams.get_mut(&id) else { return };
                waiters.receive_error = Some(StreamError::Busy);
                waiters.poll_receive(node.stream(now, id));
            }
            StreamEvent::Ended { id, reason } => {
                let Some(waiters) = self.streams.get_mut(&id) else { return };
                waiters.send_error = Some(reason);
                waiters.receive_error = Some(reason);
                for done in waiters.send.take().into_iter().chain(waiters.finish.take()) {
                    _ = done.send(Err(reason));
                }
                waiters.poll_receive(node.stream(now, id));
            }
        }
    }

    fn register(&mut self, id: StreamId, peer: MemberId) -> StreamHalves {
        self.streams.insert(id, Waiters::default());
        StreamHalf::pair(id, peer, &self.results)
    }

    /// Starts the handler for an incoming stream, or returns the error code with which to refuse
    /// the stream.
    fn accept<R: Runtime>(
        &mut self,
        tasks: &Tasks<R>,
        id: StreamId,
        from: MemberId,
    ) -> Result<(), u32> {
        let handler = self.handler.clone().ok_or(CODE_NO_HANDLER)?;
        let running = self.running.get(&from).copied().unwrap_or(0);
        if running >= fair_share(STREAMS_FROM_PEER, STREAMS_TOTAL - self.total, 2) {
            return Err(CODE_BUSY);
        }
        self.running.insert(from, running + 1);
        self.total += 1;
        handler.spawn(tasks, self.register(id, from));
        Ok(())
    }

    pub(crate) fn handler_returned(&mut self, from: &MemberId) {
        self.total -= 1;
        if let Some(running) = self.running.get_mut(from) {
            *running -= 1;
            if *running == 0 {
                self.running.remove(from);
            }
        }
    }
}
