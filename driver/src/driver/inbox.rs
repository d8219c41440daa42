//! Messages sent to the event loop: client calls and results of background tasks.

use super::{outbox::Outbox, sequencer::Position};
use crate::store::{Store, StoreError};
use async_channel::Sender;
use bytes::Bytes;
use futures_channel::oneshot;
use futures_util::future::BoxFuture;
use ifrit_core::{MemberId, Mono, Now, certificate::Grant};
use ifrit_node::{
    Broadcast, BroadcastError, CaResponse, CallError, Code, Event, Failure, Node, RequestToken,
    Save, ShutdownOutcome, StreamError, StreamId, Target, Topic, TopicTooLong,
};
use std::{
    collections::VecDeque,
    net::SocketAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
    time::Duration,
};

/// Identifies a call before the node has assigned its id.
pub(crate) type Ticket = u64;
/// Predicate over the current time and the node, evaluated until it returns `true`.
pub(crate) type Condition = Box<dyn FnMut(Mono, &Node) -> bool + Send>;
/// Reply channel for a request. Carries the responding member and its response.
pub(crate) type RequestReply = oneshot::Sender<Result<(MemberId, Bytes), CallError>>;
/// Reply channel for the sequence number of a broadcast.
pub(crate) type BroadcastReply = oneshot::Sender<Result<u64, BroadcastError>>;
/// Reply channel for the result of a stream operation.
pub(crate) type StreamReply<T> = oneshot::Sender<Result<T, StreamError>>;
/// Reply channel for the outcome of a message.
pub(crate) type MessageReply = oneshot::Sender<Result<(), CallError>>;
/// Callback for each event, and once with `None` when it is added. Returns `false` to be removed.
pub(crate) type Observer = Box<dyn FnMut(&Node, Option<&Event>) -> bool + Send>;
/// An operation on the node. Returns `None` to be retried, because of back-pressure.
pub(crate) type Operation = Box<dyn FnMut(&mut Node, Now) -> Option<Completion> + Send>;
/// Passes the outcome of an operation to its caller.
pub(crate) type Completion = Box<dyn FnOnce() + Send>;
/// Result of a handler: the response body or a failure.
pub(crate) type HandlerResult = Result<Bytes, Failure>;

/// A call from a client to the event loop.
pub(crate) enum Call {
    Apply(Operation),
    /// Starts a call in the node, which ends in exactly one outcome.
    Start {
        ticket: Ticket,
        is_from_handler: bool,
        call: Outgoing,
    },
    /// The position of a message or a broadcast in the sequencer. Handling it also handles all
    /// earlier calls there.
    Ordered(Position<Self>),
    Register(Vec<Registration>, oneshot::Sender<Result<(), HandlerError>>),
    /// Evaluates a condition after each notification and at the given interval.
    WaitFor(Condition, Duration, oneshot::Sender<()>),
    Observe(Observer),
    Announce,
    /// Drains the member for at most `timeout`, shuts it down, and reports what was cut off.
    Shutdown {
        mode: ShutdownMode,
        timeout: Duration,
        done: oneshot::Sender<ShutdownOutcome>,
    },
}

pub(crate) enum Outgoing {
    Request { to: Target, topic: Topic, body: Bytes, timeout: Duration, reply: RequestReply },
    Stream { to: MemberId, topic: Topic, timeout: Duration, reply: StreamReply<StreamHalves> },
    Message { to: MemberId, body: Bytes, timeout: Duration, reply: MessageReply },
    Broadcast { topic: Topic, body: Bytes, reply: BroadcastReply },
}

/// A type-erased async function.
pub(crate) type AsyncFn<T, R = ()> = Arc<dyn Fn(T) -> BoxFuture<'static, R> + Send + Sync>;

pub(crate) type StreamHandler = AsyncFn<(Peer, StreamHalves), Result<(), Failure>>;

/// Tells a handler's task when the last clone of its `Context` is dropped.
pub(crate) type ContextGuard = Arc<oneshot::Sender<()>>;

