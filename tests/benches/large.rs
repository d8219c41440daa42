//! Measures the time and memory needed to simulate crashes in a large cluster.
//!
//! `cargo bench --bench large -- MEMBERS CRASHED [--no-sharing]`
//!
//! With `--no-sharing`, each member keeps its own copy of new records. This must not change the
//! digest.

mod shipped;

use ifrit_core::view::State;
use ifrit_sim::{Setup, World};
use std::{
    env, fs,
    time::{Duration, Instant},
};

const LIMIT: Duration = Duration::from_secs(30);

fn report(label: &str, begun: Instant) {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let memory = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("unknown");
    println!(
        "{label}: after {:.0} s, peak memory {}",
        begun.elapsed().as_secs_f64(),
        memory.trim()
    );
}

fn main() {
    let (flags, numbers): (Vec<_>, Vec<_>) =
        env::args().skip(1).filter(|arg| arg != "--bench").partition(|arg| arg == "--no-sharing");
    let mut numbers =
        numbers.iter().map(|number| number.parse().expect("arguments must be numbers"));
    let (members, crashed): (usize, usize) =
        (numbers.next().unwrap_or(10_000), numbers.next().unwrap_or(100));
    let begun = Instant::now();
    let mut world =
        World::converged(Setup { is_sharing: flags.is_empty(), ..shipped::setup(members, 1) });
    report(&format!("{members} members are linked"), begun);
    world.run_for(Duration::from_secs(1));
    report("one virtual second later", begun);
    for member in 0..crashed {
        world.crash(member);
    }
    let all_detected =
        |world: &World| (0..crashed).all(|member| world.all_see(member, State::Down));
    let took = world.run_until_condition(LIMIT, all_detected).expect("all crashes are detected");
    report(
        &format!("all members detected {crashed} crashes in {:.1} s", took.as_secs_f64()),
        begun,
    );
    println!("digest {:016x}", world.digest());
}
