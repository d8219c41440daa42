//! A synthetic trace that exercises every feature of the report.

use ifrit_node::Summary;
use ifrit_sim::{
    CrashDetection, Detection, Expectation, NetworkSummary, Outcome, Rates, RecordCounts,
    TrafficStats, Transitions, Verdict, ViewSizes, Violation,
    trace::{
        Band, Edge, ExplainedFailure, FORMAT, FinalState, Header, HeatMap, MemberSummary, Removal,
        Ring, Sample, Seconds, Spread, SubjectState, TRACE, Trace,
    },
};

/// Returns a one-minute trace of ten members: 3 is Byzantine, 5 crashes and is detected late, and 7
/// is falsely removed.
pub(crate) fn trace() -> Trace {
    Trace {
        trace: TRACE.into(),
        format: FORMAT,
        header: header(),
        expectations: vec![
            expectation("false_removals", "≤ 0", "1", false),
            expectation("detected_by_all", "≤ 8.0 s", "after 5.2 s", true),
        ],
        outcome: outcome(),
        bands: vec![
            attack(),
            band("crash", "crash of member 5", 20.0, Some(20.0)),
            band("loss", "80 % loss \u{1b}[2J of everything that is sent anywhere at all", 25.0, None),
        ],
        samples: (1..=60).map(sample).collect(),
        edges: vec![edge(3, 7, 40, 38, 1), edge(2, 5, 1, 0, 8), edge(3, 8, 12, 12, 0)],
        removals: vec![
            removal(7, SubjectState::Healthy, 1, 3),
            removal(5, SubjectState::Gone, 8, 2),
        ],
        observers: heat(5),
        subjects: heat(7),
        rings: (0..2)
            .map(|ring| Ring {
                ring,
                order: (0..10).map(|at| (at * 3 + usize::from(ring)) % 10).collect(),
            })
            .collect(),
        members: (0..10).map(summary).collect(),
        explanations: vec![ExplainedFailure {
            witness: outcome().violations.remove(0),
            knowledge: Some(Summary {
                conclusion: "member 7 has been down for 0 ms: it answered none of the probes from member 1 after \
                             an accusation by member 3"
                    .into(),
                findings: vec!["accused by <b>member 3</b>: once \u{1b}[2J".into()],
            }),
            excuses: Vec::new(),
            faults: Vec::new(),
            other_faults: vec![attack()],
        }],
        left_out: vec!["single members".into()],
    }
}

fn header() -> Header {
    Header {
        name: "<b>made</b> & \"up\"".into(),
        path: "my scenarios/made up.toml".into(),
        scenario: "# Shows that <script>alert(1)</script> is text.\n# In two lines.\nformat = 1\n"
            .into(),
        seed: 7,
        settings: vec!["members=10".into()],
        conditions: vec!["5 % loss".into()],
        version: "0.1.0".into(),
        members: 10,
        rings: 5,
        tolerance: 2,
        gossip_time_s: 0.6,
        detection_s: 8.0,
        until_s: 60.0,
    }
}

fn expectation(name: &str, limit: &str, seen: &str, holds: bool) -> Expectation {
    Expectation { name: name.into(), limit: limit.into(), seen: seen.into(), holds }
}

fn band(kind: &str, label: &str, from_s: f64, until_s: Option<f64>) -> Band {
    Band { kind: kind.into(), label: label.into(), from_s, until_s }
}

fn attack() -> Band {
    band("lie", "false-accuser attack by member 3", 10.0, Some(40.0))
}

fn sample(second: u32) -> Sample {
    let expected = if second > 20 { 9 } else { 10 };
    let wrong = match second {
        21..=25 => 8,
        30..=33 => 1,
        _ => 0,
    };
    let view = if (30..=33).contains(&second) {
        8
    } else if (21..=25).contains(&second) {
        10
    } else {
        expected
    };
    Sample {
        at_s: second.into(),
        view: Spread { min: view, mean: f64::from(view), max: expected.max(view) },
        expected,
        wrong,
        excused: if (12..15).contains(&second) { 3 } else { 0 },
        calls: Default::default(),
        messages: Default::default(),
        bytes: Rates { mean: 600.0, p99: 900.0, max: if wrong > 0 { 20_000.0 } else { 1_000.0 } },
        digest: format!("{second:016x}"),
    }
}

