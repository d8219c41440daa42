//! Tests the search: with a bug planted, it must find a way to remove a correct member.

use crate::names::Bug;
use crate::{lock_globals, with_bug};
use ifrit_sim::search::{Exclude, Search, play};

/// Maximum number of runs per search. The number needed is printed; if plan generation changes,
/// another seed may be faster.
const RUNS: usize = 6_000;

fn assert_finds(bug: Bug, seed: u64, without: Exclude) {
    let _guard = lock_globals();
    let mut search = Search::new(seed, without);
    let found = with_bug(bug, || (0..RUNS).find_map(|_| search.step()));
    let plan = found.unwrap_or_else(|| panic!("{bug:?}: no counterexample found in {RUNS} runs"));
    println!("{bug:?}: {plan} after {} runs", search.runs());
    assert_eq!(play(&plan), None, "{plan} also fails without the bug");
}

#[test]
fn search_finds_removal_when_one_pause_covers_a_test() {
    assert_finds(Bug::OneVolley, 1, Exclude { clocks: true, ..Exclude::default() });
}
