//! Measures the traffic sent to down members, and the time to recover from a short partition.
//!
//! `cargo bench --bench down_cost`

mod shipped;

use ifrit_sim::{Setup, World};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
/// Delay between the crashes and the start of the measurement, which lasts for `SPAN`.
const WARM_UP: Duration = Duration::from_secs(300);
const SPAN: Duration = Duration::from_secs(120);

/// Measures the traffic in bytes per second per live member.
fn traffic(world: &mut World) -> i64 {
    let live = world.running();
    let sum = |world: &World| live.iter().map(|member| world.sent(*member)).sum::<u64>();
    let before = sum(world);
    world.run_for(SPAN);
    ((sum(world) - before) / live.len() as u64 / SPAN.as_secs()) as i64
}

/// Crashes `down` members and compares the survivors' traffic with that of a healthy cluster of the
/// same size.
fn down(setup: Setup, down: usize) {
    let (members, stack) = (setup.members, setup.stack);
    let mut world = World::converged(setup.clone());
    let mut control = World::converged(Setup { members: members - down, ..setup });
    for member in 0..down {
        world.crash(members - 1 - member);
    }
    world.run_for(WARM_UP);
    control.run_for(SECOND * 10);
    let (with, without) = (traffic(&mut world), traffic(&mut control));
    println!(
        "{down:>4} of {members:<4} down, {stack:?}: {with} B/s per live member, {:+}",
        with - without
    );
}

/// Isolates every member for 15 s and measures the time until all are live again.
fn isolate_all(setup: Setup) {
    let (members, stack) = (setup.members, setup.stack);
    let mut world = World::converged(setup);
    world.run_for(SECOND * 10);
    let alone: Vec<_> = (0..members).map(|member| vec![member]).collect();
    world.partition(&alone, false);
    world.run_for(SECOND * 15);
    world.heal();
    let took = world.converge_within(SECOND * 60);
    println!("{members:>4} members isolated for 15 s, {stack:?}: all live again after {took:?}");
}

fn main() {
    down(shipped::setup(15, 1).quic(), 12);
    down(shipped::setup(15, 1), 12);
    down(shipped::setup(100, 1), 60);
    down(shipped::setup(100, 1), 5);
    for seed in 1..=3 {
        isolate_all(shipped::setup(15, seed).quic());
        isolate_all(shipped::setup(15, seed));
        isolate_all(shipped::setup(100, seed));
    }
}
