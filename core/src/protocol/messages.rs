//! Sends and delivers application messages (R34).

use super::{Protocol, view::State};
use crate::{
    MemberId, Mono,
    api::{
        action::{DisconnectReason, Notification, SendError},
        input::{Inbox, Refused},
        link_error::LinkError,
    },
    limits::MESSAGE_MAX,
};

impl Protocol {
    pub(super) fn admit_send(&self, to: &MemberId, len: usize) -> Result<(), Refused> {
        if self.local.is_leaving() {
            return Err(Refused::Left);
        }
        if len > MESSAGE_MAX {
            return Err(Refused::TooLarge { limit: MESSAGE_MAX });
        }

        // A message to a member that is gone fails at once, so it needs no capacity.
        let has_capacity = self.messages.has_capacity(to, self.is_link_stale(to), &self.out);
        if self.is_gone(to) || has_capacity { Ok(()) } else { Err(Refused::Backpressure) }
    }

    /// Closes a link once the messages in both directions have been answered.
    pub(super) fn drain_link(&mut self, peer: MemberId) {
        if self.links.contains(&peer) {
            self.messages.outgoing().drain(peer, false);
            self.poll_drain(peer);
        }
    }

    fn poll_drain(&mut self, peer: MemberId) {
        if self.messages.outgoing().poll_drain(peer, &mut self.out) {
            self.disconnect(peer, DisconnectReason::Drained);
        }
    }

    /// Returns `true` if the member is unknown, is down, has left or was revoked.
    fn is_gone(&self, member: &MemberId) -> bool {
        self.view().state_of(member).is_none_or(State::is_gone)
    }

    /// Sends a message. Returns `true` if it must wait for a link, or for the keep-alive of a stale
    /// link.
    pub(super) fn on_send(&mut self, to: MemberId, token: u64, bytes: &[u8], now: Mono) -> bool {
        if self.is_gone(&to) {
            let result = Err(SendError::Unreachable(LinkError::NotLive));
            self.out.notify(Notification::Sent { to, token, result });
        } else if to == self.me {
            match self.messages.send_to_self(token, bytes) {
                Ok(()) => self.deliver(to),
                Err(kind) => self.on_misbehaviour(to, kind, now),
            }
        } else if self.messages.can_transmit(&to, self.is_link_stale(&to), &self.out) {
            self.messages.outgoing().transmit(to, token, bytes, &mut self.out);
        } else {
            self.messages.outgoing().enqueue(to, token, bytes);
            self.demand_link(to, now);
            return true;
        }
        false
    }

    /// Handles a frame on [`Lane::App`](crate::api::input::Lane::App).
    pub(super) fn on_message_frame(&mut self, from: MemberId, frame: &[u8], now: Mono) {
        self.links.charge_message(from, frame, now);
        if !self.on_heard(from, now) {
            return;
        }

        self.links.on_frame(&from, now);
        self.links.on_used(&from, now);
        self.counters.received.frame(frame);

        match self.messages.on_frame(from, frame, &mut self.out) {
            Ok(true) => self.deliver(from),
            Ok(false) => {}
            Err(kind) => self.on_misbehaviour(from, kind, now),
        }
        self.poll_drain(from);
    }

    pub(super) fn set_inbox(&mut self, inbox: Inbox) {
        for from in self.messages.set_inbox(inbox) {
            self.deliver(from);
        }
    }

    fn deliver(&mut self, from: MemberId) {
        let is_member = self.view().accepts_messages_from(&from);
        if !self.messages.deliver(from, is_member, &mut self.out) {
            self.disconnect(from, DisconnectReason::Crowded);
        }
    }
}
