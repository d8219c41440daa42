//! Events for the application.

use super::api::{BroadcastError, CallError, RequestId, RequestToken, StreamError, StreamId};
use crate::types::{event::Event, topic::Topic};
use bytes::Bytes;
use ifrit_core::{MemberId, Wall};

/// An event for the application.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeEvent {
    /// A change of membership, a problem or a notice. The node does not log it.
    Event(Box<Event>),
    /// The outcome of an outgoing request. Emitted exactly once per request.
    Reply {
        /// Id of the request.
        id: RequestId,
        /// The member the request was sent to, or `None` if no member was found at the target
        /// address.
        from: Option<MemberId>,
        /// The reply body, or the reason the request failed.
        result: Result<Bytes, CallError>,
    },
    /// A request from a live member. Reply with [`Requests::respond`](crate::Requests::respond).
    Request {
        /// Token used to respond to the request.
        token: RequestToken,
        /// The authenticated requester.
        from: MemberId,
        /// The topic to which the request is addressed.
        topic: Topic,
        /// The request body.
        body: Bytes,
    },
    /// The requester no longer waits for the response, so the work can be abandoned. Still
    /// [respond](crate::Requests::respond) once it has ended, because the request keeps its permit
    /// until then, or for [`NodeLimits::handler_timeout`](crate::NodeLimits::handler_timeout).
    Cancelled {
        /// Token of the request.
        token: RequestToken,
    },
    /// A one-way message from a live member.
    Message {
        /// The authenticated sender.
        from: MemberId,
        /// The message.
        body: Bytes,
    },
    /// The outcome of [`Node::send`](crate::Node::send). Emitted exactly once per message.
    Sent {
        /// Id of the message.
        id: RequestId,
        /// The recipient.
        to: MemberId,
        /// `Ok` if the recipient's node has accepted the message.
        result: Result<(), CallError>,
    },
    /// The outcome of [`Node::broadcast`](crate::Node::broadcast). Emitted exactly once per broadcast.
    Published {
        /// Id of the broadcast.
        id: RequestId,
        /// The sequence number within its series. After an error, nothing was sent.
        result: Result<u64, BroadcastError>,
    },
    /// The event loop has not reported the result of a [`NodeOutput`](crate::NodeOutput) within
    /// 45 s, has not responded to a cancelled request, or its monotonic clock stands still. The
    /// text names the mistake and its consequence, and is also logged as a warning. Emitted once
    /// per kind of mistake.
    Unreported(&'static str),
    /// Application gossip from a neighbour. Optionally reply with
    /// [`Requests::respond`](crate::Requests::respond).
    Gossip {
        /// Token used to respond to the gossip.
        token: RequestToken,
        /// The authenticated neighbour.
        from: MemberId,
        /// The gossip content.
        content: Bytes,
    },
    /// A neighbour's reply to the local member's gossip.
    GossipReply {
        /// The neighbour that replied.
        from: MemberId,
        /// The reply body.
        body: Bytes,
    },
    /// An event on a message stream.
    Stream(StreamEvent),
    /// A broadcast from another member. Never [`Broadcast::Lagged`].
    Broadcast(Broadcast),
    /// During [`Node::leave`](crate::Node::leave) or [`Node::stop`](crate::Node::stop), the member
    /// has begun to refuse new requests, streams and messages.
    Stopping,
    /// The shutdown has its [outcome](crate::Node::shutdown_outcome). Poll until
    /// [`NodeOutput::Wait`](crate::NodeOutput::Wait), to close the links and save the state. Then
    /// drop the node.
    Stopped,
}

/// An event on a message [`Stream`](crate::Stream).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StreamEvent {
    /// The result of [`Node::open_stream`](crate::Node::open_stream). Emitted exactly once per
    /// call.
    Connected {
        /// The stream.
        id: StreamId,
        /// Whether the stream was opened. On error, the stream no longer exists.
        result: Result<(), StreamError>,
    },
    /// A live member has opened a stream.
    Incoming {
        /// The stream.
        id: StreamId,
        /// The authenticated peer.
        from: MemberId,
        /// The topic to which the stream is addressed.
        topic: Topic,
    },
    /// [`Stream::recv`](crate::Stream::recv) may make progress again.
    Readable {
        /// The stream.
        id: StreamId,
    },
    /// [`Stream::flush`](crate::Stream::flush) may make progress again.
    Writable {
        /// The stream.
        id: StreamId,
    },
    /// The result of [`Stream::finish`](crate::Stream::finish).
    Delivered {
        /// The stream.
        id: StreamId,
        /// `Ok` if the peer's transport has acknowledged all messages, or an error if the peer has
        /// stopped reading.
        result: Result<(), StreamError>,
    },
    /// A partially received message was evicted, because the incomplete messages of all streams
    /// exceeded their limit of 128 MiB. The receiving half is closed.
    Evicted {
        /// The stream.
        id: StreamId,
    },
    /// Both halves of a stream were aborted. Undelivered data is lost.
    Ended {
        /// The stream, which no longer exists.
        id: StreamId,
        /// [`StreamError::Lost`] or [`StreamError::Stopped`].
        reason: StreamError,
    },
}

/// A broadcast from another member, or a notification about its broadcasts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Broadcast {
    /// The next message from an author.
    ///
    /// The messages that an author sends on one topic in one generation form a *series*. The
    /// messages of a series are delivered exactly once, and in order.
    Message {
        /// The message's author, whose signature has been verified.
        author: MemberId,
        /// The author's generation, which increases whenever the author restarts.
        generation: u64,
        /// The sequence number within the series, starting at 0.
        sequence: u64,
        /// Time at which the message was sent, by the author's clock.
        timestamp: Wall,
        /// The topic to which the message is addressed.
        topic: Topic,
        /// The message body.
        body: Bytes,
    },
    /// A range of messages is no longer available from any member. Delivery resumes after the gap.
    Missed {
        /// The author of the missed messages.
        author: MemberId,
        /// The author's generation.
        generation: u64,
        /// The topic to which the missed messages were addressed.
        topic: Topic,
        /// The first missed sequence number.
        from: u64,
        /// The end of the missed range (exclusive).
        to: u64,
    },
    /// An author signed two different messages with the same sequence number. Other members may
    /// have delivered the conflicting message.
    Equivocation {
        /// The equivocating author.
        author: MemberId,
        /// The author's generation.
        generation: u64,
        /// The message accepted locally, in signed form (see [`ifrit_core::records`]).
        one: Bytes,
        /// The conflicting message, in signed form.
        other: Bytes,
    },
    /// The receiver fell behind, and some items were dropped.
    Lagged {
        /// The author of the dropped broadcasts. `None` for equivocations, or if thousands of
        /// authors are affected.
        author: Option<MemberId>,
        /// Number of items dropped.
        missed: u64,
    },
}
