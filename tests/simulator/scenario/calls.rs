//! The outcome of a run counts the applications' calls and messages, and expectations limit them.

use super::runs::{entries, outcome};
use ifrit_sim::{CallErrorKind, CallStats, Outcome};
use ifrit_tests::sample;

const CUT: &str = "cut = { between = [{ ids = [0] }, { ids = [2] }] }";

/// Member 0 calls members 1 and 2 five times each.
fn load(keys: &str) -> String {
    let ends = "members = { ids = [0] }, to = { ids = [1, 2] }";
    format!("load = {{ {ends}, interval = '1s', for = '5s', {keys} }}")
}

fn run(stack: &str, timeline: &[(&str, &str)], expect: &str) -> Outcome {
    let links = "links.latency = { kind = 'fixed', value = '10ms' }";
    let head = format!("members = 3\nuntil = '40s'\nstack = '{stack}'\n{links}");
    outcome(&format!("{head}\n{}[expect]\n{expect}", entries(timeline)), 1)
}

fn counts(stats: &CallStats) -> [u64; 4] {
    [stats.made, stats.succeeded, stats.failed, stats.unfinished]
}

fn unmet(outcome: &Outcome) -> Vec<&str> {
    outcome.violations.iter().map(|it| it.invariant.trim_start_matches("expect.")).collect()
}

#[test]
fn calls_across_a_cut_fail_although_the_views_are_right() {
    for call in ["request", "stream"] {
        let load = load(&format!("call = '{call}', timeout = '500ms'"));
        let expect =
            "calls = { made = 10, succeeded = 6, failed = 4, errors = { busy = 0, timeout = 0 } }";
        let outcome = run("client", &[("2s", CUT), ("2s", &load)], expect);

        assert_eq!((outcome.removals, counts(&outcome.calls)), (0, [10, 5, 5, 0]), "{call}");
        assert_eq!(unmet(&outcome), ["calls.succeeded", "calls.failed", "calls.errors.timeout"]);
        assert!(outcome.violations.iter().all(|it| (it.observer, it.member) == (Some(0), Some(2))));
    }
}

#[test]
fn latency_includes_the_round_trip_and_the_handler() {
    let expect = "calls = { p50 = '130ms', p99 = '119ms' }";
    let outcome = run("client", &[("2s", &load("delay = '100ms'"))], expect);
    assert_eq!(unmet(&outcome), ["calls.p99"], "{:?}", outcome.calls);
}

#[test]
fn calls_that_hang_do_not_pass_for_successes() {
    // The run ends before the recipients' handler timeout does.
    let hanging =
        run("client", &[("20s", &load("delay = '1h', timeout = '1h'"))], "calls.failed = 0");
    assert_eq!((counts(&hanging.calls), unmet(&hanging)), ([2, 0, 0, 2], vec!["calls.failed"]));

    let cancelled = run("client", &[("2s", &load("delay = '1h', cancel_after = '500ms'"))], "");
    assert_eq!(cancelled.calls.errors, [(CallErrorKind::Cancelled, 10)].into());

    assert_eq!(unmet(&run("core", &[], "calls.failed = 0")), ["calls.failed"]);
}

#[test]
fn messages_are_counted_like_calls() {
    let send = "send = { members = { ids = [0] }, to = { ids = [1, 2] }, count = 3 }";
    for stack in ["core", "node", "client"] {
        let outcome = run(stack, &[("1s", CUT), ("2s", send)], "messages.failed = 0");
        assert_eq!(
            (counts(&outcome.messages), outcome.messages_delivered),
            ([6, 3, 3, 0], 3),
            "{stack}"
        );
        assert_eq!(unmet(&outcome), ["messages.failed"], "{stack}");

        let timeline = [
            ("2s", send),
            ("2s", "crash = { ids = [0] }"),
            ("10s", "restart = { ids = [0] }"),
            ("20s", send),
        ];
        let outcome = run(stack, &timeline, "messages.p99 = '1s'");
        assert_eq!(
            (counts(&outcome.messages), unmet(&outcome)),
            ([12, 6, 0, 6], vec![]),
            "{stack}"
        );
    }
}

#[test]
fn paused_member_sends_its_messages_when_it_resumes() {
    let send = "send = { members = { ids = [0] }, to = { ids = [1] } }";
    for stack in ["core", "client"] {
        for (span, delivered) in [("1s", 1), ("1h", 0)] {
            let pause = format!("pause = {{ members = {{ ids = [0] }}, for = '{span}' }}");
            let outcome = run(stack, &[("2s", &pause), ("2.5s", send)], "");
            assert_eq!(outcome.messages_delivered, delivered, "{stack}, {span}");
        }
    }
}

#[test]
fn convergence_is_not_confirmed_without_a_checked_view() {
    let limit = "bandwidth = { members = { ids = [0, 1, 2] }, rate = 10 }";
    let outcome = run("core", &[("1s", limit)], "not_converged = false");
    assert!(unmet(&outcome).contains(&"not_converged"), "{:?}", outcome.violations);
}

#[test]
fn sharded_load_meets_a_crashed_owner_with_every_seed() {
    let load = "[[at]]\nt = '1s'\ndo = { load = { members = { ids = [0, 1, 2, 3, 4, 5, 6] }, for = '4s', interval = '400ms', timeout = '1s' } }";
    let crash = "[[at]]\nt = '1s'\ndo = { crash = { ids = [7] } }";
    for seed in sample(2, 0..6) {
        let outcome = super::runs::outcome(
            &format!("members = 8\nstack = 'client'\nuntil = '6s'\n{load}\n{crash}"),
            seed,
        );
        // With the same keys, the senders would all fail, or none.
        assert!((1..21).contains(&outcome.calls.failed), "seed {seed}: {:?}", outcome.calls);
    }
}
