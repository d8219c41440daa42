//! Starts all agents of a `lan` cluster at once, with one seed:
//! `cargo bench --bench mass_start -- [MEMBERS] [serf]`. Fails if the views stay incomplete or a
//! member is reported down. With `serf`, it starts Serf's agents instead, with encryption.

#[path = "../tests/common/mod.rs"]
mod common;

use common::{Ca, Process, World, free_port, pause, wait_for};
use std::{
    ffi::OsStr,
    process::{Command, ExitCode},
    time::{Duration, Instant},
};

const TIMEOUT: Duration = Duration::from_secs(600);

/// An agent that is starting.
struct Agent<'a> {
    process: Process,
    /// Returns the number of live members in its view.
    live: Box<dyn Fn() -> usize + 'a>,
}

/// Starts a program in its own session. Linux then shares the CPU between agents, as it does
/// between services, instead of between all their threads and the commands that query them.
fn in_session(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("setsid");
    command.arg(program);
    command
}

/// Starts the agent that listens on `addr`. It is the first one if that is `seed`.
fn start_ifrit<'a>(world: &'a World, addr: &str, seed: &str) -> Agent<'a> {
    let args = ["--listen", addr, "--seed-addr", seed];
    let args = &args[..if addr == seed { 2 } else { 4 }];
    let agent = world.agent_with(in_session(common::ifrit().get_program()), addr, args);
    let dir = agent.dir().to_owned();
    let members = move || world.run(&["members", "--json", "--dir", &dir]).stdout;
    Agent {
        process: agent.process,
        live: Box::new(move || members().matches(r#""state":"live""#).count()),
    }
}

fn start_serf<'a>(world: &'a World, addr: &str, seed: &str) -> Agent<'a> {
    let (mut command, rpc) = (in_session("serf"), format!("-rpc-addr=127.0.0.1:{}", free_port()));
    command.args([
        "agent",
        "-node",
        addr,
        "-bind",
        addr,
        &rpc,
        "-encrypt=AAAAAAAAAAAAAAAAAAAAAA==",
    ]);
    if addr != seed {
        command.args(["-retry-join", seed, "-retry-interval=1s"]);
    }
    let live = move || {
        let members = Command::new("serf").args(["members", &rpc]).output();
        String::from_utf8_lossy(&members.expect("serf is on the PATH").stdout)
            .matches("alive")
            .count()
    };
    Agent { process: Process::spawn(world, addr, command), live: Box::new(live) }
}

fn main() -> ExitCode {
    let members = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(128);
    let (is_serf, world) = (std::env::args().any(|arg| arg == "serf"), World::new());
    let addrs: Vec<_> = (0..members).map(|_| format!("127.0.0.1:{}", free_port())).collect();
    if !is_serf {
        let ca = Ca { dir: world.path("ca").display().to_string(), port: 0, process: None };
        world.ok(&["ca", "init", "--dir", &ca.dir]);
        addrs.iter().for_each(|addr| ca.issue(&world, addr));
    }
    let start = if is_serf { start_serf } else { start_ifrit };
    let report = if is_serf { "EventMemberFailed" } else { "event=down" };

    let mut agents = vec![start(&world, &addrs[0], &addrs[0])];
    wait_for("the seed has started", || ((agents[0].live)() == 1).then_some(()));
    let began = Instant::now();
    agents.extend(addrs[1..].iter().map(|addr| start(&world, addr, &addrs[0])));
    let is_complete = |agent: &Agent<'_>| loop {
        match (agent.live)() == members {
            false if began.elapsed() < TIMEOUT => pause(Duration::from_secs(1)),
            is_complete => return is_complete,
        }
    };
    let is_complete = agents.iter().rev().all(is_complete);
    let elapsed = began.elapsed();

    // Most links are opened, and most members first pinged, during the following ping interval.
    pause(Duration::from_secs(20));
    let reports = |agent: &Agent<'_>| agent.process.output().concat().matches(report).count();
    let reports: usize = agents.iter().map(reports).sum();
    let views = if is_complete { "complete" } else { "still incomplete" };
    println!(
        "{members} agents: views are {views} after {elapsed:.1?}, with {reports} false reports"
    );
    ExitCode::from(u8::from(!is_complete || reports > 0))
}
