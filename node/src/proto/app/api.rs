//! Identifiers, errors and results of the application's requests, streams and broadcasts.

use crate::{limits::REQUEST_MAX, types::tags::escaped};
use std::{error::Error, fmt, time::Duration};

/// Identifies a request of this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub(crate) u64);

/// Identifies a request of another member. Answer it with [`Requests::respond`](crate::Requests::respond).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestToken(pub(crate) u64);

/// Identifies a message stream, whichever side opened it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId(pub(crate) u64);

/// Why a message stream, or one half of it, has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum StreamError {
    /// The member is not live in this member's view, or no link to it could be made.
    #[error("the member cannot be reached")]
    Unreachable,
    /// The stream could not be opened in time.
    #[error("the stream could not be opened in time")]
    Timeout,
    /// The member refuses the stream: this member is not live in its view, or has exceeded a quota there.
    #[error("the member refuses the stream")]
    Refused,
    /// The other side reset the stream.
    #[error("the other end reset the stream (code {code})")]
    Reset {
        /// The error code that it gave.
        code: u32,
    },
    /// A message exceeds the limit.
    #[error("longer than {limit} bytes")]
    TooLarge {
        /// The limit.
        limit: usize,
    },
    /// The other side finished in the middle of a message.
    #[error("the stream ended within a message")]
    Cut,
    /// The link broke. Data that was sent but not confirmed may have arrived.
    #[error("the link is lost")]
    Lost,
    /// The view has no such member.
    #[error("unknown member")]
    UnknownMember,
    /// This member has too many open streams. Or too much received data was waiting for the rest of its
    /// message, and this stream had the most of it.
    #[error("too many streams are open, or too much data is waiting")]
    Busy,
    /// This half of the stream has already ended.
    #[error("the stream has already ended")]
    Closed,
    /// This member has stopped.
    #[error("this member has stopped")]
    Stopped,
}

/// Why a handler did not answer a request. It is sent to the requester.
///
/// Any error becomes one with `?`: its code is [`CODE_ERROR`], and its text is sent, without its causes. Do not pass on errors whose text
/// other members must not read. This type itself is no [`std::error::Error`].
///
/// ```
/// use ifrit_node::Failure;
///
/// fn parse(body: &[u8]) -> Result<u32, Failure> {
///     if body.is_empty() {
///         return Err(Failure::new(400, "no number"));
///     }
///     Ok(std::str::from_utf8(body)?.parse()?)
/// }
/// assert_eq!(parse(b"x").unwrap_err().text, "invalid digit found in string");
/// ```
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// A number that the application chose.
    pub code: u32,
    /// A text for people, cut to [`FAILURE_TEXT_MAX`](crate::limits::FAILURE_TEXT_MAX) bytes.
    pub text: String,
}

/// [`Failure::code`] if the member has no handler for requests;
/// [`Reset`](StreamError::Reset) if it has none for streams.
pub const CODE_NO_HANDLER: u32 = 0xffff_ff00;
/// [`Failure::code`] if too many requests are being answered;
/// [`Reset`](StreamError::Reset) if too many streams are being handled.
pub const CODE_BUSY: u32 = 0xffff_ff01;
/// [`Failure::code`] and [`Reset`](StreamError::Reset) if the handler
/// panicked.
pub const CODE_PANIC: u32 = 0xffff_ff02;
/// [`Failure::code`] if the handler took longer than
/// [`HANDLER_LIMIT`](crate::limits::HANDLER_LIMIT).
pub const CODE_TIMEOUT: u32 = 0xffff_ff03;
/// [`Reset`](StreamError::Reset) if the other end was dropped before it finished.
pub const CODE_DROPPED: u32 = 0xffff_ff04;
/// [`Reset`](StreamError::Reset) if a message exceeded
/// [`STREAM_MESSAGE_MAX`](crate::limits::STREAM_MESSAGE_MAX).
pub const CODE_TOO_LARGE: u32 = 0xffff_ff05;
/// [`Failure::code`] of an error that a handler returned with `?`.
pub const CODE_ERROR: u32 = 0xffff_ff06;

impl Failure {
    /// A failure with a code of the application's choice, below `0xffff_ff00`, and a text for people.
    pub fn new(code: u32, text: impl Into<String>) -> Self {
        Self { code, text: text.into() }
    }
}

/// The text comes from another member: characters that control a terminal or are invisible are escaped.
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

/// Why a request has no answer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// No link to the member could be made, or it broke before the answer. The request may have been handled.
    #[error("the member cannot be reached")]
    Unreachable,
    /// The time limit passed. The request may have been handled.
    #[error("no reply in time")]
    Timeout,
    /// The member refuses the request: this member is not live in its view, or has exceeded a quota there.
    #[error("the member refuses the request")]
    Refused,
    /// The member's handler reported an error.
    #[error("the member's handler failed: {0}")]
    Remote(Failure),
    /// The body of the request or of the answer exceeds [`REQUEST_MAX`].
    #[error("longer than {limit} bytes")]
    TooLarge {
        /// The limit.
        limit: usize,
    },
    /// The view has no such member.
    #[error("unknown member")]
    UnknownMember,
    /// This member has too many requests in progress, and did not send this one. Or too much received data
    /// was waiting for the rest of its answer, and this request, which was handled, had the most of it.
    #[error("too many requests wait already")]
    Busy,
    /// Cancelled by [`Requests::cancel`](crate::Requests::cancel), or because the node stopped. The request may
    /// have been handled.
    #[error("cancelled")]
    Cancelled,
}

impl RequestError {
    pub(super) fn too_large() -> Self {
        Self::TooLarge { limit: REQUEST_MAX }
    }
}

/// Why a broadcast was not sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BroadcastError {
    /// The broadcast exceeds the limit.
    #[error("longer than {limit} bytes")]
    TooLarge {
        /// The limit.
        limit: usize,
    },
    /// Other members accept no more from one author at the moment
    /// ([`BROADCAST_RATE`](crate::limits::BROADCAST_RATE)).
    #[error("too many broadcasts: try again in {wait:?}")]
    Busy {
        /// The time until they accept more.
        wait: Duration,
    },
    /// This member has stopped.
    #[error("this member has stopped")]
    Stopped,
}
