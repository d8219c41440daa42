//! Maintains the reasons for the `draining` flag that the core finds itself (R37, R38).

use super::Protocol;
use crate::{Mono, monitor::loss::Drained, rebuttal::DrainReason};

impl Protocol {
    pub(super) fn set_draining(&mut self, reason: DrainReason, applies: bool, now: Mono) {
        self.local.note_mut().set_draining(reason, applies, now);
    }

    /// Returns the time at which the local host's paths are next probed.
    pub(super) fn next_loss_probe(&self) -> Option<Mono> {
        let next = self
            .monitor
            .loss()
            .next()
            .filter(|_| self.drains_when_lossy && self.is_monitoring())?;
        Some(next.max(self.now.mono))
    }

    pub(super) fn poll_loss(&mut self, now: Mono) {
        if self.next_loss_probe().is_none_or(|at| at > now) {
            return;
        }

        if self.monitor.loss().next_round().is_some_and(|at| at <= now) {
            let drained = self.count_drained();
            self.monitor.end_loss_round(drained, &self.membership, &mut self.rng, now);
            self.set_draining(DrainReason::Lossy, self.monitor.loss().is_lossy(), now);
        }

        while let Some(member) = self.monitor.poll_loss_probe(now) {
            self.with_probes(|probes, _, ctx| probes.samples().send_one(member, ctx));
        }
    }

    /// Takes time linear in the number of members, but runs only while many pings are missed.
    fn count_drained(&self) -> Drained {
        let mut drained = Drained { total: 0, lower: 0, members: self.membership.non_skippable() };

        for (id, ix) in self.membership.iter() {
            if *id != self.me
                && self.membership.peer(ix).note.draining()
                && !self.membership.is_skippable(ix)
            {
                drained.total += 1;
                drained.lower += usize::from(*id < self.me);
            }
        }
        drained
    }
}
