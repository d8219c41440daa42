//! Flap damping (R8): a member whose own links keep failing declares itself degraded, and stays out until they are good.
//!
//! Only the member itself can say that it is degraded, with a flag in its note. Then it is not live in any view, nobody
//! accuses it, and it accuses nobody. It is still pinged, and still takes part in gossip.
//!
//! The evidence is its own: it was [isolated](Isolation) for at least the answer time + Δ. A *strike* is an accusation that
//! it must answer during such an isolation or right after it. At the second strike it declares itself degraded instead of
//! rebutting. So one healed partition costs nothing, a restart forgets all strikes, and accusations alone cause none.
//!
//! Peers can only prevent it. Pings and pongs carry their share of late answers, and trouble that nearly all of them share
//! degrades nobody: otherwise two outages of a switch would leave no member live.
//!
//! A degraded member recovers after a probation without isolation ([`RecoveryPolicy`]).

use crate::{
    api::config::RecoveryPolicy,
    detector::{Detector, Isolation},
    id::MemberId,
    id_map::IdMap,
    limits::{FLAP_MEMORY, ISOLATION_DELTAS, STRAIN_SHARED_MIN},
    params::Params,
    time::Mono,
};
use core::time::Duration;

/// The report of a member that knows too little.
const UNKNOWN: u8 = 255;

/// What this member reports to `peer` about its links to the others: the percentage of late answers.
pub(crate) fn report(detector: &Detector, peer: &MemberId, params: &Params, now: Mono) -> u8 {
    if recent(detector.isolation(), params, now).is_some() || detector.is_struggling(peer) {
        return 100;
    }
    detector.late_percent(peer).unwrap_or(UNKNOWN)
}

/// The isolation, if it was long enough to put this member down, and lasts or has just ended.
fn recent(isolation: Option<Isolation>, params: &Params, now: Mono) -> Option<Isolation> {
    isolation.filter(|isolation| {
        is_long(isolation, params, now)
            && now.since(isolation.until.unwrap_or(now)) <= params.delta * ISOLATION_DELTAS
    })
}

/// Shorter isolations are also caused by a single lost ping, or by a pause of others that the patience forgives, followed by
/// the time to ping them again.
fn is_long(isolation: &Isolation, params: &Params, now: Mono) -> bool {
    isolation.until.unwrap_or(now).since(isolation.since) >= params.answer_time + params.delta
}

/// Whether this member is degraded, or about to be.
#[derive(Debug)]
pub(crate) struct Health {
    config: RecoveryPolicy,
    is_degraded: bool,
    /// The last strike.
    strike: Option<Strike>,
    /// How long it must not be isolated before it is live again.
    probation: Duration,
    /// When the running probation ends.
    recovers: Option<Mono>,
    recovered: Option<Mono>,
    /// What peers last reported of their own links, and when.
    reports: IdMap<(u8, Mono)>,
}

#[derive(Clone, Copy, Debug)]
struct Strike {
    at: Mono,
    /// Whether there was another one shortly before.
    is_repeat: bool,
    /// Whether peers had good links at this strike, or at the one before. A member that is deaf cannot learn that now.
    is_own_fault: bool,
}

impl Health {
    pub(crate) fn new(config: RecoveryPolicy) -> Self {
        let (probation, reports) = (config.first, IdMap::default());
        Self { config, is_degraded: false, strike: None, probation, recovers: None, recovered: None, reports }
    }

    /// R8: a degraded member accuses nobody, because the silence may be due to its own links.
    pub(crate) fn is_degraded(&self) -> bool {
        self.is_degraded
    }

    /// A linked peer reports about its own links.
    pub(crate) fn on_report(&mut self, from: MemberId, percent: u8, now: Mono) {
        self.reports.insert(from, (if percent <= 100 { percent } else { 0 }, now));
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.reports.remove(peer);
    }

    /// Returns whether this member became degraded, or recovered. Call it before a rebuttal is signed.
    pub(crate) fn poll(
        &mut self,
        isolation: Option<Isolation>,
        must_answer: impl FnOnce() -> bool,
        params: &Params,
        now: Mono,
    ) -> bool {
        planted!(NeverDegraded => return false);
        if self.is_degraded {
            return self.poll_recovery(isolation, params, now);
        }
        planted!(DegradedEasily => return must_answer() && self.degrade(now));
        let Some(isolation) = recent(isolation, params, now) else { return false };
        // One isolation gives further strikes only while pings are still being lost.
        let is_new = |last: Strike| {
            last.at < isolation.since
                || isolation.until.is_none() && isolation.last_loss > last.at + params.delta
        };
        if self.strike.is_none_or(is_new) && must_answer() {
            let last = self.strike.filter(|last| now.since(last.at) <= FLAP_MEMORY);
            let is_own_fault = last.is_some_and(|last| last.is_own_fault);
            self.strike = Some(Strike { at: now, is_repeat: last.is_some(), is_own_fault });
        }
        let has_healthy_peers = self.has_healthy_peers(isolation.since);
        let Some(strike) = self.strike.as_mut().filter(|strike| strike.at >= isolation.since) else {
            return false;
        };
        strike.is_own_fault |= has_healthy_peers;
        strike.is_repeat && strike.is_own_fault && self.degrade(now)
    }

