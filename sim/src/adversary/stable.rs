//! The strategies that users may rely on. The others follow the protocol's internals, and may
//! change in any version.

/// A strategy whose name and parameters are covered by `docs/reference/compatibility.md`.
#[derive(Debug)]
pub struct StableStrategy {
    /// The heading under which `ifrit-sim list` shows it.
    pub purpose: &'static str,
    /// Its name in scenario files.
    pub name: &'static str,
    /// What the attacker does.
    pub description: &'static str,
}

/// The stable strategies, grouped by purpose.
pub const STABLE: &[StableStrategy] = &[
    StableStrategy {
        purpose: "accuse falsely",
        name: "false-accuser",
        description: "Accuses running members, to get them reported down.",
    },
    StableStrategy {
        purpose: "accuse falsely",
        name: "chain-accuser",
        description: "Accuses every member on every ring, whether or not it is their monitor.",
    },
    StableStrategy {
        purpose: "accuse falsely",
        name: "rebuttal-suppressor",
        description: "Accuses running members, and drops their rebuttals instead of forwarding them.",
    },
    StableStrategy {
        purpose: "accuse falsely",
        name: "eclipse",
        description: "Surrounds a victim with monitors that accuse it and drop all records about it.",
    },
    StableStrategy {
        purpose: "hide crashes",
        name: "mute-monitor",
        description: "Never accuses, not even a member that has crashed.",
    },
    StableStrategy {
        purpose: "hide crashes",
        name: "gossip-dropper",
        description: "Answers pings, but forwards no gossip.",
    },
    StableStrategy {
        purpose: "forge records",
        name: "equivocator",
        description: "Signs two conflicting notes, and sends each to half of its peers.",
    },
    StableStrategy {
        purpose: "forge records",
        name: "sybil",
        description: "Introduces identities that a different CA has certified.",
    },
    StableStrategy {
        purpose: "disrupt links",
        name: "flooder",
        description: "Floods its peers with valid but redundant records and requests.",
    },
    StableStrategy {
        purpose: "disrupt links",
        name: "bit-flipper",
        description: "Flips one bit in outgoing messages, as faulty hardware does.",
    },
];
