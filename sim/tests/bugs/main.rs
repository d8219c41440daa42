//! Checks the checks: every planted bug must be caught, and a sweep must reach every mark.
//!
//! This runs only with `--cfg ifrit_bug`, which `.ci/bug-rustc` sets:
//! `RUSTC_WORKSPACE_WRAPPER=$PWD/.ci/bug-rustc cargo test -p ifrit-sim --test bugs -- --nocapture`. Debug
//! assertions are off, so that invariants and expectations must catch the bugs. `scripts` has the bugs that
//! no scenario catches by chance. For a bug that its list does not catch, the first test tries 32 generated
//! seeds, or `EXPLORE=N`, because any change of the core changes what happens by chance.
#![cfg(ifrit_bug)]

mod list;
mod revoked;
mod scripts;
mod search;
mod talk;
mod told;
mod values;

use ifrit_core::planted::{Bug, Mark, plant, take_count};
use ifrit_sim::{
    Options, Outcome,
    scenario::{self, Scenario},
};
use std::{
    collections::BTreeSet,
    path::Path,
    sync::{Mutex, MutexGuard},
};

/// The planted bug and the counts of marks belong to the whole process.
static PROCESS: Mutex<()> = Mutex::new(());

fn alone() -> MutexGuard<'static, ()> {
    PROCESS.lock().unwrap_or_else(|poisoned| poisoned.into_inner())
}

/// Runs `generated:SEED`, or a scenario file with each of its seeds. A run starts when its outcome is needed.
fn outcomes(name: &str) -> impl Iterator<Item = Outcome> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/bugs").join(name);
    let is_file = scenario::generated_seed(name).is_none();
    let scenario = Scenario::read(if is_file { &path } else { Path::new(name) }, None).expect("a scenario");
    let seeds = scenario.seeds.clone();
    seeds
        .into_iter()
        .map(move |seed| ifrit_sim::run(&scenario, seed, Options::default()).expect("it can be run"))
}

/// The first violation.
fn caught_by(outcomes: impl Iterator<Item = Outcome>) -> Option<String> {
    let mut failed = outcomes.filter(|outcome| !outcome.passed());
    let broken = failed.find_map(|outcome| outcome.violations.into_iter().next());
    broken.map(|broken| format!("{}: {}", broken.invariant, broken.detail))
}

fn with_bug<T>(bug: Bug, run: impl FnOnce() -> T) -> T {
    plant(Some(bug));
    let seen = run();
    plant(None);
    seen
}

/// `ONLY=A,B` plants only these bugs.
fn is_asked_for(bug: Bug) -> bool {
    let only = std::env::var("ONLY");
    only.map_or(true, |only| only.split(',').any(|name| name == format!("{bug:?}")))
}

#[test]
fn every_planted_bug_is_caught() {
    let _alone = alone();
    let more: u64 = std::env::var("EXPLORE").map_or(32, |many| many.parse().expect("a number"));
    let (mut missed, mut broken, mut used) = (Vec::new(), Vec::new(), BTreeSet::new());
    println!("{:20} {:22} caught by", "bug", "scenario or script");
    for bug in Bug::ALL.iter().copied().filter(|bug| is_asked_for(*bug)) {
        if let Some((_, name, script)) = scripts::SCRIPTS
            .iter()
            .chain(talk::SCRIPTS)
            .chain(revoked::SCRIPTS)
            .chain(values::SCRIPTS)
            .find(|(scripted, ..)| *scripted == bug)
        {
            match with_bug(bug, script) {
                Err(how) => println!("{:20} {name:22} {how}", format!("{bug:?}")),
                Ok(()) => {
                    println!("{:20} {name:22} NOT CAUGHT: {}", format!("{bug:?}"), bug.about());
                    missed.push(bug);
                }
            }
            broken.extend(script().err().map(|how| format!("{name}: {how}")));
            continue;
        }
        let listed =
            list::SCENARIOS.iter().filter(|(listed, _)| *listed == bug).flat_map(|(_, names)| names.iter());
        let names = listed.map(|name| (*name).to_owned()).chain((0..more).map(scenario::generated_name));
        match names.into_iter().find_map(|name| Some((with_bug(bug, || caught_by(outcomes(&name)))?, name))) {
            Some((how, name)) => {
                println!("{:20} {name:22} {}", format!("{bug:?}"), how.chars().take(110).collect::<String>());
                used.insert(name);
            }
            None => {
                println!("{:20} NOT CAUGHT: {}", format!("{bug:?}"), bug.about());
                missed.push(bug);
            }
        }
    }
    for name in used {
        broken.extend(caught_by(outcomes(&name)).map(|how| format!("{name}: {how}")));
    }
    assert!(broken.is_empty(), "they fail without a bug: {broken:#?}");
    assert_eq!(missed, [], "not caught");
}

/// The sweep reaches every rule. CI's own sweep takes the same seeds. If few of them reach a mark, extend
/// `scenario::generate`.
#[test]
fn a_sweep_of_256_seeds_reaches_every_mark() {
    const SEEDS: u64 = 256;
    let _alone = alone();
    Mark::ALL.iter().for_each(|mark| _ = take_count(*mark));
    let (mut seeds, mut failed) = (vec![0; Mark::ALL.len()], Vec::new());
    for seed in 0..SEEDS {
        if let Some(how) = caught_by(outcomes(&scenario::generated_name(seed))) {
            println!("seed {seed}: {how}");
            failed.push(seed);
        }
        Mark::ALL.iter().zip(&mut seeds).for_each(|(mark, seeds)| *seeds += u64::from(take_count(*mark) > 0));
    }
    // A quarantine lasts so long that members answer before its end, unless they cannot.
    assert_eq!(scripts::circle(), Ok(()));
    Mark::ALL.iter().zip(&mut seeds).for_each(|(mark, seeds)| *seeds += u64::from(take_count(*mark) > 0));
    let mut marks: Vec<_> = Mark::ALL.iter().zip(seeds).map(|(mark, seeds)| (seeds, *mark)).collect();
    marks.sort();
    println!("the rarest of {} marks, by how many of {SEEDS} seeds reach them:", marks.len());
    marks.iter().take(12).for_each(|(seeds, mark)| println!("{seeds:5} {mark:?}: {}", mark.about()));
    assert_eq!(failed, Vec::<u64>::new(), "they fail with no bug on");
    let never: Vec<_> = marks.iter().filter(|(seeds, _)| *seeds == 0).map(|(_, mark)| *mark).collect();
    assert_eq!(never, [], "no seed reaches them");
}
