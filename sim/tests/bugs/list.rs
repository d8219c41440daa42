//! The scenarios that catch each planted bug.

use crate::names::Bug;

/// Candidate scenarios for each bug, tried in order until one fails.
pub(crate) const SCENARIOS: &[(Bug, &[&str])] = &[
    (Bug::NonPredecessor, &["generated:2"]),
    (Bug::IgnoredMask, &["chain.toml"]),
    (Bug::SkipAccused, &["generated:10"]),
    (Bug::AccuserMatters, &["generated:3"]),
    (Bug::NoDisabling, &["slander.toml"]),
    (Bug::TwinsUnordered, &["generated:113", "../../scenarios/twin-jam.toml"]),
    (Bug::NoBackoff, &["../../scenarios/short-stalls.toml"]),
    (Bug::NoDuty, &["half.toml", "generated:8"]),
    (Bug::RefusalBlamed, &["generated:2"]),
    (Bug::SupplyAll, &["requests.toml"]),
    (Bug::EmptyLeaf, &["generated:1"]),
    (Bug::EpochRepeats, &["generated:15"]),
    (Bug::OneContact, &["generated:18"]),
    (Bug::ForgedList, &["../../scenarios/revoked.toml"]),
    (
        Bug::NoBackupRelay,
        &[
            "generated:relays:0",
            "generated:relays:1",
            "generated:relays:2",
            "generated:relays:3",
            "generated:relays:4",
            "generated:relays:5",
        ],
    ),
    (
        Bug::PeerCertificateUnsaved,
        &["../../../tests/regressions/restored-member-gets-its-certificate-from-peers.toml"],
    ),
];
