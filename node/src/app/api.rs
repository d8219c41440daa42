//! Identifiers, errors and results for application requests, streams and broadcasts.

use crate::{
    limits::REQUEST_MAX,
    types::{code::Code, tags::escaped},
};
use ifrit_core::{LinkError, SendError};
use std::{any::Any, error::Error, fmt, io, time::Duration};

/// Identifies an outgoing call: a request, a message or a broadcast.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(#[doc(hidden)] pub u64);

/// Identifies an incoming request. Pass it to [`Requests::respond`](crate::Requests::respond) to
/// send the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestToken(#[doc(hidden)] pub u64);

/// Identifies a message stream opened by either side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub(crate) u64);

/// The reason that a message stream, or one half of it, has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The peer is not live in the local view, or no link to it could be established.
    #[error("the member is unreachable: {0}")]
    Unreachable(LinkError),
    /// The stream could not be opened in time.
    #[error("timed out opening the stream")]
    Timeout,
    /// The peer refused the stream, because the peer is stopping or the local member is not live in
    /// its view. No handler has run.
    #[error("the member refused the stream")]
    Refused,
    /// The peer reset the stream.
    #[error("stream reset by peer: {code}")]
    Reset {
        /// Error code sent by the peer.
        code: Code,
    },
    /// A message exceeds the size limit.
    #[error("message exceeds {limit} bytes")]
    TooLarge {
        /// The size limit in bytes.
        limit: usize,
    },
    /// The peer finished the stream in the middle of a message.
    #[error("the stream ended in the middle of a message")]
    Truncated,
    /// The link was lost, the peer is down, or it has lost a role with which it opened the stream.
    /// Data that was sent but not acknowledged may still have arrived.
    #[error("the link was lost")]
    Lost,
    /// The member is not in the view.
    #[error("unknown member")]
    UnknownMember,
    /// The local member has too many open streams, or too much data was buffered in incomplete
    /// messages and this stream was evicted as the largest consumer.
    #[error("too many open streams or too much buffered data")]
    Busy,
    /// This half of the stream has already ended.
    #[error("the stream has already ended")]
    Closed,
    /// The local member has stopped.
    #[error("this member has stopped")]
    Stopped,
}

/// The original [`StreamError`] is available through [`io::Error::get_ref`].
impl From<StreamError> for io::Error {
    fn from(error: StreamError) -> Self {
        let kind = match error {
            StreamError::Unreachable(_) | StreamError::UnknownMember => {
                io::ErrorKind::HostUnreachable
            }
            StreamError::Timeout => io::ErrorKind::TimedOut,
            StreamError::Refused => io::ErrorKind::ConnectionRefused,
            StreamError::Reset { .. } => io::ErrorKind::ConnectionReset,
            StreamError::TooLarge { .. } => io::ErrorKind::InvalidData,
            StreamError::Truncated => io::ErrorKind::UnexpectedEof,
            StreamError::Busy => io::ErrorKind::ResourceBusy,
            StreamError::Closed => io::ErrorKind::BrokenPipe,
            StreamError::Lost | StreamError::Stopped => io::ErrorKind::ConnectionAborted,
        };
        Self::new(kind, error)
    }
}

/// An error that a handler returns, and that is sent to its caller.
///
/// Any `'static` type that implements `Display` converts into a `Failure` with `?`, including
/// `Box<dyn Error>` and `anyhow::Error`. The failure's code is then [`Code::Error`], and the text
/// is the error's message. Do not propagate errors whose message other members must not see. If you
/// forward a request, `?` on its [`CallError`] keeps the code and the text of the remote failure.
///
/// Because of this conversion, `Failure` itself implements neither `Display` nor `Error`. Its
/// `Debug` output contains the message, and `?` converts it into a `Box<dyn Error>`.
///
/// ```
/// use ifrit_node::Failure;
///
/// fn number(body: &[u8]) -> Result<u32, Box<dyn std::error::Error + Send + Sync>> {
///     Ok(std::str::from_utf8(body)?.parse()?)
/// }
///
/// fn parse(body: &[u8]) -> Result<u32, Failure> {
///     if body.is_empty() {
///         return Err(Failure::new(400, "missing number"));
///     }
///     Ok(number(body)?)
/// }
/// assert_eq!(parse(b"x").unwrap_err().text, "invalid digit found in string");
/// ```
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Failure {
    /// The kind of failure.
    pub code: Code,
    /// Human-readable message, truncated to 1024 bytes.
    pub text: String,
}