/// The sender of a request, message or stream.
#[derive(Clone, Debug)]
pub(crate) struct Peer {
    pub(crate) id: MemberId,
    pub(crate) grant: Grant,
    pub(crate) context_guard: Option<ContextGuard>,
}

impl Peer {
    pub(crate) fn new(id: MemberId, node: &Node) -> Self {
        Self { id, grant: node.view().grant(&id), context_guard: None }
    }
}

/// A request or message body, and its sender.
pub(crate) type Message = (Peer, Bytes);

/// An application handler, and what it handles.
#[derive(Clone)]
pub(crate) enum Registration {
    /// A request handler, with its concurrency limit.
    Request(Topic, AsyncFn<Message, HandlerResult>, usize),
    Stream(Topic, StreamHandler),
    Broadcast(Topic, AsyncFn<Broadcast>),
    Message(AsyncFn<Message>),
    Gossip(AsyncFn<Message, HandlerResult>),
    GossipReply(AsyncFn<Message, HandlerResult>),
}

/// Error returned when handlers cannot be registered. None of them has been registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum HandlerError {
    /// There is already a handler of this kind for this topic.
    #[error(
        "duplicate {kind} handler for {topic}: give each component its own topic with `Handlers::for_topic`"
    )]
    Duplicate {
        /// The kind of handler, such as `request`.
        kind: &'static str,
        /// The topic.
        topic: Topic,
    },
    /// Messages and gossip are not addressed to a topic.
    #[error("a {0} handler cannot have a topic: register it with `Handlers::new`")]
    NeedsDefaultTopic(&'static str),
    /// The group has a concurrency limit, but no request handler to which it could apply.
    #[error(
        "`Handlers::concurrency` applies only to requests: add it to the group that has `on_request`"
    )]
    NeedsRequestHandler,
    /// The topic is too long.
    #[error(transparent)]
    Topic(#[from] TopicTooLong),
    /// The member has stopped.
    #[error("the member has stopped: start a new one")]
    Stopped,
}

/// Identifies a running handler for a request, gossip or a gossip reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum JobId {
    Request(RequestToken),
    /// A gossip reply, whose handler does not respond.
    Reply(u64),
}

/// An operation on one half of a stream. Each half has at most one outstanding operation, which
/// bounds the number of queued operations.
pub(crate) enum StreamCall {
    /// Sends messages until the outbox is empty.
    Send(Outbox, StreamReply<()>),
    /// Sends bytes without a length prefix.
    #[cfg(all(feature = "testing", debug_assertions))]
    SendRaw(Bytes, StreamReply<()>),
    Finish(StreamReply<()>),
    Receive(oneshot::Sender<Batch>),
    /// The application dropped the half.
    Release(Side, Release),
}

/// What to do with a half of a stream that the application has dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Release {
    /// The half has already ended.
    Closed,
    /// Abort it, and send this error code to the peer.
    Abort(Code),
    /// End it without an error: finish sending, or abort receiving only if another message arrives.
    Finish,
}

/// How to shut down a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ShutdownMode {
    Leave,
    Stop,
    Abort,
}

/// The result of a background task. An inner `None` means that the task panicked.
pub(crate) enum TaskResult {
    Saved(Option<FinishedSave>),
    /// A DNS lookup finished. `addrs` is empty if the name did not resolve.
    Resolved {
        seed: u16,
        result: Result<Vec<SocketAddr>, String>,
    },
    CaResponded(CaResponse),
    /// The application dropped the future of a call that it had queued.
    Cancelled(Ticket),
    /// The application performed an operation on a stream.
    Stream(StreamId, StreamCall),
    /// The handler of a stream has ended.
    StreamHandled(StreamId),
    /// A handler has ended.
    Responded {
        id: JobId,
        response: HandlerResult,
    },
    /// The handler for the broadcasts to this topic has emptied its queue.
    BroadcastsHandled(Topic),
    /// The message handler has taken a message, whose sender awaits the response.
    MessageTaken,
    MessagesHandled,
    /// The application's runtime has shut down.
    RuntimeGone,
}

