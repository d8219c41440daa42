//! One-way application messages (R34).
//!
//! A message travels on [`Lane::App`] in frames of at most [`PAGE`] bytes. The recipient responds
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

use self::{incoming::IncomingMessages, outgoing::OutgoingMessages};
use crate::{
    Inbox, Lane, MemberId, Mono, Notification, Refused,
    api::{
        action::{Misbehaviour, SendError},
        link_error::LinkError,
    },
    codes::{
        FRAME_MESSAGE, FRAME_MESSAGE_ACCEPTED, FRAME_MESSAGE_CLOSE, FRAME_MESSAGE_PART,
        FRAME_MESSAGE_REFUSED,
    },
    limits::{LANE_QUEUE_MAX, MESSAGE_MAX, MESSAGE_OVERHEAD, MESSAGE_WINDOW, PAGE},
    links::{Links, Outbox},
    liveness::State,
    membership::Membership,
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

/// Returns `true` if messages are accepted from an authenticated peer that has this `state` in the
/// local view.
pub(crate) fn accepts_from(
    peer: &MemberId,
    state: Option<State>,
    members: &Membership,
    links: &Links,
    now: Mono,
) -> bool {
    match state {
        Some(State::Revoked | State::Expired) => false,
        // The note of a later generation may not have arrived yet.
        Some(State::Left) => {
            let left_generation = members.by_id(peer).map(|peer| peer.note.generation());
            links.contains(peer) && links.generation(peer) != left_generation
        }
        Some(State::Live | State::Accused | State::Down | State::Remembered) => true,
        None => links.is_certified(peer, now),
    }
}

/// What other components know about the recipient of a message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Recipient {
    pub(crate) id: MemberId,
    pub(crate) state: Option<State>,
    pub(crate) is_link_stale: bool,
}

impl Recipient {
    fn is_gone(&self) -> bool {
        self.state.is_none_or(State::is_gone)
    }
}

/// What must follow [`Messages::send`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SendStep {
    /// Nothing, because the message has been transmitted or has failed.
    Done,
    /// [`Messages::deliver`], because the message is for the local member.
    Deliver,
    /// A dial or a keep-alive, because the message waits for a working link.
    DemandLink,
}

/// The messages in both directions, on all links.
#[derive(Debug)]
pub(crate) struct Messages {
    me: MemberId,
    outgoing: OutgoingMessages,
    incoming: IncomingMessages,
    /// Number of frames of a later version that were ignored.
    unknown: u64,
}

impl Messages {
    pub(crate) fn new(me: MemberId) -> Self {
        Self { me, outgoing: Default::default(), incoming: Default::default(), unknown: 0 }
    }

    /// Returns the send queues.
    pub(crate) fn outgoing(&mut self) -> &mut OutgoingMessages {
        &mut self.outgoing
    }

    pub(crate) fn unknown(&self) -> u64 {
        self.unknown
    }

    /// Checks whether a message of `len` bytes can be accepted for sending.
    pub(crate) fn admit(&self, to: Recipient, len: usize, out: &Outbox) -> Result<(), Refused> {
        if len > MESSAGE_MAX {
            return Err(Refused::TooLarge {
                what: "the size in bytes of a message",
                limit: MESSAGE_MAX,
            });
        }

        // A message to a member that is gone fails at once, so it needs no capacity.
        let has_capacity = self.has_capacity(&to.id, out);
        if to.is_gone() || has_capacity { Ok(()) } else { Err(Refused::Backpressure) }
    }

    /// Transmits, queues or fails a message that has passed [`Messages::admit`].
    pub(crate) fn send(
        &mut self,
        to: Recipient,
        token: u64,
        bytes: &[u8],
        out: &mut Outbox,
    ) -> Result<SendStep, Misbehaviour> {
        if to.is_gone() {
            let result = Err(SendError::Unreachable(LinkError::NotLive));
            out.notify(Notification::Sent { to: to.id, token, result });
            Ok(SendStep::Done)
        } else if to.id == self.me {
            self.send_to_self(token, bytes)?;
            Ok(SendStep::Deliver)
        } else if self.can_transmit(&to.id, to.is_link_stale, out) {
            self.outgoing.transmit(to.id, token, bytes, out);
            Ok(SendStep::Done)
        } else {
            self.outgoing.enqueue(to.id, token, bytes);
            Ok(SendStep::DemandLink)
        }
    }

    fn has_capacity(&self, to: &MemberId, out: &Outbox) -> bool {
        // A response may arrive before `Input::Written`, and a full lane would drop frames.
        self.outgoing.has_capacity(to) && out.queued(to, Lane::App) < MESSAGE_WINDOW
    }

    /// Returns `true` if there is a link to `peer` that takes new messages.
    pub(crate) fn is_open(&self, peer: &MemberId, out: &Outbox) -> bool {
        out.is_connected(peer) && !self.outgoing.is_draining(peer)
    }

    /// Returns `true` if a message to `to` is sent at once, and `false` if it is queued.
    ///
    /// A stale link must first pass a keep-alive (R35).
    fn can_transmit(&self, to: &MemberId, is_stale: bool, out: &Outbox) -> bool {
        self.is_open(to, out) && !is_stale && !self.outgoing.has_queued(to)
    }

