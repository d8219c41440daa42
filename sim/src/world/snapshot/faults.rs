//! The log of what a scenario has done to the cluster as a whole. It is the only place that knows
//! whether such a fault is over. [`ConditionHistory`](super::ConditionHistory) answers the same for
//! a pair of members.

use core::time::Duration;
use ifrit_core::Mono;
use strum::EnumCount;

/// Time within which the same fault counts as one that has lasted. The invariants look no closer.
const RESOLUTION: Duration = Duration::from_secs(1);

/// What an invariant may or may not tolerate. One entry of a scenario can cause several kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumCount, strum::EnumIter)]
pub enum FaultKind {
    /// All members start at once.
    Bootstrap,
    /// A process starts, stops or begins to pause.
    Lifecycle,
    /// A process is paused.
    Pause,
    /// Any other fault begins, or the operator acts.
    Change,
    /// A fault ends by itself.
    Repair,
    /// A cut, a partition, a wrong clock, bursts of loss, tampering, a DNS outage, an
    /// expired certificate, a limit on CPU time, or a link that is too narrow to settle.
    Outage,
    /// Some member is exempt from the checks, or partitioned.
    DisturbedMember,
    /// Some packets are lost.
    Loss,
    /// Packets are lost on all paths.
    NetworkLoss,
    /// More packets are lost than a cluster must settle with.
    HeavyLoss,
    /// Injected loss or latency, more than 5 % loss on all links, or a limit on inbound links.
    Impairment,
    /// Some round trips may exceed the max round-trip time.
    LongRoundTrips,
    /// No two members meet the conditions of accuracy.
    UnusableNetwork,
    /// Messages may take longer than the gossip time.
    SlowNetwork,
    /// The responses of several members are late enough to look like congestion (R25).
    LateResponses,
    /// Links are severed.
    Severed,
    /// A link is too narrow for accuracy, although the cluster must settle behind it.
    NarrowLink,
    /// A link is saturated, and a fault or a workload explains that.
    Saturation,
    /// The applications cause traffic.
    Workload,
    /// That traffic can keep the narrowest link half full.
    Overload,
    /// Some member is or was Byzantine.
    Attacker,
    /// A Byzantine member is running.
    RunningAttacker,
    /// An attack is in progress.
    Attack,
    /// An attacker crashes its own process.
    AttackerCrash,
    /// A certificate from the scenario is about to expire or has, or its root has been retired.
    Expiry,
    /// The real CA is stopped, cut off or waiting after a restore, or a disk is full.
    CaOutage,
    /// Ids, certificates, the root or the members' files change in a way that only the ledger
    /// follows.
    Identity,
}

/// One entry of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    /// The key or action of the scenario that is responsible.
    pub(crate) cause: &'static str,
    pub(crate) from: Mono,
    /// The end, or [`Mono::NEVER`] if it is not known yet.
    pub(crate) until: Mono,
}

/// The faults of a run so far. No query looks further back than the fault that ends last, so only
/// that one is kept of each kind.
#[derive(Clone, Debug, Default)]
pub(crate) struct FaultLog {
    ending_last: [Option<Fault>; FaultKind::COUNT],
    /// The faults that last until [`FaultLog::set`] ends them.
    open: [Option<Fault>; FaultKind::COUNT],
}

impl FaultLog {
    /// Adds a fault whose end is known.
    pub(crate) fn add(&mut self, kind: FaultKind, cause: &'static str, from: Mono, until: Mono) {
        match &mut self.ending_last[kind as usize] {
            Some(last) if last.until > until => {}
            Some(last) if last.cause == cause && from <= last.until + RESOLUTION => {
                last.until = until
            }
            last => *last = Some(Fault { cause, from, until }),
        }
    }

    /// Records that a kind of fault is now in progress because of `cause`, or that it is not.
    pub(crate) fn set(&mut self, kind: FaultKind, cause: Option<&'static str>, now: Mono) {
        if let Some(ended) = self.open[kind as usize].take_if(|open| Some(open.cause) != cause) {
            self.add(kind, ended.cause, ended.from, now);
        }
        if let Some(cause) = cause {
            self.open[kind as usize].get_or_insert(Fault { cause, from: now, until: Mono::NEVER });
        }
    }

    /// Returns the fault of these kinds that ends last.
    pub(crate) fn last(&self, kinds: &[FaultKind]) -> Option<Fault> {
        let of_kind =
            |kind: &FaultKind| [self.open[*kind as usize], self.ending_last[*kind as usize]];
        kinds.iter().flat_map(of_kind).flatten().max_by_key(|fault| fault.until)
    }

    /// Returns the end of the last fault of these kinds, which may lie in the future.
    pub(crate) fn end(&self, kinds: &[FaultKind]) -> Option<Mono> {
        self.last(kinds).map(|fault| fault.until)
    }

    /// Returns `true` if all faults of these kinds had been over for `grace` at the time `at`.
    pub(crate) fn is_over(&self, kinds: &[FaultKind], grace: Duration, at: Mono) -> bool {
        self.end(kinds).is_none_or(|end| end + grace <= at)
    }
}

#[cfg(test)]
mod tests {
    use super::{FaultKind::*, *};

    #[test]
    fn fault_is_over_once_the_last_of_its_kinds_has_ended() {
        let at = |seconds| Mono::ORIGIN + Duration::from_secs(seconds);
        let grace = Duration::from_secs(5);
        let mut log = FaultLog::default();
        assert!(log.is_over(&[Pause, Outage], grace, at(0)));

        log.add(Pause, "pause", at(1), at(20));
        log.add(Pause, "pause", at(2), at(3));
        log.set(Outage, Some("cut"), at(4));
        log.set(Outage, Some("cut"), at(6));
        assert!(!log.is_over(&[Outage], grace, at(1000)));

        log.set(Outage, None, at(10));
        assert_eq!(log.last(&[Outage]), Some(Fault { cause: "cut", from: at(4), until: at(10) }));
        assert!(log.is_over(&[Outage], grace, at(15)) && !log.is_over(&[Outage], grace, at(14)));
        assert!(!log.is_over(&[Pause, Outage], grace, at(24)));
    }
}
