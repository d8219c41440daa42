//! Starts all agents of a `lan` network at once, with one seed: `cargo bench --bench
//! mass_start -- [MEMBERS]`. Fails if the views stay incomplete or a member is reported down.

#[path = "../../cli/tests/common/mod.rs"]
mod common;

use common::{Agent, Ca, World, pause};
use std::{
    process::{Command, ExitCode},
    time::{Duration, Instant},
};

const TIMEOUT: Duration = Duration::from_secs(600);

/// Starts an agent in its own session. Linux then shares the CPU between agents, as it does between
/// services, instead of between all their threads and the commands that query them.
fn start(world: &World, name: &str, args: &[&str]) -> Agent {
    let mut command = Command::new("setsid");
    command.arg(common::ifrit().get_program());
    world.agent_with(command, name, args)
}

fn main() -> ExitCode {
    let members = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(128);
    let world = World::new();
    let ca = Ca { dir: world.path("ca").display().to_string(), port: 0, process: None };
    world.ok(&["ca", "init", "--dir", &ca.dir]);
    let names: Vec<_> = (0..members).map(|n| format!("node{n}")).collect();
    names.iter().for_each(|name| ca.issue(&world, name));

    let seed = start(&world, &names[0], &[]).started();
    let (began, addr) = (Instant::now(), seed.addr.clone());
    let mut agents = vec![seed];
    agents.extend(names[1..].iter().map(|name| start(&world, name, &["--seed-addr", &addr])));
    let is_complete = |agent: &Agent| loop {
        let rows = agent.query(&world, "members", &[]);
        match rows.iter().filter(|row| row["state"] == "live").count() == members {
            false if began.elapsed() < TIMEOUT => pause(Duration::from_secs(1)),
            is_complete => return is_complete,
        }
    };
    let is_complete = agents.iter().rev().all(is_complete);
    let elapsed = began.elapsed();

    // Most links are opened, and most members first pinged, during the following ping interval.
    pause(Duration::from_secs(20));
    let reports = |agent: &Agent| agent.process.output()[1].matches("event=down").count();
    let reports: usize = agents.iter().map(reports).sum();
    let views = if is_complete { "complete" } else { "still incomplete" };
    println!(
        "{members} agents: views are {views} after {elapsed:.1?}, with {reports} false reports"
    );
    ExitCode::from(u8::from(!is_complete || reports > 0))
}
