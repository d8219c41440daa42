//! Events for the application.

use super::api::{RequestError, RequestId, RequestToken, StreamError, StreamId};
use bytes::Bytes;
use ifrit_core::{MemberId, Notification};

/// An event for the application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodeEvent {
    /// The view changed, or something is wrong.
    Member(Notification),
    /// The end of a request of this member; exactly one per request.
    Reply {
        /// Which request.
        id: RequestId,
        /// The member that was asked; `None` if nobody was found at the request's address.
        from: Option<MemberId>,
        /// The reply's body.
        result: Result<Bytes, RequestError>,
    },
    /// A live member sends a request; answer with [`Node::respond`](crate::Node::respond).
    Request {
        /// Names the request.
        token: RequestToken,
        /// The requester: the identity that its link proved.
        from: MemberId,
        /// The body.
        body: Bytes,
    },
    /// Gossip of a neighbour's application. [`Node::respond`](crate::Node::respond) can answer it.
    Gossip {
        /// Names it.
        token: RequestToken,
        /// The neighbour: the identity that its link proved.
        from: MemberId,
        /// The content.
        content: Bytes,
    },
    /// A neighbour's answer to this member's gossip.
    GossipReply {
        /// The neighbour.
        from: MemberId,
        /// The answer.
        body: Bytes,
    },
    /// An event of a message stream.
    Stream(StreamEvent),
    /// A broadcast of another member. Never [`Broadcast::Lagged`].
    Broadcast(Broadcast),
}

/// An event of a message [`Stream`](crate::Stream).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StreamEvent {
    /// The result of [`Node::open_stream`](crate::Node::open_stream). Exactly one follows each call.
    Connected {
        /// The stream.
        id: StreamId,
        /// After an error, the stream no longer exists.
        result: Result<(), StreamError>,
    },
    /// A live member has opened a stream.
    Incoming {
        /// The stream.
        id: StreamId,
        /// The authenticated peer.
        from: MemberId,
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
        /// `Ok` if the peer's transport has acknowledged all messages, or an error if the peer has stopped reading.
        result: Result<(), StreamError>,
    },
    /// A partially received message was evicted to stay within
    /// [`STREAM_BYTES_TOTAL`](crate::limits::STREAM_BYTES_TOTAL). The receiving half is closed.
    Evicted {
        /// The stream.
        id: StreamId,
    },
    /// Both halves of a stream have ended abruptly, and undelivered data is lost.
    Ended {
        /// The stream, which no longer exists.
        id: StreamId,
        /// [`StreamError::Lost`] or [`StreamError::Stopped`].
        reason: StreamError,
    },
}

/// A broadcast of another member, or a report about its broadcasts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Broadcast {
    /// The next message of an author. Each arrives once, and those of one run arrive in order.
    Message {
        /// The member that sent it. Its signature is valid.
        author: MemberId,
        /// The author's run. Later runs have higher numbers.
        run: u64,
        /// The message's number in that run, starting at 0.
        sequence: u64,
        /// The message.
        body: Bytes,
    },
    /// No member has these messages any more. The ones after them follow.
    Missed {
        /// The member that sent them.
        author: MemberId,
        /// The author's run.
        run: u64,
        /// The first missing number.
        from: u64,
        /// The number after the last missing one.
        to: u64,
    },
    /// A member has signed two different messages with the same number. Other members may have received the
    /// other one.
    Equivocation {
        /// The member.
        author: MemberId,
        /// Its run.
        run: u64,
        /// The message received here, as signed: see [`ifrit_core::records`].
        one: Bytes,
        /// The other one.
        other: Bytes,
    },
    /// The reader was too slow, and items before the next one were dropped.
    Lagged {
        /// How many items were dropped.
        missed: u64,
    },
}
