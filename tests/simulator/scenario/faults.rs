//! Faults of paths and sockets, churn, and fault traces have the effects that
//! docs/reference/scenarios.md describes.

use super::runs::outcome;
use ifrit_sim::{
    Outcome, run,
    scenario::{Scenario, ScenarioAction, Selector},
    world::Excuse,
};
use std::time::Duration;

/// Runs six members for 40 s, with one action after a second.
fn with_action(action: &str) -> Outcome {
    let outcome = outcome(
        &format!("members = 6\nuntil = \"40s\"\n[[at]]\nt = \"1s\"\ndo = {{ {action} }}"),
        1,
    );
    assert!(outcome.passed(), "{action}: {:?}", outcome.violations);
    outcome
}

fn excuses(outcome: &Outcome) -> Vec<Excuse> {
    outcome.excused_removals.keys().copied().collect()
}

#[test]
fn one_bad_link_removes_nobody() {
    let link = "between = [{ ids = [0] }, { ids = [1] }]";
    for action in [
        format!("cut = {{ {link} }}"),
        format!("loss = {{ {link}, rate = 0.9 }}"),
        format!("latency = {{ {link}, add = \"2s\" }}"),
    ] {
        let outcome = with_action(&action);
        assert_eq!((outcome.removals, outcome.view.min), (0, 6), "{action}");
    }
}

#[test]
fn partition_has_the_same_results_as_its_cuts() {
    let sides = "[{ ids = [0, 1, 2] }, { ids = [3, 4, 5] }]";
    for span in ["", ", for = '8s'", ", for = '25s'"] {
        let partition = with_action(&format!("partition = {{ groups = {sides}{span} }}"));
        let cut = with_action(&format!("cut = {{ between = {sides}{span} }}"));

        assert_eq!((partition.removals, cut.removals), (18, 18), "{span}");
        assert_eq!(partition.excused_removals, cut.excused_removals, "{span}");
        assert_eq!((partition.view, partition.transitions), (cut.view, cut.transitions), "{span}");
        assert_eq!(partition.converged_at_s.is_some(), cut.converged_at_s.is_some(), "{span}");
    }
}

#[test]
fn member_that_is_mute_or_deaf_is_removed_with_an_excuse() {
    for (action, excuse) in [
        ("cut = { from = { ids = [3] } }", Excuse::Cut),
        ("loss = { to = { ids = [3] }, rate = 1.0 }", Excuse::Loss),
        ("latency = { from = { ids = [3] }, add = \"1m\" }", Excuse::SlowNetwork),
    ] {
        let outcome = with_action(action);
        assert_eq!((excuses(&outcome), outcome.view.min), (vec![excuse], 1), "{action}");
    }
}

#[test]
fn long_bursts_remove_a_member_that_the_same_loss_spread_out_does_not() {
    let loss = |keys| with_action(&format!("loss = {{ members = {{ ids = [3] }}, {keys} }}"));
    assert_eq!(excuses(&loss("rate = 1.0, burst = \"5s\", gap = \"5s\"")), [Excuse::Bursts]);
    assert_eq!(loss("rate = 1.0, burst = \"10ms\", gap = \"40ms\"").removals, 0);
}

#[test]
fn paused_member_overflows_a_small_receive_buffer() {
    let pause =
        "[[at]]\nt = \"1s\"\ndo = { pause = { members = { ids = [3] }, for = \"1900ms\" } }";
    let events = |links: &str| {
        let outcome = outcome(&format!("members = 20\nuntil = \"10s\"\n{links}\n{pause}"), 1);
        assert!(outcome.passed(), "{:?}", outcome.violations);
        outcome.events
    };

    assert_eq!(events("links.receive_buffer = 100000"), events(""));
    assert_ne!(events("links.receive_buffer = 1"), events(""));
}

#[test]
fn churn_crashes_members_and_restarts_them_at_its_end() {
    let churn = with_action("churn = { uptime = \"15s\", downtime = \"10s\", for = \"25s\" }");
    assert!(churn.detection.first_s.is_some(), "some crash should have been detected");
    assert_eq!((churn.view.min, churn.view.expected), (6, 6));
}

#[test]
fn repeated_entry_that_finds_nobody_does_nothing() {
    for action in [
        "restart = { count = 2 }",
        "crash = { count = 3 }",
        "revoke = { members = { count = 1 } }",
        "rotate = { ids = [3] }",
        "join = { count = 1, contacts = \"liars\" }",
        "partition = { groups = [{ count = 3 }, { count = 1 }] }",
        "cut = { between = [{ count = 3 }, { count = 1 }] }",
    ] {
        let crash = "[[at]]\nt = \"0s\"\ndo = { crash = { ids = [3] } }";
        let repeated = format!("[[at]]\nt = \"1s\"\nperiod = \"1s\"\ndo = {{ {action} }}");
        outcome(&format!("members = 4\nuntil = \"8s\"\n{crash}\n{repeated}"), 1);
    }
}

