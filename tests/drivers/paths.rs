//! The event loop on a socket in virtual time, with faults that the simulator lacks.

use ifrit_driver::{
    Builder, Bytes, Client, Handlers, Limits, Runtime,
    driver::{PacketBatch, ReadBuffer, Socket},
};
use ifrit_tests::sample;
use std::{
    collections::VecDeque,
    io,
    net::SocketAddr,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};
use tokio::{sync::Notify, task::JoinHandle, time};

const MS: Duration = Duration::from_millis(1);

/// A path of 100 Mbit/s and 100 ms between two members.
#[derive(Default)]
struct Net {
    /// The packets on their way to each member, with their times of arrival.
    queues: [VecDeque<(Instant, Vec<u8>)>; 2],
    busy_until: [Option<Instant>; 2],
    stalled_until: [Option<Instant>; 2],
    /// Member 0's next read stalls for this long, just before the system call.
    stall: Option<Duration>,
    loss_permille: u64,
    random: u64,
    /// Larger packets are dropped without an error.
    packet_max: Option<usize>,
    /// The largest packet that has been delivered.
    largest: usize,
}

/// A member's number, the path, and a signal for each packet that is sent.
#[derive(Clone)]
struct Host(usize, Arc<Mutex<Net>>, Arc<Notify>);

fn addr(member: usize) -> SocketAddr {
    ([127, 0, 0, 1], 1 + member as u16).into()
}

impl Runtime for Host {
    type Socket = Self;

    fn bind(&self, _: SocketAddr) -> io::Result<Self> {
        Ok(self.clone())
    }
    fn now(&self) -> Instant {
        let now = time::Instant::now().into_std();
        self.1.lock().expect("no task panics with the lock").stalled_until[self.0]
            .map_or(now, |end| end.max(now))
    }
    async fn sleep_until(&self, at: Instant) {
        time::sleep_until(at.max(self.now()).into()).await
    }
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        tokio::spawn(task);
    }
    async fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        Some(work())
    }
}

impl Socket for Host {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(addr(self.0))
    }
    async fn readable(&self) -> io::Result<()> {
        loop {
            let sent = self.2.notified();
            let next = self.1.lock().expect("no task panics with the lock").queues[self.0]
                .front()
                .map(|(at, _)| *at);
            match next {
                Some(at) => {
                    self.sleep_until(at).await;
                    return Ok(());
                }
                None => sent.await,
            }
        }
    }
    async fn writable(&self) -> io::Result<()> {
        Ok(())
    }
    fn try_receive(&mut self, into: &mut ReadBuffer) -> io::Result<()> {
        let mut now = self.now();
        let net = &mut *self.1.lock().expect("no task panics with the lock");

        // tokio makes the system call only if a packet is waiting.
        let is_ready = net.queues[self.0].front().is_some_and(|(at, _)| *at <= now);
        if let Some(stall) = net.stall.take_if(|_| self.0 == 0 && is_ready) {
            net.stalled_until[0] = Some(now + stall);
            now += stall;
        }

        while net.queues[self.0].front().is_some_and(|(at, _)| *at <= now) {
            let (_, packet) = net.queues[self.0].pop_front().expect("a packet is due");
            if !into.push(addr(1 - self.0), None, &packet) {
                return Ok(());
            }
        }
        Err(io::ErrorKind::WouldBlock.into())
    }
    fn try_send(&mut self, packets: &PacketBatch<'_>) -> io::Result<()> {
        let now = self.now();
        let net = &mut *self.1.lock().expect("no task panics with the lock");
        net.random = net.random.wrapping_mul(6364136223846793005).wrapping_add(1);

        if net.packet_max.is_some_and(|max| packets.bytes.len() > max) {
            return Ok(());
        }
        net.largest = net.largest.max(packets.bytes.len());

        let start = net.busy_until[self.0].map_or(now, |at| at.max(now));
        if (net.random >> 33) % 1000 >= net.loss_permille && start < now + MS * 50 {
            let end = start + Duration::from_nanos(80 * (packets.bytes.len() as u64 + 28));
            net.busy_until[self.0] = Some(end);
            net.queues[1 - self.0].push_back((end + MS * 50, packets.bytes.to_vec()));
            self.2.notify_waiters();
        }
        Ok(())
    }
    fn batch_max(&self) -> usize {
        1
    }
}

