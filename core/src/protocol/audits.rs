//! Starts checks without an accusation: audits (R15), and alarms between neighbours (R16).

use super::Protocol;
use crate::{
    MemberId, Mono,
    api::input::Lane,
    limits::{ALARM_MAX, RING_STEP_WORK},
    types::id::IdPrefix,
    wire::Frame,
};
use alloc::vec::Vec;

impl Protocol {
    /// Turns audits and alarms off, **which voids completeness**. This is a test hook for the
    /// simulator, because they would conceal faults in the rings. Call it before the first input.
    #[doc(hidden)]
    pub fn disable_audits(&mut self) {
        self.has_audits = false;
    }

    /// Returns `true` if this member has a view that audits can correct. Peers refuse an expired
    /// member, so it would miss those that only links or relays reach.
    pub(super) fn is_auditing(&self) -> bool {
        let is_accepted = !self.own.is_leaving() && !self.validity.is_expired();
        self.has_audits && self.has_view && is_accepted
    }

    pub(super) fn next_audit(&self) -> Option<Mono> {
        let has_live_peers = self.membership.len() > 1 + self.liveness.not_live().len();
        (self.is_auditing() && has_live_peers).then(|| self.liveness.next_audit())
    }

    pub(super) fn poll_audit(&mut self, now: Mono) {
        if self.next_audit().is_some_and(|at| at <= now) {
            self.with_liveness(|liveness, _, ctx| liveness.poll_audit(ctx));
        }
    }

    /// Handles an alarm. Only ring neighbours may raise one, so an attacker can provoke checks at
    /// few members.
    pub(super) fn on_alarm(&mut self, from: MemberId, named: &[IdPrefix], now: Mono) {
        if self.monitor.is_neighbour(&from) {
            self.work.charge(from, RING_STEP_WORK * named.len() as u64, self.links.len(), now);
            self.audit_members(named, now);
        }
    }

    /// Checks those of the `named` members that are listed.
    pub(super) fn audit_members(&mut self, named: &[IdPrefix], now: Mono) {
        if !self.is_auditing() {
            return;
        }

        // A new member would count as listed until it is reviewed.
        self.review_members();

        let cooldown =
            self.membership.params().alarm_cooldown(self.membership.len(), self.has_packets);
        let known = named.iter().filter_map(|id| self.membership.ix_by_prefix(id));
        for ix in known.filter(|ix| *ix != self.my_ix) {
            self.liveness.on_alarm(ix, cooldown, &self.membership, now);
        }
    }

    /// Sends the alarm that is due to all ring neighbours.
    pub(super) fn send_alarm(&mut self, now: Mono) {
        let Some(members) = self.liveness.poll_alarm(now) else { return };
        mark!(R16Alarm);

        let named: Vec<IdPrefix> = members.iter().map(MemberId::prefix).collect();
        for chunk in named.chunks(ALARM_MAX) {
            let frame = Frame::Alarm(chunk.to_vec()).encode();
            for neighbour in self.monitor.neighbours().iter() {
                self.out.send(*neighbour, Lane::Records, frame.clone());
            }
        }
    }
}
