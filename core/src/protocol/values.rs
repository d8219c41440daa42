//! Routes value frames to [`values`](crate::values), and signs and verifies value sets.

use super::Protocol;
use crate::{
    api::{
        action::{Misbehaviour, Notification},
        event::SetValue,
    },
    id::MemberId,
    limits::VALUES_PUSH_MAX,
    merkle::walk::{WalkRequest, WalkResponse},
    records::values::Change,
    time::{Mono, Now},
    values::{Values, ValuesContext},
    wire::{AdvertisedSet, Datagram},
};
use alloc::vec::Vec;

impl Protocol {
    /// Returns the values component together with the context it needs from other components.
    fn values(&mut self, now: Mono) -> (&mut Values, ValuesContext<'_>) {
        let Self { me, values, membership: members, detector, out, rng, .. } = self;
        (
            values,
            ValuesContext { me: *me, members, neighbours: detector.neighbours(), out, rng, now },
        )
    }

    pub(super) fn set_values(&mut self, changes: Vec<SetValue>, now: Mono) {
        self.values.set(self.me, changes, now);
    }

    // A member exchanges values only after joining, because it has no neighbours until then.

    pub(super) fn on_values_advertised(
        &mut self,
        from: MemberId,
        sets: &[AdvertisedSet],
        wants: bool,
        now: Mono,
    ) {
        if self.is_monitoring() {
            let (values, mut context) = self.values(now);
            values.on_advertised(from, sets, wants, &mut context);
        }
    }

    pub(super) fn on_values(&mut self, from: MemberId, change: &Change<'_>, now: Mono) {
        if let Err(kind) = self.values.on_set(from, change, self.trust.network()) {
            self.on_misbehaviour(from, kind, now);
        }
    }

    pub(super) fn on_values_push(
        &mut self,
        from: MemberId,
        base: u64,
        change: &Change<'_>,
        now: Mono,
    ) {
        if !self.is_monitoring() {
            return;
        }
        let network = *self.trust.network();
        let (values, mut context) = self.values(now);
        if let Err(kind) = values.on_push(from, base, change, &network, &mut context) {
            self.on_misbehaviour(from, kind, now);
        }
    }

    pub(super) fn on_values_ask(&mut self, from: MemberId, ask: &WalkRequest, now: Mono) {
        let (values, mut context) = self.values(now);
        values.on_walk_request(from, ask, &mut context);
    }

    pub(super) fn on_values_tell(
        &mut self,
        from: MemberId,
        tell: &WalkResponse,
        bytes: usize,
        now: Mono,
    ) {
        let (values, mut context) = self.values(now);
        values.on_walk_response(from, tell, bytes, &mut context);
    }

    /// Handles the values digest in a solicited pong.
    pub(super) fn on_values_digest(&mut self, from: MemberId, pong: &Datagram, now: Mono) {
        if self.is_monitoring() {
            let (values, mut context) = self.values(now);
            values.on_pong(from, pong, &mut context);
        }
    }

    /// Processes values at the lowest priority, and only while no records are queued (R22).
    pub(super) fn poll_values(&mut self, now: Now) {
        if !self.is_monitoring() {
            return;
        }
        while self.inboxes.is_empty() && !self.trust.is_exhausted() {
            let (values, mut context) = self.values(now.mono);
            match values.next_received(&mut context) {
                Some(Ok(received)) => self.on_value_set(received, now.mono),
                Some(Err((from, kind))) => self.on_misbehaviour(from, kind, now.mono),
                None => break,
            }
        }
        self.publish_values(now.mono);
        let (values, mut context) = self.values(now.mono);
        values.poll(&mut context);
        if !self.values.is_complete() {
            let monitored = self
                .detector
                .monitored(self.membership.params().loss_ppm)
                .map(|monitored| monitored.id);
            self.values.poll_complete(monitored, &self.me, &self.membership, now.mono);
        }
    }

    fn on_value_set(&mut self, received: crate::values::Received, now: Mono) {
        let (from, id) = (received.from, received.set.head().owner());
        let Some(key) = self.membership.by_id(&id).map(|peer| peer.certificate.key()) else {
            return;
        };
        if !self.trust.verify(&key, received.set.head().signed()) {
            let (values, mut context) = self.values(now);
            values.on_forged(received, &mut context);
            return self.on_misbehaviour(from, Misbehaviour::BadSignature, now);
        }
        let hash = *received.set.head().hash();
        let (values, context) = self.values(now);
        let Some(size) = values.accept(received.set, &context) else { return };
        let mut to = self.push().targets(&hash, Some(from));
        if size <= VALUES_PUSH_MAX {
            // R22: the owner has pushed this change to its own ring neighbours.
            let covered = self.membership.ring_neighbours(&id);
            to.retain(|peer| *peer != id && !covered.contains(peer));
        }
        self.values.announce(&id, to, &mut self.out);
    }

    fn publish_values(&mut self, now: Mono) {
        let epoch = self.own.epoch();
        let Self { me, values, membership: members, detector, out, rng, trust, signer, .. } = self;
        let context =
            ValuesContext { me: *me, members, neighbours: detector.neighbours(), out, rng, now };
        let base = values.number(me);
        let Some((hash, size)) = values.publish(epoch, trust.network(), &mut **signer, &context)
        else {
            return;
        };
        self.counters.signed += 1;
        if size <= VALUES_PUSH_MAX {
            let (values, mut context) = self.values(now);
            values.push(base, &mut context);
        } else {
            let to = self.push().targets(&hash, None);
            self.values.announce(&self.me, to, &mut self.out);
        }
    }

    /// Returns the next deadline of the values component.
    pub(super) fn next_values(&mut self) -> Option<Mono> {
        if !self.is_monitoring() {
            return None;
        }
        let (values, context) = self.values(self.now.mono);
        values.next(&context)
    }

    /// Removes the values of members whose notes were removed, and hides the outdated values of
    /// members that have returned (R24).
    pub(super) fn invalidate_values(&mut self, notifications: &[Notification]) {
        for notification in notifications {
            if let Notification::Expired { member } | Notification::Revoked { member } =
                notification
            {
                self.values.remove(member);
            } else if let Notification::Up { member, .. } | Notification::Restarted { member } =
                notification
                && let Some(peer) = self.membership.by_id(member).filter(|_| *member != self.me)
            {
                self.values.on_returned(&peer.note);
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
