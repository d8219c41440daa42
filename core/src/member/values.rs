//! Values: frames go to [`values`](crate::values), signatures are made and checked here.

use super::Member;
use crate::{
    api::{
        action::{Misbehaviour, Notification},
        event::SetValue,
    },
    id::MemberId,
    merkle::walk::{Ask, Tell},
    records::values::Change,
    time::{Mono, Now},
    values::{Surroundings, Values},
    wire::{Datagram, ShownSet},
};
use alloc::vec::Vec;

impl Member {
    /// Values, and what they see of the other parts.
    fn values(&mut self, now: Mono) -> (&mut Values, Surroundings<'_>) {
        let Self { me, values, membership: members, detector, out, rng, .. } = self;
        (values, Surroundings { me: *me, members, neighbours: detector.neighbours(), out, rng, now })
    }

    pub(super) fn set_values(&mut self, changes: Vec<SetValue>, now: Mono) {
        self.values.set(self.me, changes, now);
    }

    // A member takes part when it has joined: before, it has no neighbours.

    pub(super) fn on_values_shown(&mut self, from: MemberId, sets: &[ShownSet], wants: bool, now: Mono) {
        if self.watches() {
            let (values, mut around) = self.values(now);
            values.on_shown(from, sets, wants, &mut around);
        }
    }

    pub(super) fn on_values(&mut self, from: MemberId, change: &Change<'_>, now: Mono) {
        if let Err(kind) = self.values.on_set(from, change, self.trust.network()) {
            self.on_misbehaviour(from, kind, now);
        }
    }

    pub(super) fn on_values_ask(&mut self, from: MemberId, ask: &Ask, now: Mono) {
        let (values, mut around) = self.values(now);
        values.on_ask(from, ask, &mut around);
    }

    pub(super) fn on_values_tell(&mut self, from: MemberId, tell: &Tell, bytes: usize, now: Mono) {
        let (values, mut around) = self.values(now);
        values.on_tell(from, tell, bytes, &mut around);
    }

    /// The answer to a ping of this member.
    pub(super) fn on_values_digest(&mut self, from: MemberId, pong: &Datagram, now: Mono) {
        if self.watches() {
            let (values, mut around) = self.values(now);
            values.on_pong(from, pong.token, pong.values, &mut around);
        }
    }

    /// R22: after all else, and only while no record waits.
    pub(super) fn poll_values(&mut self, now: Now) {
        if !self.watches() {
            return;
        }
        while self.inboxes.is_empty() && !self.trust.is_spent() {
            let (values, mut around) = self.values(now.mono);
            match values.next_received(&mut around) {
                Some(Ok(received)) => self.on_value_set(received, now.mono),
                Some(Err((from, kind))) => self.on_misbehaviour(from, kind, now.mono),
                None => break,
            }
        }
        self.publish_values(now.mono);
        let (values, mut around) = self.values(now.mono);
        values.poll(&mut around);
    }

    fn on_value_set(&mut self, received: crate::values::Received, now: Mono) {
        let (from, id) = (received.from, received.set.head().owner());
        let Some(key) = self.membership.by_id(&id).map(|peer| peer.certificate.key()) else { return };
        if !self.trust.verify(&key, received.set.head().signed()) {
            let (values, mut around) = self.values(now);
            values.on_forged(received, &mut around);
            return self.on_misbehaviour(from, Misbehaviour::BadSignature, now);
        }
        let hash = *received.set.head().hash();
        let (values, around) = self.values(now);
        if values.take(received.set, &around) {
            let to = self.push().targets(&hash, Some(from));
            self.values.announce(&id, to, &mut self.out);
        }
    }

    fn publish_values(&mut self, now: Mono) {
        let epoch = self.own.epoch();
        let Self { me, values, membership: members, detector, out, rng, trust, signer, .. } = self;
        let around = Surroundings { me: *me, members, neighbours: detector.neighbours(), out, rng, now };
        if let Some(hash) = values.publish(epoch, trust.network(), &mut **signer, &around) {
            self.counters.signed += 1;
            let to = self.push().targets(&hash, None);
            self.values.announce(&self.me, to, &mut self.out);
        }
    }

    /// When values need a wake-up.
    pub(super) fn next_values(&mut self) -> Option<Mono> {
        if !self.watches() {
            return None;
        }
        let (values, around) = self.values(self.now.mono);
        values.next(&around)
    }

    /// R24: values go with their owner's note.
    pub(super) fn forget_values(&mut self, notifications: &[Notification]) {
        for notification in notifications {
            if let Notification::Expired { member } | Notification::Revoked { member } = notification {
                self.values.forget(member);
            }
        }
    }

    pub(super) fn report_values(&mut self) {
        for (member, number) in self.values.take_equivocations() {
            self.out.notify(Notification::ValuesEquivocation { member, number });
        }
        for member in self.values.take_changed() {
            self.out.notify(Notification::ValuesChanged { member });
        }
    }
}