/// Reads a scenario of four members and 30 s with this fault trace, which runs at speed 60.
fn with_trace(csv: impl AsRef<[u8]>) -> Result<Scenario, String> {
    let dir = tempfile::tempdir().unwrap();
    let head = "format = 1\nname = \"x\"\nmembers = 4\nuntil = \"30s\"";
    let text = format!("{head}\n[fault_trace]\nfile = \"faults.csv\"\nspeed = 60");
    std::fs::write(dir.path().join("x.toml"), text).unwrap();
    std::fs::write(dir.path().join("faults.csv"), csv).unwrap();

    Scenario::read(&dir.path().join("x.toml"), None).map_err(|error| {
        assert!(error.file.ends_with("faults.csv"), "{error}");
        format!("{}: {}", error.line, error.reason)
    })
}

#[test]
fn fault_trace_becomes_timeline_entries() {
    let csv =
        "event,time,member,rack\ncrash,90,db,a\nrepair,10m,db,a\ncrash,60,web,b\ncrash,9h,db,a";
    let scenario = with_trace(csv).unwrap();

    let entries: Vec<_> = scenario.at.iter().map(|at| (at.t, at.action.clone())).collect();
    let ms = Duration::from_millis;
    let member = |number| Selector::Ids(vec![number]);
    assert_eq!(
        entries,
        [
            (ms(1_000), ScenarioAction::Crash(member(0))),
            (ms(1_500), ScenarioAction::Crash(member(1))),
            (ms(10_000), ScenarioAction::Restart(member(1))),
        ]
    );
    assert_eq!(run(&scenario, 1).unwrap().view.min, 3);
}

#[test]
fn untidy_fault_trace_gives_the_same_timeline() {
    let clean = "time,member,event\n0,new,crash\n90.5,db,crash\n120,new,repair\n600,db,repair\n";
    let utf16 = Vec::from_iter(
        format!("\u{feff}{}", clean.replace(',', "\t")).encode_utf16().flat_map(u16::to_le_bytes),
    );
    let variants: [&[u8]; _] = [
        b"time,member,event\n90.5,db,crash\n100,db,crash\n120,new,start\n200,db,repair\n600,db,repair\n700,db,repair",
        b"\xef\xbb\xbfOutages, \"Q3\r\n\r\nTime;Member;Event;Note\r\n;;;\r\n  \r\n90,5;db;CRASH;L\xfcfter\r\n120; new ;Repair\r\n600;db;repair;\"two\nlines\"",
        &utf16,
    ];
    for variant in variants {
        assert_eq!(
            with_trace(variant).unwrap().at,
            with_trace(clean).unwrap().at,
            "{}",
            variant.escape_ascii()
        );
    }
    assert!(
        with_trace(b"time,member,event\n1,k\xf6ln,crash")
            .unwrap_err()
            .starts_with("2: this row is not valid UTF-8")
    );
}

#[test]
fn contradictory_fault_trace_is_reported_with_its_line() {
    for (rows, error) in [
        ("1,0,crash,\"disk\n2,1,crash,fan", "2: a quote in this row is not closed"),
        ("1,0,crash,\"disk\n2,1,crash,\"fan", "2: a quote in this row is not closed"),
        ("1,0,crash\r\n\r\n2,1,crash,\"fan", "4: a quote in this row is not closed"),
        (
            "\"1,500\",0,crash",
            "2: the comma in `1,500` may separate thousands or decimals: write a plain number",
        ),
        ("1,4,crash", "2: `4` needs more than the scenario's 4 members"),
        ("1,0,melt", "2: unknown event `melt`; expected crash, or repair, restart or start"),
        ("-1,0,crash", "2: `-1` is not a time since the start, such as 12.5 or 3h"),
        ("1h,0,crash", "0: has no event before the scenario's end: raise `until` or `speed`"),
    ] {
        assert_eq!(with_trace(format!("time,member,event\n{rows}")).unwrap_err(), error);
    }
    assert!(with_trace("1,0,crash").unwrap_err().starts_with("1: the header must name"));
}

#[test]
fn convergence_is_measured_from_an_early_heal() {
    let cut = "[[at]]\nt = '1s'\ndo = { cut = { members = { ids = [3] }, for = '30s' } }";
    let heal = "[[at]]\nt = '10s'\ndo = { heal = {} }";
    let outcome = outcome(&format!("members = 6\nuntil = '40s'\n{cut}\n{heal}"), 1);
    assert!(outcome.converged_after_s > Some(0.0), "{outcome:?}");
}
