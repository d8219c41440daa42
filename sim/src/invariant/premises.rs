//! What the invariants assume of a run, as data. The runner discards what an invariant finds while
//! its premises do not hold, and lists it as not checked if they never do.

use crate::world::snapshot::{
    FaultKind::{self, *},
    WorldSnapshot,
    faults::Fault,
};
use core::time::Duration;
use ifrit_core::Mono;

/// The assumption that some kinds of fault are over.
#[derive(Clone, Copy, Debug)]
pub struct Premise {
    pub(crate) without: &'static [FaultKind],
    pub(crate) grace: Grace,
    /// Whether such a fault leaves a gap in a check that should cover the whole run. Otherwise, the
    /// invariant is about the time after the fault.
    pub(crate) leaves_gap: bool,
}

/// The time for which the faults must have been over.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Grace {
    Fixed(Duration),
    /// The detection bound.
    Detection,
    /// Twice the time in which a change reaches all members.
    Convergence,
    /// The time within which the cluster must settle.
    Settling,
    /// The whole run, apart from its first instant.
    WholeRun,
}

impl Premise {
    pub(crate) const fn after(without: &'static [FaultKind], grace: Grace) -> Self {
        Self { without, grace, leaves_gap: false }
    }

    pub(crate) const fn unless(without: &'static [FaultKind], grace: Grace) -> Self {
        Self { without, grace, leaves_gap: true }
    }
}

/// Time after the last fault or command within which every acknowledged command must have taken
/// effect.
pub(crate) const IDENTITY_BOUND: Duration = Duration::from_secs(60);

/// Most of the protocol's invariants judge by ids, epochs and a root that the simulator knows.
pub(crate) const STABLE_IDENTITIES: Premise =
    Premise::unless(&[Identity], Grace::Fixed(IDENTITY_BOUND));

/// The premises of an invariant about pairs of members that can talk.
pub(super) const PAIRS_CAN_TALK: &[Premise] = &[STABLE_IDENTITIES, USABLE_NETWORK];
pub(super) const USABLE_NETWORK: Premise = Premise::unless(&[UnusableNetwork], NO_GRACE);
pub(super) const NO_GRACE: Grace = Grace::Fixed(Duration::ZERO);

/// The scenario's faults are long over.
pub(super) const LONG_CALM: Premise =
    Premise::after(&[Bootstrap, Lifecycle, Pause, Change, Repair], Grace::Convergence);

/// No record is late any more.
pub(super) const PROMPT_RECORDS: Premise =
    Premise::after(&[SlowNetwork, Severed, Saturation], Grace::Detection);

/// All correct members must have the same records.
pub(super) const CONVERGED: &[Premise] = &[
    LONG_CALM,
    PROMPT_RECORDS,
    Premise::after(&[DisturbedMember], Grace::Detection),
    Premise::after(&[RunningAttacker], NO_GRACE),
];

/// The run has neither faults nor packet loss.
pub(super) const FAULT_FREE: &[Premise] = &[Premise::after(
    &[Lifecycle, Pause, Change, Repair, DisturbedMember, NetworkLoss],
    Grace::WholeRun,
)];

/// The cluster must have settled.
pub(crate) const SETTLED: Premise = Premise::after(
    &[
        Bootstrap,
        Lifecycle,
        Pause,
        Change,
        Outage,
        HeavyLoss,
        LongRoundTrips,
        Attack,
        AttackerCrash,
        Overload,
        CaOutage,
    ],
    Grace::Settling,
);

/// The faults that excuse full queues. The members' own transfers are not among them.
pub(crate) const FILLS_QUEUES: &[FaultKind] = &[
    Bootstrap,
    Lifecycle,
    Pause,
    Change,
    Outage,
    HeavyLoss,
    LongRoundTrips,
    Attack,
    AttackerCrash,
    NarrowLink,
];

/// Nothing but the members themselves can have filled a queue.
pub(crate) const DRAINED: Premise = Premise::after(FILLS_QUEUES, Grace::Settling);

impl WorldSnapshot<'_> {
    /// Returns the fault that breaks `premise` at the time `at`, if any.
    pub(crate) fn breach(&self, premise: &Premise, at: Mono) -> Option<Fault> {
        let grace = match premise.grace {
            Grace::Fixed(grace) => grace,
            Grace::Detection => self.truth.grace,
            Grace::Convergence => self.bound() * 2,
            Grace::Settling => self.truth.settling_time,
            Grace::WholeRun => at.since(self.truth.origin),
        };
        self.truth.faults.last(premise.without).filter(|fault| at < fault.until + grace)
    }

    /// Returns `true` if all `premises` hold now.
    pub(crate) fn meets(&self, premises: &[Premise]) -> bool {
        premises.iter().all(|premise| self.breach(premise, self.now()).is_none())
    }

    /// Returns the time since which the run has had none of these faults, unless one is in progress.
    pub(crate) fn calm_since(&self, kinds: &[FaultKind]) -> Option<Mono> {
        Some(self.truth.faults.end(kinds).unwrap_or(self.truth.origin))
            .filter(|at| *at <= self.now())
    }
}
