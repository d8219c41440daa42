//! What requests and streams carry over long and lossy paths, and what that costs others.

use ifrit_driver::{Bytes, Client, Event, Handlers, MemberId};
use ifrit_sim::app::{Capacity, Simulation};
use ifrit_tests::sample;
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);
/// The size of a stream's messages, and of an upload.
const BODY: usize = 64 * 1024;
/// Concurrent uploads. They fill 100 Mbit/s at 100 ms, even if each waits for a retransmission.
const UPLOADS: usize = 64;

/// The path between member 0 and its peers. Each direction has this rate and queue.
#[derive(Clone, Copy, Debug)]
struct Path {
    mbit: f64,
    round_trip_ms: u32,
    queue_ms: u32,
    /// The fraction of packets that is lost in each direction.
    loss: f64,
}

/// Carries 11.9 MB/s of bodies.
const WIDE: Path = Path { mbit: 100.0, round_trip_ms: 100, queue_ms: 50, loss: 0.0 };
/// Carries 2.38 MB/s of bodies.
const NARROW: Path = Path { mbit: 20.0, ..WIDE };

#[derive(Clone, Copy, Debug)]
enum Work {
    Stream,
    Uploads,
    Messages,
}

/// Member 0 and its peers. They count the bytes that they receive.
struct Cluster {
    net: Simulation,
    members: Vec<Client>,
    received: Arc<AtomicU64>,
}

impl Cluster {
    fn start(path: Path, peers: usize) -> Self {
        let mut net = Simulation::new(1);
        let delay = MILLISECOND * path.round_trip_ms / 2;
        let capacity =
            Capacity { rate: (path.mbit * 125_000.0) as u64, queue: MILLISECOND * path.queue_ms };
        net.set_delay(delay, delay);
        net.add_site(&[0], Some(capacity), Some(capacity));

        let received = Arc::new(AtomicU64::new(0));
        let members = net.start(1 + peers, {
            let received = Arc::clone(&received);
            move |builder| builder.handlers(counting_handlers(&received)).start()
        });
        net.run_for(SECOND * 10);

        net.set_loss(path.loss);
        Self { net, members, received }
    }

    /// Sends from one member to another until the test ends.
    fn send(&mut self, work: Work, from: usize, to: usize) {
        let (from, to) = (&self.members[from], self.members[to].id());
        let body = Bytes::from(vec![7; BODY]);

        self.net.run(async {
            match work {
                Work::Stream => {
                    let mut stream = from.open_stream(to).await.expect("the peer is live");
                    tokio::spawn(async move {
                        loop {
                            stream.send(body.clone()).await.expect("the stream stays open");
                        }
                    });
                }
                Work::Messages => {
                    for _ in 0..UPLOADS {
                        let (from, body) = (from.clone(), body.slice(..1000));
                        tokio::spawn(async move {
                            while from.send(to, body.clone()).timeout(SECOND * 600).await.is_ok() {}
                        });
                    }
                }
                Work::Uploads => {
                    for _ in 0..UPLOADS {
                        tokio::spawn(upload(from.clone(), to, body.clone()));
                    }
                }
            }
        });
    }

    /// Runs the simulation, and returns the MB/s that have arrived meanwhile.
    fn throughput(&mut self, seconds: u32) -> f64 {
        let before = self.received.load(Relaxed);
        self.net.run_for(SECOND * seconds);
        (self.received.load(Relaxed) - before) as f64 / 1e6 / f64::from(seconds)
    }

    /// Returns the median latency of small requests to member 1.
    fn latency(&mut self) -> Duration {
        let (from, to) = (&self.members[0], self.members[1].id());
        self.net.run(async {
            let mut latencies = Vec::new();
            for _ in 0..21 {
                let sent = Instant::now();
                from.request(to, "").timeout(SECOND * 60).await.expect("the peer responds");
                latencies.push(sent.elapsed());
                sleep(MILLISECOND * 50).await;
            }

            latencies.sort();
            latencies[latencies.len() / 2]
        })
    }

