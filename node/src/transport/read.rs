//! The outcome of a read, and the codes with which a stream is reset.

use super::event::CloseReason;
use quinn_proto::VarInt;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Read {
    /// The number of bytes appended.
    Bytes(usize),
    /// No data is available. Try again after a `Readable` event.
    Blocked,
    /// The peer has finished the stream.
    Finished,
    /// The peer has reset the stream, or the link is gone.
    Reset(Reset),
}

/// The reason why one half of a stream ended early.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reset {
    /// The peer refused the stream.
    Refused,
    /// The peer has no capacity for the request yet.
    Busy,
    /// The stream was cancelled, or the link is gone.
    Dropped,
    /// An application-defined error code.
    Code(u32),
}

/// Start of the application error code range. Lower codes belong to [`CloseReason`].
const APP_CODE_BASE: u64 = 1 << 32;

impl Reset {
    pub(super) fn code(self) -> VarInt {
        match self {
            Self::Refused => CloseReason::Refused.code(),
            Self::Busy => CloseReason::Busy.code(),
            Self::Dropped => CloseReason::Idle.code(),
            Self::Code(code) => {
                VarInt::from_u64(APP_CODE_BASE | u64::from(code)).expect("33 bits fit in a varint")
            }
        }
    }

    /// Decodes a peer's error code. Unknown codes map to `Dropped`.
    pub(super) fn from_code(code: VarInt) -> Self {
        match code.into_inner().checked_sub(APP_CODE_BASE).map(u32::try_from) {
            Some(Ok(code)) => Self::Code(code),
            None if code == CloseReason::Refused.code() => Self::Refused,
            None if code == CloseReason::Busy.code() => Self::Busy,
            _ => Self::Dropped,
        }
    }
}
