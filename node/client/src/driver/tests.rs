//! Tests that shutdown time is bounded when the disk, socket and peers are unresponsive. The
//! runtime's clock advances only while the event loop sleeps.

use super::*;
use crate::driver::testing::{START, identity};
use ifrit_core::RngSeed;
use ifrit_node::{NodeConfig, Target};
use std::{
    future::Future,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
    time::Instant,
};

/// A runtime whose disk never responds, whose socket is never writable, and whose tasks never run.
#[derive(Clone)]
struct Stalled(Arc<Mutex<Instant>>);

impl Stalled {
    fn clock(&self) -> std::sync::MutexGuard<'_, Instant> {
        self.0.lock().expect("lock is not poisoned")
    }
}

impl Runtime for Stalled {
    type Socket = FullSocket;

    fn bind(&self, addr: SocketAddr) -> io::Result<FullSocket> {
        Ok(FullSocket(addr))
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

struct FullSocket(SocketAddr);

impl Socket for FullSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.0)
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
    fn try_send(&mut self, _datagrams: &Datagrams<'_>) -> io::Result<()> {
        Err(io::ErrorKind::WouldBlock.into())
    }
    fn batch_max(&self) -> usize {
        1
    }
}

/// Shuts down a member, and returns the elapsed time and Δ.
#[expect(clippy::disallowed_methods, reason = "origin of the virtual clock")]
fn measure_shutdown(mode: Shutdown) -> (Duration, Duration) {
    let start = Instant::now();
    let runtime = Stalled(Arc::new(Mutex::new(start)));
    let clock = {
        let runtime = runtime.clone();
        Clock::new(move || (runtime.now(), runtime.wall(), Duration::ZERO))
    };
    let dir = tempfile::tempdir().expect("create temp dir");
    let identity = identity();
    let delta = identity.root.params.delta();
    let config = NodeConfig {
        addrs: vec![SocketAddr::from(([10, 0, 0, 1], 7000))],
        seed: RngSeed([7; 32]),
        ..NodeConfig::new(identity)
    };
    let now = Now { wall: START + Duration::from_secs(60), ..clock.now() };
    let node = Node::new(config, start, now).expect("valid configuration");
    let (calls, receiver) = async_channel::bounded(64);
    let driver_config = DriverConfig {
        udp: BufferedSocket::new(
            runtime.bind(SocketAddr::from(([10, 0, 0, 1], 7000))).expect("mock bind never fails"),
        ),
        runtime: runtime.clone(),
        node,
        clock,
        calls: receiver,
        events: Publisher::new(Limits::default()),
        broadcasts: Publisher::new(Limits::default()),
        store: Some(Store::open(dir.path()).expect("open store")),
        spawner: None,
        registry: Registry::default(),
        limits: Limits::default(),
        has_cancelled_calls: Arc::default(),
        trace: None,
    };
    // Send a request without a timeout. Its handshake gets stuck because the socket is never
    // writable.
    let (reply, _response) = oneshot::channel();
    let to = SocketAddr::from(([10, 0, 0, 9], 7000));
    let request = Call::Request {
        ticket: 0,
        to: Target::Addr(to),
        name: Name::default(),
        body: vec![7; 1000].into(),
        timeout: Duration::MAX,
        reply,
    };
    let (done, mut ended) = oneshot::channel();
    for call in [request, Call::Shutdown { mode, timeout: DRAIN_TIMEOUT, done }] {
        assert!(calls.try_send(call).is_ok());
    }
    let run = Driver::new(driver_config).run();
    pin_mut!(run);
    while run.as_mut().poll(&mut Context::from_waker(Waker::noop())) == Poll::Pending {}
    assert!(matches!(ended.try_recv(), Ok(Some(outcome)) if outcome.cut_off.is_empty()));
    (runtime.now() - start, delta)
}

#[test]
fn stop_times_out_when_disk_and_socket_stall() {
    let (elapsed, _) = measure_shutdown(Shutdown::Stop);
    assert_eq!(elapsed, STOP_TIMEOUT);
}

#[test]
fn abort_waits_only_for_in_flight_save() {
    let (elapsed, _) = measure_shutdown(Shutdown::Abort);
    assert!(elapsed <= STOP_TIMEOUT, "{elapsed:?}");
}

#[test]
fn leave_times_out_when_note_cannot_be_sent() {
    let (elapsed, delta) = measure_shutdown(Shutdown::Leave);
    assert!(elapsed <= delta + LEAVE_MARGIN + STOP_TIMEOUT, "{elapsed:?}");
}