    /// Returns the bytes of the packets that member 0 has sent, and of those that its peers have
    /// received.
    fn traffic(&mut self) -> (f64, f64) {
        let mut counters = self.members.iter().map(|member| {
            self.net.run(member.diagnostics().sample()).expect("the member runs").node.transport
        });
        let sent = counters.next().expect("member 0 exists").bytes_out;
        (sent as f64, counters.map(|peer| peer.bytes_in).sum::<u64>() as f64)
    }
}

async fn upload(from: Client, to: MemberId, body: Bytes) {
    loop {
        from.request(to, body.clone()).timeout(SECOND * 600).await.expect("the peer responds");
    }
}

fn counting_handlers(received: &Arc<AtomicU64>) -> Handlers {
    let (by_requests, by_streams) = (Arc::clone(received), Arc::clone(received));
    let by_messages = Arc::clone(received);
    Handlers::new()
        .on_message(move |_, body| {
            by_messages.fetch_add(body.len() as u64, Relaxed);
            async {}
        })
        .on_request(move |_, body| {
            by_requests.fetch_add(body.len() as u64, Relaxed);
            async { Ok("") }
        })
        .concurrency(8192)
        .on_stream(move |_, mut stream| {
            let received = Arc::clone(&by_streams);
            async move {
                while let Some(message) = stream.recv().await? {
                    received.fetch_add(message.len() as u64, Relaxed);
                }
                Ok(())
            }
        })
}

