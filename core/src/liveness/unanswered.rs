//! Remembers when each unanswered probe was sent, so that even a very late answer is measured (R25).
//! By then, the check or the train that has sent the probe may be over.

use super::packet::{Challenge, Nonce};
use crate::{
    MemberId, Mono,
    limits::{PATH_DELAY_MAX, TRAIN_ROUNDS},
    membership::paths::Response,
};
use alloc::{collections::BTreeMap, vec::Vec};
use core::time::Duration;

/// Number of probes that are remembered for one member. It covers a monitor's train and a liveness
/// check on two routes.
const PROBES_MAX: usize = 6 * TRAIN_ROUNDS;
/// Time for which a probe is remembered. It covers the deepest queue in both directions.
const AGE_MAX: Duration = PATH_DELAY_MAX.saturating_mul(2);

/// The probes that use no relay, oldest first.
#[derive(Debug, Default)]
pub(crate) struct Unanswered(BTreeMap<MemberId, Vec<Probe>>);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Probe {
    pub(crate) challenge: Challenge,
    pub(crate) sent: Mono,
    /// Whether its loss would count against the path. A link may be dead, and a probe that was under
    /// way when a response arrived has kept nobody waiting.
    pub(super) is_awaited: bool,
}

impl Unanswered {
    pub(super) fn on_sent(&mut self, to: MemberId, probe: Probe) {
        let probes = self.0.entry(to).or_default();
        if probes.len() < PROBES_MAX {
            probes.push(probe);
        }
    }

    /// Removes and returns the probe with this nonce, so that only its first answer counts (R10).
    pub(crate) fn take(&mut self, from: &MemberId, nonce: &Nonce) -> Option<Probe> {
        let probes = self.0.get_mut(from)?;
        let at = probes.iter().position(|probe| probe.challenge.nonce == *nonce)?;
        Some(probes.remove(at))
    }

    /// Describes the response to a packet that was `sent` at this time.
    pub(crate) fn response(&self, from: &MemberId, sent: Mono) -> Response {
        let probes = self.0.get(from).map_or(&[][..], Vec::as_slice);
        let lost = probes.iter().filter(|probe| probe.sent < sent && probe.is_awaited);
        let mut rounds = Vec::from_iter(lost.map(|probe| probe.sent));
        rounds.dedup();

        let awaited_since = rounds.first().copied().unwrap_or(sent);
        Response { sent, awaited_since, lost_rounds: rounds.len() as u32 }
    }

    /// Forgets the probes that the response to a packet from the time `sent` has overtaken.
    pub(crate) fn on_response(&mut self, from: &MemberId, sent: Mono) {
        let Some(probes) = self.0.get_mut(from) else { return };
        probes.retain(|probe| probe.sent > sent);
        probes.iter_mut().for_each(|probe| probe.is_awaited = false);
        if probes.is_empty() {
            self.0.remove(from);
        }
    }

    pub(crate) fn sweep(&mut self, now: Mono) {
        self.0.retain(|_, probes| {
            probes.retain(|probe| now.since(probe.sent) < AGE_MAX);
            !probes.is_empty()
        });
    }
}
