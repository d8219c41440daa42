//! Starts audits, both periodically (R15) and after alarms from ring neighbours (R16).

use super::Protocol;
use crate::{MemberId, Mono, limits::RING_STEP_WORK, types::id::IdPrefix};

impl Protocol {
    /// Turns audits and alarms off, **which voids the guarantee that every crash is detected**.
    /// This is a test hook for the simulator, in which audits would conceal faults in the rings.
    /// Call it before the first input.
    #[doc(hidden)]
    pub fn disable_audits(&mut self) {
        self.liveness.disable_audits();
    }

    pub(super) fn is_auditing(&self) -> bool {
        self.liveness.has_audits() && self.local.is_accepted()
    }

    pub(super) fn next_audit(&self) -> Option<Mono> {
        self.liveness.next_audit(&self.membership).filter(|_| self.is_auditing())
    }

    pub(super) fn poll_audit(&mut self, now: Mono) {
        if self.next_audit().is_some_and(|at| at <= now) {
            self.with_liveness(|liveness, _, ctx| liveness.poll_audit(ctx));
        }
    }

    /// Handles an alarm. Only ring neighbours may send alarms, so an attacker can provoke audits at
    /// only a few members.
    pub(super) fn on_alarm(&mut self, from: MemberId, named: &[IdPrefix], now: Mono) {
        if self.monitor.is_neighbour(&from) {
            debug!("{from} has sent an alarm about {} members", named.len());
            self.links.charge(from, RING_STEP_WORK * named.len() as u64, now);
            self.audit_members(named, now);
        }
    }

    /// Audits each of the `named` members that is live, subject to its cooldown (R16).
    pub(super) fn audit_members(&mut self, named: &[IdPrefix], now: Mono) {
        if !self.is_auditing() {
            return;
        }

        // A new member would count as live until it is reviewed.
        self.review_members();

        let cooldown =
            self.membership.params().alarm_cooldown(self.membership.len(), self.has_packets);
        let known = named.iter().filter_map(|id| self.membership.ix_by_prefix(id));
        for ix in known.filter(|ix| *ix != self.local.ix()) {
            self.liveness.on_alarm(ix, cooldown, &self.membership, now);
        }
    }
}
