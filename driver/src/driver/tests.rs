//! Tests the event loop with an unresponsive disk, socket and peers, and under a flood. The
//! runtime's clock advances only while the event loop sleeps.

use super::*;
use crate::driver::testing::{START, identity};
use ifrit_core::{
    RngSeed,
    internals::{BODY_PROBE, BODY_VERSION},
};
use ifrit_node::{NodeConfig, Target};
use std::{
    collections::BTreeSet,
    future::Future,
    io,
    marker::PhantomData,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
    time::Instant,
};

const LOCAL: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)), 7000);
const PEER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 9)), 7000);

/// A runtime whose disk never responds, and whose tasks never run.
struct Stalled<S>(Arc<Mutex<Instant>>, PhantomData<S>);

impl<S> Clone for Stalled<S> {
    fn clone(&self) -> Self {
        Self(self.0.clone(), PhantomData)
    }
}

impl<S> Stalled<S> {
    fn clock(&self) -> std::sync::MutexGuard<'_, Instant> {
        self.0.lock().expect("lock is not poisoned")
    }
}

impl<S: Socket> Runtime for Stalled<S> {
    type Socket = S;

    fn bind(&self, _addr: SocketAddr) -> io::Result<S> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn now(&self) -> Instant {
        *self.clock()
    }

    async fn sleep_until(&self, at: Instant) {
        let mut now = self.clock();
        *now = at.max(*now);
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(task);
    }

    async fn spawn_blocking<T: Send + 'static>(
        &self,
        _work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        std::future::pending().await
    }
}

/// A socket that is never writable.
struct FullSocket;

impl Socket for FullSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(LOCAL)
    }
    async fn readable(&self) -> io::Result<()> {
        std::future::pending().await
    }
    async fn writable(&self) -> io::Result<()> {
        std::future::pending().await
    }
    fn try_receive(&mut self, _into: &mut ReadBuffer) -> io::Result<()> {
        Err(io::ErrorKind::WouldBlock.into())
    }
    fn try_send(&mut self, _packets: &PacketBatch<'_>) -> io::Result<()> {
        Err(io::ErrorKind::WouldBlock.into())
    }
    fn batch_max(&self) -> usize {
        1
    }
}

/// Returns a member's event loop and the channel for its calls.
#[expect(clippy::disallowed_methods, reason = "origin of the virtual clock")]
fn driver<S: Socket>(socket: S, store: Option<Store>) -> (Driver<Stalled<S>>, Sender<Call>) {
    let start = Instant::now();
    let runtime = Stalled(Arc::new(Mutex::new(start)), PhantomData);
    let clock = {
        let runtime = runtime.clone();
        Clock::new(move || (runtime.now(), runtime.wall(), Duration::ZERO))
    };

    let mut config = NodeConfig::new(identity());
    config.addrs = vec![LOCAL];
    config.seed = RngSeed([7; 32]);
    let now = Now { wall: START + Duration::from_secs(60), ..clock.now() };
    let node = Node::new(config, start, now).expect("valid configuration");

    let (calls, receiver) = async_channel::bounded(64);
    let config = DriverConfig {
        is_announced: true,
        roster: SharedRoster::new(&node.view()),
        stopping: signal::signal().0,
        node_slot: None,
        udp: BufferedSocket::new(socket),
        runtime,
        node,
        clock,
        calls: receiver,
        events: Publisher::new(Limits::default()),
        broadcasts: Publisher::new(Limits::default()),
        store,
        spawner: None,
        registry: Registry::default(),
        limits: Limits::default(),
        trace: None,
    };
    (Driver::new(config), calls)
}

