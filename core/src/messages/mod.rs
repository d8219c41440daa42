//! One-way application messages (R26).
//!
//! A message travels on [`Lane::App`](crate::Lane::App) in frames of at most [`PAGE`] bytes. The recipient responds
//! to each message, in order, with a frame that accepts or refuses it. A sender keeps at
//! most [`MESSAGE_WINDOW`] bytes unanswered. This window provides end-to-end back-pressure, so the
//! recipient never has to stop reading the link, and membership traffic is never queued behind more
//! than one window of messages.
//!
//! Responses are matched by position, so a lost frame would confirm the wrong message. Frames are
//! therefore numbered on each link, which exposes a transport that is not reliable.
//!
//! A link drains before it is closed in an orderly way: each side queues new messages for the next
//! link, and sends [`MessageFrame::Close`] once its earlier ones have been answered.

mod incoming;
mod outgoing;

pub(crate) use self::{incoming::IncomingMessages, outgoing::OutgoingMessages};
use crate::{
    api::action::Misbehaviour,
    codes::{
        FRAME_MESSAGE, FRAME_MESSAGE_ACCEPTED, FRAME_MESSAGE_CLOSE, FRAME_MESSAGE_PART,
        FRAME_MESSAGE_REFUSED,
    },
    limits::{LANE_QUEUE_MAX, MESSAGE_MAX, MESSAGE_OVERHEAD, MESSAGE_WINDOW, PAGE},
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

/// A frame on [`Lane::App`](crate::Lane::App).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageFrame<'a> {
    /// The next bytes of a message.
    Data { bytes: &'a [u8], is_last: bool },
    /// The response to the oldest unanswered message.
    Response { is_accepted: bool },
    /// The sender's messages have all been answered, and it sends no more on this link.
    Close,
}

impl<'a> MessageFrame<'a> {
    /// Decodes a frame and its sequence number. The frame is `None` if its tag is from a later version.
    pub(crate) fn decode(frame: &'a [u8]) -> Result<(u32, Option<Self>), Misbehaviour> {
        let (&[tag, sequence @ ..], bytes) =
            frame.split_first_chunk::<5>().ok_or(Misbehaviour::Malformed)?;
        let frame = match tag {
            FRAME_MESSAGE => Some(Self::Data { bytes, is_last: true }),
            FRAME_MESSAGE_PART => Some(Self::Data { bytes, is_last: false }),
            FRAME_MESSAGE_ACCEPTED => Some(Self::Response { is_accepted: true }),
            FRAME_MESSAGE_REFUSED => Some(Self::Response { is_accepted: false }),
            FRAME_MESSAGE_CLOSE => Some(Self::Close),
            _ => None,
        };
        Ok((u32::from_be_bytes(sequence), frame))
    }

    pub(crate) fn encode(self, sequence: u32) -> Vec<u8> {
        let (tag, bytes) = match self {
            Self::Data { bytes, is_last: true } => (FRAME_MESSAGE, bytes),
            Self::Data { bytes, is_last: false } => (FRAME_MESSAGE_PART, bytes),
            Self::Response { is_accepted: true } => (FRAME_MESSAGE_ACCEPTED, &[][..]),
            Self::Response { is_accepted: false } => (FRAME_MESSAGE_REFUSED, &[][..]),
            Self::Close => (FRAME_MESSAGE_CLOSE, &[][..]),
        };
        [&[tag], &sequence.to_be_bytes()[..], bytes].concat()
    }
}
