//! The generated scenarios that CI runs cover every feature.

use ifrit_core::{
    ClusterId,
    params::{ClusterParams, Preset},
};
use ifrit_sim::{
    scenario::{Scenario, ScenarioAction, Selector},
    world::Stack,
};

/// A feature name, and a predicate that tests a scenario for the feature.
type Feature = (&'static str, fn(&Scenario) -> bool);

/// All features.
const FEATURES: &[Feature] = &[
    ("3 to 5 members", |scenario| scenario.members <= 5),
    ("6 to 12 members", |scenario| (6..=12).contains(&scenario.members)),
    ("13 to 30 members", |scenario| (13..=30).contains(&scenario.members)),
    ("over 30 members", |scenario| scenario.members > 30),
    ("one Byzantine member", |scenario| attackers(scenario) == 1),
    ("several Byzantine members", |scenario| attackers(scenario) > 1),
    ("two regions", |scenario| {
        has(scenario, |action| matches!(action, ScenarioAction::Latency { members: Some(_), .. }))
    }),
    ("preset wan", |scenario| scenario.preset == Preset::Wan),
    ("CPU limit", |scenario| scenario.cpu.is_some()),
    ("pause just within the patience", has_long_pause),
    ("partition", |scenario| {
        has(scenario, |action| matches!(action, ScenarioAction::Partition { .. }))
    }),
    ("more dead than live", has_more_dead),
    ("wills", |scenario| has(scenario, |action| matches!(action, ScenarioAction::Kill(_)))),
    ("revocation", |scenario| {
        has(scenario, |action| matches!(action, ScenarioAction::Revoke { .. }))
    }),
    ("root rotation", |scenario| {
        has(scenario, |action| matches!(action, ScenarioAction::Rotate(_)))
    }),
    ("at most 3 rings", |scenario| cluster(scenario).rings <= 3),
    ("35 rings", |scenario| cluster(scenario).rings == 35),
    ("clock skew", |scenario| {
        has(scenario, |action| matches!(action, ScenarioAction::Skew { .. }))
    }),
    ("short lease and certificates", |scenario| scenario.cluster_params.lease.is_some()),
    ("twins", |scenario| has(scenario, |action| matches!(action, ScenarioAction::Twin(_)))),
    ("recovery", |scenario| scenario.greet_on_up),
    ("cuts", |scenario| has(scenario, |action| matches!(action, ScenarioAction::Cut { .. }))),
    ("QUIC and TLS", |scenario| scenario.stack == Stack::Node),
];

fn has(scenario: &Scenario, predicate: impl Fn(&ScenarioAction) -> bool) -> bool {
    scenario.at.iter().any(|at| predicate(&at.action))
}

fn count(selector: &Selector, scenario: &Scenario) -> usize {
    match selector {
        Selector::Count(count) => *count,
        Selector::Fraction(share) => (share * scenario.members as f64).ceil() as usize,
        Selector::Ids(ids) => ids.len(),
    }
}

fn attackers(scenario: &Scenario) -> usize {
    scenario.adversary.iter().map(|adversary| count(&adversary.members, scenario)).sum()
}

fn has_long_pause(scenario: &Scenario) -> bool {
    let patience = cluster(scenario).patience();
    has(
        scenario,
        |action| matches!(action, ScenarioAction::Pause { span, .. } if (patience * 9 / 10..=patience).contains(span)),
    )
}

fn has_more_dead(scenario: &Scenario) -> bool {
    let (mut all, mut dead) = (scenario.members, 0);
    for at in &scenario.at {
        match &at.action {
            ScenarioAction::Join { count, .. } => all += count,
            ScenarioAction::Crash(selector) | ScenarioAction::Kill(selector) => {
                dead += count(selector, scenario)
            }
            _ => {}
        }
    }
    dead * 2 > all
}

fn cluster(scenario: &Scenario) -> ClusterParams {
    ClusterParams::new(ClusterId([0; 32]), &scenario.cluster_spec()).unwrap()
}

#[test]
fn ci_seeds_cover_every_feature_several_times() {
    let parse =
        |seed| Scenario::parse("generated", &ifrit_sim::scenario::generate(seed), None).unwrap();
    let scenarios: Vec<_> = (0..256).map(parse).collect();
    for (name, has) in FEATURES {
        let count = scenarios.iter().filter(|scenario| has(scenario)).count();
        assert!(count >= 5, "{name}: {count}");
    }
}