impl Failure {
    /// Creates a failure. `code` is usually a number that the application defines.
    pub fn new(code: impl Into<Code>, text: impl Into<String>) -> Self {
        Self { code: code.into(), text: text.into() }
    }
}

/// Escapes terminal control characters and invisible characters, since the text comes from another
/// member.
impl fmt::Debug for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", escaped(&self.text), self.code)
    }
}

impl<E: fmt::Display + 'static> From<E> for Failure {
    fn from(error: E) -> Self {
        let any: &dyn Any = &error;
        let sendable =
            any.downcast_ref::<Box<dyn Error + Send + Sync>>().map(|boxed| &**boxed as &dyn Error);
        let boxed = sendable.or_else(|| any.downcast_ref::<Box<dyn Error>>().map(Box::as_ref));
        if let Some(BoxedFailure(failure)) = boxed.and_then(|boxed| boxed.downcast_ref()) {
            return failure.clone();
        }

        match any.downcast_ref().or_else(|| boxed?.downcast_ref()) {
            // The other codes would tell the caller that the forwarding handler has not run.
            Some(error @ CallError::Remote(failure)) if error.may_have_run() => failure.clone(),
            _ => Self::new(Code::Error, error.to_string()),
        }
    }
}

impl From<Failure> for Box<dyn Error + Send + Sync> {
    fn from(failure: Failure) -> Self {
        Box::new(BoxedFailure(failure))
    }
}

impl From<Failure> for Box<dyn Error> {
    fn from(failure: Failure) -> Self {
        Box::new(BoxedFailure(failure))
    }
}

#[derive(thiserror::Error)]
#[error("{0:?}")]
struct BoxedFailure(Failure);

ifrit_core::debug_as_display!(BoxedFailure);

/// The reason that a request or a message failed. [`CallError::may_have_run`] says whether the call
/// is safe to repeat.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The peer is down or has left, or no link to it could be established.
    #[error("the member is unreachable: {0}; nothing was sent")]
    Unreachable(LinkError),
    /// The call was sent, but the link was lost, the peer went down, or the response was
    /// malformed or dropped because it had waited too long or exceeded a memory limit.
    #[error("the response was lost; the handler may have run")]
    Lost,
    /// The call was sent, and timed out.
    #[error("the call timed out; the handler may have run")]
    Timeout,
    /// The call timed out while it was waiting for a link, or for capacity.
    #[error("the call timed out before it was sent")]
    NotSent,
    /// The peer refused the call, because the peer is stopping or the local member is not live in
    /// its view. A peer without a handler for messages also refuses them.
    #[error("the member refused the call; the handler did not run")]
    Refused,
    /// The peer's request handler returned an error. With [`Code::NoHandler`], no handler was
    /// started.
    #[error("{}: {:?}", if self.may_have_run() { "the member's handler failed" } else { "the handler did not run" }, .0)]
    Remote(Failure),
    /// The body exceeds the size limit.
    #[error("body exceeds {limit} bytes; nothing was sent")]
    TooLarge {
        /// The size limit in bytes.
        limit: usize,
    },
    /// The response body exceeds [`REQUEST_MAX`].
    #[error("the handler ran, but its response exceeds {REQUEST_MAX} bytes")]
    ResponseTooLarge,
    /// The member is not in the view.
    #[error("unknown member; nothing was sent")]
    UnknownMember,
    /// The request was shed by this member or by its recipient, because the link or a concurrency
    /// limit is overloaded. A `Node` also reports this error if the recipient has used up its share
    /// of [`NodeLimits::outgoing_bytes`](crate::NodeLimits::outgoing_bytes).
    #[error("the member or the link to it is overloaded; the handler did not run")]
    Busy,
    /// The call was cancelled by [`Requests::cancel`](crate::Requests::cancel), or because the
    /// local member stopped.
    #[error("the call was cancelled; the handler may have run")]
    Cancelled,
    /// The local member has stopped, or is about to.
    #[error("this member has stopped; nothing was sent")]
    Stopped,
}

