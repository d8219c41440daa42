//! Measures what completes under overload, with and without a concurrency limit, in virtual time.
//! Arrivals are random, and a round trip takes 10 ms.
//!
//! `cargo bench --bench overload`

use futures_util::future::join_all;
use ifrit_driver::{Bytes, Client, Handlers};
use ifrit_sim::app::Simulation;
use proptest::{
    prelude::RngExt,
    test_runner::{RngAlgorithm, TestRng},
};
use std::{sync::Arc, time::Duration};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep, sleep_until, timeout},
};

const SECOND: Duration = Duration::from_secs(1);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// A handler that is the bottleneck has this many workers, and each call takes this long.
const WORKERS: usize = 4;
const WORK_TIME: Duration = Duration::from_millis(80);
/// Bytes per second of an uplink that is the bottleneck. Headers take 5 % of that.
const UPLINK: u64 = 500_000;

#[derive(Clone, Copy, PartialEq)]
enum Caller {
    Plain,
    /// Sets no timeout on the call, and drops it instead.
    Drops,
    /// Sends each timeout's requests at once.
    Batches,
}

/// Member 0 is the recipient of all requests, or the sender of all uploads.
#[derive(Clone, Copy)]
struct Case {
    name: &'static str,
    peers: usize,
    /// The sizes of the bodies. If both are 0, the handler is the bottleneck, and otherwise the
    /// uplink of member 0.
    upload: usize,
    download: usize,
    caller: Caller,
    /// The concurrency limit of member 0.
    limit: Option<usize>,
}

const UNLIMITED: Case = Case {
    name: "a handler",
    peers: 1,
    upload: 0,
    download: 0,
    caller: Caller::Plain,
    limit: None,
};
const LIMITED: Case = Case { limit: Some(WORKERS), ..UNLIMITED };
const DOWNLOADS: Case =
    Case { name: "12 members download", peers: 12, download: 50_000, ..UNLIMITED };
const UPLOADS: Case =
    Case { name: "uploads to 12 members", peers: 12, upload: 50_000, ..UNLIMITED };

const CASES: [Case; 11] = [
    LIMITED,
    Case { name: "a handler, whose callers drop their calls", caller: Caller::Drops, ..LIMITED },
    Case { name: "a handler, with batches", caller: Caller::Batches, ..LIMITED },
    Case { name: "a handler, with 20 callers", peers: 20, ..LIMITED },
    Case { name: "uploads to one member", upload: 20_000, ..UNLIMITED },
    Case { name: "one member downloads", download: 20_000, ..UNLIMITED },
    Case { limit: Some(2), ..UPLOADS },
    Case { limit: Some(2), ..DOWNLOADS },
    UNLIMITED,
    UPLOADS,
    DOWNLOADS,
];

impl Case {
    /// Returns the requests per second that the bottleneck can complete.
    fn capacity(&self) -> f64 {
        match self.upload + self.download {
            0 => WORKERS as f64 / WORK_TIME.as_secs_f64(),
            bytes => 0.95 * UPLINK as f64 / bytes as f64,
        }
    }

    fn handlers(self) -> Handlers {
        let workers = Arc::new(Semaphore::new(WORKERS));
        let handlers = Handlers::new().on_request(move |_, _| {
            let workers = workers.clone();
            async move {
                if self.upload + self.download == 0 {
                    let _worker = workers.acquire().await;
                    sleep(WORK_TIME).await;
                }
                Ok(vec![0; self.download])
            }
        });

        match self.limit {
            Some(limit) if self.upload == 0 => handlers.concurrency(limit),
            _ => handlers.concurrency(usize::MAX),
        }
    }

    fn start(self) -> (Simulation, Vec<Client>) {
        let mut net = Simulation::new(1);
        net.set_delay(SECOND / 200, SECOND / 200);
        let members =
            net.start(1 + self.peers, move |builder| builder.handlers(self.handlers()).start());
        net.run_for(SECOND * 10);

        if self.upload + self.download > 0 {
            net.set_member_bandwidth(0, Some(UPLINK));
        }
        if let Some(limit) = self.limit.filter(|_| self.upload > 0) {
            let topic = members[0].topic("").expect("the topic is short");
            net.run(topic.set_concurrency(limit)).expect("the member runs");
        }
        (net, members)
    }

