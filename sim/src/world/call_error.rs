//! The errors of requests, streams, broadcasts and messages, in common terms.

use ifrit_core::SendError;
use ifrit_driver::error::{BroadcastError, RequestError, StreamError};
use serde::{Deserialize, Serialize};
use strum::{Display, VariantArray};

/// The reason why a call or a message failed, as its sender saw it.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    Display,
    VariantArray,
)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
#[non_exhaustive]
pub enum CallError {
    /// No response arrived within the timeout.
    Timeout,
    /// Nothing was sent, because the recipient was unknown or down, or no link to it could be opened.
    Unreachable,
    /// The link was lost before the outcome was known.
    Lost,
    /// The recipient refused it, or reset the stream.
    Refused,
    /// It was shed under overload, or a limit of the sender was reached.
    Busy,
    /// The caller gave up, after the load's `cancel_after`.
    Cancelled,
    /// The sender itself was stopping.
    Stopped,
    /// Any other error.
    Other,
}

/// A [`CallError`] with the library's own message.
#[derive(Clone, Debug)]
pub struct CallFailure {
    /// The kind of the error.
    pub error: CallError,
    /// The message.
    pub message: String,
}

impl CallFailure {
    pub(crate) fn new(error: CallError, message: impl ToString) -> Self {
        Self { error, message: message.to_string() }
    }
}

impl From<RequestError> for CallFailure {
    fn from(error: RequestError) -> Self {
        let kind = match error {
            RequestError::Timeout | RequestError::NotSent => CallError::Timeout,
            RequestError::Unreachable(_) | RequestError::UnknownMember => CallError::Unreachable,
            RequestError::Lost => CallError::Lost,
            // The handlers of a load never fail, so a remote error comes from the library.
            RequestError::Refused | RequestError::Remote(_) => CallError::Refused,
            RequestError::Busy => CallError::Busy,
            RequestError::Stopped => CallError::Stopped,
            _ => CallError::Other,
        };
        Self::new(kind, error)
    }
}

impl From<StreamError> for CallFailure {
    fn from(error: StreamError) -> Self {
        let kind = match error {
            StreamError::Timeout => CallError::Timeout,
            StreamError::Unreachable(_) | StreamError::UnknownMember => CallError::Unreachable,
            StreamError::Lost => CallError::Lost,
            StreamError::Refused | StreamError::Reset { .. } => CallError::Refused,
            StreamError::Busy => CallError::Busy,
            StreamError::Stopped => CallError::Stopped,
            _ => CallError::Other,
        };
        Self::new(kind, error)
    }
}

impl From<BroadcastError> for CallFailure {
    fn from(error: BroadcastError) -> Self {
        let kind = match error {
            BroadcastError::Busy { .. } => CallError::Busy,
            BroadcastError::Stopped => CallError::Stopped,
            _ => CallError::Other,
        };
        Self::new(kind, error)
    }
}

impl From<SendError> for CallFailure {
    fn from(error: SendError) -> Self {
        let kind = match error {
            SendError::Unreachable(_) => CallError::Unreachable,
            SendError::Lost => CallError::Lost,
            SendError::Refused => CallError::Refused,
            _ => CallError::Other,
        };
        Self::new(kind, error)
    }
}
