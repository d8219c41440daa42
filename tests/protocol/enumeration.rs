//! Bounded enumeration by replay: six members on one ring, two of them Byzantine, and every
//! sequence of up to `DEPTH` moves, half the gossip time apart. Each run checks accuracy,
//! completeness and the convergence of digests. `.ci/long` runs `DEPTH=3`; 4 takes about an hour.
//!
//! The ring is *distant*, *far*, *near*, *victim* and two more members. *far* and *near* are
//! Byzantine. *distant* has no link to the victim, and its clock is 3 s ahead.

use ifrit_sim::search::{Exclude, Search};
use std::num::NonZero;

/// The world and the moves are written as the genes of a plan.
const WORLD: &str = "500001400";

/// The genes of each move, except for its time.
const MOVES: &[&str] = &[
    "00100000", // near is live, towards the victim
    "00110000", // near is live, towards all
    "00020000", // near is leaving, towards all but the victim
    "00203000", // near is leaving, towards distant
    "00120000", // near is live towards the victim, and leaving towards the rest
    "00020003", // near is leaving four times, which exhausts its rate limit, except at the victim
    "00110500", // near signs another note with the same epoch
    "60010000", // near accuses the victim, towards all others
    "60103000", // near accuses the victim, towards distant
    "61010000", // far accuses the victim, towards all others
    "61103000", // far accuses the victim, towards distant
    "61110200", // far accuses near, towards all
    "61103200", // far accuses near, towards distant
    "g0010000", // near announces records of the victim that it never delivers
    "c0103500", // near answers the probes of all but distant
    "c0013500", // near answers only the probes of distant
    "c0110400", // near drops all packets
    "c1110400", // far drops all packets
    "k0000000", // near's certificate expires, first at distant
    "k0200000", // all correct members are close to expiry
    "l0000000", // the victim pauses
    "d0000000", // each of the other correct members crashes
    "d1000000", "d2000000",
];
/// The genes for a move after 0, 0.5, 1 and 1.5 gossip times, without repetition.
const TIMES: [&str; 4] = ["00", "60", "70", "80"];

#[test]
fn no_sequence_of_moves_breaks_a_guarantee() {
    let default = if ifrit_tests::runs_all_cases() { 2 } else { 1 };
    let depth =
        std::env::var("DEPTH").map_or(default, |depth| depth.parse().expect("DEPTH is 1 to 4"));
    let jobs = std::thread::available_parallelism().map_or(1, NonZero::get);
    let (mut plans, mut failed) = (vec![WORLD.to_owned()], Vec::new());
    for time in &TIMES[..depth] {
        let extend = |plan| MOVES.iter().map(move |genes| format!("{plan}.{genes}{time}"));
        plans = plans.iter().flat_map(extend).collect();
        let harmful: Vec<String> = std::thread::scope(|scope| {
            let chunks = plans.chunks(plans.len().div_ceil(jobs));
            let jobs: Vec<_> = chunks.map(|chunk| scope.spawn(|| harmful(chunk))).collect();
            jobs.into_iter().flat_map(|job| job.join().expect("no run panics")).collect()
        });
        println!("{} sequences, of which {} do harm", plans.len(), harmful.len());
        // Extensions of a counterexample add nothing.
        plans.retain(|plan| !harmful.contains(plan));
        failed.extend(harmful);
    }
    if let Some(first) = failed.first() {
        assert_harmless(first);
    }
}

/// Panics with a scenario if the plan does harm.
fn assert_harmless(plan: &str) {
    let plan = plan.parse().expect("genes are valid");
    if let Some(find) = Search::new(0, Exclude::default()).play(&plan) {
        panic!("{}", find.to_toml());
    }
}

fn harmful(plans: &[String]) -> Vec<String> {
    let mut search = Search::new(0, Exclude::default());
    let harms = |plan: &&String| {
        let find = search.play(&plan.parse().expect("genes are valid"));
        find.inspect(|find| println!("{plan}: {}", find.harm)).is_some()
    };
    plans.iter().filter(harms).cloned().collect()
}

/// Found by the attack search: after a crash loop, the only monitor had no link and was not allowed
/// to dial.
#[test]
fn r1_dial_backoff_does_not_delay_detection() {
    assert_harmless("570100000.00000000a0.d200000044");
}

/// Found by the attack search: the only monitor paused once, and kept the long timeouts of that
/// moment.
#[test]
fn r25_timeout_of_a_dial_falls_with_the_slowdown() {
    let plan = "131380001.d100000001.0202200003.k020000000.0210020102.l020000060";
    assert_harmless(plan);
}

/// Found by the attack search: a dial from before the last restart was still running, and prevented
/// another.
#[test]
fn r1_delayed_dial_does_not_extend_the_detection_bound() {
    assert_harmless("622904100.d500000002.c010000000.k000000000");
}

#[test]
fn short_search_finds_no_attack() {
    let mut search = Search::new(1, Exclude::default());
    assert_eq!((0..10).find_map(|_| search.step()), None);
    assert!(search.runs() >= 10);
}