    /// Sends the queued messages over a link that has shown that it works.
    pub(crate) fn on_link_working(&mut self, peer: MemberId, out: &mut Outbox) {
        if self.outgoing.has_queued(&peer) && self.is_open(&peer, out) {
            self.outgoing.transmit_queued(peer, out);
        }
    }

    /// Returns `true` if messages are waiting for a working link to `peer`.
    pub(crate) fn has_queued(&self, peer: &MemberId) -> bool {
        self.outgoing.has_queued(peer)
    }

    /// Returns `true` if closing the link to `peer` would lose a message in either direction.
    pub(crate) fn has_pending(&self, peer: &MemberId) -> bool {
        self.outgoing.has_in_flight(peer) || self.incoming.has_buffered(peer)
    }

    /// Passes a message to the local member. [`Messages::deliver`] must follow.
    fn send_to_self(&mut self, token: u64, bytes: &[u8]) -> Result<(), Misbehaviour> {
        self.outgoing.await_response(self.me, token, bytes.len());
        self.incoming.push(self.me, bytes, true)
    }

    /// Handles a frame. Returns `true` if it carries data, in which case [`Messages::deliver`] must
    /// follow.
    pub(crate) fn on_frame(
        &mut self,
        from: MemberId,
        frame: &[u8],
        out: &mut Outbox,
    ) -> Result<bool, Misbehaviour> {
        let (sequence, frame) = MessageFrame::decode(frame)?;
        self.incoming.on_frame(from, sequence)?;

        match frame {
            Some(MessageFrame::Data { bytes, is_last }) => {
                self.incoming.push(from, bytes, is_last)?
            }
            Some(MessageFrame::Response { is_accepted }) => {
                self.outgoing.on_response(from, is_accepted, out)
            }
            Some(MessageFrame::Close) => self.outgoing.drain(from, true),
            None => self.unknown += 1,
        }
        Ok(matches!(frame, Some(MessageFrame::Data { .. })))
    }

    /// Returns the senders whose messages can be delivered now.
    pub(crate) fn set_inbox(&mut self, inbox: Inbox) -> Vec<MemberId> {
        self.incoming.set_inbox(inbox)
    }

    /// Delivers or refuses those complete messages of one sender that need not wait. Returns
    /// `false` if the sender is not reading its responses.
    pub(crate) fn deliver(&mut self, from: MemberId, is_member: bool, out: &mut Outbox) -> bool {
        let is_accepted = self.incoming.inbox() != Inbox::Closed && is_member;
        let defers = is_accepted && self.incoming.inbox() == Inbox::Manual;

        while let Some(bytes) = self.incoming.pop(&from, defers) {
            if !defers && !self.can_respond(&from, out) {
                return false;
            }

            if is_accepted {
                out.notify(Notification::Message { from, bytes: bytes.into() });
            }
            if !defers {
                self.send_response(from, is_accepted, out);
            }
        }
        true
    }

    /// Sends the application's response to a deferred message. Returns `false` if the sender is not
    /// reading its responses. [`Messages::deliver`] must follow.
    pub(crate) fn respond(&mut self, to: MemberId, is_accepted: bool, out: &mut Outbox) -> bool {
        let is_awaited = self.incoming.end_deferred(&to);
        let can_respond = self.can_respond(&to, out);
        if is_awaited && can_respond {
            self.send_response(to, is_accepted, out);
        }
        can_respond
    }

    /// Returns `false` if the lane would drop a response, which would shift all later ones.
    fn can_respond(&self, to: &MemberId, out: &Outbox) -> bool {
        out.queued(to, Lane::App) < LANE_QUEUE_MAX
    }

    fn send_response(&mut self, to: MemberId, is_accepted: bool, out: &mut Outbox) {
        if to == self.me {
            self.outgoing.on_response(to, is_accepted, out);
        } else {
            self.outgoing.send(to, MessageFrame::Response { is_accepted }, out);
        }
    }

    pub(crate) fn on_link_down(&mut self, peer: MemberId, out: &mut Outbox) {
        self.outgoing.on_link_down(peer, out);
        self.incoming.on_link_down(&peer);
    }

    /// Checks this component's invariants in debug builds. Call it at the end of a turn.
    ///
    /// The cached costs agree with the messages, no peer occupies more than one window in any
    /// buffer, and complete messages wait only for the application. Takes time linear in the number
    /// of links and of unanswered messages.
    pub(crate) fn assert_invariants(&self) {
        self.outgoing.assert_invariants();
        self.incoming.assert_invariants();
    }
}

/// A frame on [`Lane::App`].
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
    /// Decodes a frame and its sequence number. The frame is `None` if its tag is from a later
    /// version.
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn r34_paused_inbox_keeps_message_pending() {
        let me = MemberId([1; 32]);
        let mut messages = Messages::new(me);
        let mut out = Outbox::default();

        messages.set_inbox(Inbox::Paused);
        messages.send_to_self(7, b"hello").unwrap();
        assert!(messages.deliver(me, true, &mut out) && messages.has_pending(&me));

        assert_eq!(messages.set_inbox(Inbox::Open), [me]);
        assert!(messages.deliver(me, true, &mut out) && !messages.has_pending(&me));
    }
}
