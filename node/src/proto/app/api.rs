//! Identifiers, errors and results for application requests, streams and broadcasts.

use crate::{limits::REQUEST_MAX, types::tags::escaped};
use std::{error::Error, fmt, time::Duration};

/// Identifies an outgoing request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub(crate) u64);

/// Identifies an incoming request. Pass it to [`Requests::respond`](crate::Requests::respond) to
/// send the response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestToken(pub(crate) u64);

/// Identifies a message stream opened by either side.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub(crate) u64);

/// The reason that a message stream, or one half of it, has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The peer is not live in the local view, or no link to it could be established.
    #[error("the member is unreachable")]
    Unreachable,
    /// The stream could not be opened in time.
    #[error("timed out opening the stream")]
    Timeout,
    /// The peer refused the stream, because the local member is not live in the peer's view or has
    /// exceeded a quota.
    #[error("the member refused the stream")]
    Refused,
    /// The peer reset the stream.
    #[error("stream reset by peer (code {code})")]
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
    /// The link was lost. Data that was sent but not acknowledged may still have arrived.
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
    /// Human-readable message, truncated to [`FAILURE_TEXT_MAX`](crate::limits::FAILURE_TEXT_MAX)
    /// bytes.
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
/// [`HANDLER_TIMEOUT`](crate::limits::HANDLER_TIMEOUT).
pub const CODE_TIMEOUT: u32 = 0xffff_ff03;
/// The [`Reset`](StreamError::Reset) code used when the other end is dropped before it has
/// finished.
pub const CODE_DROPPED: u32 = 0xffff_ff04;
/// The [`Reset`](StreamError::Reset) code used when a message exceeds
/// [`STREAM_MESSAGE_MAX`](crate::limits::STREAM_MESSAGE_MAX).
pub const CODE_TOO_LARGE: u32 = 0xffff_ff05;
/// The [`Failure::code`] of an error that a handler propagated with `?`.
pub const CODE_ERROR: u32 = 0xffff_ff06;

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
        write!(f, "{} (code {})", escaped(&self.text), self.code)
    }
}

impl<E: Error> From<E> for Failure {
    fn from(error: E) -> Self {
        Self::new(CODE_ERROR, error.to_string())
    }
}

/// The reason that a request failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// No link to the peer could be established, or the link was lost before the response arrived.
    /// The request may have been handled.
    #[error("the member is unreachable")]
    Unreachable,
    /// The request timed out. It may have been handled.
    #[error("the request timed out")]
    Timeout,
    /// The peer refused the request, because the local member is not live in the peer's view or has
    /// exceeded a quota.
    #[error("the member refused the request")]
    Refused,
    /// The peer's handler returned an error.
    #[error("the member's handler failed: {0}")]
    Remote(Failure),
    /// The request or response body exceeds [`REQUEST_MAX`].
    #[error("body exceeds {limit} bytes")]
    TooLarge {
        /// The size limit in bytes.
        limit: usize,
    },
    /// The member is not in the view.
    #[error("unknown member")]
    UnknownMember,
    /// Either the request was not sent because too many are outstanding, or it was handled but its
    /// response, being the largest, was evicted when incomplete responses exceeded the buffer
    /// limit.
    #[error("too many pending requests")]
    Busy,
    /// The request was cancelled by [`Requests::cancel`](crate::Requests::cancel) or because the
    /// node stopped. It may have been handled.
    #[error("cancelled")]
    Cancelled,
}

impl RequestError {
    pub(super) fn too_large() -> Self {
        Self::TooLarge { limit: REQUEST_MAX }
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
    /// The broadcast would exceed the per-author rate limit that other members enforce
    /// ([`BROADCAST_RATE`](crate::limits::BROADCAST_RATE)).
    #[error("too many broadcasts: try again in {wait:?}")]
    Busy {
        /// Time to wait before retrying.
        wait: Duration,
    },
    /// The local member has stopped.
    #[error("this member has stopped")]
    Stopped,
}
