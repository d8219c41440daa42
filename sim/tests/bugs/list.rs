//! The scenarios that catch each planted bug.

use ifrit_core::planted::Bug;

/// Candidate scenarios for each bug, tried in order until one fails.
pub(crate) const SCENARIOS: &[(Bug, &[&str])] = &[
    (Bug::NonPredecessor, &["generated:2"]),
    (Bug::IgnoredMask, &["chain.toml"]),
    (Bug::SkipAccused, &["generated:10"]),
    (Bug::AccuserMatters, &["generated:3"]),
    (Bug::NoDisabling, &["slander.toml"]),
    (Bug::TimerSurvives, &["generated:2"]),
    (Bug::AgesStand, &["../../scenarios/two-faced.toml"]),
    (Bug::DatesDecide, &["../../scenarios/fresh-face.toml"]),
    (Bug::TwinsUnordered, &["generated:113", "../../scenarios/twin-jam.toml"]),
    (Bug::AgesAtOnce, &["generated:33", "../../scenarios/pause-after-answer.toml"]),
    (Bug::SmallClusterDisables, &["generated:375", "../../scenarios/ring-stripper.toml"]),
    (Bug::NoBackoff, &["../../scenarios/short-stalls.toml"]),
    (Bug::DownReportsIgnored, &["generated:53", "../../scenarios/many-dead.toml"]),
    (Bug::OwnDelta, &["generated:21"]),
    (Bug::FloodSetsBack, &["flood.toml"]),
    (Bug::NoDuty, &["half.toml", "generated:8"]),
    (Bug::RefusalBlamed, &["generated:2"]),
    (Bug::SupplyAll, &["requests.toml"]),
    (Bug::EmptyLeaf, &["generated:1"]),
    (Bug::EpochRepeats, &["generated:15"]),
    (Bug::SlowAnswer, &["chain.toml"]),
    (Bug::DegradedEasily, &["generated:2"]),
    (Bug::NeverDegraded, &["../../scenarios/small-flapping.toml"]),
    (Bug::Restless, &["degraded.toml"]),
    (Bug::OneContact, &["generated:18"]),
    (Bug::ForgedList, &["../../scenarios/revoked.toml"]),
];