/// Shuts down a member, and returns the elapsed time and the gossip time.
fn measure_shutdown(mode: ShutdownMode) -> (Duration, Duration) {
    let dir = tempfile::tempdir().expect("create temp dir");
    let (mut driver, calls) =
        driver(FullSocket, Some(Store::open(dir.path()).expect("open store")));
    let runtime = driver.tasks.runtime.clone();
    let start = runtime.now();
    let gossip_time = driver.node.view().params().gossip_time;

    // Send a request without a timeout. Its handshake gets stuck because the socket is never
    // writable.
    let (reply, _response) = oneshot::channel();
    let request = inbox::Outgoing::Request {
        to: Target::Addr(PEER),
        topic: ifrit_node::Topic::default(),
        body: vec![7; 1000].into(),
        timeout: Duration::MAX,
        reply,
    };
    let (done, mut ended) = oneshot::channel();
    let now = driver.now();
    driver.on_call(now, Call::Start { ticket: 0, is_from_handler: false, call: request });
    // Draining would wait for the request. Its dial, which fills the socket, goes on.
    driver.cancel(now, 0);
    assert!(calls.try_send(Call::Shutdown { mode, timeout: DRAIN_TIMEOUT, done }).is_ok());
    let run = driver.run(signal::signal().0);
    pin_mut!(run);
    while run.as_mut().poll(&mut Context::from_waker(Waker::noop())) == Poll::Pending {}
    assert!(matches!(ended.try_recv(), Ok(Some(outcome)) if outcome.cut_off.is_empty()));
    (runtime.now() - start, gossip_time)
}

#[test]
fn stop_times_out_when_disk_and_socket_stall() {
    let (elapsed, _) = measure_shutdown(ShutdownMode::Stop);
    assert_eq!(elapsed, STOP_TIMEOUT);
}

#[test]
fn abort_waits_only_for_in_flight_save() {
    let (elapsed, _) = measure_shutdown(ShutdownMode::Abort);
    assert!(elapsed <= STOP_TIMEOUT, "{elapsed:?}");
}

#[test]
fn leave_times_out_when_note_cannot_be_sent() {
    let (elapsed, gossip_time) = measure_shutdown(ShutdownMode::Leave);
    assert!(
        elapsed <= gossip_time + ifrit_node::internals::LEAVE_MARGIN + STOP_TIMEOUT,
        "{elapsed:?}"
    );
}

/// A socket that always has another probe to read.
struct FloodedSocket {
    probe: Vec<u8>,
    /// The destinations of the packets that were sent.
    sent: Arc<Mutex<BTreeSet<SocketAddr>>>,
}

const FLOODER: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 66)), 7000);

impl Socket for FloodedSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(LOCAL)
    }
    async fn readable(&self) -> io::Result<()> {
        Ok(())
    }
    async fn writable(&self) -> io::Result<()> {
        Ok(())
    }
    fn try_receive(&mut self, into: &mut ReadBuffer) -> io::Result<()> {
        while into.push(FLOODER, None, &self.probe) {}
        Ok(())
    }
    fn try_send(&mut self, packets: &PacketBatch<'_>) -> io::Result<()> {
        self.sent.lock().expect("lock is not poisoned").insert(packets.to);
        Ok(())
    }
    fn batch_max(&self) -> usize {
        1
    }
}

#[test]
fn probe_flood_does_not_starve_the_node_of_a_slow_member() {
    let sent = Arc::new(Mutex::default());
    let (mut driver, calls) = driver(FloodedSocket { probe: Vec::new(), sent: sent.clone() }, None);

    let view = driver.node.view();
    let cluster = view.root().params.id.prefix();
    let mut probe = [&[BODY_VERSION, BODY_PROBE][..], &cluster, &view.me().0[..8]].concat();
    probe.resize(203, 0);
    driver.udp.socket.probe = probe;

    // A slow member reads more packets in a turn than it handles outputs.
    while driver.node.view().params().slowdown as usize * PACKETS_PER_TURN <= 2 * OUTPUTS_PER_TURN {
        driver.feed(driver.now(), NodeInput::RunQueueDelay(Duration::from_secs(1)));
    }
    for _ in 0..10 {
        driver.turn(WakeReason::Ready);
    }

    let (reply, _response) = oneshot::channel();
    let to = Target::Addr(PEER);
    let (topic, body) = Default::default();
    let call = inbox::Outgoing::Request { to, topic, body, timeout: Duration::MAX, reply };
    assert!(calls.try_send(Call::Start { ticket: 0, is_from_handler: false, call }).is_ok());
    for _ in 0..100 {
        driver.turn(WakeReason::Ready);
    }

    // Like a liveness check, a dial can start only if the node gets past its pending answers.
    assert_eq!(*sent.lock().expect("lock is not poisoned"), BTreeSet::from([PEER, FLOODER]));
}
