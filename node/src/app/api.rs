//! Identifiers, errors and results for application requests, streams and broadcasts.

use crate::{limits::REQUEST_MAX, types::tags::escaped};
use ifrit_core::LinkError;
use std::{error::Error, fmt, io, time::Duration};

/// Identifies an outgoing request.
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
    /// The peer refused the stream, because it is stopping, does not list the local member, or has too many
    /// incoming streams.
    #[error("the member refused the stream")]
    Refused,
    /// The peer reset the stream.
    #[error("stream reset by peer: {}", Code(*code))]
    Reset {
        /// Error code sent by the peer.
        code: u32,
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
    /// The link was lost, or the peer is down. Data that was sent but not acknowledged may still
    /// have arrived.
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

/// An error returned by a request handler and sent to the requester.
///
/// Any error converts into a `Failure` with `?`. The code is then [`CODE_ERROR`], and the text is
/// the error's message without its sources. Do not propagate errors whose message other members
/// must not see. This type does not itself implement [`std::error::Error`].
///
/// ```
/// use ifrit_node::Failure;
///
/// fn parse(body: &[u8]) -> Result<u32, Failure> {
///     if body.is_empty() {
///         return Err(Failure::new(400, "missing number"));
///     }
///     Ok(std::str::from_utf8(body)?.parse()?)
/// }
/// assert_eq!(parse(b"x").unwrap_err().text, "invalid digit found in string");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Application-defined error code.
    pub code: u32,
    /// Human-readable message, truncated to 1024 bytes.
    pub text: String,
}

/// The member has no handler. Used as the [`Failure::code`] for requests and the
/// [`Reset`](StreamError::Reset) code for streams.
pub const CODE_NO_HANDLER: u32 = 0xffff_ff00;
/// The member is handling too many requests or streams. Used as the [`Failure::code`] or the
/// [`Reset`](StreamError::Reset) code, respectively.
pub const CODE_BUSY: u32 = 0xffff_ff01;
/// The handler panicked. Used as a [`Failure::code`] and as a [`Reset`](StreamError::Reset) code.
pub const CODE_PANIC: u32 = 0xffff_ff02;
/// The [`Failure::code`] used when the handler exceeds
/// the recipient's timeout, which is 30 s by default in the drivers.
pub const CODE_TIMEOUT: u32 = 0xffff_ff03;
/// The [`Reset`](StreamError::Reset) code used when the other end is dropped before it has
/// finished.
pub const CODE_DROPPED: u32 = 0xffff_ff04;
/// The [`Reset`](StreamError::Reset) code used when a message exceeds
/// [`STREAM_MESSAGE_MAX`](crate::limits::STREAM_MESSAGE_MAX).
pub const CODE_TOO_LARGE: u32 = 0xffff_ff05;
/// The [`Failure::code`] of an error that a handler propagated with `?`.
pub const CODE_ERROR: u32 = 0xffff_ff06;
/// [`Failure::code`] used when the caller's certificate lacks a required role.
pub const CODE_FORBIDDEN: u32 = 0xffff_ff07;

/// Displays the library's error codes as words, and the application's as numbers.
struct Code(u32);

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.0 {
            CODE_NO_HANDLER => "no handler",
            CODE_BUSY => "too busy",
            CODE_PANIC => "handler panicked",
            CODE_TIMEOUT => "handler timed out",
            CODE_DROPPED => "dropped before it was finished",
            CODE_TOO_LARGE => "message too large",
            CODE_FORBIDDEN => "forbidden",
            CODE_ERROR => "handler error",
            code => return write!(f, "code {code}"),
        })
    }
}

impl Failure {
    /// Creates a failure with an application-defined code, which must be below `0xffff_ff00`, and a
    /// human-readable message.
    pub fn new(code: u32, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }
}

/// Escapes terminal control characters and invisible characters, since the text comes from another
/// member.
impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", escaped(&self.text), Code(self.code))
    }
}

impl<E: Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::new(CODE_ERROR, error.to_string())
    }
}

