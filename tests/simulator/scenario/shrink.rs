//! Shrinking of failing scenarios.

use ifrit_sim::scenario::{Failures, Scenario, ScenarioAction, Selector, shrink};
use std::time::Duration;

const TEXT: &str = r#"
    format = 1
    name = "big"
    members = 40
    seeds = [1]
    until = "300s"
    [links]
    loss = 0.1
    [[adversary]]
    strategy = "false-accuser"
    members = { count = 4 }
    from = "10s"
    [[adversary]]
    strategy = "flooder"
    members = { count = 1 }
    from = "10s"
    [[at]]
    t = "60s"
    do = { crash = { count = 8 } }
    [[at]]
    t = "80s"
    do = { loss = { members = { fraction = 0.5 }, rate = 0.8, for = "100s" } }
    [[at]]
    t = "90s"
    do = { leave = { count = 1 } }
"#;

fn failures(names: &[&str]) -> Failures {
    names.iter().map(|name| (*name).to_owned()).collect()
}

/// A synthetic failure that requires a crash of two members, a false accuser, five members, and
/// 12 s of run time after the crash.
fn fails(scenario: &Scenario) -> Failures {
    let crash = scenario
        .at
        .iter()
        .find(|at| matches!(at.action, ScenarioAction::Crash(Selector::Count(2..))));
    let liar = scenario.adversary.iter().any(|entry| entry.strategy == "false-accuser");
    match crash {
        Some(crash)
            if liar
                && scenario.members >= 5
                && scenario.until >= crash.t + Duration::from_secs(12) =>
        {
            failures(&["some-invariant"])
        }
        _ => failures(&["another"]),
    }
}

#[test]
fn shrinking_removes_everything_irrelevant_to_failure() {
    let scenario = Scenario::parse("big.toml", TEXT, None).unwrap();
    let mut changes = 0;
    let shrunk = shrink(scenario, &failures(&["some-invariant"]), 1000, fails, |_, _| changes += 1);
    let small = &shrunk.scenario;
    assert!(shrunk.is_minimal && changes > 5, "{changes}");
    assert_eq!(
        (small.members, small.at.len(), small.adversary.len()),
        (5, 1, 1),
        "{}",
        small.to_toml()
    );
    assert_eq!(small.adversary[0].members, Selector::Count(1));
    assert!(matches!(small.at[0].action, ScenarioAction::Crash(Selector::Count(2))));
    assert_eq!((small.links.loss, small.cluster_params.rings), (0.0, None), "the cluster is kept");
    assert!(small.until < Duration::from_secs(16), "{:?}", small.until);
    assert_eq!(fails(small), failures(&["some-invariant"]));
    let again = Scenario::parse("small.toml", &small.to_toml(), None).unwrap();
    assert_eq!(again.to_toml(), small.to_toml());
}

#[test]
fn shrinking_stops_at_run_limit() {
    let scenario = Scenario::parse("big.toml", TEXT, None).unwrap();
    let mut runs = 0;
    let count = |scenario: &Scenario| {
        runs += 1;
        fails(scenario)
    };
    let shrunk = shrink(scenario, &failures(&["some-invariant"]), 7, count, |_, _| {});
    assert_eq!((shrunk.runs, shrunk.is_minimal, runs), (7, false, 7));
}

#[test]
fn scenario_is_written_as_a_person_would_write_it() {
    let text = r#"format = 1
name = "by-hand"
members = 10
until = "90s"

[links]
loss = 0.1

[[adversary]]
strategy = "false-accuser"
members = { count = 1 }

[[at]]
t = "1500ms"
do = { pause = { members = { ids = [7] }, for = "4s" } }

[[at]]
t = "1m"
do = { partition = { groups = [{ fraction = 0.5 }] } }

[expect]
removals = 0
"#;
    assert_eq!(Scenario::parse("by-hand.toml", text, None).unwrap().to_toml(), text);
}
