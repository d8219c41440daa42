//! Tests the checks themselves: every planted bug must be caught, and a sweep must reach every
//! mark.
//!
//! `bash .ci/run bugs` builds this in a copy of the source that contains the bugs of `tests/bugs/bugs.toml`.
//! Debug assertions are disabled, so the bugs must be caught by invariants and expectations.
//! `scripts` covers the bugs that no scenario triggers by chance. If the listed scenarios miss a
//! bug, the first test tries 32 generated seeds (or `EXPLORE=N`), because any change to the core
//! alters the random runs.
#![cfg(ifrit_marks)]

mod audits;
mod first_hand;
mod isolated;
mod list;
mod message_flow;
mod names;
mod revoked;
mod scripts;
mod search;
mod values;

use ifrit_sim::{
    Outcome,
    scenario::{self, Scenario},
};
use names::{Bug, Mark, plant, take_mark};
use std::{
    collections::BTreeSet,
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

fn with_bug<T>(bug: Bug, run: impl FnOnce() -> T) -> T {
    plant(Some(bug));
    let result = run();
    plant(None);
    result
}

/// Returns `true` if `bug` is selected. `ONLY=A,B` restricts the test to those bugs.
fn is_selected(bug: Bug) -> bool {
    let only = std::env::var("ONLY");
    only.map_or(true, |only| only.split(',').any(|name| name == format!("{bug:?}")))
}

#[test]
fn every_planted_bug_is_caught() {
    let _guard = lock_globals();
    let more: u64 =
        std::env::var("EXPLORE").map_or(32, |many| many.parse().expect("EXPLORE must be a number"));
    let (mut missed, mut broken, mut used) = (Vec::new(), Vec::new(), BTreeSet::new());
    println!("{:20} {:22} caught by", "bug", "scenario or script");
    for bug in Bug::ALL.iter().copied().filter(|bug| is_selected(*bug)) {
        if let Some((_, name, script)) = scripts::SCRIPTS
            .iter()
            .chain(message_flow::SCRIPTS)
            .chain(first_hand::SCRIPTS)
            .chain(audits::SCRIPTS)
            .chain(revoked::SCRIPTS)
            .chain(values::SCRIPTS)
            .find(|(scripted, ..)| *scripted == bug)
        {
            match with_bug(bug, script) {
                Err(reason) => println!("{:20} {name:22} {reason}", format!("{bug:?}")),
                Ok(()) => {
                    println!("{:20} {name:22} NOT CAUGHT: {}", format!("{bug:?}"), bug.about());
                    missed.push(bug);
                }
            }
            broken.extend(script().err().map(|reason| format!("{name}: {reason}")));
            continue;
        }
        let listed = list::SCENARIOS
            .iter()
            .filter(|(listed, _)| *listed == bug)
            .flat_map(|(_, names)| names.iter());
        let names = listed
            .map(|name| (*name).to_owned())
            .chain((0..more).map(|seed| scenario::generated_name(None, seed)));
        match names
            .into_iter()
            .find_map(|name| Some((with_bug(bug, || caught_by(outcomes(&name)))?, name)))
        {
            Some((reason, name)) => {
                println!(
                    "{:20} {name:22} {}",
                    format!("{bug:?}"),
                    reason.chars().take(110).collect::<String>()
                );
                used.insert(name);
            }
            None => {
                println!("{:20} NOT CAUGHT: {}", format!("{bug:?}"), bug.about());
                missed.push(bug);
            }
        }
    }
    for name in used {
        broken.extend(caught_by(outcomes(&name)).map(|reason| format!("{name}: {reason}")));
    }
    assert!(broken.is_empty(), "failed without a planted bug: {broken:#?}");
    assert_eq!(missed, [], "some bugs were not caught");
}

/// Checks that the sweep exercises every rule. The CI sweep uses the same seeds. If only a few
/// seeds reach a mark, extend `scenario::generate`.
#[test]
fn sweep_of_256_seeds_reaches_every_mark() {
    const SEEDS: u64 = 256;
    const HISTORIES: u64 = 48;
    let _guard = lock_globals();
    for mark in Mark::ALL {
        _ = take_mark(*mark);
    }
    let (mut seeds, mut failed) = (vec![0; Mark::ALL.len()], Vec::new());
    let histories = (0..HISTORIES).map(|seed| scenario::generated_name(Some("identity"), seed));
    let protocol = (0..SEEDS).map(|seed| scenario::generated_name(None, seed));
    for name in scenarios_with_ca().chain(histories).chain(protocol) {
        if let Some(reason) = caught_by(outcomes(&name)) {
            println!("{name}: {reason}");
            failed.push(name);
        }
        for (mark, seeds) in Mark::ALL.iter().zip(&mut seeds) {
            *seeds += u64::from(take_mark(*mark));
        }
    }
    let mut marks: Vec<_> =
        Mark::ALL.iter().zip(seeds).map(|(mark, seeds)| (seeds, *mark)).collect();
    marks.sort();
    println!("rarest of {} marks, by number of runs that reach them:", marks.len());
    for (seeds, mark) in marks.iter().take(12) {
        println!("{seeds:5} {mark:?}: {}", mark.about());
    }
    assert_eq!(failed, Vec::<String>::new(), "seeds failed without a planted bug");
    let never: Vec<_> =
        marks.iter().filter(|(seeds, _)| *seeds == 0).map(|(_, mark)| *mark).collect();
    assert_eq!(never, [], "some marks were never reached");
}
