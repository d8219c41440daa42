//! A synthetic trace that exercises every feature of the report.

use ifrit_node::Summary;
use ifrit_sim::{
    Expectation, Outcome,
    trace::{
        Band, CallRates, ExplainedFailure, FORMAT, Header, Sample, Spread, TRACE, Trace,
        playback::Playback,
    },
};
use serde_json::{from_value, json};

/// Text that would end the page's data, and run a script.
pub(crate) const HOSTILE: &str = "</script><img src=x onerror=alert(1)><!--";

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
        wrong_s: vec![5, 9, 5, 5, 5, 5, 5, 5, 5, 5],
        playback: playback(),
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
        has_program: false,
        name: "<b>made</b> & \"up\"".into(),
        path: "my scenarios/made up.toml".into(),
        scenario: "# Shows that <script>alert(1)</script> is text.\n# In two lines.\nformat = 1\n"
            .into(),
        seed: 7,
        settings: vec!["members=10".into()],
        conditions: vec!["5 % loss".into()],
        has_load: true,
        version: "0.1.0".into(),
        members: 10,
        until_s: 60.0,
    }
}

fn expectation(name: &str, limit: &str, seen: &str, holds: bool) -> Expectation {
    Expectation { name: name.into(), limit: limit.into(), seen: seen.into(), holds }
}

fn band(kind: &str, label: &str, from_s: f64, until_s: Option<f64>) -> Band {
    Band { kind: kind.into(), label: label.into(), groups: Vec::new(), from_s, until_s }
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
        calls: CallRates {
            succeeded: 10.0 - wrong as f64,
            failed: wrong as f64,
            latency: outcome().calls.latency,
        },
        messages: CallRates::default(),
        bytes: outcome().traffic.bytes_per_member_per_s,
        digest: format!("{second:016x}"),
    }
}

fn playback() -> Playback {
    let playback = json!({
        "until_ms": 60_000,
        "names": Vec::from_iter((0..10).map(|member| format!("member {member}"))),
        "groups": { "<b>": [7] },
        "truth": vec![json!({ "strategy": null, "changes": [[0, "running"]] }); 10],
        "views": [{
            "observer": 1,
            "from_ms": 0,
            "live_at_start": 10,
            "entries": [[30_000, 7, "down", 3, [0, 1, 1]]],
        }],
        "texts": ["down", HOSTILE],
        "failures": [],
        "caveats": [HOSTILE],
    });
    from_value(playback).expect("playback is valid")
}

fn outcome() -> Outcome {
    serde_json::from_str(include_str!("outcome.json")).expect("outcome is valid")
}