fn edge(accuser: usize, accused: usize, count: u32, rebutted: u32, downs: u32) -> Edge {
    Edge {
        accuser,
        accused,
        count,
        rebutted,
        downs,
        first_s: Seconds(10_250),
        last_s: Seconds(31_000),
        rings: vec![0, 3],
    }
}

fn removal(subject: usize, was: SubjectState, observers: usize, accuser: usize) -> Removal {
    Removal {
        subject,
        was,
        observers,
        first_s: Seconds(24_000),
        last_s: Seconds(25_200),
        observer: 1,
        accuser: Some(accuser),
        ring: Some(0),
        epoch: 12,
    }
}

fn heat(row: usize) -> HeatMap {
    let cell =
        |at: usize, column: usize| if at == row && (20..25).contains(&column) { 1000 } else { 0 };
    let cells = (0..10).map(|at| (0..60).map(|column| cell(at, column)).collect()).collect();
    HeatMap { members_per_row: 1, column_s: 1.0, cells }
}

fn summary(member: usize) -> MemberSummary {
    MemberSummary {
        member,
        lies: (member == 3).then(|| "false-accuser".into()),
        fate: if member == 5 { FinalState::Crashed } else { FinalState::Runs },
        disturbed: member == 8,
        wrong_s: if member == 1 { 9 } else { 5 },
        wronged_s: 0,
        sent: 60_000,
    }
}

fn outcome() -> Outcome {
    let violation = |invariant: &str, at_s, member, detail: &str| Violation {
        invariant: invariant.into(),
        at_s,
        member,
        observer: member.map(|_| 1),
        detail: detail.into(),
    };
    Outcome {
        format: 1,
        scenario: "made-up".into(),
        seed: 7,
        settings: [("members".into(), "10".into())].into(),
        members: 10,
        network: NetworkSummary {
            rings: 5,
            patience_s: 2.0,
            preset: "lan".into(),
            stack: ifrit_sim::world::Stack::Core,
        },
        verdict: Verdict::Fail,
        violations: vec![
            violation(
                "correct-stays-in",
                30.0,
                Some(7),
                "member 1 holds 7 out for the accusation by 3 on ring 0, which is longer than the bound allows",
            ),
            violation("expect.false_removals", 60.0, None, "1 pair & <i>no</i> more"),
        ],
        not_exercised: Vec::new(),
        excused: vec![violation(
            "false-removal",
            12.0,
            Some(8),
            "messages may take longer than the gossip time",
        )],
        calls: Default::default(),
        messages: Default::default(),
        messages_delivered: 0,
        view: ViewSizes { min: 9, mean: 9.0, max: 9, expected: 9 },
        converged_at_s: Some(33.5),
        converged_after_s: Some(3.5),
        false_removals: 1,
        excused_removals: [(ifrit_sim::world::Excuse::SlowNetwork, 1)].into(),
        removals: 2,
        removed_members: 2,
        transitions: Transitions { healthy: 2, disturbed_max: 0 },
        detection: Detection {
            first_s: Some(4.0),
            p50_s: Some(4.5),
            p99_s: Some(5.2),
            all_s: Some(5.2),
        },
        crashes: vec![CrashDetection {
            member: 5,
            at_s: 20.0,
            detected_by: 8,
            missed_by: 0,
            first_s: Some(4.0),
            last_s: Some(5.2),
        }],
        overflowed: Vec::new(),
        saturated: vec![8],
        records: RecordCounts { accusations: 1, accused: 52, rebuttals: 50, notes: 51 },
        traffic: TrafficStats {
            by_kind: [("pings".into(), 112.4), ("transport".into(), 500.0)].into(),
            bytes_per_member_per_s: Rates { mean: 612.4, p99: 900.0, max: 20_000.0 },
        },
        cpu_us_per_member_per_s: Some(41.5),
        events: 123_456,
        wall_s: 0.8,
        peak_rss_bytes: Some(34_000_000),
        digest: "00000000000000ab".into(),
    }
}