impl From<SendError> for CallError {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Unreachable(error) => Self::Unreachable(error),
            SendError::Refused => Self::Refused,
            _ => Self::Lost,
        }
    }
}

impl CallError {
    /// Returns `false` if the peer's handler certainly did not run, so that even a call that is
    /// not idempotent can be repeated. This relies on the peer being correct.
    pub fn may_have_run(&self) -> bool {
        match self {
            Self::Unreachable(_)
            | Self::Refused
            | Self::TooLarge { .. }
            | Self::UnknownMember
            | Self::NotSent
            | Self::Busy
            | Self::Stopped => false,
            Self::Remote(failure) => failure.code != Code::NoHandler,
            Self::Lost | Self::Timeout | Self::ResponseTooLarge | Self::Cancelled => true,
        }
    }
}

/// Work that a node has accepted but not completed. See [`Node::leave`](crate::Node::leave).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unfinished {
    /// Number of this member's broadcasts that wait to be sent, or that too few ring neighbours have confirmed.
    pub broadcasts: usize,
    /// Whether a change to this member's values is delayed by the rate limit, or has been confirmed
    /// by too few ring neighbours. This matters only when the member leaves, because a restart
    /// replaces the values anyway.
    pub values: bool,
    /// Number of outgoing one-way messages that have no outcome yet.
    pub messages: usize,
    /// Number of incoming requests whose response has not been delivered.
    pub requests: usize,
    /// Number of outgoing requests that have no response yet.
    pub outgoing_requests: usize,
    /// Number of incoming streams that this member has not finished, or whose data has not been
    /// delivered.
    pub streams: usize,
    /// Number of outgoing streams that this member has finished, but whose data has not been
    /// delivered.
    pub outgoing_streams: usize,
    /// Number of handlers that are still running, and of the broadcasts and messages queued for
    /// them. Counted only by the `Client`.
    pub handlers: usize,
}

impl Unfinished {
    /// Returns `true` if all work is complete.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            broadcasts: self.broadcasts + other.broadcasts,
            values: self.values || other.values,
            messages: self.messages + other.messages,
            requests: self.requests + other.requests,
            outgoing_requests: self.outgoing_requests + other.outgoing_requests,
            streams: self.streams + other.streams,
            outgoing_streams: self.outgoing_streams + other.outgoing_streams,
            handlers: self.handlers + other.handlers,
        }
    }
}

impl fmt::Display for Unfinished {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counts = [
            ("unconfirmed broadcasts", self.broadcasts),
            ("unconfirmed value updates", self.values.into()),
            ("unconfirmed messages", self.messages),
            ("unanswered requests", self.requests),
            ("own requests without a response", self.outgoing_requests),
            ("unfinished streams", self.streams),
            ("own streams with undelivered data", self.outgoing_streams),
            ("unfinished handlers", self.handlers),
        ];

        let counts = counts.into_iter().filter(|(_, count)| *count > 0);
        let parts: Vec<_> = counts.map(|(label, count)| format!("{label}: {count}")).collect();
        f.write_str(&parts.join(", "))
    }
}

/// The reason that a broadcast was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BroadcastError {
    /// The broadcast exceeds the size limit.
    #[error("broadcast exceeds {limit} bytes")]
    TooLarge {
        /// The size limit in bytes.
        limit: usize,
    },
    /// This member has broadcast to too many different topics since it started.
    #[error(
        "cannot broadcast to more than {limit} topics: use fewer, and distinguish the messages by their bodies"
    )]
    TooManyTopics {
        /// Maximum number of topics.
        limit: usize,
    },
    /// The broadcasts that wait in a `Node` have used up their share of
    /// [`NodeLimits::outgoing_bytes`](crate::NodeLimits::outgoing_bytes).
    #[error("too many broadcasts: try again in {wait:?}")]
    Busy {
        /// Time to wait before retrying.
        wait: Duration,
    },
    /// The broadcast was cancelled by [`Requests::cancel`](crate::Requests::cancel).
    #[error("the broadcast was cancelled")]
    Cancelled,
    /// The local member has stopped.
    #[error("this member has stopped")]
    Stopped,
}
