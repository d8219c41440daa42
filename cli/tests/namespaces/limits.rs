//! Tests with hosts that are paused, slow or out of file descriptors.

use super::site::Site;
use crate::common::{ifrit, pause};
use std::{os::unix::net::UnixStream, process::Command, time::Duration};

/// A duration longer than the crash detection time in these tests.
const LONG: Duration = Duration::from_secs(15);
/// Time for which a CPU-starved host runs between pauses of [`STOP_TIME`].
const RUN_TIME: Duration = Duration::from_millis(5);
const STOP_TIME: Duration = Duration::from_millis(95);

#[test]
#[ignore = "needs root, ip and nft"]
fn paused_hosts_recover() {
    const HOSTS: usize = 5;
    let mut site = Site::joined(HOSTS);
    site.watch(0);
    let signal = |site: &Site, host: usize, signal: &str| site.agents[host].process.signal(signal);
    for _ in 0..LONG.as_millis() / (RUN_TIME + STOP_TIME).as_millis() {
        signal(&site, 4, "-STOP");
        pause(STOP_TIME);
        signal(&site, 4, "-CONT");
        pause(RUN_TIME);
    }
    assert!(
        site.failure_events().is_empty(),
        "the slow host or a member it monitors was reported: {:#?}",
        site.failure_events()
    );

    signal(&site, 4, "-STOP");
    for observer in 0..4 {
        site.agents[observer].wait_for_state(&site.world, &site.agents[4].id, "down");
    }
    signal(&site, 4, "-CONT");
    site.wait_all_live();

    for host in 0..HOSTS {
        signal(&site, host, "-STOP");
    }
    pause(LONG);
    for host in 0..HOSTS {
        signal(&site, host, "-CONT");
    }
    site.wait_all_live();
}

#[test]
#[ignore = "needs root, ip and nft"]
fn agent_survives_file_descriptor_exhaustion() {
    const FILES: usize = 40;
    let mut site = Site::joined(3);
    let mut limited = Command::new("sh");
    limited
        .args(["-c", &format!("ulimit -n {FILES}; exec \"$0\" \"$@\"")])
        .arg(ifrit().get_program());
    site.stop(2);
    site.start_with(site.lab.on(2, &limited), 2, &[]);
    site.wait_all_live();
    let socket = site.agents[2].dir.join("control.sock");
    let connections: Vec<_> =
        (0..FILES * 2).map(|_| UnixStream::connect(&socket).unwrap()).collect();
    // The agent must still accept new links while it is out of file descriptors.
    site.stop(0);
    site.start(0, 0, &[]);
    site.agents[0].wait_for_live(&site.world, 3);
    drop(connections);
    site.wait_all_live();
    let [_, log] = site.agents[2].process.output();
    assert!(log.lines().count() < 20, "{log}");
}
