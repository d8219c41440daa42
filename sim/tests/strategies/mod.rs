//! Every strategy really attacks, and none breaks the promise. A strategy that does nothing would pass all
//! scenarios.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on should say where")]

mod accusers;
mod floods;
mod others;
mod own_words;
mod silent;

use ifrit_core::{action::Notification, counters::Counters, time::Mono};
use ifrit_sim::{Setup, World, adversary, world::AdversaryStats};
use std::time::Duration;

/// Seconds.
fn s(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// 16 members on 7 rings with equal views. From now on two of them follow this strategy.
const MEMBERS: usize = 16;
const LIARS: [usize; 2] = [4, 11];

fn converged() -> World {
    World::converged(Setup::new(MEMBERS, 1).rings(7))
}

fn corrupt(world: &mut World, name: &str, liars: &[usize], params: &str) {
    let params = toml::from_str(params).unwrap();
    world.corrupt_all(adversary::strategy(name).unwrap(), liars, &params).unwrap();
}

/// The network after two such members attacked it for `span`. No correct member was put Down, and none is
/// missing in a view.
fn withstands(name: &str, params: &str, span: Duration) -> World {
    let mut world = converged();
    corrupt(&mut world, name, &LIARS, params);
    world.run_for(span);
    unharmed(&world);
    world
}

fn unharmed(world: &World) {
    assert_eq!(world.removals(Mono(0)), []);
    let correct = world.correct();
    for node in &correct {
        let live = world.live_view(*node);
        assert!(correct.iter().all(|other| live.contains(other)), "{}", world.explain());
    }
}

/// One member crashes, and all correct members notice within the bound.
fn notices_a_crash(world: &mut World, crashed: usize) {
    world.crash(crashed);
    let bound = world.params().detection;
    let down = |world: &World| world.all_see(crashed, ifrit_core::view::State::Down);
    assert!(world.run_until_condition(bound, down).is_some(), "{}", world.explain());
}

fn stats(world: &World) -> AdversaryStats {
    LIARS.iter().map(|liar| world.adversary_stats(*liar)).fold(AdversaryStats::default(), |all, one| {
        AdversaryStats {
            sent: all.sent + one.sent,
            withheld: all.withheld + one.withheld,
            hidden: all.hidden + one.hidden,
            effects: all.effects + one.effects,
        }
    })
}

/// A sum over the correct members.
fn sum(world: &World, count: fn(&Counters) -> u64) -> u64 {
    world.correct().into_iter().map(|node| count(&world.member(node).counters())).sum()
}

/// How many such notifications correct members received.
fn told(world: &World, what: impl Fn(&Notification) -> bool) -> usize {
    let correct = world.correct();
    world.observations().iter().filter(|seen| correct.contains(&seen.observer) && what(&seen.notice)).count()
}
