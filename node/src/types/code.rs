//! The error codes of failed requests and of reset streams.

use std::fmt;

/// The first of the numbers that stand for the library's codes.
const RESERVED: u32 = 0xffff_ff00;

/// Why a handler [failed](crate::Failure), or a stream was [reset](crate::StreamError::Reset). A
/// code converts to and from the `u32` that is sent on the wire, and can be compared with a `u32`.
///
/// ```
/// use ifrit_node::Code;
///
/// assert_eq!(Code::from(404), Code::Application(404));
/// assert_eq!(Code::from(u32::from(Code::Panic)), Code::Panic);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Code {
    /// A code that the application defines. Numbers from `0xffff_ff00` are reserved for the
    /// library.
    Application(u32),
    /// The member has no handler for the topic.
    NoHandler,
    /// The member has shed a request before its handler ran, or has too much data in incomplete
    /// messages.
    Busy,
    /// The handler panicked.
    Panic,
    /// The handler exceeded its member's timeout, which is 30 s by default in the drivers.
    Timeout,
    /// The other end of the stream was dropped before it was finished.
    Dropped,
    /// A message exceeds [`STREAM_MESSAGE_MAX`](crate::STREAM_MESSAGE_MAX).
    TooLarge,
    /// The handler propagated an error with `?`.
    Error,
    /// The caller's certificate lacks a required role.
    Forbidden,
}

impl From<Code> for u32 {
    fn from(code: Code) -> Self {
        match code {
            Code::Application(number) => number,
            Code::NoHandler => RESERVED,
            Code::Busy => RESERVED + 1,
            Code::Panic => RESERVED + 2,
            Code::Timeout => RESERVED + 3,
            Code::Dropped => RESERVED + 4,
            Code::TooLarge => RESERVED + 5,
            Code::Error => RESERVED + 6,
            Code::Forbidden => RESERVED + 7,
        }
    }
}

impl From<u32> for Code {
    fn from(number: u32) -> Self {
        match number.checked_sub(RESERVED) {
            Some(0) => Self::NoHandler,
            Some(1) => Self::Busy,
            Some(2) => Self::Panic,
            Some(3) => Self::Timeout,
            Some(4) => Self::Dropped,
            Some(5) => Self::TooLarge,
            Some(6) => Self::Error,
            Some(7) => Self::Forbidden,
            _ => Self::Application(number),
        }
    }
}

impl PartialEq<u32> for Code {
    fn eq(&self, number: &u32) -> bool {
        u32::from(*self) == *number
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Application(number) => return write!(f, "code {number}"),
            Self::NoHandler => "no handler",
            Self::Busy => "too busy",
            Self::Panic => "handler panicked",
            Self::Timeout => "handler timed out",
            Self::Dropped => "dropped before it was finished",
            Self::TooLarge => "message too large",
            Self::Error => "handler error",
            Self::Forbidden => "forbidden",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_round_trips() {
        for number in (0..3).chain(RESERVED - 1..=u32::MAX) {
            assert_eq!(u32::from(Code::from(number)), number);
        }
    }
}
