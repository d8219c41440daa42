//! Measures the cost of a simulation: startup, idling, and a crash of 1 % of the members.
//!
//! `cargo bench --bench world -- MEMBERS [IDLE_SECONDS [CRASH_SECONDS]]`

use ifrit_sim::{Setup, World};
use std::time::{Duration, Instant};

/// Reads a memory statistic of this process, in MB.
fn megabytes(key: &str) -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix(key)).unwrap_or_default();
    line.split_whitespace().next().and_then(|kb| kb.parse::<u64>().ok()).unwrap_or(0) / 1024
}

/// Returns the CPU time of this process in seconds.
fn cpu() -> f64 {
    let stat = std::fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let fields: Vec<&str> =
        stat.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks =
        |at: usize| fields.get(at).and_then(|ticks| ticks.parse::<f64>().ok()).unwrap_or(0.0);
    (ticks(11) + ticks(12)) / 100.0
}

/// Runs one phase and prints a line with its cost.
fn measured<T>(
    label: &str,
    world: impl FnOnce() -> T,
    stats: impl FnOnce(&T) -> (Duration, u64),
) -> T {
    let (start, busy) = (Instant::now(), cpu());
    let result = world();
    let (span, events) = stats(&result);
    println!(
        "{label:8} {:8.1} virtual s {:8.1} s wall {:8.1} s cpu {events:10} events {:6} MB now {:6} MB peak",
        span.as_secs_f64(),
        start.elapsed().as_secs_f64(),
        cpu() - busy,
        megabytes("VmRSS:"),
        megabytes("VmHWM:"),
    );
    result
}

fn main() {
    let numbers: Vec<u64> = std::env::args().skip(1).filter_map(|arg| arg.parse().ok()).collect();
    let number = |at: usize, default: u64| numbers.get(at).copied().unwrap_or(default);
    let members = number(0, 100) as usize;
    println!("{members} members, {} MB", megabytes("VmRSS:"));
    let mut world = measured(
        "start",
        || World::converged(Setup::new(members, 1)),
        |world| (Duration::from_nanos(world.now().as_nanos()), world.journal().events_handled()),
    );
    let run_phase = |world: &mut World, label: &str, seconds: u64| {
        let (at, handled) = (world.now(), world.journal().events_handled());
        measured(
            label,
            || world.run_for(Duration::from_secs(seconds)),
            |()| (Duration::from_secs(seconds), 0),
        );
        println!(
            "         {} events, digest {:016x}",
            world.journal().events_handled() - handled,
            world.digest()
        );
        assert_eq!(world.now().since(at), Duration::from_secs(seconds));
    };
    let sent = |world: &World| (0..world.len()).map(|node| world.sent(node)).sum::<u64>();
    let before = sent(&world);
    let idle = number(1, 30);
    run_phase(&mut world, "idle", idle);
    println!("         {} B/s per member", (sent(&world) - before) / idle.max(1) / members as u64);
    let crashed = (members / 100).max(1);
    for at in 0..crashed {
        world.crash(at * 7 + 3);
    }
    let begun = world.now();
    run_phase(&mut world, "crash", number(2, 30));
    let correct = world
        .running()
        .iter()
        .filter(|node| world.member(**node).view().live() == members - crashed)
        .count();
    let last = world.observations_since(begun).last().map(|seen| seen.at.since(begun));
    println!(
        "         {correct} of {} views are correct, last notification after {last:?}",
        members - crashed
    );
}
