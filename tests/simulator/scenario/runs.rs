//! Checks the stats of runs with known outcomes, and runs all scenarios at a small size.

use ifrit_sim::{self, Outcome, run, scenario::Scenario};

pub(super) fn outcome(text: &str, seed: u64) -> Outcome {
    let head = "format = 1\nname = \"x\"\n";
    let scenario = Scenario::parse("x.toml", &format!("{head}{text}"), None);
    let mut scenario = scenario.unwrap_or_else(|error| panic!("{error}"));
    scenario.links.ordered = false;
    run(&scenario, seed).unwrap()
}

/// Writes an `[[at]]` table for each time and action.
pub(super) fn entries(entries: &[(&str, &str)]) -> String {
    entries.iter().map(|(t, action)| format!("[[at]]\nt = '{t}'\ndo = {{ {action} }}\n")).collect()
}

#[test]
fn quiet_run_is_converged_throughout() {
    let quiet = outcome("members = 6\nuntil = \"20s\"", 1);
    assert!(quiet.passed(), "{:?}", quiet.violations);
    assert_eq!((quiet.view.min, quiet.view.max, quiet.view.expected), (6, 6, 6));
    assert_eq!(quiet.converged_at_s, Some(0.0));
    assert_eq!(quiet.detection, Default::default());
    let rates = quiet.traffic.bytes_per_member_per_s;
    assert!(rates.mean > 50.0 && rates.mean <= rates.p99 && rates.p99 <= rates.max, "{rates:?}");
}

#[test]
fn crash_converges_when_last_member_detects_it() {
    let at = "[[at]]\nt = \"5s\"\ndo = { crash = { ids = [2] } }";
    let crash = outcome(&format!("members = 8\nuntil = \"40s\"\n{at}"), 1);
    assert!(crash.passed(), "{:?}", crash.violations);
    assert_eq!((crash.view.min, crash.view.expected), (7, 7));
    let found = crash.detection;
    let (first, all) = (found.first_s.unwrap(), found.all_s.unwrap());
    assert!(
        first > 0.0
            && Some(first) <= found.p50_s
            && found.p50_s <= found.p99_s
            && found.p99_s <= Some(all)
    );
    assert!((crash.converged_at_s.unwrap() - 5.0 - all).abs() < 0.01, "{:?}", crash.converged_at_s);
    assert_eq!((crash.transitions.healthy, crash.false_removals), (0, 0));
}

#[test]
fn crash_just_before_end_passes_without_converging() {
    let at = "[[at]]\nt = \"5s\"\ndo = { crash = { count = 1 } }";
    let crash = outcome(&format!("members = 8\nuntil = \"5500ms\"\n{at}"), 1);
    assert_eq!((crash.converged_at_s, crash.detection.all_s), (None, None));
    assert!(crash.passed(), "{:?}", crash.violations);
    let expect = "[expect]\nconverged_within = \"1s\"\nview_max = 1.0";
    let crash = outcome(&format!("members = 8\nuntil = \"5500ms\"\n{at}\n{expect}"), 1);
    let missed: Vec<_> = crash.violations.iter().map(|broken| broken.invariant.as_str()).collect();
    assert_eq!(missed, ["expect.converged_within", "expect.view_max"]);
    assert!(!crash.passed());
}

#[test]
fn detected_by_all_enforces_its_deadline() {
    let missed = |until: &str, limit: &str| {
        let at = "[[at]]\nt = \"5s\"\ndo = { crash = { count = 1 } }";
        let expect = format!("[expect]\ndetected_by_all = \"{limit}\"");
        let outcome = outcome(&format!("members = 8\nuntil = \"{until}\"\n{at}\n{expect}"), 1);
        outcome.violations.into_iter().map(|broken| broken.detail).collect::<Vec<_>>()
    };
    assert_eq!(missed("5500ms", "600ms"), ["not exercised: the run is too short"]);
    assert_eq!([missed("10s", "1s").len(), missed("10s", "4s").len()], [1, 0]);
}

#[test]
fn paused_member_transitions_are_not_false_removals() {
    let at = "[[at]]\nt = \"5s\"\ndo = { pause = { members = { ids = [1] }, for = \"20s\" } }";
    let pause = outcome(&format!("members = 8\nuntil = \"60s\"\n{at}"), 1);
    assert!(pause.passed(), "{:?}", pause.violations);
    assert_eq!((pause.transitions.disturbed_max, pause.transitions.healthy), (2, 0));
    assert_eq!((pause.false_removals, pause.detection.all_s), (0, None));
    assert!(pause.converged_at_s.is_some_and(|at| at > 25.0), "{:?}", pause.converged_at_s);
}

