//! Sends and delivers application messages (R34).

use super::Protocol;
use crate::{
    MemberId, Mono,
    api::{
        action::DisconnectReason,
        input::{Inbox, Refused},
    },
    messages::{Recipient, SendStep},
};

impl Protocol {
    pub(super) fn admit_send(&self, to: &MemberId, len: usize) -> Result<(), Refused> {
        if self.local.is_leaving() {
            return Err(Refused::Left);
        }
        self.messages.admit(self.recipient(*to), len, &self.out)
    }

    /// Closes a link once both sides have agreed to, and the messages in both directions have been
    /// answered.
    ///
    /// This has no timeout. A peer that is slow to agree may only be pausing, and a dead link fails
    /// its keep-alive.
    pub(super) fn drain_link(&mut self, peer: MemberId) {
        self.messages.outgoing().drain(peer, false);
        self.poll_drain(peer);
    }

    fn poll_drain(&mut self, peer: MemberId) {
        if self.messages.outgoing().poll_drain(peer, &mut self.out) {
            self.disconnect(peer, DisconnectReason::Drained);
        }
    }

    fn recipient(&self, id: MemberId) -> Recipient {
        Recipient { id, state: self.view().state_of(&id), is_link_stale: self.is_link_stale(&id) }
    }

    /// Sends a message. Returns `true` if it must wait for a link, or for the keep-alive of a stale
    /// link.
    pub(super) fn on_send(&mut self, to: MemberId, token: u64, bytes: &[u8], now: Mono) -> bool {
        let step = self.messages.send(self.recipient(to), token, bytes, &mut self.out);
        match step {
            Ok(SendStep::Done) => {}
            Ok(SendStep::Deliver) => self.deliver(to),
            Ok(SendStep::DemandLink) => self.demand_link(to, now),
            Err(kind) => self.on_misbehaviour(to, kind, now),
        }
        step == Ok(SendStep::DemandLink)
    }

    /// Handles a frame on [`Lane::App`](crate::api::input::Lane::App).
    pub(super) fn on_message_frame(&mut self, from: MemberId, frame: &[u8], now: Mono) {
        self.links.charge_message(from, frame, now);
        if !self.on_heard(from, now) {
            return;
        }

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

    pub(super) fn respond(&mut self, to: MemberId, is_accepted: bool) {
        if self.messages.respond(to, is_accepted, &mut self.out) {
            self.deliver(to);
        } else {
            self.disconnect(to, DisconnectReason::Crowded);
        }
    }

    fn deliver(&mut self, from: MemberId) {
        let is_member = self.view().accepts_messages_from(&from);
        if !self.messages.deliver(from, is_member, &mut self.out) {
            self.disconnect(from, DisconnectReason::Crowded);
        }
    }
}
