//! Everything that is sent to the loop: calls of clients, and results of background tasks.

use crate::{
    enrol::{EnrolError, News},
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

/// Calls of all clients that wait for the loop. Further callers wait until there is room.
pub const CALLS_MAX: usize = 256;

/// A caller's number for its request, assigned before the node assigns its own.
pub(crate) type Ticket = u64;
/// Called with the time and the member until it returns true.
pub(crate) type Condition = Box<dyn FnMut(Mono, &Node) -> bool + Send>;
/// Returns the answer to a request, and the member that gave it.
pub(crate) type RequestReply = oneshot::Sender<Result<(MemberId, Bytes), RequestError>>;
/// Returns a broadcast's sequence number.
pub(crate) type BroadcastReply = oneshot::Sender<Result<u64, BroadcastError>>;
/// Returns the result of an operation on a stream.
pub(crate) type StreamReply<T> = oneshot::Sender<Result<T, StreamError>>;
/// Returns the result of a command.
pub(crate) type CommandReply = oneshot::Sender<Result<(), Refused>>;
/// What a handler returns: the answer's bytes, or why there is none.
pub(crate) type Answer = Result<Bytes, Failure>;

/// Who waits for the answer of a handler.
pub(crate) enum AnswerTo {
    /// Gossip replies have no answer.
    Nobody,
    Peer(RequestToken),
    /// A client of this member has asked it itself.
    Myself(RequestReply),
}

/// What clients ask the loop to do.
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
    SendAsIs(MemberId, Vec<u8>, oneshot::Sender<bool>),
    Broadcast(Bytes, BroadcastReply),
    /// Evaluates a condition after each notification, and at this interval.
    WaitFor(Condition, Duration, oneshot::Sender<()>),
    Shutdown {
        how: Shutdown,
        done: oneshot::Sender<()>,
    },
}

/// What a program asks of half a stream: one thing at a time, so the number of these is bounded.
pub(crate) enum StreamCall {
    Send(Bytes, StreamReply<()>),
    /// Sends bytes without a length prefix.
    #[cfg(feature = "fault-injection")]
    SendAsIs(Bytes, StreamReply<()>),
    Finish(StreamReply<()>),
    Receive(oneshot::Sender<Batch>),
    /// The program has dropped the half. The peer gets the error code, unless the half had ended before.
    Release(Side, Option<u32>),
}

/// How a member ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Shutdown {
    Leave,
    Stop,
    Abort,
}

/// The result of a background task. A `None` inside means that the task panicked.
pub(crate) enum TaskResult {
    Saved(Option<FinishedSave>),
    /// Empty if the name has no address at the moment.
    Resolved {
        seed: u16,
        addrs: Vec<SocketAddr>,
    },
    CaAnswered(CaAnswer),
    /// A program uses a stream.
    Stream(StreamId, StreamCall),
    /// The handler of a stream has returned.
    StreamHandled {
        from: MemberId,
    },
    /// The answer of a handler.
    Answered {
        to: AnswerTo,
        from: MemberId,
        answer: Answer,
    },
}

/// Something to save. It includes older saves of the same kind that it replaced.
pub(crate) struct SaveRequest {
    /// The node's numbers, to be confirmed. Of a record only the newest save counts; each epoch ceiling has
    /// one number per block of epochs, so a disk that fails for a day costs a few kB.
    pub(super) seqs: Vec<u64>,
    pub(super) what: Save,
}

/// A finished save.
pub(crate) struct FinishedSave {
    pub(super) store: Box<Store>,
    pub(super) request: SaveRequest,
    pub(super) result: Result<(), StoreError>,
}

/// An answer of the CA. `None` if the task panicked.
pub(crate) enum CaAnswer {
    Certificate(Option<Result<Certificate, EnrolError>>),
    News(Option<Result<News, EnrolError>>),
}

/// Complete messages, and how the stream ended if nothing follows.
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

/// The sending half and the receiving half of a stream.
pub(crate) type StreamHalves = (StreamHalf, StreamHalf);

/// A program's connection to one half of a stream. Dropping it releases the half.
pub(crate) struct StreamHalf {
    id: StreamId,
    peer: MemberId,
    side: Side,
    /// Unbounded, so a drop always gets through. Does not keep the member running.
    results: Sender<TaskResult>,
    /// Whether it can still be used.
    is_open: bool,
    /// The error code for the peer, if the program chose one.
    code: Option<u32>,
}

impl StreamHalf {
    pub(super) fn pair(id: StreamId, peer: MemberId, results: &Sender<TaskResult>) -> StreamHalves {
        let half = |side| Self { id, peer, side, results: results.clone(), is_open: true, code: None };
        (half(Side::Sending), half(Side::Receiving))
    }

    pub(crate) fn id(&self) -> StreamId {
        self.id
    }

    /// The member at the other end.
    pub(crate) fn peer(&self) -> MemberId {
        self.peer
    }

    pub(crate) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Marks the half as ended: the peer needs no error code any more.
    pub(crate) fn close(&mut self) {
        self.is_open = false;
    }

    /// Releases the half with an error code for the peer.
    pub(crate) fn abandon(mut self, code: u32) {
        self.code = Some(code);
    }

    /// If the loop has ended, the call is dropped: its reply never comes.
    pub(crate) fn call(&self, call: StreamCall) {
        drop(self.results.try_send(TaskResult::Stream(self.id, call)));
    }
}

impl Drop for StreamHalf {
    fn drop(&mut self) {
        let dropped = || if std::thread::panicking() { CODE_PANIC } else { CODE_DROPPED };
        let code = self.is_open.then(|| self.code.unwrap_or_else(dropped));
        self.call(StreamCall::Release(self.side, code));
    }
}
