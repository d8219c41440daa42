//! A recording has the incident in it: after a long run, a crash loop, a power failure and an upgrade.

use super::{output_in, succeeds_in};
use ifrit_driver::Limits;
use ifrit_sim::app::Simulation;
use serde_json::Value;
use std::{fs, path::Path, time::Duration};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/fixtures");

/// Starts three members, of which member 0 records to `m.rec` within `limit` bytes.
fn cluster(dir: &Path, limit: u64) -> (Simulation, Vec<ifrit_driver::Client>) {
    let file = dir.join("m.rec");
    let mut limits = Limits::default();
    limits.record_bytes = limit;

    let mut net = Simulation::new(1);
    let members = net.start(3, move |builder| {
        let member = builder.runtime().member();
        let builder = builder.declared_name(format!("web-{member}")).limits(limits);
        if member == 0 { builder.record(&file) } else { builder }.start()
    });
    net.run_for(Duration::from_secs(5));
    (net, members)
}

#[test]
fn latest_incident_is_kept_within_the_limit() {
    const LIMIT: u64 = 160_000;
    let dir = tempfile::tempdir().unwrap();
    let (mut net, members) = cluster(dir.path(), LIMIT);
    for _ in 0..40 {
        net.restart(1);
        net.run_for(Duration::from_secs(5));
    }
    net.crash(2);
    net.run_for(Duration::from_secs(10));
    net.run(members[0].stop()).unwrap();

    let sizes = fs::read_dir(&dir).unwrap().map(|file| file.unwrap().metadata().unwrap().len());
    assert!(sizes.sum::<u64>() <= LIMIT);
    assert!(
        dir.path().join("m.rec.timeline.1").exists(),
        "the timeline must have dropped its oldest part"
    );

    for files in ["m.rec", "m.rec.timeline", "m.rec m.rec.timeline m.rec.timeline.1"] {
        let text = succeeds_in(&dir, &format!("replay {files} --member web-2"));
        assert_eq!(text.matches("is down: no answer").count(), 1, "{files}: {text}");
        assert!(
            text.contains("last heard from it") && text.contains("timeline begins here"),
            "{files}: {text}"
        );

        succeeds_in(&dir, &format!("report {files} --out page.html"));
        let page = fs::read_to_string(dir.path().join("page.html")).unwrap();
        assert!(page.contains("web-2&quot; as down"), "{files}");
    }

    // A version that cannot replay the inputs still reads the timeline.
    let mut inputs = fs::read(dir.path().join("m.rec")).unwrap();
    inputs[ifrit_core::recorder::MAGIC.len()] += 1;
    fs::write(dir.path().join("m.rec"), inputs).unwrap();
    assert!(succeeds_in(&dir, "replay m.rec --timeline --json").contains(r#""event":"down""#));
}

#[test]
fn crash_loop_and_power_failure_keep_the_incident() {
    let dir = tempfile::tempdir().unwrap();
    let (mut net, mut members) = cluster(dir.path(), Limits::default().record_bytes);
    net.crash(2);
    net.run_for(Duration::from_secs(10));

    for restart in 0..21 {
        net.run(members[0].abort()).unwrap();
        if restart == 0 {
            for name in ["m.rec", "m.rec.timeline"] {
                let mut bytes = fs::read(dir.path().join(name)).unwrap();
                bytes.truncate(bytes.len() - 20);
                fs::write(dir.path().join(name), [bytes, vec![0; 4096]].concat()).unwrap();
            }
        }
        members[0] = net.restart(0);
    }
    net.run(members[0].abort()).unwrap();

    for file in ["m.rec.21", "m.rec.timeline"] {
        assert!(
            succeeds_in(&dir, &format!("replay {file} --timeline")).contains("is down"),
            "{file}"
        );
        succeeds_in(&dir, &format!("report {file} --out page.html"));
    }
    let all = succeeds_in(&dir, "replay m.rec.timeline --timeline");
    assert_eq!(all.matches("this member has started").count(), 22, "{all}");
}

#[test]
fn file_of_zeros_stops_neither_a_start_nor_a_replay() {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("m.rec"), [0; 4096]).unwrap();
    fs::write(dir.path().join("other.rec"), []).unwrap();

    let (mut net, members) = cluster(dir.path(), Limits::default().record_bytes);
    net.run(members[0].stop()).unwrap();
    assert!(succeeds_in(&dir, "replay m.rec m.rec.1 other.rec --timeline").contains("is up"));
}

#[test]
fn recording_of_an_earlier_version_shows_its_crash_and_where_the_replay_differs() {
    let dir = tempfile::tempdir().unwrap();
    let old = Path::new(FIXTURES).join("a19dc7ee/recordings/e35d8b48.rec");
    fs::copy(old, dir.path().join("old.rec")).unwrap();

    let output = output_in(&dir, "replay old.rec --timeline");
    let text = String::from_utf8(output.stdout).unwrap();
    let (exact, later) = text.split_once("this version behaves differently").expect(&text);
    assert!(exact.contains("is up") && later.contains("\"web-2\" (m-rdgrwpum) is down"), "{text}");
    assert_eq!(output.status.code(), Some(1));

    output_in(&dir, "report old.rec --out page.html");
    assert!(
        fs::read_to_string(dir.path().join("page.html")).unwrap().contains("behaves differently")
    );
}

#[test]
fn timeline_of_an_earlier_version_shows_every_event() {
    let sets = fs::read_dir(FIXTURES).unwrap().map(|set| set.unwrap().path().join("recordings"));
    let sets = Vec::from_iter(sets.filter(|set| set.join("member.rec.timeline").exists()));
    assert!(!sets.is_empty());

    let events = |text: &str| {
        let lines = text.lines().filter_map(|line| line.parse::<Value>().ok());
        Vec::from_iter(lines.filter(|line| line["type"] == "event"))
    };
    for set in sets {
        let dir = tempfile::tempdir().unwrap();
        for name in ["member.rec", "member.rec.timeline"] {
            fs::copy(set.join(name), dir.path().join(name)).unwrap();
        }

        let stored = events(&fs::read_to_string(set.join("member.rec.timeline")).unwrap());
        let shown = events(&succeeds_in(&dir, "replay member.rec.timeline --timeline --json"));
        assert_eq!(shown.len(), stored.len(), "{shown:#?}");

        for (shown, stored) in shown.iter().zip(&stored) {
            assert_eq!(shown["observer"], "web-1");
            for key in ["elapsed_ms", "message", "findings"] {
                assert_eq!(shown[key], stored[key], "{key}");
            }
            for (key, value) in stored["event"].as_object().unwrap() {
                assert_eq!(shown[key], *value, "{key}");
            }
        }

        // The inputs show the incident too, whether or not this version reacts to them as that did.
        let replayed = output_in(&dir, "replay member.rec --timeline --json");
        let replayed = events(&String::from_utf8(replayed.stdout).unwrap());
        let is_incident =
            |line: &Value| line["event"] == "down" && line["member"]["name"] == "web-2";
        assert!(replayed.iter().any(is_incident), "{replayed:#?}");
    }
}
