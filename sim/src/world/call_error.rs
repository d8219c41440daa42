//! The errors of requests, streams, broadcasts and messages, in common terms.

use ifrit_core::SendError;
use ifrit_driver::error::{BroadcastError, CallError, StreamError};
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
pub enum CallErrorKind {
    /// No response arrived within the timeout.
    Timeout,
    /// Nothing was sent, because the recipient was unknown or down, or no link to it could be
    /// opened.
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

/// A [`CallErrorKind`] with the library's own message.
#[derive(Clone, Debug)]
pub struct CallFailure {
    /// The kind of the error.
    pub error: CallErrorKind,
    /// The message.
    pub message: String,
}

impl CallFailure {
    pub(crate) fn new(error: CallErrorKind, message: impl ToString) -> Self {
        Self { error, message: message.to_string() }
    }
}

impl From<CallError> for CallFailure {
    fn from(error: CallError) -> Self {
        let kind = match error {
            CallError::Timeout | CallError::NotSent => CallErrorKind::Timeout,
            CallError::Unreachable(_) | CallError::UnknownMember => CallErrorKind::Unreachable,
            CallError::Lost => CallErrorKind::Lost,
            // The handlers of a load never fail, so a remote error comes from the library.
            CallError::Refused | CallError::Remote(_) => CallErrorKind::Refused,
            CallError::Busy => CallErrorKind::Busy,
            CallError::Stopped => CallErrorKind::Stopped,
            _ => CallErrorKind::Other,
        };
        Self::new(kind, error)
    }
}

impl From<StreamError> for CallFailure {
    fn from(error: StreamError) -> Self {
        let kind = match error {
            StreamError::Timeout => CallErrorKind::Timeout,
            StreamError::Unreachable(_) | StreamError::UnknownMember => CallErrorKind::Unreachable,
            StreamError::Lost => CallErrorKind::Lost,
            StreamError::Refused | StreamError::Reset { .. } => CallErrorKind::Refused,
            StreamError::Busy => CallErrorKind::Busy,
            StreamError::Stopped => CallErrorKind::Stopped,
            _ => CallErrorKind::Other,
        };
        Self::new(kind, error)
    }
}

impl From<BroadcastError> for CallFailure {
    fn from(error: BroadcastError) -> Self {
        let kind = match error {
            BroadcastError::Busy { .. } => CallErrorKind::Busy,
            BroadcastError::Stopped => CallErrorKind::Stopped,
            _ => CallErrorKind::Other,
        };
        Self::new(kind, error)
    }
}

impl From<SendError> for CallFailure {
    fn from(error: SendError) -> Self {
        let kind = match error {
            SendError::Unreachable(_) => CallErrorKind::Unreachable,
            SendError::Lost => CallErrorKind::Lost,
            SendError::Refused => CallErrorKind::Refused,
            _ => CallErrorKind::Other,
        };
        Self::new(kind, error)
    }
}
