//! Tests with incorrect wall clocks, using libfaketime (Debian package `libfaketime`). The
//! monotonic clock is unaffected, as on a real machine. The simulator covers the rest, in the
//! scenarios `ca-…`.

use super::site::Site;
use crate::common::{Ca, World, ifrit};
use std::{fs, path::PathBuf, process::Command};

/// Looks for libfaketime in the usual library directories.
fn library() -> Option<PathBuf> {
    let mut dirs =
        fs::read_dir("/usr/lib").into_iter().flatten().flatten().map(|entry| entry.path());
    dirs.find_map(|dir| {
        Some(dir.join("faketime/libfaketimeMT.so.1")).filter(|library| library.exists())
    })
}

/// Sets a host's clock, e.g. to "+2h" or "@1970-01-01 00:00:40".
fn set(site: &Site, host: usize, clock: &str) {
    let (new, file) = (site.world.path("clock.new"), clock_of(site, host));
    fs::write(&new, clock).unwrap();
    fs::rename(new, file).unwrap();
}

fn clock_of(site: &Site, host: usize) -> PathBuf {
    site.world.path(&format!("clock{host}"))
}

/// Returns a command that runs `ifrit` with the fake clock of `host`.
fn with_clock(site: &Site, host: usize) -> Command {
    let mut command = ifrit();
    command
        .env("LD_PRELOAD", library().expect("libfaketime is not installed"))
        .env("FAKETIME_TIMESTAMP_FILE", clock_of(site, host));
    for switch in ["FAKETIME_NO_CACHE", "FAKETIME_DONT_FAKE_MONOTONIC", "DONT_FAKE_MONOTONIC"] {
        command.env(switch, "1");
    }
    command
}

/// Returns a command that runs an agent on `host` with that host's fake clock.
fn agent(site: &Site, host: usize) -> Command {
    site.lab.on(host, &with_clock(site, host))
}

#[test]
#[ignore = "needs root, ip, nft and libfaketime"]
fn only_agents_with_skewed_clocks_report_skew() {
    const CLOCKS: [(&str, &str); 6] = [
        // The CA's clock is behind, so that certificates are valid on all hosts.
        ("+3h", ""),
        ("+3h", ""),
        ("+3h", ""),
        ("+3h", ""),
        ("+1h", "behind"),
        ("+5h", "ahead"),
    ];
    let mut site = Site::joined(CLOCKS.len());
    for host in 0..CLOCKS.len() {
        site.stop(host);
    }
    for (host, (clock, _)) in CLOCKS.iter().enumerate() {
        set(&site, host, clock);
        site.start_with(agent(&site, host), host, &[]);
    }
    for (host, (_, wrong)) in CLOCKS.iter().enumerate().filter(|(_, (_, wrong))| !wrong.is_empty())
    {
        site.agents[host].wait_for_log(&format!("min {wrong} according to most"));
    }
    site.wait_all_live();
    for (host, _) in CLOCKS.iter().enumerate().filter(|(_, (_, wrong))| wrong.is_empty()) {
        let [_, log] = site.agents[host].process.output();
        assert!(!log.contains("event=clock-wrong"), "{log}");
    }
}

#[test]
#[ignore = "needs root, ip, nft and libfaketime"]
fn host_booted_in_1970_rejoins_once_clock_is_set() {
    let mut site = Site::joined(3);
    site.agents[2].process.kill();
    for observer in 0..2 {
        site.agents[observer].wait_for_state(&site.world, &site.agents[2].id, "down");
    }
    set(&site, 2, "@1970-01-01 00:00:40");
    let booted = site.launch(agent(&site, 2), "agent2", &[]);
    booted.wait_for_log("The agent will wait until the clock is corrected");
    set(&site, 2, "+0");
    site.agents[2] = booted.started();
    site.wait_all_live();
}

#[test]
#[ignore = "needs root, ip, nft and libfaketime"]
fn wrong_clock_of_the_ca_is_named_by_the_ca_and_its_members() {
    let mut site = Site::new(3);
    set(&site, 0, "+0");
    site.ca.process.take().unwrap().kill();
    site.serve_with(with_clock(&site, 0));
    (0..2).for_each(|host| site.join(host, &[]));
    site.wait_all_live();

    set(&site, 0, "+730d");
    site.agents[0].wait_for_log("which its peers have not disputed: synchronise the CA's");
    let [_, log] = site.ca.process.as_ref().unwrap().output();
    assert!(log.contains("clock has jumped forward"), "{log}");

    set(&site, 0, "+0");
    site.agents[0].wait_for_log("the CA's clock is no longer suspected");
    let [_, log] = site.agents[0].process.output();
    assert!(!log.contains("new invite"), "{log}");
}

#[test]
#[ignore = "needs libfaketime"]
fn ttl_result_survives_a_clock_step_and_a_restart() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    let dir = world.path("node");
    world.ok(&["ca", "issue", "--dir", &ca.dir, "--role", "web", "--out", dir.to_str().unwrap()]);

    let mut agent = world.agent("node", &[]).started();
    agent.api("PUT agent/services/web", r#"{"port":80,"check":{"ttl":"1h"}}"#).expect(200);
    agent.api("PUT agent/services/web/check", r#"{"passing":true}"#).expect(204);
    agent.process.signal("-USR2");
    agent.process.wait();

    let mut later = ifrit();
    later.env("LD_PRELOAD", library().expect("libfaketime is not installed"));
    later.envs([("FAKETIME", "+2h"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")]);
    let agent = world.agent_with(later, "node", &[]).started();
    assert_eq!(agent.api("GET agent/services", "").json()[0]["health"], "passing");
}