    /// Offers `load` times the capacity for `span`. Returns the percentage of the capacity that
    /// completes after the first 2.5 timeouts, and the sorted latencies of all successes.
    fn measure(self, load: f64, limit: Duration, span: Duration) -> (f64, Vec<Duration>) {
        let (mut net, members) = self.start();
        let mut rng = TestRng::deterministic_rng(RngAlgorithm::ChaCha);

        let successes = net.run(async {
            let began = Instant::now();
            let (mut arrival, mut calls) = (Duration::ZERO, Vec::new());
            while arrival < span {
                let wait = match self.caller {
                    Caller::Batches => limit * arrival.div_duration_f64(limit) as u32,
                    Caller::Plain | Caller::Drops => arrival,
                };
                sleep_until(began + wait).await;

                let peer = &members[rng.random_range(1..=self.peers)];
                let (from, to) =
                    if self.upload > 0 { (&members[0], peer) } else { (peer, &members[0]) };
                calls.push(tokio::spawn(self.call(from.clone(), to.clone(), limit)));

                let uniform = 1.0 - rng.random::<f64>();
                arrival += SECOND.mul_f64(-uniform.ln() / (load * self.capacity()));
            }

            let results = join_all(calls).await.into_iter();
            let successes = results.filter_map(|result| result.expect("no call panics"));
            Vec::from_iter(successes.map(|(ended, latency)| (ended - began, latency)))
        });

        let steady = limit * 5 / 2..span;
        let completed = successes.iter().filter(|(ended, _)| steady.contains(ended)).count();
        let possible = self.capacity() * (steady.end - steady.start).as_secs_f64();

        let mut latencies = Vec::from_iter(successes.into_iter().map(|(_, latency)| latency));
        latencies.sort();
        (100.0 * completed as f64 / possible, latencies)
    }

    /// Returns the end and the latency of a call, if it succeeds.
    async fn call(self, from: Client, to: Client, limit: Duration) -> Option<(Instant, Duration)> {
        let began = Instant::now();
        let request = from.request(to.id(), Bytes::from(vec![0; self.upload]));

        match self.caller {
            Caller::Drops => timeout(limit, request).await.ok()?.ok()?,
            Caller::Plain | Caller::Batches => request.timeout(limit).await.ok()?,
        };
        Some((Instant::now(), began.elapsed()))
    }
}

/// Stalls the handler of a fixed pool of workers, which normally wait for 40 % of their timeout.
/// Prints what they lose.
fn pool_after_a_stall(limit: Duration) {
    let (mut net, members) = LIMITED.start();
    let workers = (0.4 * limit.as_secs_f64() * LIMITED.capacity()) as usize;

    // Callers that outnumber the pool keep the handler from serving it for three timeouts.
    let (stall, end) = (limit * 3..limit * 6, limit * 20);
    let spans = [vec![Duration::ZERO..end; workers], vec![stall.clone(); 5 * workers]].concat();

    let calls = net.run(async {
        let began = Instant::now();
        let worker = async |span: std::ops::Range<Duration>| {
            sleep(span.start).await;
            let mut calls = Vec::new();
            while began.elapsed() < span.end {
                let at = began.elapsed();
                let result = members[1].request(members[0].id(), "").timeout(limit).await;
                calls.push((at, result.is_ok()));
            }
            calls
        };
        join_all(spans.into_iter().map(worker)).await.concat()
    });

    let failures = calls.iter().filter(|(_, is_ok)| !is_ok);
    let period = stall.end..failures.map(|(at, _)| *at).max().unwrap_or_default().max(stall.end);
    let during = Vec::from_iter(calls.iter().filter(|(at, _)| period.contains(at)));
    let succeeded = during.iter().filter(|(_, is_ok)| *is_ok).count();

    let seconds = (period.end - period.start).as_secs_f64();
    println!(
        "{workers} workers, timeout {limit:?}: for {seconds:.1} s afterwards, {} of {} calls fail, and {:.0} % of the \
         capacity completes",
        during.len() - succeeded,
        during.len(),
        100.0 * succeeded as f64 / (LIMITED.capacity() * seconds),
    );
}

fn main() {
    println!(
        "| bottleneck | limit | 1.1× | 2× | 10× | five minutes | median, s | 99th percentile, s |"
    );
    for case in CASES {
        let [slight, double, tenfold] =
            [1.1, 2.0, 10.0].map(|load| case.measure(load, SECOND, SECOND * 30).0);
        let (lasting, latencies) = case.measure(2.0, DEFAULT_TIMEOUT, SECOND * 300);
        let [median, tail] = [50, 99].map(|rank| latencies[latencies.len() * rank / 100]);

        println!(
            "| {} | {} | {slight:.0} | {double:.0} | {tenfold:.0} | {lasting:.0} | {:.2} | {:.1} |",
            case.name,
            case.limit.map_or_else(|| "none".to_owned(), |limit| limit.to_string()),
            median.as_secs_f64(),
            tail.as_secs_f64(),
        );
    }

    pool_after_a_stall(SECOND);
    pool_after_a_stall(DEFAULT_TIMEOUT);
}
