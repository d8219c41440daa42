//! Tests of `ifrit demo`, the first command in the README.

use crate::common::{Process, World, json_lines, wait_with_context};

const STEPS: [&str; 7] = ["ca", "join", "message", "crash", "false-accusation", "restart", "leave"];

#[test]
fn demo_runs_all_steps_and_cleans_up() {
    let world = World::new();
    let lines = json_lines(&world.ok(&["demo", "--members", "6", "--seed", "7", "--json"]));
    let (last, steps) = lines.split_last().expect("no output");
    let names: Vec<_> =
        steps.iter().map(|step| step["step"].as_str().unwrap_or_default()).collect();
    assert_eq!(names, STEPS);
    assert!(
        steps
            .iter()
            .all(|step| step["ok"] == true && step["ms"].is_u64() && step["detail"].is_string())
    );
    assert!(last["ok"] == true && last["members"] == 6 && last["ms"].is_u64(), "{last}");
    let crash = steps[3]["detail"].as_str().unwrap_or_default();
    assert!(crash.contains("crashed, and all 5 others noticed"), "{crash}");
    assert_eq!(world.leftover_temp_files(), [""; 0]);
}

#[test]
fn ctrl_c_stops_demo_cleanly() {
    assert_signal_stops_demo_cleanly("-INT");
}

#[test]
fn closed_terminal_stops_demo_cleanly() {
    assert_signal_stops_demo_cleanly("-HUP");
}

fn assert_signal_stops_demo_cleanly(signal: &str) {
    let world = World::new();
    let mut demo = Process::start(&world, "demo", &["demo", "--members", "12", "--json"]);
    wait_with_context(
        "the CA has started",
        || (!demo.lines().is_empty()).then_some(()),
        || demo.output().concat(),
    );
    demo.signal(signal);
    demo.expect_failure(1, &["interrupted"]);
    let last = demo.lines().pop().expect("no output");
    assert_eq!(last["ok"], false);
    assert_eq!(world.leftover_temp_files(), [""; 0]);
}

#[test]
fn out_of_range_member_count_is_rejected() {
    let world = World::new();
    world.run(&["demo", "--members", "3"]).expect_code(2).expect_stderr(&["4..=64"]);
    world.run(&["demo", "--members", "65"]).expect_code(2);
}
