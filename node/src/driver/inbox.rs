//! Messages sent to the event loop: client calls and results of background tasks.

use crate::{
    enrol::{CheckInOutcome, EnrolError},
    proto::{
        BroadcastError, CODE_DROPPED, CODE_PANIC, Failure, Node, RequestError, RequestToken, Save,
        StreamError, StreamId, Target,
    },
    store::{Store, StoreError},
};
use async_channel::Sender;
use bytes::Bytes;
use futures_channel::oneshot;
use ifrit_core::{Command, MemberId, Mono, Refused, certificate::Certificate};
use std::{collections::VecDeque, net::SocketAddr, time::Duration};

/// Maximum number of calls queued for the event loop, across all clients. Further callers wait for
/// capacity.
pub const CALLS_MAX: usize = 256;

/// Client-side request identifier, used before the node has assigned a request id.
pub(crate) type Ticket = u64;
/// Predicate over the current time and the node, evaluated until it returns `true`.
pub(crate) type Condition = Box<dyn FnMut(Mono, &Node) -> bool + Send>;
/// Reply channel for a request. Carries the responding member and its response.
pub(crate) type RequestReply = oneshot::Sender<Result<(MemberId, Bytes), RequestError>>;
/// Reply channel for the sequence number of a broadcast.
pub(crate) type BroadcastReply = oneshot::Sender<Result<u64, BroadcastError>>;
/// Reply channel for the result of a stream operation.
pub(crate) type StreamReply<T> = oneshot::Sender<Result<T, StreamError>>;
/// Reply channel for the result of a command.
pub(crate) type CommandReply = oneshot::Sender<Result<(), Refused>>;
/// Result of a handler: the response body or a failure.
pub(crate) type HandlerResult = Result<Bytes, Failure>;

/// Recipient of a handler's response.
pub(crate) enum RespondTo {
    /// The response is discarded. Used for gossip replies.
    Discard,
    Peer(RequestToken),
    /// A local client that sent a request to its own member.
    Local(RequestReply),
}

/// A call from a client to the event loop.
pub(crate) enum Call {
    Command(Command, CommandReply),
    SetSeeds(Vec<String>),
    Moved,
    SetGossip(Option<Bytes>, CommandReply),
    Request {
        ticket: Ticket,
        to: Target,
        body: Bytes,
        timeout: Duration,
        reply: RequestReply,
    },
    Cancel(Ticket),
    OpenStream {
        to: MemberId,
        timeout: Duration,
        reply: StreamReply<StreamHalves>,
    },
    Query(Box<dyn FnOnce(&Node) + Send>),
    #[cfg(feature = "fault-injection")]
    SendRaw(MemberId, Vec<u8>, oneshot::Sender<bool>),
    Broadcast(Bytes, BroadcastReply),
    /// Evaluates a condition after each notification and at the given interval.
    WaitFor(Condition, Duration, oneshot::Sender<()>),
    Shutdown {
        mode: Shutdown,
        done: oneshot::Sender<()>,
    },
}

/// An operation on one half of a stream. Each half has at most one outstanding operation, which
/// bounds the number of queued operations.
pub(crate) enum StreamCall {
    Send(Bytes, StreamReply<()>),
    /// Sends bytes without a length prefix.
    #[cfg(feature = "fault-injection")]
    SendRaw(Bytes, StreamReply<()>),
    Finish(StreamReply<()>),
    Receive(oneshot::Sender<Batch>),
    /// The application dropped the half. The error code is sent to the peer, unless the half was
    /// already closed.
    Release(Side, Option<u32>),
}

/// How to shut down a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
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
        addrs: Vec<SocketAddr>,
    },
    CaResponded(CaResponse),
    /// The application performed an operation on a stream.
    Stream(StreamId, StreamCall),
    StreamHandled {
        from: MemberId,
    },
    Responded {
        to: RespondTo,
        from: MemberId,
        response: HandlerResult,
    },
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

/// A response from the CA. Contains `None` if the task panicked.
pub(crate) enum CaResponse {
    Certificate(Option<Result<Certificate, EnrolError>>),
    CheckIn(Option<Result<CheckInOutcome, EnrolError>>),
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
    id: StreamId,
    peer: MemberId,
    side: Side,
    /// Channel to the event loop. It is unbounded, so the release on drop is never lost, and does
    /// not keep the member running.
    results: Sender<TaskResult>,
    /// Whether the half is still usable.
    is_open: bool,
    /// Error code to send to the peer, if the application set one.
    code: Option<u32>,
}

impl StreamHalf {
    pub(super) fn pair(id: StreamId, peer: MemberId, results: &Sender<TaskResult>) -> StreamHalves {
        let half =
            |side| Self { id, peer, side, results: results.clone(), is_open: true, code: None };
        (half(Side::Sending), half(Side::Receiving))
    }

    pub(crate) fn id(&self) -> StreamId {
        self.id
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
    }

    /// Releases the half and sends `code` to the peer.
    pub(crate) fn abandon(mut self, code: u32) {
        self.code = Some(code);
    }

    /// Sends `call` to the event loop. If the loop has exited, the call is dropped without a reply.
    pub(crate) fn call(&self, call: StreamCall) {
        drop(self.results.try_send(TaskResult::Stream(self.id, call)));
    }
}

impl Drop for StreamHalf {
    fn drop(&mut self) {
        let default_code = || if std::thread::panicking() { CODE_PANIC } else { CODE_DROPPED };
        let code = self.is_open.then(|| self.code.unwrap_or_else(default_code));
        self.call(StreamCall::Release(self.side, code));
    }
}