#[test]
fn views_stay_wrong_during_a_partition() {
    let at = "[[at]]\nt = \"5s\"\ndo = { partition = { groups = [{ ids = [0, 1, 2] }] } }";
    let cut = outcome(&format!("members = 9\nuntil = \"60s\"\n{at}"), 1);
    assert!(cut.passed(), "{:?}", cut.violations);
    assert_eq!((cut.view.min, cut.view.max, cut.view.expected), (3, 6, 9));
    assert_eq!((cut.removals, cut.converged_at_s), (36, None));
}

#[test]
fn leaves_and_joins_change_expected_view_size() {
    let at = "[[at]]\nt = \"5s\"\ndo = { leave = { count = 2 } }\n[[at]]\nt = \"10s\"\ndo = { join = { count = 3 } }";
    let moved = outcome(&format!("members = 9\nuntil = \"40s\"\n{at}"), 1);
    assert!(moved.passed(), "{:?}", moved.violations);
    assert_eq!((moved.view.min, moved.view.max, moved.view.expected), (10, 10, 10));
    assert_eq!((moved.transitions.healthy, moved.detection.all_s), (0, None));
}

/// A revoked member's process keeps running until the operator stops it.
#[test]
fn traffic_rate_is_based_on_process_uptime() {
    let at = "[[at]]\nt = \"1s\"\ndo = { revoke = { members = { ids = [3] } } }";
    let revoked = outcome(&format!("members = 8\nuntil = \"40s\"\n{at}"), 1);
    let rates = revoked.traffic.bytes_per_member_per_s;
    assert!(
        rates.max < rates.mean * 8.0,
        "40 s of dials should not be attributed to one second: {rates:?}"
    );
}

#[test]
fn newcomers_can_be_byzantine_or_have_byzantine_contacts() {
    let text = |contacts: &str| {
        format!(
            "members = 8\nuntil = \"30s\"\n[[adversary]]\nstrategy = \"gossip-dropper\"\nmembers = {{ ids = [8] }}\n\
             [[at]]\nt = \"2s\"\ndo = {{ join = {{ count = 1 }} }}\n\
             [[at]]\nt = \"10s\"\ndo = {{ join = {{ count = 1, contacts = \"{contacts}\" }} }}"
        )
    };
    for contacts in ["correct", "all", "liars"] {
        let joined = outcome(&text(contacts), 1);
        assert_eq!(joined.view.expected, 10, "{contacts}: {:?}", joined.violations);
        assert!(joined.passed() || contacts == "liars", "{contacts}: {:?}", joined.violations);
    }
    let early = "[[at]]\nt = \"1s\"\ndo = { crash = { ids = [4] } }\n[[at]]\nt = \"2s\"\ndo = { join = { count = 1 } }";
    let text = format!("format = 1\nname = \"x\"\nmembers = 4\nuntil = \"20s\"\n{early}");
    let scenario = Scenario::parse("x.toml", &text, None).unwrap();
    let error = run(&scenario, 1).unwrap_err().to_string();
    assert_eq!(error, "x.toml:6: at[0].do.crash: member 4 has not joined yet");
}

#[test]
fn unsatisfiable_selector_is_reported_with_line_number() {
    let text = "format = 1\nname = \"x\"\nmembers = 4\nuntil = \"20s\"\n\
                [[at]]\nt = \"1s\"\ndo = { crash = { count = 3 } }\n\
                [[at]]\nt = \"2s\"\ndo = { crash = { count = 2 } }";
    let scenario = Scenario::parse("x.toml", text, None).unwrap();
    let error = run(&scenario, 1).unwrap_err().to_string();
    let reason = "requested 2 members, but only 1 available";
    assert_eq!(error, format!("x.toml:9: at[1].do.crash: {reason}"));
}

