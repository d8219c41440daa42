//! Each failed check is explained by its own witness, and the charts show what applications saw.

use super::trace_of;
use ifrit_sim::trace::Trace;

/// Runs ten members for 40 s. Member 2 crashes early, which has nothing to do with any failure.
fn run(faults: &[(&str, &str)], expect: &str) -> Trace {
    let mut text = String::from("format = 1\nname = 'x'\nmembers = 10\nuntil = '40s'\n");
    text += "links.ordered = false\n";
    for (t, action) in [("2s", "crash = { ids = [2] }")].iter().chain(faults) {
        text += &format!("[[at]]\nt = '{t}'\ndo = {{ {action} }}\n");
    }
    trace_of("x.toml", &format!("{text}[expect]\n{expect}"), 10)
}

fn summary(trace: &Trace) -> String {
    anstream::adapter::strip_str(&ifrit_sim::report_summary(trace)).to_string()
}

const PAUSE: &str = "pause = { members = { ids = [7] }, for = '6s' }";
const LOSS: &str = "loss = { members = { ids = [7] }, rate = 1.0 }";
const SEND: &str = "send = { members = { ids = [1] }, to = { ids = [7] } }";

#[test]
fn each_expectation_is_explained_by_the_fault_that_broke_it() {
    let slow = "pause = { members = { ids = [7] }, for = '1900ms' }";
    let cases: [(&[_], _, _); 8] = [
        (&[("20s", PAUSE)], "removals = 0", "pause"),
        (&[("20s", PAUSE)], "disturbed_transitions_max = 1", "pause"),
        (&[("20s", PAUSE)], "converged_within = '0s'", "pause"),
        (&[("20s", LOSS)], "view_min = 0.5", "loss"),
        (&[("20s", LOSS)], "knows = [7, 3]", "loss"),
        (&[("20s", LOSS), ("21s", SEND)], "messages_delivered = 1", "loss"),
        (&[("39s", "crash = { ids = [7] }")], "view_max = 1.0", "crash"),
        (&[("20s", "crash = { ids = [5] }"), ("22500ms", slow)], "detected_by_all = '4s'", "pause"),
    ];

    for (faults, expect, cause) in cases {
        let trace = run(faults, expect);
        let text = summary(&trace);
        let [explanation] = &trace.explanations[..] else { panic!("{text}") };

        let witness = &explanation.witness;
        assert!(expect.starts_with(witness.invariant.trim_start_matches("expect.")), "{text}");
        assert!([witness.observer, witness.member].contains(&Some(7)), "{text}");
        assert!(explanation.faults.iter().any(|fault| fault.kind == cause), "{text}");
        assert!(explanation.faults.iter().all(|fault| fault.from_s >= 20.0), "{text}");

        let violation = &trace.outcome.violations[0];
        assert_eq!((violation.at_s, violation.member), (witness.at_s, witness.member));
    }
}

#[test]
fn failure_without_a_witness_is_not_explained() {
    for expect in ["false_removals_min = 1", "not_converged = true", "messages_delivered = 1"] {
        let trace = run(&[], expect);
        assert!(!trace.outcome.passed() && trace.explanations.is_empty(), "{}", summary(&trace));
    }
}

#[test]
fn excused_outage_is_in_the_headline_and_the_chart() {
    let trace = run(&[("20s", LOSS)], "");
    let last = trace.samples.last().unwrap();
    assert_eq!((last.view.min, last.wrong, last.excused), (1, 0, 16));

    let text = summary(&trace);
    assert!(
        text.starts_with(
            "✓ PASS  invariants hold (7 of 36 not checked); 16 removals, excused by loss"
        ),
        "{text}"
    );
}

#[test]
fn harmless_restart_is_not_in_the_chart() {
    let trace = run(&[("20s", "restart = { ids = [2] }")], "");
    for sample in trace.samples.iter().filter(|sample| sample.at_s >= 10.0) {
        assert!(sample.view.min >= 9 && sample.wrong + sample.excused == 0, "{sample:?}");
    }
}

#[test]
fn counters_survive_a_restart() {
    let faults = [
        ("10s", "restart = { ids = [2] }"),
        ("20s", "crash = { ids = [2] }"),
        ("21s", "restart = { ids = [2] }"),
    ];
    let outcome = run(&faults, "").outcome;

    let seen =
        Vec::from_iter(outcome.crashes.iter().map(|it| (it.at_s, it.detected_by, it.missed_by)));
    assert_eq!(seen, [(2.0, 9, 0), (20.0, 0, 9)]);
    assert!(outcome.records.notes >= 2 && outcome.records.accusations > 0, "{:?}", outcome.records);

    let by_kind: f64 = outcome.traffic.by_kind.values().sum();
    assert!(
        (by_kind - outcome.traffic.bytes_per_member_per_s.mean).abs() < 0.1,
        "{:?}",
        outcome.traffic
    );
}

#[test]
fn message_to_a_crashed_member_does_not_explain_a_lost_one() {
    let futile = "send = { members = { ids = [1] }, to = { ids = [2] } }";
    let trace = run(&[("3s", futile), ("20s", LOSS), ("21s", SEND)], "messages_delivered = 2");
    assert_eq!(trace.explanations[0].witness.member, Some(7), "{}", summary(&trace));
}

#[test]
fn bands_last_as_long_as_their_faults() {
    let faults = [
        ("3s", "skew = { members = { ids = [0, 1] }, by = '-3d' }"),
        ("4s", "partition = { groups = [{ ids = [5] }] }"),
        ("5s", "partition = { groups = [{ ids = [6] }], for = '1s' }"),
        ("6s", "crash = { ids = [1] }"),
        ("7s", "restart = { ids = [1] }"),
        ("8s", "skew = { members = { ids = [0] }, by = '0s' }"),
        ("9s", "skew = { members = { ids = [1] }, by = '0s' }"),
    ];
    let trace = run(&faults, "");
    let band = |from_s| trace.bands.iter().find(|band| band.from_s == from_s).unwrap();

    assert_eq!([3.0, 4.0, 5.0].map(|at| band(at).until_s), [Some(9.0), None, Some(6.0)]);
    assert_eq!(band(7.0).label, "failed restart of member 1");
    assert!(summary(&trace).contains("member 1 fails to start"), "{}", summary(&trace));
}
