//! The `ifrit-sim` command: exit codes, JSON lines, and reproducible digests across processes.
#![expect(clippy::unwrap_used, reason = "panicking is fine in tests")]

mod experiments;
mod recordings;

use ifrit_sim::{
    self, Outcome, Setup, World, run, scenario::Scenario, testing::recorded, world::Crypto,
};
use serde_json::Value;
use std::{
    path::PathBuf,
    process::{Command, Output},
    time::Duration,
};

fn ifrit_sim(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_ifrit-sim")).args(args).output().unwrap()
}

fn scenario(name: &str) -> String {
    let dir = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("scenarios");
    dir.join(name).display().to_string()
}

fn lines(output: &Output) -> Vec<Outcome> {
    let text = String::from_utf8(output.stdout.clone()).unwrap();
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn same_seed_gives_same_digest_across_processes() {
    let file = scenario("liar.toml");
    let args = ["run", &file, "--members", "12", "--json", "--jobs", "2"];
    let (one, two) = (ifrit_sim(&args), ifrit_sim(&args));
    let digests =
        |output| lines(output).into_iter().map(|line| (line.seed, line.digest)).collect::<Vec<_>>();
    assert_eq!(digests(&one), digests(&two));
    assert_eq!(
        digests(&one).iter().map(|(seed, _)| *seed).collect::<Vec<_>>(),
        [1, 2, 3],
        "results should be in seed order"
    );
    assert_ne!(
        digests(&one)[0].1,
        digests(&one)[1].1,
        "different seeds should give different runs"
    );
    let here = Scenario::read(file.as_ref(), Some(12)).unwrap();
    let here = run(&here, 1).unwrap();
    assert_eq!(here.digest, digests(&one)[0].1);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn readme_commands_record_and_replay_a_scenario() {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
    let readme = std::fs::read_to_string(root.join("README.md")).unwrap();
    let commands =
        readme.lines().filter_map(|line| line.strip_prefix("cargo run --bin ifrit-sim -- "));
    let dir = tempfile::tempdir().unwrap();
    let mut printed = String::new();
    for command in commands {
        let resolve = |arg: &str| if arg.ends_with(".toml") { root.join(arg) } else { arg.into() };
        let mut sim = Command::new(env!("CARGO_BIN_EXE_ifrit-sim"));
        let output = sim.args(command.split(' ').map(resolve)).current_dir(&dir).output().unwrap();
        assert!(output.status.success(), "{command}: {output:?}");
        printed = String::from_utf8(output.stdout).unwrap();
    }
    assert!(printed.starts_with("equal: "), "last command should be a replay: {printed}");
}

#[test]
fn exit_codes_distinguish_failure_from_bad_input() {
    let file = scenario("crash.toml");
    let passes = ifrit_sim(&["run", &file, "--members", "10", "--seed", "1"]);
    assert_eq!(passes.status.code(), Some(0), "{}", String::from_utf8_lossy(&passes.stdout));
    let dir = std::env::temp_dir().join(format!("ifrit-sim-command-{}", std::process::id()));
    std::fs::create_dir_all(&dir).unwrap();
    let strict = dir.join("strict.toml");
    let text =
        "format = 1\nname = \"x\"\nmembers = 4\nuntil = \"2s\"\n[expect]\nfalse_removals_min = 1\n";
    std::fs::write(&strict, text).unwrap();
    let fails = ifrit_sim(&["run", strict.to_str().unwrap(), "--seed", "7"]);
    assert_eq!(fails.status.code(), Some(1));
    let again = format!("ifrit-sim run {} --seed 7", strict.display());
    assert!(
        String::from_utf8_lossy(&fails.stdout).contains(&again),
        "output should include the command to reproduce the run"
    );
    std::fs::write(&strict, text.replace("members = 4", "members = 4\nseeds = [7, 8]")).unwrap();
    let both = ifrit_sim(&["run", strict.to_str().unwrap()]);
    assert_eq!(both.status.code(), Some(1));
    let stable_lines = |output: &Output| {
        // Omit the machine-dependent line.
        let text = String::from_utf8(output.stdout.clone()).unwrap();
        text.lines()
            .filter(|line| !line.contains("seed 7 ·"))
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        stable_lines(&both)[..stable_lines(&fails).len()],
        stable_lines(&fails),
        "output for a seed should not depend on the number of seeds"
    );
    std::fs::write(&strict, text.replace("4", "four")).unwrap();
    for command in ["run", "sweep"] {
        let bad = ifrit_sim(&[command, strict.to_str().unwrap()]);
        assert_eq!(bad.status.code(), Some(2));
        assert!(
            String::from_utf8_lossy(&bad.stderr).contains("strict.toml:3: "),
            "{:?}",
            bad.stderr
        );
    }
    std::fs::remove_dir_all(&dir).unwrap();
}

#[test]
fn sweep_shards_cover_all_seeds() {
    let file = scenario("leave.toml");
    let sweep = |more: &[&str]| {
        let all = ["sweep", &file, "--seeds", "5", "--members", "6", "--json"];
        lines(&ifrit_sim(&[&all[..], more].concat()))
    };
    let seeds =
        |outcomes: &[Outcome]| outcomes.iter().map(|outcome| outcome.seed).collect::<Vec<_>>();
    let (even, odd) = (sweep(&["--shard", "0/2"]), sweep(&["--shard", "1/2"]));
    assert_eq!((seeds(&even), seeds(&odd)), (vec![0, 2, 4], vec![1, 3]));
}

#[test]
fn sweep_takes_a_range_of_seeds_and_rejects_bad_ranges_and_shards() {
    let sweep =
        |option, value| ifrit_sim(&["sweep", "leave", "--members", "6", "--json", option, value]);
    let outcomes = lines(&sweep("--seeds", "100..102"));
    assert_eq!(Vec::from_iter(outcomes.iter().map(|outcome| outcome.seed)), [100, 101]);

    for seeds in ["0", "5..5", "x"] {
        assert_eq!(sweep("--seeds", seeds).status.code(), Some(2), "{seeds}");
    }
    for shard in ["4/4", "0/0", "1", "a/b"] {
        assert_eq!(sweep("--shard", shard).status.code(), Some(2), "{shard}");
    }
}

#[test]
fn sweep_reports_every_run() {
    let swept = ifrit_sim(&[
        "sweep",
        &scenario("leave.toml"),
        "--seeds",
        "5..8",
        "--members",
        "6",
        "--json",
    ]);
    let outcomes = lines(&swept);
    assert_eq!(outcomes.iter().map(|outcome| outcome.seed).collect::<Vec<_>>(), [5, 6, 7]);
}

/// Runs the command in `dir`, checks that it succeeds, and returns its output.
fn succeeds_in(dir: &tempfile::TempDir, args: &str) -> String {
    let mut sim = Command::new(env!("CARGO_BIN_EXE_ifrit-sim"));
    let output = sim.args(args.split_whitespace()).current_dir(dir).output().unwrap();
    assert!(output.status.success(), "{args}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn bundled_scenarios_are_listed_and_run_in_any_directory() {
    let dir = tempfile::tempdir().unwrap();
    let list = succeeds_in(&dir, "list");
    assert!(list.lines().count() <= 23 && list.lines().all(|line| line.len() <= 80), "{list}");

    for scenario in ifrit_sim::scenario::BUNDLED {
        assert!(list.contains(scenario.name), "{}: {list}", scenario.name);
        assert_eq!(succeeds_in(&dir, &format!("list {}", scenario.name)), scenario.text);
    }
    for strategy in ifrit_sim::adversary::STABLE {
        assert!(list.contains(strategy.name), "{}: {list}", strategy.name);
        assert!(
            succeeds_in(&dir, &format!("list {}", strategy.name)).starts_with(strategy.description)
        );
    }

    succeeds_in(&dir, "run crash --members 8 --seed 1");
    let unknown = ifrit_sim(&["run", "crsah"]);
    assert_eq!(unknown.status.code(), Some(2));
    assert!(String::from_utf8_lossy(&unknown.stderr).contains("`crash`"), "{unknown:?}");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn guide_commands_work_on_its_first_scenario() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/guide/simulator.md");
    let guide = std::fs::read_to_string(path).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let first = guide.split("```toml").nth(1).unwrap().split("```").next().unwrap();
    std::fs::write(dir.path().join("friday.toml"), first).unwrap();
    let commands = guide.lines().filter_map(|line| line.strip_prefix("ifrit-sim "));
    // `shrink` needs a failing run, `sweep` and `search` are slow, and FILE is a recording.
    for command in commands
        .filter(|line| !["shrink", "sweep", "search", "FILE"].iter().any(|w| line.contains(w)))
    {
        succeeds_in(&dir, command.split('#').next().unwrap());
    }
    succeeds_in(&dir, "replay friday.toml");
}

#[test]
fn shrinking_a_slow_detection_keeps_the_crash_and_the_input() {
    let dir = tempfile::tempdir().unwrap();
    let crash = "[[at]]\nt = \"1s\"\ndo = { crash = { count = 1 } }";
    let text = format!(
        "format = 1\nname = \"x\"\nmembers = 5\nuntil = \"8s\"\n{crash}\n[expect]\ndetected_by_all = \"1s\""
    );
    let file = dir.path().join("slow.toml");
    std::fs::write(&file, &text).unwrap();
    succeeds_in(&dir, "shrink slow.toml --seed 1 --out small.toml");
    assert!(
        std::fs::read_to_string(dir.path().join("small.toml")).unwrap().contains("do = { crash")
    );
    let path = file.to_str().unwrap();
    assert_eq!(ifrit_sim(&["run", path, "--report", path]).status.code(), Some(2));
    assert_eq!(std::fs::read_to_string(&file).unwrap(), text);
}

/// The content of a message and a value in the recordings.
const SECRET: &str = "correct-horse";

/// A survivor's recording of 30 s, in which another member crashes after 10 s.
struct Recording {
    file: tempfile::NamedTempFile,
    /// The bystander's recording.
    other: tempfile::NamedTempFile,
    /// The short id of the crashed member.
    crashed: String,
    /// The short id of a member that keeps running.
    bystander: String,
}

impl Recording {
    fn new() -> Self {
        let spawn = recorded::recorded::<{ usize::MAX }>;
        let mut world = World::bootstrap(Setup { crypto: Crypto::Real, spawn, ..Setup::new(3, 1) });
        world.run_for(Duration::from_secs(10));
        world.send_message(0, 2, SECRET.as_bytes()).unwrap();
        world.publish(0, SECRET, Some(SECRET.as_bytes()));
        world.crash(1);
        world.run_for(Duration::from_secs(20));

        let [crashed, bystander] = [1, 2].map(|member| world.id(member).short().to_string());
        drop(world);

        let traces = recorded::take_traces();
        let [file, other] = [0, 2].map(|survivor| {
            let (_, trace) = traces.iter().find(|(member, _)| *member == survivor).unwrap();
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, trace).unwrap();
            file
        });
        Self { file, other, crashed, bystander }
    }

    fn replay(&self, flags: &[&str]) -> Output {
        ifrit_sim(&[&["replay", self.file.path().to_str().unwrap()], flags].concat())
    }

    fn text(&self, flags: &[&str]) -> String {
        let output = self.replay(flags);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout).unwrap()
    }
}

#[test]
fn timeline_tells_when_and_why_a_member_went_down() {
    let recording = Recording::new();
    let crashed = &recording.crashed;

    let all = recording.text(&["--timeline"]);
    for text in [&format!("{crashed} is down: "), "last heard from it", "accused by", "equal: "] {
        assert!(all.contains(text), "missing {text:?} in {all}");
    }

    let before = recording.text(&["--member", crashed, "--until", "9s"]);
    assert!(before.contains(&format!("at the end: {crashed} has been live")), "{before}");
    assert!(!before.contains("is down") && !before.contains(&recording.bystander), "{before}");

    let steps = recording.text(&["--member", crashed, "--from", "10s", "--steps"]);
    assert!(steps.contains("> probe to") && !steps.contains("is up"), "{steps}");
}

#[test]
fn timeline_as_json_ends_with_the_result() {
    let text = Recording::new().text(&["--steps", "--json"]);
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();

    let down = lines.iter().find(|line| line["event"] == "down").unwrap();
    assert!((12_000..16_000).contains(&down["elapsed_ms"].as_u64().unwrap()), "{down}");
    assert!(lines.iter().all(|line| line["kind"] != "unknown"), "every input should be decoded");
    assert_eq!(lines.last().unwrap()["equal"], true);
}

#[test]
fn timeline_rejects_a_selection_that_matches_nothing() {
    let recording = Recording::new();
    for (flags, reason) in [
        (["--member", "nobody"], "its members are"),
        (["--from", "1h"], "the recording lasts"),
        (["--from", "noon"], "expected a duration"),
    ] {
        let output = recording.replay(&flags);
        assert_eq!(output.status.code(), Some(2));
        assert!(String::from_utf8_lossy(&output.stderr).contains(reason), "{output:?}");
    }
}

#[test]
fn recordings_merge_into_one_timeline() {
    let recording = Recording::new();
    let other = recording.other.path().to_str().unwrap();
    let text = recording.text(&[other, "--timeline", "--json"]);
    let lines: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();

    let times = Vec::from_iter(lines.iter().filter_map(|line| line["elapsed_ms"].as_u64()));
    assert!(times.is_sorted(), "{text}");

    let observers = Vec::from_iter(
        lines.iter().filter(|line| line["event"] == "down").map(|line| &line["observer"]),
    );
    assert!(observers.len() == 2 && observers[0] != observers[1], "{text}");
    assert_eq!(lines.iter().filter(|line| line["equal"] == true).count(), 2);

    let time = lines.iter().find(|line| line["event"] == "down").unwrap()["time"].as_str().unwrap();
    let later = recording.text(&["--from", &time[11..19]]);
    assert!(later.contains("is down") && !later.contains("is up"), "{later}");
}

#[test]
fn page_of_recordings_has_only_their_views_and_no_secret() {
    let recording = Recording::new();
    let [file, other] = [&recording.file, &recording.other].map(|file| file.path().display());
    assert!(String::from_utf8_lossy(&std::fs::read(&recording.file).unwrap()).contains(SECRET));

    let dir = tempfile::tempdir().unwrap();
    succeeds_in(&dir, &format!("report {file} {other} --out x.html"));
    let page = std::fs::read_to_string(dir.path().join("x.html")).unwrap();
    assert!(
        page.contains(&format!("saw {} as down<", recording.crashed)) && !page.contains(SECRET)
    );

    let data = page.split_once(r#"application/json">"#).unwrap().1.split_once('<').unwrap().0;
    let data: Value = serde_json::from_str(data).unwrap();
    let len = |key: &str| data[key].as_array().unwrap().len();
    assert_eq!((len("views"), len("names"), &data["truth"]), (2, 3, &Value::Null));

    // The page explains an event in the terminal's words.
    let timeline = recording.text(&["--timeline"]);
    let detail = timeline.lines().find(|line| line.contains("last heard from it")).unwrap();
    assert!(page.contains(detail.trim()), "{detail}");
}

#[test]
fn every_output_has_the_same_counts() {
    let split = "[[at]]\nt = '1s'\ndo.partition.groups = [{ ids = [0] }]";
    let send = "[[at]]\nt = '7s'\ndo.send = { members.ids = [2], to.ids = [0, 3] }";
    let dir = crash_scenario("x", &format!("{split}\n{send}\n[expect]\nremovals = 4"));
    let read = |file| std::fs::read_to_string(dir.path().join(file)).unwrap();

    let text = succeeds_in(&dir, "run x.toml --set until=30s --report x.html");
    for text in [Vec::from_iter(text.split_whitespace()).join(" "), read("x.html")] {
        assert!(text.contains("1 failed (1 unreachable); 4 removals"), "{text}");
    }

    let json: Value =
        succeeds_in(&dir, "sweep x.toml --set until=30s --json --csv x.csv").parse().unwrap();
    let csv = read("x.csv");
    let (headings, row) = csv.split_once('\n').unwrap();
    let cells = Vec::from_iter(headings.split(',').zip(row.split(',')));
    for (name, count) in
        [("removals", "4"), ("messages_made", "2"), ("messages_errors_unreachable", "1")]
    {
        assert!(cells.contains(&(name, count)), "{name}: {csv}");
        assert_eq!(name.split('_').fold(&json, |json, key| &json[key]).to_string(), count);
    }
}

/// Writes a scenario in which member 1 of 4 crashes, and returns its directory.
fn crash_scenario(name: &str, more: &str) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let text = format!(
        "format = 1\nname = \"{name}\"\nmembers = 4\nuntil = '8s'\n\
         [[at]]\nt = '1s'\ndo = {{ crash = {{ ids = [1] }} }}\n{more}"
    );
    std::fs::write(dir.path().join("x.toml"), text).unwrap();
    dir
}

fn output_in(dir: &tempfile::TempDir, args: &str) -> Output {
    let mut sim = Command::new(env!("CARGO_BIN_EXE_ifrit-sim"));
    // Escape sequences would otherwise be stripped, because the output is not a terminal.
    sim.args(args.split_whitespace()).current_dir(dir).env("CLICOLOR_FORCE", "1").output().unwrap()
}

#[test]
fn simulated_run_has_a_timeline_on_every_stack() {
    let dir = crash_scenario("x", "");
    for stack in ["core", "node", "client"] {
        succeeds_in(&dir, &format!("run x.toml --set stack={stack} --trace x.ftrace"));

        // Decoding the steps must not change the run.
        let text = succeeds_in(&dir, "replay x.ftrace --member 1 --steps");
        for part in
            ["▼ crash of member 1", "member 1 is down", "> probe to", "at the end: ", "equal: "]
        {
            assert!(text.contains(part), "{stack}: missing {part:?} in {text}");
        }
    }

    let text = succeeds_in(&dir, "run x.toml --timeline");
    assert_eq!(text.matches("+2  member 1 is down").count(), 1, "{text}");
    assert_eq!(output_in(&dir, "run x.toml --member 4").status.code(), Some(2));
}

#[test]
fn text_from_a_file_cannot_control_the_terminal() {
    let hostile = r"\u001b]52;c;x\u0007\u009b2J\u202e";
    let dir = crash_scenario(hostile, "[expect]\ndetected_by_all = '1s'");
    std::fs::write(dir.path().join("bad.toml"), format!("\"{hostile}\" = 1")).unwrap();

    for command in [
        "run x.toml --trace x.ftrace",
        "run x.toml --json",
        "replay x.ftrace --timeline",
        "sweep x.toml",
        "shrink x.toml --runs 1",
        "run bad.toml",
    ] {
        let output = output_in(&dir, command);
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(
            !text.contains("\u{1b}]") && !text.contains(['\u{7}', '\u{9b}', '\u{202e}']),
            "{command}: {text:?}"
        );
    }
}

#[test]
fn sweep_runs_every_combination_and_survives_an_invalid_one() {
    // A member can only restart after its crash.
    let dir = crash_scenario("x", "[[at]]\nt = '6s'\ndo = { restart = { ids = [1] } }");
    let output = output_in(
        &dir,
        "sweep x.toml --members 4,6 --set at[0].t=7s,1s --seeds 2 --csv x.csv --plot x.svg",
    );

    let errors = String::from_utf8(output.stderr).unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(
        errors.contains("--seed 1 --set members=6") && errors.contains("4 of 8 runs"),
        "{errors}"
    );

    let csv = std::fs::read_to_string(dir.path().join("x.csv")).unwrap();
    assert!(csv.starts_with("scenario,at[0].t,seed,verdict,members,rings,"), "{csv}");
    assert_eq!((csv.lines().count(), csv.matches(",1s,0,pass,").count()), (9, 2), "{csv}");

    let svg = std::fs::read_to_string(dir.path().join("x.svg")).unwrap();
    assert_eq!(svg.matches("<circle").count(), 2, "{svg}");
}

#[test]
fn output_does_not_overwrite_a_fault_trace() {
    let dir = crash_scenario("x", "[fault_trace]\nfile = 'x.csv'");
    let rows = "time,member,event\n2,0,crash\n";
    std::fs::write(dir.path().join("x.csv"), rows).unwrap();

    assert_eq!(output_in(&dir, "sweep x.toml --csv x.csv").status.code(), Some(2));
    assert_eq!(std::fs::read_to_string(dir.path().join("x.csv")).unwrap(), rows);
}

/// After an intended change, update the snapshots with
/// `UPDATE=1 cargo test --test sim_command timelines`.
#[test]
fn timelines_match_their_snapshots() {
    for name in ["crash", "rebuttal", "join"] {
        let path = format!("{}/tests/timelines/{name}", env!("CARGO_MANIFEST_DIR"));
        let output = ifrit_sim(&["run", &format!("{path}.toml"), "--timeline"]);
        assert!(output.status.success(), "{output:?}");

        // The summary follows, which has its own snapshot.
        let output = String::from_utf8(output.stdout).unwrap();
        let (timeline, _) = output.split_once("\n\n").unwrap();

        let snapshot = format!("{path}.txt");
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(&snapshot, timeline).unwrap();
        }
        assert_eq!(timeline, std::fs::read_to_string(snapshot).unwrap(), "{name}");
    }
}