/// Asserts that a stream and uploads each carry `target` MB/s in the steady state.
fn assert_carries(path: Path, target: f64) {
    for work in sample(1, [Work::Uploads, Work::Stream]) {
        let mut cluster = Cluster::start(path, 1);
        cluster.send(work, 0, 1);
        cluster.throughput(4);

        let throughput = cluster.throughput(6);
        println!("{work:?} on {path:?}: {throughput:.2} MB/s");
        assert!(throughput >= target, "{work:?}: {throughput:.2} MB/s");
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn long_path_is_filled() {
    assert_carries(WIDE, 10.5);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn lossy_path_is_filled() {
    assert_carries(Path { round_trip_ms: 20, loss: 0.01, ..WIDE }, 10.5);
}

#[test]
fn long_and_lossy_path_is_filled() {
    assert_carries(Path { loss: 0.01, ..WIDE }, 9.5);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn large_uploads_fill_a_long_and_lossy_path() {
    let mut cluster = Cluster::start(Path { loss: 0.01, ..WIDE }, 1);
    let (from, to) = (cluster.members[0].clone(), cluster.members[1].id());
    cluster.net.run(async {
        for _ in 0..16 {
            tokio::spawn(upload(from.clone(), to, Bytes::from(vec![7; 4 * BODY])));
        }
    });
    cluster.throughput(4);

    let throughput = cluster.throughput(6);
    assert!(throughput >= 9.5, "{throughput:.2} MB/s");
}

/// Asserts that a stream uses `percent` of a path of 10 Mbit/s, which `change` has altered.
fn assert_uses(path: Path, percent: f64, change: impl FnOnce(&mut Simulation)) {
    let mut cluster = Cluster::start(Path { mbit: 10.0, ..path }, 1);
    change(&mut cluster.net);
    cluster.send(Work::Stream, 0, 1);
    cluster.throughput(6);

    let used = cluster.throughput(12) / 1.25 * 100.0;
    assert!(used >= percent, "{used:.0} % of {path:?}");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn random_loss_is_not_congestion() {
    assert_uses(Path { loss: 0.05, ..WIDE }, 80.0, |_| {});
    assert_uses(Path { loss: 0.2, ..WIDE }, 1.0, |_| {});
}

#[test]
fn jitter_is_not_a_queue() {
    let path = Path { round_trip_ms: 40, queue_ms: 100, loss: 0.01, ..WIDE };
    assert_uses(path, 78.0, |net| net.set_delay(MILLISECOND * 20, MILLISECOND * 40));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn longer_route_is_not_a_queue() {
    let path = Path { round_trip_ms: 20, loss: 0.01, ..WIDE };
    assert_uses(path, 85.0, |net| net.set_delay(MILLISECOND * 50, MILLISECOND * 50));
}

#[test]
fn reordering_is_not_loss() {
    let mut cluster = Cluster::start(Path { round_trip_ms: 20, ..NARROW }, 1);
    cluster.net.set_reordering(true);
    cluster.net.set_delay(MILLISECOND * 10, MILLISECOND * 13);
    cluster.send(Work::Stream, 0, 1);
    cluster.throughput(2);

    let throughput = cluster.throughput(4);
    assert!(throughput >= 2.2, "{throughput:.2} MB/s");
}

#[test]
fn throughput_returns_after_each_outage() {
    let mut cluster = Cluster::start(NARROW, 1);
    cluster.send(Work::Stream, 0, 1);
    cluster.throughput(4);

    for outage in sample(2, (0..12).map(|step| MILLISECOND * (900 + 70 * step))) {
        cluster.net.set_loss(1.0);
        cluster.net.run_for(outage);
        cluster.net.set_loss(0.0);
        cluster.throughput(3);

        let throughput = cluster.throughput(2);
        assert!(throughput >= 2.0, "{throughput:.2} MB/s after {outage:?}");
    }
}

#[test]
fn idle_link_is_filled_quickly_after_loss_or_an_outage() {
    for outage in sample(1, [SECOND * 2, Duration::ZERO]) {
        let mut cluster = Cluster::start(Path { loss: 0.01, ..WIDE }, 1);
        cluster.net.set_loss(1.0);
        cluster.net.run_for(outage);
        cluster.net.set_loss(0.01);
        cluster.net.run_for(SECOND * 60);

        cluster.send(Work::Stream, 0, 1);
        cluster.throughput(3);

        let throughput = cluster.throughput(2);
        assert!(throughput >= 9.5, "{throughput:.2} MB/s after an outage of {outage:?}");
    }
}

/// Returns the percentage of the bytes of four streams that their bottleneck drops.
fn dropped_of_four_streams(path: Path) -> f64 {
    let mut cluster = Cluster::start(path, 4);
    (1..=4).for_each(|peer| cluster.send(Work::Stream, 0, peer));
    cluster.throughput(5);

    let before = cluster.traffic();
    let throughput = cluster.throughput(10);
    let after = cluster.traffic();

    let dropped = 100.0 * (1.0 - (after.1 - before.1) / (after.0 - before.0));
    println!("four streams on {path:?}: {throughput:.2} MB/s, {dropped:.1} % dropped");
    assert!(throughput >= 2.0);
    dropped
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn streams_overflow_a_short_queue_only_by_the_loss_budget() {
    for round_trip_ms in [20, 50, 100] {
        assert!(dropped_of_four_streams(Path { round_trip_ms, queue_ms: 10, ..NARROW }) <= 6.0);
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn streams_back_off_as_soon_as_a_longer_queue_overflows() {
    assert!(dropped_of_four_streams(Path { round_trip_ms: 50, queue_ms: 25, ..NARROW }) <= 1.0);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn stream_on_a_lossy_path_does_not_delay_small_requests() {
    let mut cluster = Cluster::start(Path { queue_ms: 200, loss: 0.01, ..WIDE }, 1);
    cluster.send(Work::Stream, 0, 1);
    cluster.throughput(4);

    let latency = cluster.latency();
    assert!(latency <= MILLISECOND * 130, "{latency:?}");
}

/// Asserts that nobody is reported down while the given pairs of members send through queues of
/// 2 s.
fn assert_nobody_is_down(path: Path, work: Work, pairs: &[(usize, usize)]) {
    let mut cluster = Cluster::start(Path { queue_ms: 2000, ..path }, 3);
    let mut subscriptions = Vec::from_iter(cluster.members.iter().map(Client::events));
    pairs.iter().for_each(|&(from, to)| cluster.send(work, from, to));
    let throughput = cluster.throughput(60);

    for events in &mut subscriptions {
        while let Some(event) = events.try_next() {
            assert!(!matches!(event, Event::Down { .. }), "{work:?} on {path:?}: {event:?}");
        }
    }
    assert!(throughput >= 0.1 * path.mbit, "{throughput:.2} MB/s");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn transfers_that_fill_a_deep_queue_get_nobody_reported_down() {
    for work in [Work::Stream, Work::Uploads] {
        assert_nobody_is_down(Path { mbit: 5.0, ..WIDE }, work, &[(0, 1), (0, 2), (0, 3)]);
    }
}

/// Each link's share of a round trip is a fraction of a packet.
#[test]
#[ignore = "slow; run by .ci/run"]
fn many_transfers_fill_a_narrow_link() {
    for (mbit, peers) in [(0.256, 16), (0.512, 32)] {
        let mut cluster = Cluster::start(Path { mbit, queue_ms: 2000, ..WIDE }, peers);
        (1..=peers).for_each(|peer| cluster.send(Work::Messages, 0, peer));

        cluster.throughput(20);
        let used = cluster.throughput(60) / (mbit / 8.0) * 100.0;
        let latency = cluster.latency();
        println!("{peers} links: {used:.0} %, {latency:?}");
        assert!(used >= 80.0 && latency <= MILLISECOND * 400, "{used:.0} %, {latency:?}");
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn ten_transfers_keep_the_deep_queue_of_a_narrow_link_short() {
    for (work, is_outgoing) in [(Work::Stream, true), (Work::Stream, false), (Work::Messages, true)]
    {
        let mut cluster = Cluster::start(Path { mbit: 0.512, queue_ms: 2000, ..WIDE }, 10);
        let mut subscriptions = Vec::from_iter(cluster.members.iter().map(Client::events));
        for peer in 1..=10 {
            let (from, to) = if is_outgoing { (0, peer) } else { (peer, 0) };
            cluster.send(work, from, to);
        }

        // A message counts only once it is complete, so the first ones are left out.
        cluster.throughput(20);
        let used = cluster.throughput(60) / 0.064 * 100.0;
        let latency = cluster.latency();

        let events = subscriptions.iter_mut().flat_map(|it| std::iter::from_fn(|| it.try_next()));
        assert_eq!(events.filter(|event| matches!(event, Event::Down { .. })).count(), 0);
        assert!(used >= 75.0 && latency <= MILLISECOND * 400, "{work:?}: {used:.0} %, {latency:?}");
    }
}

#[test]
fn large_messages_leave_streams_their_share() {
    let mut cluster = Cluster::start(Path { mbit: 2.0, ..WIDE }, 1);
    let (from, to) = (cluster.members[0].clone(), cluster.members[1].id());
    let message = move || {
        let from = from.clone();
        async move { while from.send(to, vec![7; 60_000]).timeout(SECOND * 60).await.is_ok() {} }
    };
    cluster.net.run(async { (0..4).for_each(|_| _ = tokio::spawn(message())) });
    cluster.throughput(3);

    // Half of the link carries 1 MB in about 9 s.
    let from = cluster.members[0].clone();
    let upload = from.request(to, vec![7; 1_000_000]).timeout(SECOND * 13);
    cluster.net.run(upload.into_future()).expect("the upload gets its share");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn stream_window_keeps_deep_queues_within_the_patience() {
    assert_nobody_is_down(Path { mbit: 3.0, ..WIDE }, Work::Stream, &[(0, 1), (1, 0)]);
    assert_nobody_is_down(Path { mbit: 5.0, round_trip_ms: 800, ..WIDE }, Work::Stream, &[(0, 1)]);
}
