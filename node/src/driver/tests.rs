//! How long a member takes to end when disk, socket and peers do not respond. The runtime's clock moves only
//! when the loop waits.

use super::*;
use crate::proto::{
    NodeConfig,
    tests::network::{START, addr, authority, identity},
};
use ifrit_core::{PersistedState, RecoveryPolicy, RngSeed};
use std::{
    future::Future,
    io,
    net::SocketAddr,
    sync::{Arc, Mutex},
    task::{Context, Poll, Waker},
    time::Instant,
};

/// A runtime whose disk never answers, whose socket accepts nothing, and whose tasks do not run.
#[derive(Clone)]
struct Stalled(Arc<Mutex<Instant>>);

impl Stalled {
    fn at(&self) -> std::sync::MutexGuard<'_, Instant> {
        self.0.lock().expect("no test panics with it")
    }
}

impl Runtime for Stalled {
    type Socket = Full;

    fn bind(&self, addr: SocketAddr) -> io::Result<Full> {
        Ok(Full(addr))
    }

    fn now(&self) -> Instant {
        *self.at()
    }

    async fn sleep_until(&self, at: Instant) {
        let mut now = self.at();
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

struct Full(SocketAddr);

impl Socket for Full {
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

/// The time that ending took, and Δ.
#[expect(clippy::disallowed_methods, reason = "where virtual time begins")]
fn ending(how: Shutdown) -> (Duration, Duration) {
    let begin = Instant::now();
    let runtime = Stalled(Arc::new(Mutex::new(begin)));
    let clock = Clock::new(runtime.clone());
    let dir = tempfile::tempdir().expect("a directory");
    let identity = identity(&authority(0), 1);
    let delta = identity.root.params.delta();
    let config = NodeConfig {
        identity,
        addrs: vec![addr(1)],
        tags: Vec::new(),
        seeds: Vec::new(),
        contacts: None,
        stored: PersistedState::default(),
        seed: RngSeed([7; 32]),
        recovery: RecoveryPolicy::default(),
        limits: Limits::default(),
    };
    let now = Now { wall: START + Duration::from_secs(60), ..clock.now() };
    let node = Node::new(config, begin, now).expect("a good configuration");
    let (calls, received) = async_channel::bounded(64);
    let parts = DriverConfig {
        udp: BufferedSocket::new(runtime.bind(addr(1)).expect("it takes any")),
        runtime: runtime.clone(),
        node,
        clock,
        calls: received,
        events: Publisher::new(Limits::default()),
        broadcasts: Publisher::new(Limits::default()),
        store: Some(Store::open(dir.path()).expect("a new directory")),
        renewer: None,
        handlers: HandlerSet::default(),
        limits: Limits::default(),
        streams: None,
        has_cancelled_calls: Arc::default(),
        trace: None,
        delta,
    };
    // A handshake that the socket does not accept, and a request without a time limit.
    let (reply, _answer) = oneshot::channel();
    let to = addr(9);
    let request = Call::Request {
        ticket: 0,
        to: Target::Addr(to),
        body: vec![7; 1000].into(),
        timeout: Duration::MAX,
        reply,
    };
    let (done, mut ended) = oneshot::channel();
    for call in [request, Call::Shutdown { how, done }] {
        assert!(calls.try_send(call).is_ok());
    }
    let run = Driver::new(parts).run();
    pin_mut!(run);
    while run.as_mut().poll(&mut Context::from_waker(Waker::noop())) == Poll::Pending {}
    assert_eq!(ended.try_recv(), Ok(Some(())), "whoever asked is told");
    (runtime.now() - begin, delta)
}

#[test]
fn a_stop_takes_no_longer_than_it_says_if_disk_and_socket_take_nothing() {
    let (took, _) = ending(Shutdown::Stop);
    assert_eq!(took, STOP_LIMIT, "a disk is waited for, but no longer");
}

#[test]
fn an_abort_waits_for_nothing_but_a_save() {
    let (took, _) = ending(Shutdown::Abort);
    assert!(took <= STOP_LIMIT, "{took:?}");
}

#[test]
fn a_goodbye_that_cannot_be_sent_is_given_up_in_time() {
    let (took, delta) = ending(Shutdown::Leave);
    assert!(took <= delta + LEAVE_MARGIN + STOP_LIMIT, "{took:?}");
}
