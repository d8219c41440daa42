//! One-way application messages (R26).
//!
//! A message travels on [`Lane::App`] in frames of at most [`PAGE`] bytes. The recipient responds
//! to each message, in order, with a one-byte frame that accepts or refuses it. A sender keeps at
//! most [`MESSAGE_WINDOW`] bytes unanswered. This window provides end-to-end back-pressure, so the
//! recipient never has to stop reading the link, and membership traffic is never queued behind more
//! than one window of messages.

mod incoming;
mod outgoing;

pub(crate) use self::{incoming::IncomingMessages, outgoing::OutgoingMessages};
use crate::{
    api::{action::Misbehaviour, event::Lane},
    codes::{FRAME_MESSAGE, FRAME_MESSAGE_ACCEPTED, FRAME_MESSAGE_PART, FRAME_MESSAGE_REFUSED},
    id::MemberId,
    limits::{LANE_QUEUE_MAX, MESSAGE_MAX, MESSAGE_OVERHEAD, MESSAGE_WINDOW, PAGE},
    links::Outbox,
};
use alloc::vec::Vec;

/// Maximum cost of one sender's unanswered messages: the message that fills the window may
/// overshoot it.
const UNANSWERED_MAX: usize = MESSAGE_WINDOW + cost(MESSAGE_MAX);
const _: () = assert!(UNANSWERED_MAX + PAGE < LANE_QUEUE_MAX, "a full window must fit in a lane");

/// Returns the share of the window that a message of `len` bytes occupies.
const fn cost(len: usize) -> usize {
    len + MESSAGE_OVERHEAD
}

/// A frame on [`Lane::App`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageFrame<'a> {
    /// The next bytes of a message.
    Data { bytes: &'a [u8], is_last: bool },
    /// The response to the oldest unanswered message.
    Response { is_accepted: bool },
}

impl<'a> MessageFrame<'a> {
    /// Decodes a frame. Returns `Ok(None)` if its tag is from a later version.
    pub(crate) fn decode(frame: &'a [u8]) -> Result<Option<Self>, Misbehaviour> {
        Ok(Some(match frame {
            [FRAME_MESSAGE, bytes @ ..] => Self::Data { bytes, is_last: true },
            [FRAME_MESSAGE_PART, bytes @ ..] => Self::Data { bytes, is_last: false },
            [FRAME_MESSAGE_ACCEPTED] => Self::Response { is_accepted: true },
            [FRAME_MESSAGE_REFUSED] => Self::Response { is_accepted: false },
            [] | [FRAME_MESSAGE_ACCEPTED | FRAME_MESSAGE_REFUSED, ..] => {
                return Err(Misbehaviour::Malformed);
            }
            _ => return Ok(None),
        }))
    }

    pub(crate) fn send(self, to: MemberId, out: &mut Outbox) {
        out.send(to, Lane::App, self.encode());
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        let (tag, bytes) = match self {
            Self::Data { bytes, is_last: true } => (FRAME_MESSAGE, bytes),
            Self::Data { bytes, is_last: false } => (FRAME_MESSAGE_PART, bytes),
            Self::Response { is_accepted: true } => (FRAME_MESSAGE_ACCEPTED, &[][..]),
            Self::Response { is_accepted: false } => (FRAME_MESSAGE_REFUSED, &[][..]),
        };
        [&[tag], bytes].concat()
    }
}
