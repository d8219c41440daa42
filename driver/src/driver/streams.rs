//! Connects application tasks that use message streams to the node, and runs handlers for incoming
//! streams.

use super::{
    inbox::{
        Batch, Peer, Release, Side, StreamCall, StreamHalf, StreamHalves, StreamHandler,
        StreamReply, TaskResult,
    },
    outbox::{BATCH_BYTES, MESSAGE_OVERHEAD, Outbox},
    registry::Registry,
    runtime::Runtime,
    tasks::Tasks,
    workers::{call_caught, spawn},
};
use async_channel::Sender;
use futures_channel::oneshot;
use ifrit_core::{MemberId, Now};
use ifrit_node::{
    Code, Node, Received, Sent, Stream, StreamError, StreamEvent, StreamId, Unfinished,
};
use std::{
    collections::BTreeMap,
    future::poll_fn,
    pin::pin,
    sync::Weak,
    task::{Poll, ready},
};

/// Pending operations on a stream.
#[derive(Default)]
struct Waiters {
    /// Whether the peer has opened the stream.
    is_incoming: bool,
    send: Option<(Outbox, StreamReply<()>)>,
    finish: Option<StreamReply<()>>,
    receive: Option<oneshot::Sender<Batch>>,
    /// Error to return from the next receive, after an eviction or link loss.
    receive_error: Option<StreamError>,
    /// Error to return from the next send or finish, after link loss.
    send_error: Option<StreamError>,
    /// Number of halves that the application has dropped.
    released: usize,
    /// Whether the sender was dropped during `finish`, while its last message was still being sent.
    is_finishing: bool,
    /// Whether the handler has dropped the receiver before the peer finished the stream.
    is_discarding: bool,
}

impl Waiters {
    /// Continues the pending send after the `result` of its last message. Completes it unless flow
    /// control blocks it.
    fn poll_send(&mut self, mut result: Result<Sent, StreamError>, mut stream: Stream<'_>) {
        while result == Ok(Sent::Complete)
            && let Some(message) = self.send.as_ref().and_then(|(outbox, _)| outbox.pop())
        {
            result = stream.send(message);
        }
        if result == Ok(Sent::Pending) {
            return;
        }

        if let Some((_, done)) = self.send.take() {
            _ = done.send(result.map(drop).map_err(|error| self.send_error.unwrap_or(error)));
        }
    }

    /// Ends the halves that were released without an error. Returns `true` if nothing remains to be
    /// done for this stream.
    fn wind_down(&mut self, mut stream: Stream<'_>) -> bool {
        if self.is_finishing && self.send.is_none() {
            self.is_finishing = false;
            // An error means that the peer has stopped reading, and there is nobody left to tell.
            _ = stream.finish();
        }

        if self.is_discarding {
            // Stopping right away would fail the peer's `finish`, although all its messages were
            // read.
            let received = stream.recv();
            self.is_discarding = received == Ok(Received::Blocked);
            if let Ok(Received::Message(_)) = received {
                stream.stop(Code::Dropped);
            }
        }

        self.released == 2 && !self.is_finishing && !self.is_discarding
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

        let has_result = bytes > 0 || batch.end.is_some();
        if has_result && let Some(reply) = self.receive.take() {
            _ = reply.send(batch);
        }
    }

    /// Records that the application has dropped one half of the stream.
    fn release(&mut self, mut stream: Stream<'_>, side: Side, release: Release) {
        match (side, release) {
            (Side::Sending, Release::Abort(code)) => stream.reset(code),
            (Side::Receiving, Release::Abort(code)) => stream.stop(code),
            (Side::Sending, Release::Finish) => self.is_finishing = true,
            (Side::Receiving, Release::Finish) => self.is_discarding = true,
            (_, Release::Closed) => {}
        }

        match side {
            // `wind_down` finishes the stream only after the pending send has completed.
            Side::Sending if self.is_finishing => {}
            Side::Sending => self.send = None,
            Side::Receiving => self.receive = None,
        }
        self.released += 1;
    }
}

/// Runs the handler for a stream. If it fails or panics, the peer gets the code.
async fn handle(handler: StreamHandler, peer: Peer, halves: StreamHalves) {
    let from = peer.id;
    let guards = [halves.0.guard(), halves.1.guard()];
    let mut call = pin!(call_caught(&handler, (peer, halves)));

    poll_fn(|cx| {
        let guards = guards.each_ref().map(Weak::upgrade);
        let code = match ready!(call.as_mut().poll(cx)) {
            Some(Ok(())) => return Poll::Ready(()),
            Some(Err(failure)) => {
                tracing::debug!(%from, ?failure, "a stream handler failed");
                failure.code
            }
            None => Code::Panic,
        };

        for guard in guards.iter().flatten() {
            guard.fail(code);
        }
        Poll::Ready(())
    })
    .await;
}

/// All message streams of one member.
pub(crate) struct StreamMux {
    /// Number of running handlers.
    running: usize,
    streams: BTreeMap<StreamId, Waiters>,
    results: Sender<TaskResult>,
}

impl StreamMux {
    /// Creates a multiplexer whose streams send their calls to `results`.
    pub(crate) fn new(results: Sender<TaskResult>) -> Self {
        Self { running: 0, streams: BTreeMap::new(), results }
    }

