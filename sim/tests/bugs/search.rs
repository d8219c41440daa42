//! Tests the search: with a bug planted, it must find a way to remove a correct member.

use crate::names::Bug;
use crate::{lock_globals, with_bug};
use ifrit_sim::{
    Scenario,
    search::{Exclude, Search},
};

/// Maximum number of runs per search. The number needed is printed; if plan generation changes,
/// another seed may be faster.
const RUNS: usize = 6_000;

fn assert_finds(bug: Bug, seed: u64, without: Exclude) {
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
    assert_finds(Bug::OneTrain, 1, Exclude { clocks: true, ..Exclude::default() });
}