/// Runs all scenarios with few members. Expectations on times and bytes are calibrated for the size
/// in the file.
#[test]
#[ignore = "slow; run by .ci/run"]
fn every_scenario_passes_with_few_members() {
    let mut failed = Vec::new();
    for file in ifrit_tests::scenarios() {
        let scenario = Scenario::read(&file, None).unwrap_or_else(|error| panic!("{error}"));
        let is_full_stack = scenario.stack == ifrit_sim::world::Stack::Node;
        let small = Scenario::read(&file, Some(scenario.members.min(16)));
        let Ok(mut small) = small else { continue }; // the scenario needs its full size
        if is_full_stack || small.until.as_secs() > 400 || !small.adversary.is_empty() {
            continue;
        }
        small.expect.bytes_per_records = None;
        let outcome = run(&small, 1).unwrap_or_else(|error| panic!("{error}"));
        if !outcome.passed() {
            failed.push((small.name, outcome.violations));
        }
    }
    assert!(failed.is_empty(), "{failed:#?}");
}

/// These runs are correct, but come close to the limits of the simulator's checks.
#[test]
fn past_false_positives_pass() {
    for seed in [1_000_473, 1_000_509, 1_003_624] {
        let scenario = Scenario::read(format!("generated:{seed}").as_ref(), None).unwrap();
        let outcome = run(&scenario, seed).expect("scenario can be run");
        assert!(outcome.passed(), "{seed}: {:?}", outcome.violations);
    }
}

#[test]
fn member_crashed_before_start_does_not_start() {
    let at = "[[at]]\nt = \"0s\"\ndo = { crash = { ids = [2] } }";
    let crash = outcome(&format!("members = 5\nstart = \"bootstrap\"\nuntil = \"20s\"\n{at}"), 1);
    assert!(crash.passed(), "{:?}", crash.violations);
    assert_eq!((crash.view.min, crash.view.max), (4, 4));
}

#[test]
fn links_too_poor_to_converge_take_effect_at_the_start() {
    for links in ["latency = { kind = \"fixed\", value = \"1s\" }", "loss = 0.9"] {
        let poor = outcome(&format!("members = 10\nuntil = \"5s\"\n[links]\n{links}"), 1);
        assert_eq!(poor.view.expected, 10);
    }
}

#[test]
fn crash_that_nobody_detected_misses_the_expectation() {
    let crash = "[[at]]\nt = \"5s\"\ndo = { crash = { ids = [1] } }";
    let restart = "[[at]]\nt = \"7s\"\ndo = { restart = { ids = [1] } }";
    let text = format!(
        "members = 10\nuntil = \"20s\"\n{crash}\n{restart}\n[expect]\ndetected_by_all = \"1s\""
    );
    let missed: Vec<_> = outcome(&text, 1).violations.into_iter().map(|v| v.invariant).collect();
    assert_eq!(missed, ["expect.detected_by_all"]);
}

/// Returns a scenario of five members with these times and actions.
fn timeline(steps: &[(&str, &str)], until: &str, expect: &str) -> Scenario {
    let steps = entries(steps);
    let head = format!("format = 1\nname = \"x\"\nmembers = 5\nuntil = \"{until}\"");
    Scenario::parse(
        "x.toml",
        &format!("{head}\nlinks.ordered = false\n{steps}[expect]\n{expect}"),
        None,
    )
    .unwrap()
}

const CRASH: &str = "crash = { ids = [1] }";
const LEAVE: &str = "leave = { ids = [1] }";
const RESTART: &str = "restart = { ids = [1] }";
const PARTITION: &str = "partition = { groups = [{ ids = [2] }, { ids = [0, 1, 3, 4] }] }";
const SEND: &str = "send = { members = { ids = [1] }, to = { ids = [2] } }";

#[test]
fn step_without_an_effect_is_an_error() {
    for (first, second) in [
        (SEND, RESTART),
        (SEND, "heal = {}"),
        (LEAVE, RESTART),
        (LEAVE, LEAVE),
        (CRASH, CRASH),
        (CRASH, SEND),
        (CRASH, "kill = { ids = [1] }"),
        (CRASH, "pause = { members = { ids = [1] }, for = \"1s\" }"),
        (CRASH, "publish = { members = { ids = [1] }, bytes = 1 }"),
    ] {
        let mut scenario = timeline(&[("1s", first), ("2s", second)], "3s", "");
        let error = run(&scenario, 1).expect_err(second).to_string();
        assert!(error.contains("at[1]") && error.contains("has no effect"), "{error}");
        scenario.at[1].optional = true;
        run(&scenario, 1).expect(second);
    }
}

#[test]
fn member_that_left_can_restart() {
    let graceful = [("1s", LEAVE), ("4s", RESTART)];
    for steps in [&graceful[..], &[("1s", LEAVE), ("1500ms", CRASH), ("2s", RESTART)]] {
        let outcome = run(&timeline(steps, "30s", ""), 1).unwrap();
        assert!(outcome.passed(), "{:?}", outcome.violations);
        assert_eq!((outcome.view.min, outcome.view.expected), (5, 5));
    }
}

