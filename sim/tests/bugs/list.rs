//! The scenarios that catch each planted bug.

use ifrit_core::planted::Bug;

/// The first scenario that fails catches the bug.
pub(crate) const SCENARIOS: &[(Bug, &[&str])] = &[
    (Bug::NonPredecessor, &["generated:2"]),
    (Bug::IgnoredMask, &["chain.toml"]),
    (Bug::SkipAccused, &["generated:10"]),
    (Bug::AccuserMatters, &["generated:2"]),
    (Bug::NoDisabling, &["slander.toml"]),
    (Bug::TimerSurvives, &["generated:1"]),
    (Bug::AgesStand, &["../../scenarios/two-faced.toml"]),
    (Bug::DatesDecide, &["../../scenarios/fresh-face.toml"]),
    (Bug::TwinsUnordered, &["../../scenarios/twin-jam.toml"]),
    (Bug::AgesAtOnce, &["../../scenarios/pause-after-answer.toml"]),
    (Bug::SmallClusterDisables, &["../../scenarios/ring-stripper.toml"]),
    (Bug::NoBackoff, &["../../scenarios/short-stalls.toml"]),
    (Bug::DownReportsIgnored, &["../../scenarios/many-dead.toml"]),
    (Bug::OwnDelta, &["generated:21"]),
    (Bug::FloodSetsBack, &["flood.toml"]),
    (Bug::NoDuty, &["half.toml", "generated:8"]),
    (Bug::RefusalBlamed, &["generated:1"]),
    (Bug::SupplyAll, &["requests.toml"]),
    (Bug::EmptyLeaf, &["generated:1"]),
    (Bug::EpochRepeats, &["generated:15"]),
    (Bug::SlowAnswer, &["chain.toml"]),
    (Bug::DegradedEasily, &["generated:1"]),
    (Bug::NeverDegraded, &["degraded.toml"]),
    (Bug::Restless, &["degraded.toml"]),
    (Bug::OneContact, &["generated:1"]),
    (Bug::ForgedList, &["../../scenarios/revoked.toml"]),
];
