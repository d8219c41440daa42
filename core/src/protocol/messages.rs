//! Sends and delivers application messages (R26).

use super::{Protocol, view::State};
use crate::{
    MemberId, Mono,
    api::{
        action::{DisconnectReason, Notification, SendError},
        input::{Inbox, Lane, Refused},
    },
    limits::{LANE_QUEUE_MAX, MESSAGE_MAX, MESSAGE_WINDOW},
    messages::MessageFrame,
};
use alloc::vec::Vec;

impl Protocol {
    pub(super) fn admit_send(&self, to: &MemberId, len: usize) -> Result<(), Refused> {
        if self.own.is_leaving() {
            return Err(Refused::Left);
        }
        if len > MESSAGE_MAX {
            return Err(Refused::TooLarge { limit: MESSAGE_MAX });
        }
        let is_connected = *to == self.me || self.is_open(to);
        // A response may arrive before `Input::Written`, and a full lane would drop frames.
        let has_capacity = self.outgoing.has_capacity(to, is_connected)
            && self.out.queued(to, Lane::App) < MESSAGE_WINDOW;
        if self.is_gone(to) || has_capacity { Ok(()) } else { Err(Refused::Backpressure) }
    }

    /// Returns `true` if there is a link to the member that takes new messages.
    fn is_open(&self, member: &MemberId) -> bool {
        self.out.is_connected(member) && !self.outgoing.is_draining(member)
    }

    /// Closes a link once the messages in both directions have been answered.
    pub(super) fn drain_link(&mut self, peer: MemberId) {
        if self.links.contains(&peer) {
            self.outgoing.drain(peer, false);
            self.poll_drain(peer);
        }
    }

    fn poll_drain(&mut self, peer: MemberId) {
        if self.outgoing.poll_drain(peer, &mut self.out) {
            self.disconnect(peer, DisconnectReason::Drained);
        }
    }

    /// Returns `true` if the member is unknown, is down, has left or was revoked.
    fn is_gone(&self, member: &MemberId) -> bool {
        self.view().state_of(member).is_none_or(State::is_gone)
    }

    /// Sends a message. Returns `true` if the recipient must be dialled first.
    pub(super) fn on_send(&mut self, to: MemberId, token: u64, bytes: &[u8], now: Mono) -> bool {
        if self.is_gone(&to) {
            self.out.notify(Notification::Sent { to, token, result: Err(SendError::Unreachable) });
        } else if to == self.me {
            self.outgoing.await_response(to, token, bytes.len());
            self.on_message_data(to, bytes, true, now);
        } else if self.is_open(&to) {
            self.outgoing.transmit(to, token, bytes, &mut self.out);
        } else {
            self.outgoing.enqueue(to, token, bytes, now);
            return true;
        }
        false
    }

    /// Handles a frame on [`Lane::App`].
    pub(super) fn on_message_frame(&mut self, from: MemberId, frame: &[u8], now: Mono) {
        self.message_work.charge(from, frame, self.links.len(), now);
        if !self.links.on_received(&from, now) {
            return; // the link was already closed locally
        }
        self.links.on_used(&from, now);
        self.counters.received.frame(frame);
        let frame = MessageFrame::decode(frame)
            .and_then(|(sequence, frame)| self.incoming.on_frame(from, sequence).map(|()| frame));
        match frame {
            Ok(Some(MessageFrame::Data { bytes, is_last })) => {
                self.on_message_data(from, bytes, is_last, now);
            }
            Ok(Some(MessageFrame::Response { is_accepted })) => {
                self.outgoing.on_response(from, is_accepted, &mut self.out);
            }
            Ok(Some(MessageFrame::Close)) => self.outgoing.drain(from, true),
            Ok(None) => self.counters.unknown += 1,
            Err(kind) => self.on_misbehaviour(from, kind, now),
        }
        self.poll_drain(from);
    }

    fn on_message_data(&mut self, from: MemberId, bytes: &[u8], is_last: bool, now: Mono) {
        match self.incoming.push(from, bytes, is_last) {
            Ok(()) => self.deliver(from),
            Err(kind) => self.on_misbehaviour(from, kind, now),
        }
    }

    pub(super) fn set_inbox(&mut self, inbox: Inbox) {
        for from in self.incoming.set_inbox(inbox) {
            self.deliver(from);
        }
    }

    /// Delivers or refuses the complete messages of one sender, unless the inbox is paused.
    fn deliver(&mut self, from: MemberId) {
        let is_accepted =
            self.incoming.inbox() == Inbox::Open && self.view().accepts_messages_from(&from);
        while let Some(bytes) = self.incoming.pop(&from) {
            if self.out.queued(&from, Lane::App) >= LANE_QUEUE_MAX {
                // The peer is not reading. Dropping a response would shift all later ones.
                return self.disconnect(from, DisconnectReason::Crowded);
            }
            if is_accepted {
                self.out.notify(Notification::Message { from, bytes: bytes.into() });
            }
            if from == self.me {
                self.outgoing.on_response(from, is_accepted, &mut self.out);
            } else {
                self.outgoing.send(from, MessageFrame::Response { is_accepted }, &mut self.out);
            }
        }
    }

    /// Dials the recipients of queued messages, and fails the messages that cannot be sent.
    pub(super) fn poll_messages(&mut self, now: Mono) {
        self.outgoing.postpone_dials(now);
        for (to, deadline) in self.outgoing.to_dial().collect::<Vec<_>>() {
            if deadline <= now || self.own.is_leaving() || self.is_gone(&to) {
                self.outgoing.fail_queued(to, &mut self.out);
            } else {
                self.dialer.dial(to, &self.membership, &mut self.out, now);
            }
        }
    }

    /// Fails the messages in flight to members that have gone down, whose links may take a minute
    /// to time out.
    pub(super) fn fail_messages(&mut self, notifications: &[Notification]) {
        for notification in notifications {
            if let Notification::Down { .. } | Notification::Died { .. } = notification
                && let Some(member) = notification.subject()
            {
                self.outgoing.fail_in_flight(member, &mut self.out);
            }
        }
    }

    /// Returns `true` if closing the link to `peer` would lose a message in either direction.
    pub(super) fn has_messages(&self, peer: &MemberId) -> bool {
        self.outgoing.has_in_flight(peer) || self.incoming.has_buffered(peer)
    }

    /// Returns the time of the next redial or dial timeout.
    pub(super) fn next_message_timer(&self) -> Option<Mono> {
        let timer = |(to, deadline): (MemberId, Mono)| {
            let redial = self.dialer.next(&to).filter(|at| *at > self.now.mono);
            redial.map_or(deadline, |at| at.min(deadline))
        };
        self.outgoing.to_dial().map(timer).min()
    }
}
