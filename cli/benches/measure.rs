//! Measurements for `docs/internals/benchmarks.md`, using real processes on this machine:
//! `cargo bench --bench measure`.

#[path = "../tests/common/mod.rs"]
mod common;

use common::{Agent, Ca, Process, World, json_lines, pause, wait_with_context};
use serde_json::Value;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Interval between traffic samples.
const INTERVAL: Duration = Duration::from_secs(10);

fn cluster(world: &World, members: usize, more: &[&str]) -> Vec<Agent> {
    let ca = Ca::init(world, "ca").serve(world);
    let invite = ca.invite(world, &["--uses", &members.to_string()]);
    let args = [&["--join", &*invite][..], more].concat();
    let starting: Vec<_> = (0..members).map(|n| world.agent(&format!("node{n}"), &args)).collect();
    let agents: Vec<_> = starting.into_iter().map(Agent::started).collect();
    for agent in &agents {
        agent.wait_for_live(world, members);
    }
    agents
}

/// Measures the time from a kill until all members report it. Without a supervisor, they must
/// detect the crash themselves, as after a machine failure.
fn measure_kill_detection(members: usize, supervisor_flag: &str) {
    let world = World::new();
    let mut agents = cluster(&world, members, &[supervisor_flag]);
    // Wait for the wills, which are written with the first view snapshot.
    pause(INTERVAL);
    for _ in 0..3 {
        let victim = agents.remove(0);
        let watch = |agent: &Agent| {
            Process::start(&world, "monitor", &["monitor", "--json", "--dir", agent.dir()])
        };
        let monitors: Vec<_> = agents.iter().map(watch).collect();
        for monitor in &monitors {
            drop(wait_for_event(monitor, "watching", None));
        }
        let killed = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("system time is after the Unix epoch")
            .as_millis() as u64;
        let pid =
            std::fs::read_to_string(victim.dir.join("lock")).expect("failed to read the lock file");
        common::kill(&["-9", pid.trim()]);
        let down = |monitor| {
            wait_for_event(monitor, "down", Some(&victim.id))["at_ms"]
                .as_u64()
                .expect("every event has a timestamp")
                - killed
        };
        let times: Vec<u64> = monitors.iter().map(down).collect();
        let (first, last) = (
            times.iter().min().expect("there are survivors"),
            times.iter().max().expect("there are survivors"),
        );
        println!(
            "{} survivors, {supervisor_flag}: kill -9 to down, first {first} ms, all {last} ms",
            times.len()
        );
    }
}

fn main() {
    for (members, supervisor_flag) in
        [(8, "--supervisor=false"), (8, "--supervisor"), (32, "--supervisor")]
    {
        measure_kill_detection(members, supervisor_flag);
    }
    measure_idle_traffic();
}

fn wait_for_event(monitor: &Process, event: &str, member: Option<&str>) -> Value {
    let is_match =
        |row: &Value| row["event"] == event && member.is_none_or(|id| row["member"] == id);
    wait_with_context(
        event,
        || json_lines(&monitor.output()[0]).into_iter().find(is_match),
        || monitor.output().concat(),
    )
}

fn measure_idle_traffic() {
    for members in [8, 32] {
        let world = World::new();
        let agents = cluster(&world, members, &[]);
        // Wait for the join traffic to subside.
        pause(5 * INTERVAL);
        let before: Vec<f64> = agents.iter().map(|agent| sent(&world, agent)).collect();
        pause(INTERVAL);
        let grown = agents.iter().zip(before).map(|(agent, before)| sent(&world, agent) - before);
        let idle: Vec<f64> = grown.map(|bytes| bytes / INTERVAL.as_secs_f64()).collect();
        let mean = idle.iter().sum::<f64>() / idle.len() as f64;
        let max = idle.iter().copied().fold(0.0, f64::max);
        println!(
            "{members} members: {mean:.0} bytes/s sent per member, including headers (max: {max:.0})"
        );
    }
}

/// Returns the number of bytes that an agent has sent, including IPv4 and UDP headers.
fn sent(world: &World, agent: &Agent) -> f64 {
    let rows = agent.query(world, "metrics", &[]);
    let value = |name: &str| {
        let is_match = |row: &&Value| row["name"] == name && row["labels"]["direction"] == "sent";
        rows.iter()
            .find(is_match)
            .and_then(|row| row["value"].as_f64())
            .expect("every agent exports this metric")
    };
    value("ifrit_udp_bytes_total") + 28.0 * value("ifrit_udp_packets_total")
}