    /// Whether at least a quarter of the peers that have reported since this time have good links.
    fn has_healthy_peers(&self, since: Mono) -> bool {
        let fresh = self.reports.values().filter(|(_, at)| *at >= since);
        let (all, healthy) = fresh.fold((0, 0), |(all, healthy), (percent, _)| {
            (all + 1, healthy + u32::from(*percent < STRAIN_SHARED_MIN))
        });
        healthy > 0 && healthy * 4 >= all
    }

    fn degrade(&mut self, now: Mono) -> bool {
        let is_relapse = self.recovered.is_some_and(|at| now.since(at) < self.config.longest);
        self.probation =
            if is_relapse { (self.probation * 2).min(self.config.longest) } else { self.config.first };
        (self.is_degraded, self.recovers) = (true, None);
        true
    }

    fn poll_recovery(&mut self, isolation: Option<Isolation>, params: &Params, now: Mono) -> bool {
        if let Some(isolation) =
            isolation.filter(|isolation| self.recovers.is_none() || is_long(isolation, params, now))
        {
            self.recovers = isolation.until.map(|until| until + self.probation);
        }
        if isolation.is_some_and(|isolation| isolation.until.is_none()) {
            // It is too early to say whether this isolation is a short one.
            self.recovers = self.recovers.map(|at| at.max(now + params.ping_period));
        }
        if self.recovers.is_none_or(|at| at > now) {
            return false;
        }
        (self.is_degraded, self.recovered) = (false, Some(now));
        self.strike = Some(Strike { at: now, is_repeat: false, is_own_fault: false });
        self.recovers = planted!(Restless => self.recovers, else None);
        true
    }

    /// When [`Health::poll`] must be called, if nothing else happens before.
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

    /// The member is accused at `now`, and a peer has just reported `late`. Returns whether its state changes.
    fn accused(health: &mut Health, isolation: Option<Isolation>, late: u8, now: u64) -> bool {
        health.on_report(id(1), late, at(now));
        health.poll(isolation, || true, &Params::derive(&network(RINGS)), at(now))
    }

    fn fresh() -> Health {
        Health::new(RecoveryPolicy::default())
    }

    #[test]
    fn r8_second_return_from_isolation_degrades_and_the_first_does_not() {
        for (second, is_degraded) in [(50, true), (700, false)] {
            let mut health = fresh();
            assert!((30..40).all(|now| !accused(&mut health, isolation(10, Some(30), 29), 0, now)));
            let again = isolation(second, Some(second + 20), second + 19);
            assert_eq!(accused(&mut health, again, 0, second + 20), is_degraded, "{second} s");
        }
    }

    #[test]
    fn r8_one_isolation_degrades_only_while_pings_are_lost() {
        let mut health = fresh();
        assert!((13..30).all(|now| !accused(&mut health, isolation(10, None, 13), 0, now)));
        assert!(accused(&mut health, isolation(10, None, 29), 0, 30));
    }

    #[test]
    fn r8_accusations_short_isolations_and_shared_trouble_degrade_nobody() {
        let (mut accused_only, mut short, mut shared) = (fresh(), fresh(), fresh());
        for now in (10..600).step_by(10) {
            assert!(!accused(&mut accused_only, None, 0, now));
            assert!(!accused(&mut short, isolation(now - 2, Some(now), now), 0, now));
            assert!(!accused(&mut shared, isolation(now - 5, Some(now), now), 100, now));
        }
    }

    #[test]
    fn r8_probation_doubles_up_to_the_longest_and_starts_over_after_it() {
        let longest = Duration::from_secs(100);
        let mut health = Health::new(RecoveryPolicy { first: Duration::from_secs(30), longest });
        let (mut now, mut served) = (0, Vec::new());
        for pause in [0, 0, 0, 0, 101] {
            let since = now + pause + 1;
            let set =
                (since..since + 20).find(|now| accused(&mut health, isolation(since, None, *now), 0, *now));
            let ended = set.expect("degraded") + 5;
            let over = isolation(since, Some(ended), ended);
            now = (ended..ended + 200).find(|now| accused(&mut health, over, 0, *now)).expect("recovered");
            served.push(now - ended);
            assert_eq!(health.next(), None, "a deadline in the past would wake the loop forever");
        }
        assert_eq!(served, [30, 60, 100, 100, 30]);
    }
}
