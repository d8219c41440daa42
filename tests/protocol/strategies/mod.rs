//! Checks that no strategy breaks the guarantees, and that each one actually attacks, since an
//! inert strategy would pass every scenario.

mod accusers;
mod floods;
mod others;
mod own_records;
mod params;
mod probes;
mod silent;
mod values;

use ifrit_core::{Mono, Notification, view::Counters};
use ifrit_sim::{Setup, World, adversary, world::AdversaryStats};
use std::time::Duration;

fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Size of the test cluster, which has 7 rings and starts converged. Two members run the strategy
/// under test.
const MEMBERS: usize = 16;
const ATTACKERS: [usize; 2] = [4, 11];

fn converged() -> World {
    World::converged(Setup::new(MEMBERS, 1).rings(7))
}

fn corrupt(world: &mut World, name: &str, attackers: &[usize], params: &str) {
    let params = toml::from_str(params).unwrap();
    world.corrupt_all(adversary::strategy(name).unwrap(), attackers, &params).unwrap();
}

/// Runs an attack by two members for `span` and returns the world. Asserts that no correct member
/// was reported Down or is missing from a view.
fn run_attack(name: &str, params: &str, span: Duration) -> World {
    let mut world = converged();
    corrupt(&mut world, name, &ATTACKERS, params);
    world.run_for(span);
    assert_unharmed(&world);
    world
}

fn assert_unharmed(world: &World) {
    assert_eq!(world.removals(Mono::ORIGIN), []);
    let correct = world.correct();
    for node in &correct {
        let live = world.live_view(*node);
        assert!(correct.iter().all(|other| live.contains(other)), "{}", world.explain());
    }
}

/// Crashes a member and asserts that all correct members detect it within the bound.
fn assert_crash_detected(world: &mut World, crashed: usize) {
    world.crash(crashed);
    let bound = world.params().detection;
    let down = |world: &World| world.all_see(crashed, ifrit_core::view::State::Down);
    assert!(world.run_until_condition(bound, down).is_some(), "{}", world.explain());
}

fn stats(world: &World) -> AdversaryStats {
    ATTACKERS.iter().map(|attacker| world.adversary_stats(*attacker)).fold(
        AdversaryStats::default(),
        |all, one| AdversaryStats {
            sent: all.sent + one.sent,
            probe_bytes: all.probe_bytes + one.probe_bytes,
            withheld: all.withheld + one.withheld,
            hidden: all.hidden + one.hidden,
            effects: all.effects + one.effects,
        },
    )
}

/// Sums a counter over all correct members.
fn sum(world: &World, count: fn(&Counters) -> u64) -> u64 {
    world.correct().into_iter().map(|node| count(&world.member(node).counters())).sum()
}

/// Returns the number of matching notifications that correct members received.
fn count_notifications(world: &World, predicate: impl Fn(&Notification) -> bool) -> usize {
    let correct = world.correct();
    world
        .observations()
        .iter()
        .filter(|seen| correct.contains(&seen.observer) && predicate(&seen.notice))
        .count()
}