    /// Handles a call on one half of a stream. The stream stays registered until both halves are
    /// released.
    pub(crate) fn on_call(&mut self, now: Now, node: &mut Node, id: StreamId, call: StreamCall) {
        let Some(waiters) = self.streams.get_mut(&id) else { return };
        let mut stream = node.stream(now, id);

        match call {
            StreamCall::Send(outbox, done) => {
                waiters.send = Some((outbox, done));
                waiters.poll_send(Ok(Sent::Complete), stream);
            }
            #[cfg(all(feature = "testing", debug_assertions))]
            StreamCall::SendRaw(bytes, done) => {
                waiters.send = Some((Outbox::default(), done));
                waiters.poll_send(stream.send_raw(bytes), stream);
            }
            StreamCall::Finish(done) => match stream.finish() {
                Ok(()) => waiters.finish = Some(done),
                Err(error) => _ = done.send(Err(waiters.send_error.unwrap_or(error))),
            },
            StreamCall::Receive(reply) => {
                waiters.receive = Some(reply);
                waiters.poll_receive(stream);
            }
            StreamCall::Release(side, release) => {
                waiters.release(stream, side, release);
                self.wind_down(now, node, id);
            }
        }
    }

    /// Winds down a stream of which a half has been released, and removes it once that is done.
    fn wind_down(&mut self, now: Now, node: &mut Node, id: StreamId) {
        let Some(waiters) = self.streams.get_mut(&id) else { return };
        if waiters.released == 0 {
            return;
        }

        let is_done = waiters.wind_down(node.stream(now, id));
        if is_done {
            self.streams.remove(&id);
        }
    }

    /// Returns the streams that the node has yet to be told to finish. Takes O(streams) time.
    pub(crate) fn unfinished(&self) -> Unfinished {
        let mut unfinished = Unfinished::default();
        for waiters in self.streams.values().filter(|waiters| waiters.is_finishing) {
            match waiters.is_incoming {
                true => unfinished.streams += 1,
                false => unfinished.outgoing_streams += 1,
            }
        }
        unfinished
    }

    /// Returns the number of running stream handlers.
    pub(crate) fn handlers(&self) -> usize {
        self.running
    }

    pub(crate) fn on_event<R: Runtime>(
        &mut self,
        now: Now,
        node: &mut Node,
        tasks: &Tasks<R>,
        registry: &Registry,
        event: StreamEvent,
    ) {
        match event {
            StreamEvent::Incoming { id, from, topic } => {
                let peer = Peer::new(from, node);
                self.accept(tasks, registry.streams.get(&topic), node.stream(now, id), id, peer);
            }
            StreamEvent::Readable { id } => {
                let Some(waiters) = self.streams.get_mut(&id) else { return };
                waiters.poll_receive(node.stream(now, id));
                self.wind_down(now, node, id);
            }
            StreamEvent::Writable { id } => {
                let Some(waiters) = self.streams.get_mut(&id) else { return };
                waiters.poll_send(node.stream(now, id).flush(), node.stream(now, id));
                self.wind_down(now, node, id);
            }
            StreamEvent::Delivered { id, result } => {
                let Some(waiters) = self.streams.get_mut(&id) else { return };
                if let Some(done) = waiters.finish.take() {
                    _ = done.send(result);
                }
            }
            StreamEvent::Evicted { id } => {
                let Some(waiters) = self.streams.get_mut(&id) else { return };
                waiters.receive_error = Some(StreamError::Busy);
                waiters.poll_receive(node.stream(now, id));
                self.wind_down(now, node, id);
            }
            StreamEvent::Ended { id, reason } => {
                let Some(waiters) = self.streams.get_mut(&id) else { return };
                waiters.send_error = Some(reason);
                waiters.receive_error = Some(reason);

                let send = waiters.send.take().map(|(_, done)| done);
                for done in send.into_iter().chain(waiters.finish.take()) {
                    _ = done.send(Err(reason));
                }
                waiters.poll_receive(node.stream(now, id));
                self.wind_down(now, node, id);
            }
            event => debug_assert!(false, "unhandled event: {event:?}"),
        }
    }

    pub(super) fn register(
        &mut self,
        id: StreamId,
        peer: MemberId,
        is_incoming: bool,
    ) -> StreamHalves {
        self.streams.insert(id, Waiters { is_incoming, ..Waiters::default() });
        StreamHalf::pair(id, peer, is_incoming, &self.results)
    }

    /// Starts the handler for an incoming stream, or resets the stream if there is none.
    fn accept<R: Runtime>(
        &mut self,
        tasks: &Tasks<R>,
        handler: Option<&StreamHandler>,
        mut stream: Stream<'_>,
        id: StreamId,
        peer: Peer,
    ) {
        let Some(handler) = handler.cloned() else {
            stream.reset(Code::NoHandler);
            stream.stop(Code::NoHandler);
            return;
        };

        // A handler may outlive its stream, so the node's limit must count it.
        if stream.hold() {
            self.running += 1;
            let halves = self.register(id, peer.id, true);
            spawn(tasks, handle(handler, peer, halves), TaskResult::StreamHandled(id));
        }
    }

    pub(crate) fn handler_returned(&mut self, now: Now, node: &mut Node, id: StreamId) {
        self.running -= 1;
        node.stream(now, id).release();
    }
}