#[test]
fn expectation_is_refuted_or_not_exercised() {
    let quick_restart = [("1s", "kill = { ids = [2] }"), ("2s", CRASH), ("3900ms", RESTART)];
    for (steps, until, expect, is_exercised) in [
        (&[][..], "2s", "detected_by_all = \"1s\"", false),
        (&[("1s", CRASH)], "2s", "detected_by_all = \"2s\"", false),
        (&[("1s", CRASH)], "3s", "detected_by_all = \"1s\"", true),
        (&quick_restart, "10s", "detected_by_all = \"1s\"", true),
        (&[("1s", CRASH)], "2s", "converged_within = \"2s\"", false),
        (&[("1s", SEND)], "2s", "messages_delivered = 2", false),
        (&[("1s", SEND)], "1000100us", "messages_delivered = 1", false),
        (&[("1s", "crash = { ids = [2] }"), ("9s", SEND)], "10s", "messages_delivered = 1", false),
        (&[("1s", PARTITION), ("9s", SEND)], "20s", "messages_delivered = 1", true),
        (&[], "2s", "disturbed_transitions_max = 2", false),
    ] {
        let outcome = run(&timeline(steps, until, expect), 1).unwrap();
        let [violation] = &outcome.violations[..] else { panic!("{expect}: {outcome:?}") };
        let is_marked = violation.detail.starts_with(ifrit_sim::NOT_EXERCISED);
        assert_eq!(is_marked, !is_exercised, "{expect}: {violation:?}");
    }
}

#[test]
fn workload_is_not_a_disturbance() {
    let outcome = |steps: &[(&str, &str)]| {
        let scenario = timeline(steps, "20s", "converged_within = \"1s\"");
        run(&scenario, 1).unwrap()
    };
    let quiet = outcome(&[("1s", "crash = { ids = [3] }")]);
    let busy = outcome(&[("1s", "crash = { ids = [3] }"), ("15s", SEND)]);
    assert!(!quiet.passed() && !busy.passed());
    assert!(busy.not_exercised.contains(&"equal-views".to_owned()), "{:?}", busy.not_exercised);
}

#[test]
fn revoked_member_may_blame_those_under_a_later_root() {
    let steps = [("2s", "revoke = { members = { ids = [0] } }"), ("10s", "rotate = { ids = [1] }")];
    let mut scenario = timeline(&steps, "20s", "");
    scenario.stack = ifrit_sim::world::Stack::Node;

    let outcome = run(&scenario, 1).unwrap();
    assert!(outcome.passed(), "{:?}", outcome.violations);
}

#[test]
fn saturated_uplinks_limit_traffic_and_void_the_bounds() {
    for stack in ["core", "node"] {
        let start = format!("start = \"bootstrap\"\nstack = \"{stack}\"");
        let network = "[links]\nbandwidth = 4000";
        let narrow = outcome(&format!("members = 12\nuntil = \"30s\"\n{start}\n{network}"), 1);

        assert!(narrow.passed(), "{stack}: {:?}", narrow.violations);
        let rates = narrow.traffic.bytes_per_member_per_s;
        assert!(rates.max <= 4100.0, "{stack}: {rates:?}");
    }
}

#[test]
fn scenario_plays_on_clients() {
    let steps = [
        ("1s", "send = { members = { ids = [0] }, to = { ids = [4] }, count = 300 }"),
        ("1s", "publish = { members = { ids = [0] }, bytes = 100 }"),
        ("2s", CRASH),
        ("2s", "leave = { ids = [2] }"),
        ("3s", "pause = { members = { ids = [3] }, for = \"1s\" }"),
        ("10s", "restart = { ids = [1, 2] }"),
        ("12s", "join = { count = 1 }"),
    ];
    // The paused member is accused too, so the checks are crowded.
    let expect = "removals = 0\ndetected_by_all = \"6s\"\nmessages_delivered = 300\nview_min = 1.0";
    let mut scenario = timeline(&steps, "25s", expect);
    scenario.stack = ifrit_sim::world::Stack::Client;

    let [first, second] = [(); 2].map(|()| run(&scenario, 1).unwrap());
    assert!(first.passed(), "{:?}", first.violations);
    assert_eq!((first.view.min, first.digest), (6, second.digest));
}