/// A pending save, which also covers the older saves of the same kind that it superseded.
pub(crate) struct SaveRequest {
    /// Sequence numbers to confirm to the node. Epoch ceilings accumulate one per block of epochs,
    /// so a day-long disk failure costs a few kB. Other kinds of save keep only the newest.
    pub(super) seqs: Vec<u64>,
    pub(super) data: Save,
}

pub(crate) struct FinishedSave {
    pub(super) store: Box<Store>,
    pub(super) request: SaveRequest,
    pub(super) result: Result<(), StoreError>,
}

/// A batch of complete messages, followed by the final status of the stream if it has ended.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    pub(crate) messages: VecDeque<Bytes>,
    pub(crate) end: Option<Result<(), StreamError>>,
}

/// One direction of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Sending,
    Receiving,
}

pub(crate) type StreamHalves = (StreamHalf, StreamHalf);

/// The application's handle to one half of a stream. Dropping the handle releases the half.
pub(crate) struct StreamHalf {
    peer: MemberId,
    /// Whether the half is still usable.
    is_open: bool,
    guard: Arc<ReleaseGuard>,
}

/// Releases a half when the guard is dropped.
///
/// A handler's task holds a reference to the guard during each poll. If the handler drops the half
/// as it returns an error, the reset can therefore still carry the code of that error.
pub(super) struct ReleaseGuard {
    id: StreamId,
    side: Side,
    /// Channel to the event loop. It is unbounded, so the release is never lost, and does
    /// not keep the member running.
    results: Sender<TaskResult>,
    /// What the application has asked for.
    chosen: Mutex<Option<Release>>,
    default: Release,
}

impl ReleaseGuard {
    /// Aborts the half with `code` when it is released, unless the application has chosen
    /// otherwise.
    pub(super) fn fail(&self, code: Code) {
        self.chosen().get_or_insert(Release::Abort(code));
    }

    fn chosen(&self) -> MutexGuard<'_, Option<Release>> {
        self.chosen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn call(&self, call: StreamCall) -> bool {
        self.results.try_send(TaskResult::Stream(self.id, call)).is_ok()
    }
}

impl Drop for ReleaseGuard {
    fn drop(&mut self) {
        let default =
            if std::thread::panicking() { Release::Abort(Code::Panic) } else { self.default };
        let release = self.chosen().unwrap_or(default);
        self.call(StreamCall::Release(self.side, release));
    }
}

impl StreamHalf {
    pub(super) fn pair(
        id: StreamId,
        peer: MemberId,
        is_incoming: bool,
        results: &Sender<TaskResult>,
    ) -> StreamHalves {
        let half = |side, default| {
            let results = results.clone();
            let guard = ReleaseGuard { id, side, results, chosen: Mutex::new(None), default };
            Self { peer, is_open: true, guard: Arc::new(guard) }
        };

        // A handler that has read all messages need not wait for the end of the stream.
        let dropped = Release::Abort(Code::Dropped);
        let receiving = if is_incoming { Release::Finish } else { dropped };
        (half(Side::Sending, dropped), half(Side::Receiving, receiving))
    }

    pub(super) fn guard(&self) -> Weak<ReleaseGuard> {
        Arc::downgrade(&self.guard)
    }

    pub(crate) fn id(&self) -> StreamId {
        self.guard.id
    }

    /// Returns the id of the remote member.
    pub(crate) fn peer(&self) -> MemberId {
        self.peer
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Marks the half as closed, so that no error code is sent to the peer on drop.
    pub(crate) fn close(&mut self) {
        self.is_open = false;
        *self.guard.chosen() = Some(Release::Closed);
    }

    /// Releases the half and sends `code` to the peer.
    pub(crate) fn abandon(self, code: Code) {
        self.choose(Release::Abort(code));
    }

    pub(crate) fn finish_on_drop(&self) {
        self.choose(Release::Finish);
    }

    fn choose(&self, release: Release) {
        if self.is_open {
            *self.guard.chosen() = Some(release);
        }
    }

    /// Sends `call` to the event loop. Returns `false` if the loop has exited.
    pub(crate) fn call(&self, call: StreamCall) -> bool {
        self.guard.call(call)
    }
}
