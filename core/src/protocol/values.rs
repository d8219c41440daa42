//! Routes value frames to [`values`](crate::values).
//!
//! A member exchanges values only after joining, because it has no neighbours until then.

use super::Protocol;
use crate::{
    MemberId, Mono, Now,
    records::values::Change,
    values::{Update, Values, ValuesContext},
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

    /// Handles a requested set, or a change that its owner has pushed on top of the set
    /// `pushed_on`.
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

        let Self { me, values, membership: members, monitor, out, rng, trust, .. } = self;
        let mut context =
            ValuesContext { me: *me, members, neighbours: monitor.neighbours(), out, rng, now };

        match values.on_change(from, change, pushed_on, trust, &mut context) {
            Ok(Some(update)) => self.announce_values(&update, Some(from)),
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

        self.values.poll_missing(&self.liveness, &self.membership, &mut self.out, now.mono);
    }

    /// Announces a set to the peers that gossip selects for it.
    fn announce_values(&mut self, update: &Update, from: Option<MemberId>) {
        let to = self.push().targets(update.hash(), from);
        self.values.announce_update(update, to, &self.membership, &mut self.out);
    }

    /// Signs the local changes if they are due, and pushes or announces them (R30).
    fn publish_values(&mut self, now: Mono) {
        let epoch = self.local.note().epoch();
        let Self { me, values, membership: members, monitor, out, rng, trust, local, .. } = self;
        let mut context =
            ValuesContext { me: *me, members, neighbours: monitor.neighbours(), out, rng, now };

        let Some(signed) = values.publish(epoch, trust.cluster(), local.signer(), &context) else {
            return;
        };
        self.counters.signed += 1;

        if let Some(update) = values.push(&signed, &mut context) {
            self.announce_values(&update, None);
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