struct Pair {
    net: Arc<Mutex<Net>>,
    sender: Client,
    receiver: Client,
    /// The bytes that the receiver has read from streams.
    received: Arc<AtomicU64>,
}

impl Pair {
    async fn start(net: Net, limits: Limits) -> Self {
        let (net, sent) = (Arc::new(Mutex::new(net)), Arc::new(Notify::new()));
        let received = Arc::<AtomicU64>::default();
        let cluster =
            ifrit_driver::enrol::create_open_cluster(&Default::default(), ifrit_ca::wall());
        let (_, secret) = cluster.expect("the default parameters are valid");

        let builder = |member| {
            let received = Arc::clone(&received);
            let handlers = Handlers::new().concurrency(64).on_request(|_, _| async { Ok("") });
            let handlers = handlers.on_stream(move |_, mut stream| {
                let received = Arc::clone(&received);
                async move {
                    while let Some(message) = stream.recv().await? {
                        received.fetch_add(message.len() as u64, Relaxed);
                    }
                    Ok(())
                }
            });
            let builder = Builder::new(Host(member, Arc::clone(&net), Arc::clone(&sent)));
            builder
                .open_cluster(secret.clone())
                .bind(addr(member))
                .handlers(handlers)
                .limits(limits)
        };
        let receiver = builder(1).start().await.expect("the receiver starts");
        let sender = builder(0).seed_addr(addr(1)).start().await.expect("the sender starts");

        time::sleep(MS * 10_000).await;
        Self { net, sender, receiver, received }
    }

    fn net(&self) -> std::sync::MutexGuard<'_, Net> {
        self.net.lock().expect("no task panics with the lock")
    }

    async fn start_transfer(&self) -> JoinHandle<()> {
        let mut stream =
            self.sender.open_stream(self.receiver.id()).await.expect("the stream opens");
        let body = Bytes::from(vec![7; 64 * 1024]);
        tokio::spawn(async move { while stream.send(body.clone()).await.is_ok() {} })
    }

    /// Checks that the transfer fills about half of the path or more, in the second after `wait`.
    async fn assert_fast_after(&self, wait: Duration) {
        time::sleep(wait).await;
        self.received.store(0, Relaxed);
        time::sleep(MS * 1_000).await;
        assert!(self.received.load(Relaxed) > 5_000_000, "{:?} bytes in a second", self.received);
    }
}

/// If packets were dated before their read, quinn would keep a round trip that is too short for the
/// life of the link, and see a queue for good.
#[tokio::test(start_paused = true)]
async fn lost_time_slice_does_not_slow_the_link() {
    let pair = Pair::start(Net::default(), Limits::default()).await;
    for number in 0..200 {
        let (from, to) = (pair.sender.clone(), pair.receiver.id());
        tokio::spawn(async move { from.request(to, "").await });
        time::sleep(MS * 10).await;
        if number == 100 {
            pair.net().stall = Some(MS * 40);
        }
    }
    time::sleep(MS * 60_000).await;

    pair.net().loss_permille = 10;
    pair.start_transfer().await;
    pair.assert_fast_after(MS * 4_000).await;
    assert_eq!(pair.net().largest, 1200, "by default, no link searches for larger packets");
}

#[tokio::test(start_paused = true)]
async fn link_finds_its_packet_size_and_survives_a_path_that_shrinks() {
    let mut limits = Limits::default();
    limits.packet_size = 8952;

    for (packet_max, expected) in sample(1, [(Some(1472), 1400..=1472), (None, 8900..=8952)]) {
        let pair = Pair::start(Net { packet_max, ..Net::default() }, limits).await;
        let transfer = pair.start_transfer().await;
        pair.assert_fast_after(MS * 3_000).await;
        assert!(expected.contains(&pair.net().largest), "{}", pair.net().largest);

        // If quinn needs longer to notice than pings may miss, the link and its stream are replaced.
        pair.net().packet_max = Some(1200);
        time::sleep(MS * 8_000).await;
        if transfer.is_finished() {
            pair.start_transfer().await;
        }
        pair.assert_fast_after(MS * 4_000).await;
    }
}
