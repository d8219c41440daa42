//! Sends SIGKILL at random times. The agent must always restart with the same identity and never
//! reuse an epoch.
//!
//! `KILLS=500 SEED=7 cargo test --test command kill:: -- --nocapture` overrides the number and
//! timing of the kills and prints statistics.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{self, Agent, Ca, Process, World, json_lines, pause, wait_with_context};
use ifrit_core::{Rng, RngSeed};
use ifrit_driver::store::{Store, Warning};
use serde_json::Value;
use std::{collections::BTreeSet, fs, path::Path, time::Duration};

/// Reads a number from the environment, falling back to `default`.
fn env_or(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |text| text.parse().expect("variable must be a number"))
}

fn seeded_rng(label: &str) -> Rng {
    RngSeed([env_or("SEED", 1) as u8; 32]).child(label).rng()
}

/// Returns a random delay, so that the agent may be killed while starting, joining or saving state.
fn kill_delay(rng: &mut Rng) -> Duration {
    let (from, to) = [(0, 60), (0, 250), (0, 250), (200, 900), (900, 3_000)][rng.below(5) as usize];
    Duration::from_millis(from + rng.below(to - from))
}

/// Returns the epoch ceiling and the warnings that the agent would load at its next start. Reads a
/// copy, to leave `dir` untouched.
fn load_persisted_state(world: &World, dir: &Path) -> (u64, Vec<Warning>) {
    let copy = world.path("copy");
    let _ = fs::remove_dir_all(&copy);
    fs::create_dir(&copy).unwrap();
    for entry in
        fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).filter(|path| path.is_file())
    {
        fs::copy(&entry, copy.join(entry.file_name().unwrap())).unwrap();
    }
    let loaded = Store::open(&copy).unwrap().load();
    (loaded.stored.epoch_ceiling, loaded.warnings)
}

/// Returns the events that `monitor` has reported about a member.
fn events_about(monitor: &Process, id: &str) -> Vec<Value> {
    monitor.lines().into_iter().filter(|event| event["member"] == id).collect()
}

/// Returns the contents of the identity files.
fn identity(dir: &Path) -> [Vec<u8>; 3] {
    ["key.pem", "cert.pem", "root.pem"].map(|name| fs::read(dir.join(name)).unwrap())
}

/// Starts the agent and kills it after a random delay, asserting that it was still running.
fn start_and_kill(world: &World, name: &str, args: &[&str], rng: &mut Rng) -> Agent {
    let mut agent = world.agent(name, args);
    pause(kill_delay(rng));
    let ended = agent.process.child.try_wait().unwrap();
    assert_eq!(ended, None, "the agent exited prematurely: {}", agent.process.output().concat());
    agent.process.kill();
    agent
}

#[test]
fn r19_killed_agent_restarts_with_same_id_and_new_epoch() {
    let (world, mut rng, kills) = (World::new(), seeded_rng("run"), env_or("KILLS", 12));
    let ca = Ca::init(&world, "ca");
    for name in ["a", "b", "victim"] {
        ca.issue(&world, name);
    }
    let a = world.agent("a", &[]).started();
    let b = world.agent("b", &["--seed-addr", &a.addr]).started();
    a.wait_for_live(&world, 2);
    let others = [&a, &b];
    let monitors = others.map(|agent| {
        Process::start(&world, "monitor", &["monitor", "--json", "--dir", agent.dir()])
    });
    for monitor in &monitors {
        wait_with_context(
            "the monitor is subscribed",
            || (!monitor.output()[0].is_empty()).then_some(()),
            String::new,
        );
    }
    // Reuse the same port, so that peers find the agent immediately.
    let listen = format!("127.0.0.1:{}", common::free_port());
    let args = ["--listen", &listen, "--seed-addr", &a.addr, "--seed-addr", &b.addr];
    let first = world.agent("victim", &args).started();
    let (dir, id, files) = (first.dir.clone(), first.id.clone(), identity(&first.dir));
    a.wait_for_state(&world, &id, "live");
    drop(first);

    let (mut warnings, mut seen) = (0, BTreeSet::new());
    for n in 0..kills {
        start_and_kill(&world, "victim", &args, &mut rng);
        assert_eq!(identity(&dir), files, "kill {n}");
        let (ceiling, warned) = load_persisted_state(&world, &dir);
        warnings += warned.len();
        let lost = warned.iter().any(|warning| matches!(warning, Warning::Lost { .. }));
        assert!(!lost, "kill {n}: {warned:?}");
        let used = others.iter().map(|other| other.epoch_of(&id)).max().unwrap();
        assert!(
            used < ceiling,
            "kill {n}: epoch {used} was used, but the next generation starts at {ceiling}"
        );
        assert!(seen.last().is_none_or(|last| *last <= used), "kill {n}: the epoch decreased");
        seen.insert(used);
    }

    let restarted = world.agent("victim", &args).started();
    assert_eq!(restarted.id, id);
    for other in others {
        other.wait_for_state(&world, &id, "live");
    }
    let last = restarted.epoch_of(&id);
    assert!(seen.last().is_some_and(|seen| *seen < last), "{last} after {seen:?}");
    let left: Vec<_> =
        fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert!(left.len() <= 12, "stale files should be removed: {left:?}");
    for monitor in &monitors {
        let bad = |event: &Value| {
            ["equivocation", "identity-in-use", "misbehaviour"]
                .iter()
                .any(|kind| event["event"] == *kind)
        };
        assert_eq!(
            events_about(monitor, &id).into_iter().find(bad),
            None,
            "equivocation or other misbehaviour"
        );
    }
    println!(
        "{kills} kills: peers saw {} epochs; fell back to a previous file {warnings} times",
        seen.len()
    );
}

#[test]
fn interrupted_enrolment_creates_exactly_one_member() {
    let (world, mut rng, kills) = (World::new(), seeded_rng("enrol"), env_or("KILLS", 12));
    let ca = Ca::init(&world, "ca").serve(&world);
    let mut members = BTreeSet::new();
    for n in 0..kills.div_ceil(3) {
        let (invite, name) = (ca.invite(&world, &[]), format!("node{n}"));
        for _ in 0..3 {
            start_and_kill(&world, &name, &["--join", &invite], &mut rng);
        }
        // The invite is single-use, and an interrupted enrolment must not use it up.
        members.insert(world.agent(&name, &["--join", &invite]).started().id.clone());
    }
    let listed = json_lines(&world.ok(&["ca", "list", "--json", "--dir", &ca.dir]));
    let listed: BTreeSet<_> =
        listed.iter().filter_map(|row| row["id"].as_str().map(str::to_owned)).collect();
    assert_eq!(listed, members, "expected one certificate per member");
    println!("{} enrolments killed three times each: {} members", kills.div_ceil(3), members.len());
}
