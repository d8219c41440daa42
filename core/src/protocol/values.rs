//! Routes value frames to [`values`](crate::values), and signs and verifies value sets.
//!
//! A member exchanges values only after joining, because it has no neighbours until then.

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    api::action::{Misbehaviour, Notification},
    limits::VALUES_PUSH_MAX,
    records::values::Change,
    values::{Received, Values, ValuesContext},
    wire::{AdvertisedSet, Datagram},
};

impl Protocol {
    /// Returns the values component together with the context it needs from other components.
    pub(super) fn values(&mut self, now: Mono) -> (&mut Values, ValuesContext<'_>) {
        let Self { me, values, membership: members, monitor, out, rng, .. } = self;
        let context =
            ValuesContext { me: *me, members, neighbours: monitor.neighbours(), out, rng, now };
        (values, context)
    }

    /// Handles the set versions that a peer stores. If `wants` is set, it also requests newer ones.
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

    /// Handles a requested set, or a change that its owner has pushed on top of the set `pushed_on`.
    pub(super) fn on_values(
        &mut self,
        from: MemberId,
        change: &Change<'_>,
        pushed_on: Option<u64>,
        now: Mono,
    ) {
        if !self.is_monitoring() {
            return;
        }

        let network = *self.trust.network();
        let (values, mut context) = self.values(now);
        match values.on_change(from, change, pushed_on, &network, &mut context) {
            Ok(Some(received)) => self.on_value_set(from, received, pushed_on.is_some(), now),
            Ok(None) => {}
            Err(kind) => self.on_misbehaviour(from, kind, now),
        }
    }

    /// Handles the values digest in a solicited pong.
    pub(super) fn on_values_digest(&mut self, from: MemberId, pong: &Datagram, now: Mono) {
        if self.is_monitoring() {
            let (values, context) = self.values(now);
            values.on_pong(from, pong, &context);
        }
    }

    /// Publishes the local changes, and requests those of other members.
    pub(super) fn poll_values(&mut self, now: Now) {
        if !self.is_monitoring() {
            return;
        }

        self.publish_values(now.mono);
        let (values, mut context) = self.values(now.mono);
        values.poll(&mut context);

        // A member that is alone has no evidence of what others have published.
        if !self.values.is_complete() && self.view().live() > 1 {
            let may_grow = || self.liveness.has_unchecked(&self.membership);
            let timeout = self.membership.params().slow_detection();
            self.values.poll_complete(may_grow, timeout, now.mono);
        }

        while let Some(member) = self.values.poll_overdue(now.mono) {
            if !self.liveness.not_live().contains(&member) {
                self.out.notify(Notification::ValuesMissing { member });
            }
        }
    }

    /// Verifies and stores a received set, and announces it in turn (R30).
    fn on_value_set(&mut self, from: MemberId, received: Received, was_pushed: bool, now: Mono) {
        let owner = received.set.head().owner();
        let Some(key) = self.membership.by_id(&owner).map(|peer| peer.certificate.key()) else {
            return;
        };
        if !self.trust.verify(&key, received.set.head().signed()) {
            self.on_misbehaviour(from, Misbehaviour::BadSignature, now);
            return;
        }

        let hash = *received.set.head().hash();
        let (values, mut context) = self.values(now);
        let is_accepted = values.accept(received.set, &mut context);
        if !is_accepted || received.is_backlog {
            return;
        }

        let mut to = self.push().targets(&hash, Some(from));
        if was_pushed {
            // The owner has pushed this change to its own ring neighbours (R30).
            let covered = self.membership.ring_neighbours(&owner);
            to.retain(|peer| *peer != owner && !covered.contains(peer));
        }
        self.values.announce(&owner, to, &mut self.out);
    }

    /// Signs the local changes if they are due, and pushes or announces them (R30).
    fn publish_values(&mut self, now: Mono) {
        let epoch = self.local.note().epoch();
        let Self { me, values, membership: members, monitor, out, rng, trust, local, .. } = self;
        let context =
            ValuesContext { me: *me, members, neighbours: monitor.neighbours(), out, rng, now };

        let base = values.number(me);
        let Some((hash, size)) = values.publish(epoch, trust.network(), local.signer(), &context)
        else {
            return;
        };
        self.counters.signed += 1;

        // A recipient of a push does not announce the change to the owner's other ring neighbours.
        // The change is therefore pushed only if all of them have a link.
        if size <= VALUES_PUSH_MAX
            && self.monitor.neighbours().iter().all(|id| self.out.is_connected(id))
        {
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
}
