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

/// Sends QUIC packets of an unknown version from absent hosts of the subnet. Together, the replies
/// exceed any send buffer.
const SPOOFER: &str = r"
import socket, time
sockets = [socket.socket(type=socket.SOCK_DGRAM) for _ in range(40)]
for host, spoofed in enumerate(sockets, 100):
    spoofed.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
    spoofed.bind((f'10.77.0.{host}', 9))
for _ in range(150):
    for spoofed in sockets:
        spoofed.sendto(b'\xc0\x1a\x2a\x3a\x4a\x08' + bytes(8) + b'\x08' + bytes(1185), ('10.77.0.1', 8301))
    time.sleep(0.01)
";

#[test]
#[ignore = "needs root, ip, nft and python3"]
fn replies_to_spoofed_addresses_leave_room_in_the_send_buffer() {
    let site = Site::joined(2);
    let run_on_victim = |script: &str| {
        let mut shell = std::process::Command::new("sh");
        shell.args(["-ec", script]);
        String::from_utf8(site.lab.on(0, &shell).output().unwrap().stdout).unwrap()
    };
    // The replies would otherwise wait for ARP for only three seconds.
    run_on_victim("echo 600 >/proc/sys/net/ipv4/neigh/eth0/mcast_solicit");

    let mut spoofer = std::process::Command::new("python3");
    spoofer.args(["-c", SPOOFER]);
    assert!(site.lab.in_hub(&spoofer).status().unwrap().success());

    // This prints `skmem:(r0,rb4194304,t2097152,tb4194304,…)`.
    let socket = run_on_victim("ss --udp --all --memory sport 8301");
    let field = |name| socket.split(',').find_map(|it| it.strip_prefix(name)?.parse::<u64>().ok());
    let percent_used = 100 * field("t").unwrap() / field("tb").unwrap();
    assert!((45..90).contains(&percent_used), "{socket}");
    site.wait_all_live();
}
