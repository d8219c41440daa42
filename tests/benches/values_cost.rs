//! Measures published values: the time for a change to reach all members, the traffic per member,
//! and the memory per set. UDP, IP and QUIC headers are included; idle traffic is not.
//!
//! `cargo bench --bench values_cost -- 1000`

mod shipped;

use ifrit_sim::World;
use std::time::Duration;

/// Measurement window, long enough to cover all traffic caused by a change.
const SPAN: Duration = Duration::from_secs(5);
const STEP: Duration = Duration::from_millis(5);

fn sent(world: &World) -> u64 {
    (0..world.len()).map(|member| world.sent(member)).sum()
}

fn publish(world: &mut World, owner: usize, label: &str, bytes: usize, idle: u64) {
    let (before, since) = (sent(world), world.now());
    world.publish(owner, &format!("key/{bytes}"), Some(&vec![7; bytes]));
    while !world.all_have_values_of(owner) {
        world.run_for(STEP);
        assert!(world.now().since(since) < SPAN, "value did not reach all members in time");
    }
    let took = world.now().since(since);
    world.run_for(SPAN - took);
    let cost = (sent(world) - before).saturating_sub(idle) as f64 / world.len() as f64;
    println!("{label:28} reached all members after {took:?}, {cost:.0} bytes sent per member");
}

/// Returns the resident memory of this process. Linux only.
fn resident() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
    Some(line.split_whitespace().nth(1)?.parse::<u64>().ok()? * 1024)
}

fn main() {
    let members = std::env::args()
        .skip(1)
        .find(|arg| arg != "--bench")
        .map_or(100, |count| count.parse().expect("member count must be a number"));
    // Measure memory first, before the allocator has freed pages from an earlier simulation to
    // reuse.
    memory();
    let mut world = World::converged(shipped::setup(members, 1));
    world.run_for(Duration::from_secs(10));
    let before = sent(&world);
    world.run_for(SPAN);
    let idle = sent(&world) - before;
    println!("{members} members");
    publish(&mut world, 0, "initial 1 KiB value", 1024, idle);
    publish(&mut world, 0, "50 bytes added to 1 KiB", 50, idle);
    publish(&mut world, 1, "initial 15 kB value", 15_000, idle);
    publish(&mut world, 1, "50 bytes added to 15 kB", 50, idle);
}

/// Measures memory use when 100 members each publish 1 KiB and store all sets.
fn memory() {
    let mut world = World::converged(shipped::setup(100, 1));
    let before = resident();
    for member in 0..100 {
        world.publish(member, "a", Some(&[7; 1024]));
    }
    let has_converged = |world: &World| (0..100).all(|member| world.all_have_values_of(member));
    let took =
        world.run_until_condition(Duration::from_secs(60), has_converged).expect("values converge");
    println!("100 members publish 1 KiB concurrently: converged after {took:?}");
    if let (Some(before), Some(after)) = (before, resident()) {
        println!("memory per 1 KiB set: {} bytes", after.saturating_sub(before) / (100 * 100));
    }
}
