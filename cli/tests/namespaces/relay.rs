//! A UDP relay in front of each agent, similar to a NAT port forward. Agents advertise the relay's
//! address, and the relay can delay packets.
//!
//! The relay is this test executable, re-executed inside the namespace. It exits when its stdin is
//! closed.

use super::hosts::{Lab, addr};
use std::{
    collections::BTreeMap,
    env,
    io::{BufRead, BufReader, Write, stderr, stdin},
    net::SocketAddr,
    process::{Child, ChildStdin, Command, Stdio, exit},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{net::UdpSocket, time::sleep};

/// Environment variable that turns the executable into a relay. Contains the relay's and the
/// agent's addresses.
const ROLE: &str = "IFRIT_TEST_RELAY";
/// The name of the test that runs the relay.
pub(crate) const TEST: &str = "namespaces::relay_entry_point";
const READY: &str = "relay ready";

/// The relay's port, which agents advertise. Agents listen on [`INSIDE`].
pub(crate) const OUTSIDE: u16 = 9301;
pub(crate) const INSIDE: u16 = 8301;

pub(crate) struct Relay {
    child: Child,
    stdin: ChildStdin,
}

impl Relay {
    pub(crate) fn start(lab: &Lab, host: usize) -> Self {
        let mut command =
            Command::new(env::current_exe().expect("failed to locate the test executable"));
        command.args(["--exact", TEST, "--nocapture"]);
        command.env(ROLE, format!("{} {}", addr(host, OUTSIDE), addr(host, INSIDE)));
        let mut command = lab.on(host, &command);
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("failed to spawn `ip`");
        let output = BufReader::new(child.stderr.take().expect("stderr is piped"))
            .lines()
            .map_while(Result::ok);
        let output: Vec<_> = output.take_while(|line| line != READY).collect();
        assert!(
            child.try_wait().expect("failed to poll the relay").is_none(),
            "the relay exited: {output:#?}"
        );
        let stdin = child.stdin.take().expect("stdin is piped");
        Self { child, stdin }
    }

    /// Sets the delay applied to every packet in both directions.
    pub(crate) fn delay(&mut self, delay: Duration) {
        writeln!(self.stdin, "{}", delay.as_millis()).expect("failed to write to the relay");
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Relays packets until stdin is closed. Does nothing unless this process was started as a relay.
pub(crate) fn run() {
    let Ok(role) = env::var(ROLE) else { return };
    let addrs: Vec<SocketAddr> =
        role.split(' ').map(|addr| addr.parse().expect("valid address")).collect();
    let delay = Arc::new(AtomicU64::new(0));
    let shared_delay = Arc::clone(&delay);
    std::thread::spawn(move || {
        for line in stdin().lines().map_while(Result::ok) {
            shared_delay.store(line.parse().expect("delay in milliseconds"), Ordering::Relaxed);
        }
        exit(0);
    });
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("failed to start the runtime");
    runtime.block_on(relay(addrs[0], addrs[1], &delay));
}

async fn relay(outside: SocketAddr, agent: SocketAddr, delay: &Arc<AtomicU64>) {
    let outer = Arc::new(UdpSocket::bind(outside).await.expect("failed to bind"));
    writeln!(stderr(), "{READY}").expect("failed to signal readiness");
    // Use a separate inner socket per peer, so that replies reach the right peer.
    let mut inner: BTreeMap<SocketAddr, Arc<UdpSocket>> = BTreeMap::new();
    let mut buffer = [0; 2048];
    loop {
        // Receive errors refer to an earlier packet and can be ignored.
        let Ok((len, peer)) = outer.recv_from(&mut buffer).await else { continue };
        let socket = match inner.get(&peer) {
            Some(socket) => Arc::clone(socket),
            None => {
                let socket = UdpSocket::bind((agent.ip(), 0)).await.expect("failed to bind");
                socket.connect(agent).await.expect("failed to connect to the agent");
                let socket = Arc::new(socket);
                tokio::spawn(relay_replies(
                    Arc::clone(&socket),
                    Arc::clone(&outer),
                    peer,
                    Arc::clone(delay),
                ));
                inner.insert(peer, Arc::clone(&socket));
                socket
            }
        };
        let packet = buffer[..len].to_vec();
        send_delayed(delay, async move { drop(socket.send(&packet).await) });
    }
}

async fn relay_replies(
    inner: Arc<UdpSocket>,
    outer: Arc<UdpSocket>,
    peer: SocketAddr,
    delay: Arc<AtomicU64>,
) {
    let mut buffer = [0; 2048];
    loop {
        let Ok(len) = inner.recv(&mut buffer).await else { continue };
        let (packet, outer) = (buffer[..len].to_vec(), Arc::clone(&outer));
        send_delayed(&delay, async move { drop(outer.send_to(&packet, peer).await) });
    }
}

fn send_delayed(delay: &AtomicU64, send: impl Future<Output = ()> + Send + 'static) {
    let delay = Duration::from_millis(delay.load(Ordering::Relaxed));
    tokio::spawn(async move {
        sleep(delay).await;
        send.await;
    });
}
