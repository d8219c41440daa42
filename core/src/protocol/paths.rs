//! Measures how late each peer responds, and reports congestion (R25).

use super::Protocol;
use crate::{
    MemberId, Mono,
    liveness::{packet::Answer, probe_path},
};
use core::time::Duration;

impl Protocol {
    /// Measures an answer, even if the check or train that has sent its probe is over. Returns
    /// `true` if its path has changed. Only such an answer is worth a signature verification.
    pub(super) fn measure_answer(
        &mut self,
        answer: &Answer<'_>,
        is_verified: bool,
        now: Mono,
    ) -> bool {
        let Some(ix) = self.membership.ix_by_prefix(&answer.member) else { return false };
        let member = self.membership.id(ix);
        let Some(probe) = self.unanswered.take(&member, &answer.nonce) else {
            return false;
        };

        let response = self.unanswered.response(&member, probe.sent);
        let is_change =
            self.membership.paths().is_changed_by(&member, response, self.membership.params(), now);
        if is_change && !is_verified {
            let key = self.membership.peer(ix).certificate.key();
            let signed = answer.signed(&member, probe.challenge.generation, self.trust.cluster());
            if !signed.is_some_and(|signed| self.trust.verify(&key, &signed)) {
                return false;
            }
        }
        self.measure_response(member, now.since(probe.sent), now)
    }

    /// Measures an authentic response. Returns `true` if its path has changed.
    pub(super) fn measure_response(
        &mut self,
        peer: MemberId,
        round_trip: Duration,
        now: Mono,
    ) -> bool {
        let response = self.unanswered.response(&peer, now - round_trip);
        self.unanswered.on_response(&peer, response.sent);

        let is_change =
            self.membership.paths().is_changed_by(&peer, response, self.membership.params(), now);
        if is_change && self.membership.on_response(peer, response, now) {
            self.with_probes(|_, _, ctx| probe_path(&peer, ctx));
        }
        is_change
    }

    pub(super) fn sweep_paths(&mut self, now: Mono) {
        self.unanswered.sweep(now);
        self.membership.sweep_paths(now);
        self.host.report_congestion(self.membership.paths().congestion(), &mut self.out);
    }
}
