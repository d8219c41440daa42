//! Flap damping (R8): a member whose links keep failing declares itself degraded until they
//! recover.
//!
//! Only the member itself can declare that it is degraded, by setting a flag in its note. A
//! degraded member is not live in any view, is never accused, and makes no accusations. It is still
//! pinged and still takes part in gossip.
//!
//! The evidence is local: the member was [isolated](Isolation) for at least the rebuttal timeout +
//! Δ. A *strike* is an accusation that it must rebut during or immediately after such an isolation.
//! On the second strike, it declares itself degraded instead of rebutting. A single healed
//! partition therefore has no effect, a restart clears all strikes, and accusations alone never
//! cause a strike.
//!
//! Peers can only prevent degradation, not cause it. Pings and pongs carry the sender's percentage
//! of late responses, and loss that affects nearly all peers degrades no member. Otherwise, two
//! outages of a switch would leave no member live.
//!
//! A degraded member recovers after a probation period without isolation ([`RecoveryPolicy`]).

use crate::{
    api::config::RecoveryPolicy,
    detector::{Detector, Isolation},
    id::MemberId,
    id_map::IdMap,
    limits::{FLAP_MEMORY, ISOLATION_DELTAS, SHARED_LATE_PERCENT_MIN},
    params::Params,
    time::Mono,
};
use core::time::Duration;

/// Value reported by a member that has too few samples.
const UNKNOWN: u8 = 255;

/// Returns the percentage of late responses to report to `peer`, measured on the links to all other
/// members.
pub(crate) fn report(detector: &Detector, peer: &MemberId, params: &Params, now: Mono) -> u8 {
    if recent(detector.isolation(), params, now).is_some() || detector.is_nearly_isolated(peer) {
        return 100;
    }
    detector.late_percent(peer).unwrap_or(UNKNOWN)
}

/// Returns the isolation if it lasted long enough for this member to be marked down, and is ongoing
/// or has just ended.
fn recent(isolation: Option<Isolation>, params: &Params, now: Mono) -> Option<Isolation> {
    isolation.filter(|isolation| {
        is_long(isolation, params, now)
            && now.since(isolation.until.unwrap_or(now)) <= params.delta * ISOLATION_DELTAS
    })
}

/// Returns `true` if the isolation is long enough to count. Shorter isolations can result from a
/// single lost ping, or from peers that pause for up to the patience and then have to be pinged
/// again.
fn is_long(isolation: &Isolation, params: &Params, now: Mono) -> bool {
    isolation.until.unwrap_or(now).since(isolation.since) >= params.rebuttal_timeout + params.delta
}

/// Tracks whether the local member is degraded or about to be.
#[derive(Debug)]
pub(crate) struct Health {
    config: RecoveryPolicy,
    is_degraded: bool,
    strike: Option<Strike>,
    /// Time without isolation that is required before the member becomes live again.
    probation: Duration,
    /// End of the current probation period.
    recovers: Option<Mono>,
    recovered: Option<Mono>,
    /// Late percentage last reported by each peer, and the time of the report.
    reports: IdMap<(u8, Mono)>,
}

#[derive(Clone, Copy, Debug)]
struct Strike {
    at: Mono,
    /// Whether another strike occurred shortly before this one.
    is_repeat: bool,
    /// Whether peers had healthy links at this strike or the previous one. The previous strike
    /// counts because a fully isolated member receives no current reports.
    is_own_fault: bool,
}

impl Health {
    pub(crate) fn new(config: RecoveryPolicy) -> Self {
        let (probation, reports) = (config.first, IdMap::default());
        Self {
            config,
            is_degraded: false,
            strike: None,
            probation,
            recovers: None,
            recovered: None,
            reports,
        }
    }

    pub(crate) fn is_degraded(&self) -> bool {
        self.is_degraded
    }

    /// Returns `false` while the local member is degraded: its missed pings say nothing about its
    /// peers (R8).
    pub(crate) fn may_accuse(&self) -> bool {
        !self.is_degraded
    }

    /// Records a connected peer's report on the health of its links.
    pub(crate) fn on_report(&mut self, from: MemberId, percent: u8, now: Mono) {
        self.reports.insert(from, (if percent <= 100 { percent } else { 0 }, now));
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.reports.remove(peer);
    }

    /// Returns `true` if this member became degraded or recovered. Must be called before a rebuttal
    /// is signed.
    pub(crate) fn poll(
        &mut self,
        isolation: Option<Isolation>,
        must_rebut: impl FnOnce() -> bool,
        params: &Params,
        now: Mono,
    ) -> bool {
        planted!(NeverDegraded => return false);
        if self.is_degraded {
            return self.poll_recovery(isolation, params, now);
        }
        planted!(DegradedEasily => return must_rebut() && self.degrade(now));
        let Some(isolation) = recent(isolation, params, now) else { return false };
        // A single isolation causes further strikes only while pings are still being lost.
        let is_new = |last: Strike| {
            last.at < isolation.since
                || isolation.until.is_none() && isolation.last_loss > last.at + params.delta
        };
        if self.strike.is_none_or(is_new) && must_rebut() {
            let last = self.strike.filter(|last| now.since(last.at) <= FLAP_MEMORY);
            let is_own_fault = last.is_some_and(|last| last.is_own_fault);
            self.strike = Some(Strike { at: now, is_repeat: last.is_some(), is_own_fault });
        }
        let has_healthy_peers = self.has_healthy_peers(isolation.since);
        let Some(strike) = self.strike.as_mut().filter(|strike| strike.at >= isolation.since)
        else {
            return false;
        };
        strike.is_own_fault |= has_healthy_peers;
        strike.is_repeat && strike.is_own_fault && self.degrade(now)
    }

