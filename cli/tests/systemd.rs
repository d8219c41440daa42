//! Tests of systemd notifications over a real socket.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, Process, World, ifrit, wait_for};
use std::{
    os::unix::net::UnixDatagram,
    path::PathBuf,
    process::Command,
    sync::{Arc, Mutex},
    thread,
};

/// A fake systemd that listens on `NOTIFY_SOCKET` and records the notifications it receives.
struct Manager {
    path: PathBuf,
    received: Arc<Mutex<Vec<String>>>,
}

impl Manager {
    fn new(world: &World, name: &str) -> Self {
        let path = world.path(name);
        let socket = UnixDatagram::bind(&path).unwrap();
        let received = Arc::<Mutex<Vec<String>>>::default();
        let sink = Arc::clone(&received);
        // Read continuously, as systemd does, because the socket buffers only ten datagrams.
        thread::spawn(move || {
            let mut buffer = [0; 4096];
            while let Ok(len) = socket.recv(&mut buffer) {
                let text = std::str::from_utf8(&buffer[..len]).unwrap();
                sink.lock().unwrap().extend(text.lines().map(str::to_owned));
            }
        });
        Self { path, received }
    }

    /// Returns an `ifrit` command with the environment that systemd sets for a `Type=notify` unit.
    fn command(&self) -> Command {
        let mut command = ifrit();
        command.env("NOTIFY_SOCKET", &self.path);
        command
    }

    /// Returns all `KEY=VALUE` assignments received so far.
    fn received(&self) -> Vec<String> {
        self.received.lock().unwrap().clone()
    }

    fn expect_line(&self, line: &str) {
        wait_for(&format!("systemd receives {line:?}"), || {
            self.received().iter().any(|received| received.starts_with(line)).then_some(())
        });
    }

    fn count(&self, line: &str) -> usize {
        self.received().iter().filter(|received| *received == line).count()
    }
}

fn terminate(process: &mut Process) {
    process.signal("-TERM");
    assert_eq!(process.wait(), Some(0));
}

#[test]
fn agent_notifies_readiness_status_and_shutdown() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    for name in ["a", "b"] {
        ca.issue(&world, name);
    }
    let first = Manager::new(&world, "first.sock");
    let mut a = world.agent_with(first.command(), "a", &[]).started();
    // The first member has no contacts to wait for.
    first.expect_line("READY=1");
    first.expect_line("STATUS=1 of 1 members live");

    let second = Manager::new(&world, "second.sock");
    let mut command = second.command();
    // The agent pings the watchdog three times per period.
    command.env("WATCHDOG_USEC", "300000");
    // systemd tracks only the process that it started, which here is the supervisor rather than the
    // agent.
    let mut b: Agent =
        world.agent_with(command, "b", &["--supervisor", "--seed-addr", &a.addr]).started();
    second.expect_line("READY=1");
    second.expect_line("STATUS=2 of 2 members live");
    wait_for("the watchdog has been pinged repeatedly", || {
        (second.count("WATCHDOG=1") >= 5).then_some(())
    });

    assert_eq!(second.count("READY=1"), 1, "{:?}", second.received());

    b.process.signal("-HUP");
    second.expect_line("RELOADING=1");
    second.expect_line("MONOTONIC_USEC=");
    wait_for("the agent is ready again", || (second.count("READY=1") == 2).then_some(()));

    terminate(&mut b.process);
    second.expect_line("STOPPING=1");
    let received = second.received();
    let at = |line: &str| received.iter().position(|received| received == line).unwrap();
    let last_ready = received.iter().rposition(|received| received == "READY=1").unwrap();
    assert!(at("READY=1") < at("RELOADING=1") && at("RELOADING=1") < last_ready, "{received:?}");
    // Only watchdog messages may follow.
    assert!(last_ready < at("STOPPING=1"), "{received:?}");
    assert!(
        received[at("STOPPING=1") + 2..].iter().all(|line| line == "WATCHDOG=1"),
        "{received:?}"
    );
    terminate(&mut a.process);
}

#[test]
fn agent_is_not_ready_while_contacts_are_unreachable() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "a");
    let manager = Manager::new(&world, "manager.sock");
    let mut command = manager.command();
    command.env("WATCHDOG_USEC", "300000");
    // The seed address is reserved for documentation, so it never responds.
    let mut a = world.agent_with(command, "a", &["--seed-addr", "192.0.2.1:8301"]).started();
    manager.expect_line("STATUS=joining");
    wait_for("the watchdog has been pinged repeatedly", || {
        (manager.count("WATCHDOG=1") >= 5).then_some(())
    });
    assert_eq!(manager.count("READY=1"), 0, "{:?}", manager.received());
    terminate(&mut a.process);
}

#[test]
fn ca_is_ready_once_listening() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    let manager = Manager::new(&world, "manager.sock");
    let mut command = manager.command();
    command.args(["ca", "serve", "--dir", &ca.dir, "--listen", "127.0.0.1:0"]);
    let mut process = Process::spawn(&world, "ca", command);
    manager.expect_line("READY=1");
    manager.expect_line("STATUS=listening on 127.0.0.1:");
    terminate(&mut process);
    manager.expect_line("STOPPING=1");
}

#[test]
#[cfg(target_os = "linux")]
fn abstract_socket_is_notified() {
    use std::os::{linux::net::SocketAddrExt, unix::net::SocketAddr};

    let world = World::new();
    let ca = Ca::init(&world, "ca");
    let socket =
        UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&ca.dir).unwrap()).unwrap();
    socket.set_nonblocking(true).unwrap();

    let mut command = ifrit();
    command.env("NOTIFY_SOCKET", format!("@{}", ca.dir));
    command.args(["ca", "serve", "--dir", &ca.dir, "--listen", "127.0.0.1:0"]);
    let _process = Process::spawn(&world, "ca", command);

    let mut buffer = [0; 4096];
    wait_for("the socket receives a notification", || socket.recv(&mut buffer).ok());
    assert!(buffer.starts_with(b"READY=1\n"));
}