/// The reason that a request failed. [`RequestError::may_have_run`] says whether it is safe to
/// repeat.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The peer is down or has left, or no link to it could be established.
    #[error("the member is unreachable: {0}; the request was not sent")]
    Unreachable(LinkError),
    /// The request was sent, but the link was lost, the peer went down, or the response was
    /// malformed or dropped at a memory limit.
    #[error("the response was lost; the handler may have run")]
    Lost,
    /// The request timed out.
    #[error("the request timed out; the handler may have run")]
    Timeout,
    /// The peer refused the request, because it is stopping or does not list the local member.
    #[error("the member refused the request; the handler did not run")]
    Refused,
    /// The peer's handler returned an error. With [`CODE_NO_HANDLER`] or [`CODE_BUSY`], no handler
    /// was started.
    #[error("{}: {}", if self.may_have_run() { "the member's handler failed" } else { "the handler did not run" }, .0)]
    Remote(Failure),
    /// The request body exceeds [`REQUEST_MAX`].
    #[error("body exceeds {limit} bytes; the request was not sent")]
    TooLarge {
        /// The size limit in bytes.
        limit: usize,
    },
    /// The response body exceeds [`REQUEST_MAX`].
    #[error("the handler ran, but its response exceeds {REQUEST_MAX} bytes")]
    ResponseTooLarge,
    /// The member is not in the view.
    #[error("unknown member; the request was not sent")]
    UnknownMember,
    /// The recipient has used up its share of [`Limits::outgoing_bytes`](crate::Limits::outgoing_bytes). Only a
    /// `Node` reports this: the requests of a `Client` wait instead.
    #[error("too many pending requests; the request was not sent")]
    Busy,
    /// The request was cancelled by [`Requests::cancel`](crate::Requests::cancel) or because the
    /// node stopped.
    #[error("the request was cancelled; the handler may have run")]
    Cancelled,
    /// The local member has stopped, or is about to.
    #[error("this member has stopped; the request was not sent")]
    Stopped,
}

impl RequestError {
    /// Returns `false` if the peer's handler certainly did not run, so that even a request that is
    /// not idempotent can be repeated. This relies on the peer being correct.
    pub fn may_have_run(&self) -> bool {
        match self {
            Self::Unreachable(_)
            | Self::Refused
            | Self::TooLarge { .. }
            | Self::UnknownMember
            | Self::Busy
            | Self::Stopped => false,
            Self::Remote(failure) => !matches!(failure.code, CODE_NO_HANDLER | CODE_BUSY),
            Self::Lost | Self::Timeout | Self::ResponseTooLarge | Self::Cancelled => true,
        }
    }
}

/// Work that a node has accepted but not completed. See [`Node::drain`](crate::Node::drain).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unfinished {
    /// Own broadcasts that too few neighbours have confirmed.
    pub broadcasts: usize,
    /// Whether a change to the own values is delayed by the rate limit, or too few neighbours have
    /// confirmed it. It matters only when leaving, because the next run replaces the values.
    pub values: bool,
    /// Own messages without an outcome.
    pub messages: usize,
    /// Incoming requests whose response has not been delivered.
    pub requests: usize,
    /// Own requests without a response. Counted only by the `Client`.
    pub outgoing_requests: usize,
    /// Incoming streams that this member has not finished, and finished streams whose data has not
    /// been delivered.
    pub streams: usize,
    /// Handlers that are still running, and the broadcasts and messages queued for them. Counted
    /// only by the `Client`.
    pub handlers: usize,
}

impl Unfinished {
    /// Returns `true` if all work is complete.
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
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
    /// This member has broadcast to too many different names since it started.
    #[error("cannot broadcast to more than {limit} names: put the topic in the body instead")]
    TooManyNames {
        /// Maximum number of names.
        limit: usize,
    },
    /// The broadcast would exceed the per-author rate limit that other members enforce
    /// (1 MiB/s), or outrun the fastest neighbour.
    #[error("too many broadcasts: try again in {wait:?}")]
    Busy {
        /// Time to wait before retrying.
        wait: Duration,
    },
    /// The local member has stopped.
    #[error("this member has stopped")]
    Stopped,
}
