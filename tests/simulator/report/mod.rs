//! Traces, and the HTML report and text summary generated from them.

mod browser;
mod playback;
mod player;
mod synthetic;
mod tab;
mod witnesses;

use browser::{Browser, Scheme, WIDTH};
use ifrit_sim::{
    Options,
    scenario::Scenario,
    trace::{ReadError, Trace, TraceRecorder, playback::PeerState},
};
use std::{collections::BTreeSet, fs};

fn json(trace: &Trace) -> String {
    let mut text = Vec::new();
    trace.write(&mut text).expect("writing to a Vec cannot fail");
    String::from_utf8(text).expect("JSON is UTF-8")
}

#[test]
fn trace_round_trips_through_json() {
    let trace = synthetic::trace();
    assert_eq!(Trace::read(&json(&trace)).unwrap(), trace);
}

#[test]
fn invalid_trace_is_rejected_with_reason() {
    let good = json(&synthetic::trace());
    let error_for = |from: &str, to: &str| {
        assert_ne!(good.replacen(from, to, 1), good, "{from} not found in the JSON");
        Trace::read(&good.replacen(from, to, 1)).unwrap_err().to_string()
    };
    assert!(matches!(Trace::read("ifrit tr"), Err(ReadError::Json(_))));
    assert!(matches!(Trace::read(&good[..good.len() / 2]), Err(ReadError::Json(_))));
    for (from, to, reason) in [
        (r#""format":1"#, r#""format":2"#, "format 2"),
        (r#""trace":"ifrit-sim""#, r#""trace":"other""#, "\"other\""),
        (r#""left_out":"#, r#""surplus":1,"left_out":"#, "unknown field `surplus`"),
        (r#""down",3"#, r#""down",10"#, "refers to member 10 of 10"),
        (r#""down",3"#, r#""down",-1"#, "invalid value: integer `-1`"),
        ("[0,1,1]", "[0,1,2]", "missing text"),
        (r#""member 0","#, "", "does not have 9 members"),
        (r#""wrong":0"#, r#""wrong":0,"wrong":1"#, "duplicate field `wrong`"),
        (r#""at_s":2.0"#, r#""at_s":0.5"#, "chronological order"),
        (r#""until_s":60.0"#, r#""until_s":0.0"#, "invalid run duration: 0 s"),
    ] {
        let error = error_for(from, to);
        assert!(error.contains(reason), "{from} → {to}: {error}");
    }
}

#[test]
fn summary_matches_golden_file() {
    let styled = ifrit_sim::report_summary(&synthetic::trace());
    let text = anstream::adapter::strip_str(&styled).to_string();
    assert!(styled.contains("\u{1b}[1m\u{1b}[31m✗ FAIL"), "verdict should be coloured");
    assert!(!text.contains('\u{1b}'), "escape sequences from the trace should be removed");
    let long: Vec<_> = text.lines().filter(|line| line.chars().count() > 80).collect();
    assert!(long.is_empty(), "longer than 80 columns: {long:#?}");
    let path = ifrit_tests::root().join("tests/simulator/report/summary.txt");
    if std::env::var_os("UPDATE").is_some() {
        fs::write(&path, &text).unwrap();
    }
    let golden = fs::read_to_string(&path).unwrap_or_default();
    assert!(
        text == golden,
        "output differs from {}; set UPDATE=1 to regenerate it:\n{text}",
        path.display()
    );
}

#[test]
fn page_is_complete_and_escapes_trace_content() {
    let page = ifrit_sim::report_page(&synthetic::trace());
    for text in [
        "✗ fail",
        "&lt;b&gt;made&lt;/b&gt; &amp; &quot;up&quot;",
        "Shows that &lt;script&gt;alert(1)&lt;/script&gt; is text. In two lines.",
        "ifrit-sim run 'my scenarios/made up.toml' --seed 7 --set members=10",
        "1 pair &amp; &lt;i&gt;no&lt;/i&gt; more",
        "2 removals, 1 of them false",
        "member 1 saw &lt;b&gt; (member 7) as down (really running)",
        "601 calls: 556 succeeded (p99 85 ms), 44 failed (40 timeout, 4 unreachable), 1 unfinished",
        "10–40 s: false-accuser attack by member 3",
        "612 B",
    ] {
        assert!(page.contains(text), "page is missing {text}");
    }
    assert_eq!(page.matches("<script").count(), 2, "only the data and the player");
    for forbidden in ["<b>", "http:", "https:", "<link", "<img", "@import", "url(h"] {
        assert!(!page.contains(forbidden), "page must not contain {forbidden}");
    }
}

/// Checks a page in both colour schemes. Set `KEEP_REPORTS` to a directory to keep the pages and
/// screenshots.
fn check_rendering(browser: &Browser, name: &str, page: &str) {
    let scratch = tempfile::tempdir().expect("failed to create a temporary directory");
    let dir = std::env::var_os("KEEP_REPORTS")
        .map_or_else(|| scratch.path().into(), std::path::PathBuf::from);
    for (scheme, background) in [(Scheme::Light, [255, 255, 255]), (Scheme::Dark, [17, 22, 28])] {
        let file = dir.join(format!("{name}-{scheme:?}.html").to_lowercase());
        fs::write(&file, page).expect("failed to write the page");
        let picture = browser.screenshot(scheme, &file);
        assert_eq!((picture.width, picture.background()), (WIDTH, background), "{name} {scheme:?}");
        assert!(
            (0.02..0.6).contains(&picture.foreground_fraction()),
            "{name} {scheme:?}: unexpected foreground fraction {}",
            picture.foreground_fraction()
        );
        let measured = browser.measure(scheme, &file);
        let one =
            |kind: &str| measured.iter().find(|(of, _)| of == kind).map(|(_, what)| what.as_str());
        assert_eq!(one("dark"), Some(if scheme == Scheme::Dark { "true" } else { "false" }));
        assert_eq!(
            one("width"),
            Some(format!("{WIDTH} of {WIDTH}").as_str()),
            "{name}: page overflows the window"
        );
        assert!(
            one("texts").is_some_and(|count| count.parse::<usize>().is_ok_and(|count| count > 50))
        );
        let faults: Vec<_> = measured
            .iter()
            .filter(|(kind, _)| {
                ["outside", "overlap", "faint", "nameless"].contains(&kind.as_str())
            })
            .collect();
        assert!(faults.is_empty(), "{name} {scheme:?}: {faults:#?}");
    }
}

#[test]
#[ignore = "needs chromium"]
fn page_is_legible_in_light_and_dark_mode() {
    let browser = Browser::find();
    check_rendering(&browser, "made-up", &ifrit_sim::report_page(&synthetic::trace()));
}

#[test]
#[ignore = "needs chromium"]
fn page_prints_in_landscape() {
    let browser = Browser::find();
    let dir = tempfile::tempdir().expect("failed to create a temporary directory");
    let file = dir.path().join("page.html");
    fs::write(&file, ifrit_sim::report_page(&synthetic::trace()))
        .expect("failed to write the page");
    let sheets = browser.sheets(&file);
    assert!((4..=12).contains(&sheets.len()), "{} sheets", sheets.len());
    assert!(sheets.iter().all(|(width, height)| width > height), "{sheets:?}");
}

const PARTITION: &str = r#"# The network splits into halves and heals.
format = 1
name = "partition"
members = 30
until = "90s"
links.ordered = false
[[at]]
t = "20s"
do = { partition = { groups = [{ fraction = 0.5 }], for = "40s" } }
[expect]
false_removals = 0
converged_within = "10s"
"#;

/// Runs a scenario and returns its trace, checking that it round-trips through JSON.
fn trace_of(file: &str, text: &str, members: usize) -> Trace {
    let scenario = Scenario::parse(file, text, Some(members)).expect("scenario is valid");
    let mut recorder = TraceRecorder::new(&scenario, 1).with_playback();
    let outcome = ifrit_sim::run_with(&scenario, 1, Options { listeners: vec![&mut recorder] })
        .expect("scenario can be run");
    let trace = recorder.finish(outcome);
    assert_eq!(Trace::read(&json(&trace)).expect("serialised trace can be parsed"), trace);
    trace
}

fn bundled_trace(name: &str, members: usize) -> Trace {
    trace_of(name, &Scenario::text(name.as_ref()).expect("scenario is bundled"), members)
}

/// The last crash is too late to be detected, and the workload would fill the list of events.
const LATE_CRASH: &str = r#"format = 1
name = "late crash"
members = 8
until = "42s"
links.ordered = false
[[at]]
t = "1s"
every = "1s"
do = { publish = { members = { count = 2 }, bytes = 10 } }
[[at]]
t = "10s"
do = { crash = { ids = [2] } }
[[at]]
t = "40s"
do = { crash = { ids = [5] } }
[expect]
converged_within = "1s"
"#;

#[test]
fn failed_run_explains_a_wrong_pair_and_folds_the_workload() {
    let trace = trace_of("late.toml", LATE_CRASH, 8);
    assert_eq!(trace.bands.iter().filter(|band| band.is_workload()).count(), 1);

    let summary = anstream::adapter::strip_str(&ifrit_sim::report_summary(&trace)).to_string();
    for report in [summary, ifrit_sim::report_page(&trace)] {
        for text in [
            "converged_within at 42 s: member 0 still sees member 5 as live, although it",
            "what member 0 knew at 42 s",
            "member 0 last heard from it",
            "40 s: crash of member 5",
        ] {
            assert!(report.contains(text), "missing {text:?} in {report}");
        }
    }
}

#[test]
fn passed_run_explains_nothing() {
    assert_eq!(trace_of("partition.toml", PARTITION, 8).explanations, []);
}

#[test]
#[ignore = "needs chromium"]
fn false_accuser_trace_is_accurate() {
    let trace = bundled_trace("liar", 40);
    let truth = trace.playback.truth.as_ref().unwrap();
    let attackers = Vec::from_iter((0..40).filter(|member| truth[*member].strategy.is_some()));
    assert_eq!((attackers.len(), trace.bands.len(), trace.samples.len()), (1, 2, 120));

    let entries = || trace.playback.views.iter().flat_map(|view| &view.entries);
    let victims = entries().filter(|it| it.accuser == Some(attackers[0])).map(|it| it.member);
    assert!(BTreeSet::from_iter(victims).len() > 3, "attacker should accuse several members");

    let down = entries().filter(|it| it.state == PeerState::Down).map(|it| it.member);
    assert_eq!(Vec::from_iter(down), [trace.outcome.crashes[0].member; 38]);

    let wrong: Vec<_> =
        trace.samples.iter().filter(|sample| sample.wrong > 0).map(|sample| sample.at_s).collect();
    assert!(
        wrong.first() == Some(&60.0) && wrong.last() < Some(&68.0),
        "views should be wrong only just after the crash: {wrong:?}"
    );
    let browser = Browser::find();
    check_rendering(&browser, "liar", &ifrit_sim::report_page(&trace));
}

#[test]
#[ignore = "needs chromium"]
fn partition_trace_is_accurate() {
    let trace = trace_of("partition.toml", PARTITION, 30);
    let at = |second: usize| &trace.samples[second - 1];
    assert_eq!((at(19).view.min, at(19).expected, at(19).wrong), (30, 30, 0));
    assert_eq!(
        (at(20).expected, at(20).wrong),
        (30, 0),
        "all members should still see the other half"
    );
    assert_eq!(
        (at(50).view.max, at(50).wrong),
        (15, 0),
        "no member should see the other half any more"
    );
    assert_eq!((at(50).expected, at(50).excused, trace.outcome.removals), (30, 450, 450));

    let browser = Browser::find();
    check_rendering(&browser, "partition", &ifrit_sim::report_page(&trace));
}
