//! The scenarios that catch each planted bug.

use crate::names::Bug;

/// Candidate scenarios for each bug, tried in order until one fails. Paths start at `tests/scenarios`.
pub(crate) const SCENARIOS: &[(Bug, &[&str])] = &[
    (Bug::NonPredecessor, &["generated:2"]),
    (Bug::IgnoredMask, &["bugs/chain.toml"]),
    (Bug::SkipAccused, &["generated:10"]),
    (Bug::AccuserMatters, &["generated:3"]),
    (Bug::NoDisabling, &["bugs/slander.toml"]),
    (Bug::TwinsUnordered, &["generated:113", "general/twin-jam.toml"]),
    (Bug::NoBackoff, &["general/short-stalls.toml"]),
    (Bug::NoDuty, &["bugs/half.toml", "generated:8"]),
    (Bug::RefusalBlamed, &["generated:2"]),
    (Bug::SupplyAll, &["bugs/requests.toml"]),
    (Bug::EmptyLeaf, &["generated:1"]),
    (Bug::EpochRepeats, &["generated:15"]),
    (Bug::OneContact, &["generated:18"]),
    (Bug::ForgedList, &["general/revoked.toml"]),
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
        &["regressions/restored-member-gets-its-certificate-from-peers.toml"],
    ),
];
