//! Tests that the agent reports a full or read-only disk and keeps running.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, World, wait_with_context};
use std::{
    fs::{self, File},
    io::Write,
    path::{Path, PathBuf},
    process::Command,
};

/// A small tmpfs, unmounted on drop.
struct Tmpfs(PathBuf);

impl Tmpfs {
    fn mount(path: PathBuf) -> Self {
        fs::create_dir(&path).unwrap();
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=256k,mode=700", "tmpfs"]).arg(&path);
        let done = mount.output().unwrap();
        assert!(done.status.success(), "mounting a tmpfs needs root: {done:?}");
        Self(path)
    }

    fn fill(&self) {
        let mut file = File::create(self.0.join("full")).unwrap();
        while file.write_all(&[7; 512]).is_ok() {}
    }

    fn remount(&self, mode: &str) {
        let done = Command::new("mount")
            .args(["-o", &format!("remount,{mode}")])
            .arg(&self.0)
            .output()
            .unwrap();
        assert!(done.status.success(), "{done:?}");
    }

    fn free(&self) {
        fs::remove_file(self.0.join("full")).unwrap();
    }
}

impl Drop for Tmpfs {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}

fn wait_for_log(agent: &Agent, text: &str) {
    wait_with_context(
        &format!("the agent logs {text:?}"),
        || agent.process.output()[1].contains(text).then_some(()),
        || agent.process.output().concat(),
    );
}

/// Returns the agent's persisted epoch ceiling.
fn ceiling(dir: &Path) -> u64 {
    let file = fs::read(dir.join("epoch")).unwrap();
    u64::from_be_bytes(file[18..26].try_into().unwrap())
}

#[test]
#[ignore = "needs root"]
fn agent_runs_and_restarts_on_full_disk() {
    let world = World::new();
    let disk = Tmpfs::mount(world.path("node"));
    let ca = Ca::init(&world, "ca");
    for name in ["a", "node", "late"] {
        ca.issue(&world, name);
    }
    let a = world.agent("a", &[]).started();
    let mut node = world.agent("node", &["--seed-addr", &a.addr]).started();
    node.wait_for_live(&world, 2);

    disk.fill();
    // A new member forces the agent to write to disk.
    let late = world.agent("late", &["--seed-addr", &a.addr]).started();
    wait_for_log(&node, "failed to save state, retrying");
    wait_for_log(&node, "No space left on device");
    for agent in [&a, &node, &late] {
        agent.wait_for_live(&world, 3);
    }
    disk.free();
    wait_for_log(&node, "state saved after earlier failures");

    // Kill the agent and restart it on a full disk once the clock has passed all reserved epochs.
    disk.fill();
    node.process.kill();
    let used = a.epoch_of(&node.id);
    wait_with_context(
        "the clock has passed the ceiling",
        || (wall() > ceiling(&disk.0)).then_some(()),
        String::new,
    );
    let restarted = world.agent("node", &["--seed-addr", &a.addr]).started();
    assert_eq!(restarted.id, node.id);
    wait_for_log(&restarted, "relying on the clock to prevent epoch reuse");
    a.wait_for_state(&world, &node.id, "live");
    restarted.wait_for_live(&world, 3);
    let epoch = restarted.epoch_of(&node.id);
    assert!(epoch > used, "{epoch} after {used}");
    disk.free();
    wait_for_log(&restarted, "state saved after earlier failures");
    assert!(ceiling(&disk.0) > epoch);
}

#[test]
#[ignore = "needs root"]
fn value_or_tag_that_a_restart_would_lose_is_reported() {
    let world = World::new();
    let disk = Tmpfs::mount(world.path("node"));
    Ca::init(&world, "ca").issue(&world, "node");
    let agent = world.agent("node", &[]).started();

    disk.fill();
    assert_eq!(agent.api("PUT agent/values/key", "x").expect(200).json()["persisted"], false);
    agent.api("PUT agent/tags/key", "x").expect_error(507, "a restart would lose it");

    disk.free();
    agent.api("PUT agent/tags/key", "x").expect(204);
    assert_eq!(agent.api("PUT agent/values/key", "x").expect(200).json()["persisted"], true);
}

#[test]
#[ignore = "needs root"]
fn restart_does_not_undo_a_failure_that_was_reported_on_a_full_disk() {
    let world = World::new();
    let disk = Tmpfs::mount(world.path("node"));
    let ca = Ca::init(&world, "ca");
    world.ok(&[
        "ca",
        "issue",
        "--dir",
        &ca.dir,
        "--role",
        "web",
        "--out",
        disk.0.to_str().unwrap(),
    ]);

    let mut agent = world.agent("node", &[]).started();
    agent.api("PUT agent/services/web", r#"{"port":80,"check":{"ttl":"1h"}}"#).expect(200);

    for _ in 0..2 {
        agent.api("PUT agent/services/web/check", r#"{"passing":true}"#).expect(204);
        disk.fill();
        agent.api("PUT agent/services/web/check", r#"{"passing":false}"#).expect(204);
        agent.process.kill();
        disk.free();

        agent = world.agent("node", &[]).started();
        let services = agent.api("GET agent/services", "").json();
        assert_eq!(services[0]["name"], "web");
        assert_ne!(services[0]["health"], "passing");
    }
}

#[test]
#[ignore = "needs root"]
fn enrolled_agent_runs_on_read_only_disk() {
    let world = World::new();
    let disk = Tmpfs::mount(world.path("node"));
    let ca = Ca::init(&world, "ca");
    for name in ["a", "node"] {
        ca.issue(&world, name);
    }
    let a = world.agent("a", &[]).started();
    // Simulate a lock file left by an earlier process.
    fs::write(disk.0.join("lock"), "").unwrap();
    disk.remount("ro");
    let node = world.agent("node", &["--seed-addr", &a.addr]).started();
    wait_for_log(&node, "tools such as `ifrit members` cannot reach this agent");
    a.wait_for_state(&world, &node.id, "live");
}

fn wall() -> u64 {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    since.as_millis() as u64
}
