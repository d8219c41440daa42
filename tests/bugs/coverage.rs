//! Tests the generator and the search: generated scenarios must reach every mark of `marks.txt`,
//! and the search must find a planted bug. `tests/bugs/run` builds this in the copy of the source
//! that has the marks and the bugs.
#![cfg(ifrit_marks)]

use ifrit_core::{marks::take_mark, planted::plant};
use ifrit_sim::{
    Outcome,
    scenario::{self, Scenario},
    search::{Exclude, Search},
};
use std::{
    path::Path,
    sync::{Mutex, MutexGuard},
};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// Serialises the tests, because the planted bug and the mark counters are process-global.
static GLOBAL_LOCK: Mutex<()> = Mutex::new(());

fn lock_globals() -> MutexGuard<'static, ()> {
    GLOBAL_LOCK.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

/// Lazily runs `generated:SEED`, or a scenario file with each of its seeds.
fn outcomes(name: &str) -> impl Iterator<Item = Outcome> {
    let path = Path::new(ROOT).join("tests/scenarios").join(name);
    let is_file = !name.starts_with("generated:");
    let scenario = Scenario::read(if is_file { &path } else { Path::new(name) }, None)
        .expect("scenario is valid");
    let seeds = scenario.seeds.clone();
    seeds.into_iter().map(move |seed| ifrit_sim::run(&scenario, seed).expect("scenario can be run"))
}

/// Returns the paths of the bundled and the general scenarios that run the real CA.
fn scenarios_with_ca() -> impl Iterator<Item = String> {
    ["sim/scenarios", "tests/scenarios/general"]
        .into_iter()
        .flat_map(|dir| Path::new(ROOT).join(dir).read_dir().expect("folder exists"))
        .map(|entry| entry.expect("folder is readable").path())
        .filter(|path| Scenario::read(path, None).expect("scenario is valid").ca.is_some())
        .map(|path| path.display().to_string())
}

/// Returns the first violation, if any.
fn caught_by(outcomes: impl Iterator<Item = Outcome>) -> Option<String> {
    let mut failed = outcomes.filter(|outcome| !outcome.passed());
    let broken = failed.find_map(|outcome| outcome.violations.into_iter().next());
    broken.map(|broken| format!("{}: {}", broken.invariant, broken.detail))
}

fn with_bug<T>(bug: &str, run: impl FnOnce() -> T) -> T {
    plant(Some(bug.to_owned()));
    let result = run();
    plant(None);
    result
}

/// Runs a scenario for `tests/bugs/run`. Building `ifrit-sim` instead would replace the binary that
/// has no bugs.
#[test]
fn scenario_passes() {
    let name = std::env::var("SCENARIO").expect("SCENARIO names a file in tests/scenarios");
    assert_eq!(caught_by(outcomes(&name)), None);
}

/// Checks that the sweep exercises every rule. The CI sweep uses the same seeds. If only a few
/// seeds reach a mark, extend `scenario::generate`.
#[test]
fn sweep_of_256_seeds_reaches_every_mark() {
    const SEEDS: u64 = 256;
    const HISTORIES: u64 = 48;
    let _guard = lock_globals();
    let all =
        Vec::from_iter(include_str!("marks.txt").lines().filter_map(|line| line.split_once(": ")));
    for mark in &all {
        _ = take_mark(mark.0);
    }
    let (mut seeds, mut failed) = (vec![0; all.len()], Vec::new());
    let histories = (0..HISTORIES).map(|seed| scenario::generated_name(Some("identity"), seed));
    let protocol = (0..SEEDS).map(|seed| scenario::generated_name(None, seed));
    for name in scenarios_with_ca().chain(histories).chain(protocol) {
        if let Some(reason) = caught_by(outcomes(&name)) {
            println!("{name}: {reason}");
            failed.push(name);
        }
        for (mark, seeds) in all.iter().zip(&mut seeds) {
            *seeds += u64::from(take_mark(mark.0));
        }
    }
    let mut marks: Vec<_> = all.iter().zip(seeds).map(|(mark, seeds)| (seeds, *mark)).collect();
    marks.sort();
    println!("rarest of {} marks, by number of runs that reach them:", marks.len());
    for (seeds, mark) in marks.iter().take(12) {
        println!("{seeds:5} {}: {}", mark.0, mark.1);
    }
    assert_eq!(failed, Vec::<String>::new(), "seeds failed without a planted bug");
    let never: Vec<_> =
        marks.iter().filter(|(seeds, _)| *seeds == 0).map(|(_, mark)| *mark).collect();
    assert_eq!(never, [], "some marks were never reached");
}

/// Maximum number of runs per search. The number needed is printed; if plan generation changes,
/// another seed may be faster.
const RUNS: usize = 6_000;

fn assert_finds(bug: &str, seed: u64, without: Exclude) {
    let _guard = lock_globals();
    let mut search = Search::new(seed, without);
    let found = with_bug(bug, || (0..RUNS).find_map(|_| search.step()));
    let plan = found.unwrap_or_else(|| panic!("{bug:?}: no counterexample found in {RUNS} runs"));
    println!("{bug:?}: {plan} after {} runs", search.runs());

    let text = with_bug(bug, || search.play(&plan)).expect("runs are deterministic").to_toml();
    let scenario = Scenario::parse("find.toml", &text, None).expect(&text);
    let run = || ifrit_sim::run(&scenario, scenario.seeds[0]).expect(&text);
    assert!(!with_bug(bug, run).passed(), "the scenario does not reproduce the find:\n{text}");
    assert!(run().passed(), "it also fails without the bug: {:?}\n{text}", run().violations);
}

#[test]
fn search_finds_removal_when_one_pause_covers_a_liveness_check() {
    assert_finds("OneTrain", 1, Exclude { clocks: true, ..Exclude::default() });
}