    /// Returns `true` if at least a quarter of the peers that have reported since `since` have
    /// healthy links.
    fn has_healthy_peers(&self, since: Mono) -> bool {
        let fresh = self.reports.values().filter(|(_, at)| *at >= since);
        let (all, healthy) = fresh.fold((0, 0), |(all, healthy), (percent, _)| {
            (all + 1, healthy + u32::from(*percent < SHARED_LATE_PERCENT_MIN))
        });
        healthy > 0 && healthy * 4 >= all
    }

    fn degrade(&mut self, now: Mono) -> bool {
        let is_relapse = self.recovered.is_some_and(|at| now.since(at) < self.config.longest);
        self.probation = if is_relapse {
            (self.probation * 2).min(self.config.longest)
        } else {
            self.config.first
        };
        self.is_degraded = true;
        self.recovers = None;
        true
    }

    fn poll_recovery(&mut self, isolation: Option<Isolation>, params: &Params, now: Mono) -> bool {
        if let Some(isolation) =
            isolation.filter(|isolation| self.recovers.is_none() || is_long(isolation, params, now))
        {
            self.recovers = isolation.until.map(|until| until + self.probation);
        }
        if isolation.is_some_and(|isolation| isolation.until.is_none()) {
            // It is too early to tell whether this isolation will be short.
            self.recovers = self.recovers.map(|at| at.max(now + params.ping_period));
        }
        if self.recovers.is_none_or(|at| at > now) {
            return false;
        }
        self.is_degraded = false;
        self.recovered = Some(now);
        self.strike = Some(Strike { at: now, is_repeat: false, is_own_fault: false });
        planted!(Restless => return true);
        self.recovers = None;
        true
    }

    /// Returns the time at which [`Health::poll`] must be called next, absent other events.
    pub(crate) fn next(&self) -> Option<Mono> {
        self.recovers
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::membership::fixture::{RINGS, id, network};
    use alloc::vec::Vec;

    fn at(seconds: u64) -> Mono {
        Mono(0) + Duration::from_secs(seconds)
    }

    fn isolation(since: u64, until: Option<u64>, last_loss: u64) -> Option<Isolation> {
        Some(Isolation { since: at(since), until: until.map(at), last_loss: at(last_loss) })
    }

    /// Simulates an accusation at `now`, just after a peer reported `late`. Returns `true` if the
    /// state changes.
    fn accused(health: &mut Health, isolation: Option<Isolation>, late: u8, now: u64) -> bool {
        health.on_report(id(1), late, at(now));
        health.poll(isolation, || true, &Params::derive(&network(RINGS)), at(now))
    }

    fn fresh() -> Health {
        Health::new(RecoveryPolicy::default())
    }

    #[test]
    fn r8_member_degrades_only_on_second_isolation() {
        for (second, is_degraded) in [(50, true), (700, false)] {
            let mut health = fresh();
            assert!((30..40).all(|now| !accused(&mut health, isolation(10, Some(30), 29), 0, now)));
            let again = isolation(second, Some(second + 20), second + 19);
            assert_eq!(accused(&mut health, again, 0, second + 20), is_degraded, "{second} s");
        }
    }

    #[test]
    fn r8_single_isolation_degrades_only_while_pings_are_lost() {
        let mut health = fresh();
        assert!((13..30).all(|now| !accused(&mut health, isolation(10, None, 13), 0, now)));
        assert!(accused(&mut health, isolation(10, None, 29), 0, 30));
    }

    #[test]
    fn r8_accusations_short_isolation_or_shared_loss_do_not_degrade() {
        let (mut accused_only, mut short, mut shared) = (fresh(), fresh(), fresh());
        for now in (10..600).step_by(10) {
            assert!(!accused(&mut accused_only, None, 0, now));
            assert!(!accused(&mut short, isolation(now - 2, Some(now), now), 0, now));
            assert!(!accused(&mut shared, isolation(now - 5, Some(now), now), 100, now));
        }
    }

    #[test]
    fn r8_probation_doubles_up_to_max_then_resets() {
        let longest = Duration::from_secs(100);
        let mut health = Health::new(RecoveryPolicy { first: Duration::from_secs(30), longest });
        let (mut now, mut served) = (0, Vec::new());
        for pause in [0, 0, 0, 0, 101] {
            let since = now + pause + 1;
            let set = (since..since + 20)
                .find(|now| accused(&mut health, isolation(since, None, *now), 0, *now));
            let ended = set.expect("member should degrade") + 5;
            let over = isolation(since, Some(ended), ended);
            now = (ended..ended + 200)
                .find(|now| accused(&mut health, over, 0, *now))
                .expect("member should recover");
            served.push(now - ended);
            assert_eq!(health.next(), None, "a deadline in the past would wake the loop forever");
        }
        assert_eq!(served, [30, 60, 100, 100, 30]);
    }
}
