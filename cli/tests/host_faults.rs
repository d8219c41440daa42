//! Faults in logging, signals, paths and cache files must never stop a member.

use crate::common::{Agent, Ca, World, wait_for};
use std::{
    fs::{self, File},
    io::Write,
    os::unix::fs::OpenOptionsExt,
    process::Command,
};

/// Starts the agent `a`, and issues an identity for `name`.
fn start_peer(world: &World, name: &str) -> Agent {
    let ca = Ca::init(world, "ca");
    ca.issue(world, "a");
    ca.issue(world, name);
    world.agent("a", &[]).started()
}

/// Starts the agent `b` with its output redirected to `target`, and waits until it has joined.
fn join_with_output(world: &World, peer: &Agent, target: &str) -> Agent {
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"exec "$@" >"$0" 2>&1"#, target, env!("CARGO_BIN_EXE_ifrit")]);
    let agent = world.agent_with(shell, "b", &["--supervisor", "--seed-addr", &peer.addr]);
    peer.wait_for_live(world, 2);
    agent.wait_for_live(world, 2);
    agent
}

#[test]
fn agent_runs_and_stops_with_blocked_output() {
    let world = World::new();
    let (peer, fifo) = (start_peer(&world, "b"), world.path("log"));
    assert!(Command::new("mkfifo").arg(&fifo).status().unwrap().success());
    let mut pipe =
        File::options().read(true).write(true).custom_flags(libc::O_NONBLOCK).open(&fifo).unwrap();
    while pipe.write(&[0]).is_ok() {}
    let mut agent = join_with_output(&world, &peer, fifo.to_str().unwrap());
    agent.process.signal("-TERM");
    assert_eq!(agent.process.wait(), Some(0));
}

#[test]
#[cfg(target_os = "linux")]
fn agent_counts_lines_lost_to_broken_output() {
    let world = World::new();
    let agent = join_with_output(&world, &start_peer(&world, "b"), "/dev/full");
    wait_for("dropped lines are counted", || {
        agent.query(&world, "metrics", &[]).into_iter().find(|row| {
            row["name"] == "ifrit_log_lines_dropped_total" && row["value"].as_f64() > Some(0.0)
        })
    });
}

#[test]
fn stray_signals_are_ignored_by_agent_and_supervisor() {
    let world = World::new();
    let peer = start_peer(&world, "b");
    let mut agent = world.agent("b", &["--supervisor", "--seed-addr", &peer.addr]).started();
    let child = fs::read_to_string(agent.dir.join("lock")).unwrap();
    for signal in ["-USR1", "-ALRM", "-VTALRM", "-PROF", "-IO", "-XFSZ"] {
        agent.process.signal(signal);
        crate::common::kill(&[signal, child.trim()]);
        agent.wait_for_live(&world, 2);
    }
    agent.process.signal("-TERM");
    assert_eq!(agent.process.wait(), Some(0));
}

#[test]
#[cfg(target_os = "linux")]
fn tools_reach_agent_and_ca_in_long_paths() {
    let (world, long) = (World::new(), "d".repeat(200));
    let ca = Ca::init(&world, &format!("{long}-ca")).serve(&world);
    assert_eq!(ca.admit(&world, &long, &[]).query(&world, "members", &[]).len(), 1);
}

#[test]
fn agent_starts_with_unusable_cache_files() {
    let world = World::new();
    let peer = start_peer(&world, "b");
    let start = || world.agent("b", &["--seed-addr", &peer.addr]).started();
    let mut agent = start();
    agent.wait_for_live(&world, 2);
    agent.process.signal("-TERM");
    agent.process.wait();
    let is_cache = |path: &std::path::PathBuf| {
        path.is_file() && path.extension().is_none_or(|end| end != "pem") && !path.ends_with("lock")
    };
    let paths = fs::read_dir(&agent.dir).unwrap().map(|entry| entry.unwrap().path());
    let cache: Vec<_> = paths.filter(is_cache).collect();
    assert!(cache.len() >= 2, "{cache:?}");
    for path in &cache {
        fs::remove_file(path).and_then(|()| fs::create_dir(path)).unwrap();
    }
    start().wait_for_live(&world, 2);
}
