//! Compares Ifrit with tonic under overload, and on long and lossy paths.

use crate::{
    Stack,
    certs::Certs,
    chart::{self, Panel},
    grpc::{self, WITH_BBR, WITH_CUBIC},
    ours,
    path::{Path, Shape},
    spawn_server,
    workloads::{self, Contender, MESSAGE, WORK, WORK_TIME, WORKERS},
};
use anyhow::{Result, ensure};
use bytes::Bytes;
use std::{
    process::Child,
    time::{Duration, Instant},
};
use tokio::{task::JoinSet, time};

const IMAGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../docs/images");

/// The offered loads, as multiples of the capacity.
const LOADS: [f64; 6] = [0.5, 0.8, 1.1, 2.0, 5.0, 10.0];
const TIMEOUT: Duration = Duration::from_secs(2);
/// Only the requests that complete in the last part of a run count. At 110 %, the queue reaches the
/// timeout after 20 s.
const WARM_UP: Duration = Duration::from_secs(25);
const STEADY: Duration = Duration::from_secs(10);
const NARROW: Shape = Shape {
    round_trip: Duration::from_millis(20),
    loss: 0.0,
    bytes_per_second: 1.25e6,
    queue: Duration::from_millis(50),
};

const ROUND_TRIPS_MS: [u64; 3] = [0, 20, 100];
const WIDE: Shape = Shape { bytes_per_second: 12.5e6, ..NARROW };
/// Time during which uploads start. A stream is doubled until it takes this long.
const TRANSFER_TIME: Duration = Duration::from_secs(8);
/// Enough uploads to fill the longest path.
const UPLOADS: usize = 64;

/// The path that Ifrit shares with a CUBIC flow, and the lengths of its queue.
const SHARED: Shape =
    Shape { round_trip: Duration::from_millis(50), bytes_per_second: 2.5e6, ..NARROW };
const QUEUES_MS: [u64; 4] = [100, 50, 25, 10];
/// CUBIC takes many seconds to converge.
const SHARING_TIME: Duration = Duration::from_secs(60);

/// A client, and its server at the other end of a path.
struct Pair {
    client: Stack,
    server: Child,
}

impl Pair {
    async fn start(name: &str, path: &Path, certs: &Certs) -> Result<Self> {
        let (server, addr) = spawn_server(name, path.server, certs)?;
        Ok(Self { client: Stack::connect(name, path.client, addr, certs).await?, server })
    }

    fn stop(mut self) -> Result<()> {
        self.server.wait()?;
        Ok(())
    }
}

/// Measures the requests that complete in time against the offered load. Each stack runs with and
/// without a concurrency limit on its handler.
pub async fn overload(certs: &Certs) -> Result<()> {
    let upload = workloads::upload();
    let link_capacity = NARROW.bytes_per_second / upload.len() as f64;
    let handler_capacity = WORKERS as f64 / WORK_TIME.as_secs_f64();

    let mut panels = Vec::new();
    for (title, body, capacity) in [
        ("A link of 10 Mbit/s", upload, link_capacity),
        ("A handler for 100 requests/s", WORK, handler_capacity),
    ] {
        let mut panel = Panel::new(title, LOADS.map(|load| format!("{load}×")));
        for name in [ours::WITH_LIMIT, grpc::WITH_LIMIT, "ifrit", "tonic"] {
            // These runs need little CPU time, and each has its own path.
            let mut runs = Vec::new();
            for load in LOADS {
                let pair = Pair::start(name, &Path::open(NARROW)?, certs).await?;
                runs.push(tokio::spawn(completed(pair, body.clone(), load * capacity)));
            }

            let mut shares = Vec::new();
            for run in runs {
                shares.push(100.0 * run.await?? / capacity);
            }
            panel.add(name, shares);
        }
        panels.push(panel);
    }

    let axes = ("offered load", "completed in time, % of capacity");
    chart::draw(&format!("{IMAGES}/overload.svg"), axes, 110.0, &panels)
}

/// Starts `rate` requests a second. Returns how many a second complete in time.
async fn completed(pair: Pair, body: Bytes, rate: f64) -> Result<f64> {
    let began = Instant::now();
    let mut ticks = time::interval(Duration::from_secs_f64(1.0 / rate));

    let mut calls = JoinSet::new();
    while began.elapsed() < WARM_UP + STEADY {
        ticks.tick().await;
        let (client, body) = (pair.client.clone(), body.clone());
        calls.spawn(async move {
            let is_ok = client.request(body, TIMEOUT).await.is_ok();
            is_ok && (WARM_UP..WARM_UP + STEADY).contains(&began.elapsed())
        });
    }

    let completed = calls.join_all().await.into_iter().filter(|is_ok| *is_ok).count();
    pair.stop()?;
    Ok(completed as f64 / STEADY.as_secs_f64())
}

/// Measures the throughput of a stream and of requests against the round trip.
pub async fn throughput(certs: &Certs) -> Result<()> {
    let labels = ROUND_TRIPS_MS.map(|ms| format!("{ms} ms"));

    let mut panels = Vec::new();
    for (conditions, loss) in [("no loss", 0.0), ("1 % loss in each direction", 0.01)] {
        let mut stream_panel = Panel::new(&format!("A stream, {conditions}"), labels.clone());
        let mut requests_panel = Panel::new(&format!("Requests, {conditions}"), labels.clone());

        for name in ["ifrit", WITH_CUBIC, WITH_BBR] {
            let mut streams = Vec::new();
            let mut requests = Vec::new();

            for round_trip in ROUND_TRIPS_MS.map(Duration::from_millis) {
                let path = Path::open(Shape { round_trip, loss, ..WIDE })?;
                let pair = Pair::start(name, &path, certs).await?;
                streams.push(stream(&pair.client).await?);
                requests.push(uploads(pair.client.clone(), TRANSFER_TIME).await?);
                pair.stop()?;
            }

            stream_panel.add(name, streams);
            requests_panel.add(name, requests);
        }
        panels.extend([stream_panel, requests_panel]);
    }

    let axes = ("round trip", "MB/s, of 12.5");
    chart::draw(&format!("{IMAGES}/throughput.svg"), axes, 13.0, &panels)
}

/// Measures the share of a bottleneck that a TCP connection with CUBIC keeps beside Ifrit.
pub async fn sharing(certs: &Certs) -> Result<()> {
    // The second stack does not see the path without a queue.
    for order in [["ifrit", WITH_CUBIC], [WITH_CUBIC, "ifrit"]] {
        let mut runs = Vec::new();
        for queue in QUEUES_MS.map(Duration::from_millis) {
            runs.push((queue, Path::open(Shape { queue, ..SHARED })?));
        }

        let (mut pairs, mut transfers) = (Vec::new(), JoinSet::new());
        for name in order {
            for (_, path) in &runs {
                let pair = Pair::start(name, path, certs).await?;
                transfers.spawn(uploads(pair.client.clone(), Duration::MAX));
                pairs.push(pair);
            }
            time::sleep(SHARING_TIME / 4).await;
        }

        runs.iter().for_each(|(_, path)| _ = path.take_carried());
        time::sleep(SHARING_TIME).await;
        ensure!(transfers.try_join_next().is_none(), "an upload has failed");

        for (queue, path) in &runs {
            let (tcp, udp) = path.take_carried();
            let share = 100 * tcp / (tcp + udp);
            println!("queue of {queue:?}, {} first: CUBIC has {share} %", order[0]);
        }

        transfers.shutdown().await;
        pairs.into_iter().try_for_each(Pair::stop)?;
    }
    Ok(())
}

/// Returns the MB/s of the concurrent uploads that start during `span`.
async fn uploads(client: Stack, span: Duration) -> Result<f64> {
    let upload = workloads::upload();
    let rate = workloads::requests(&client, upload.clone(), UPLOADS, span).await?;
    Ok(rate * upload.len() as f64 / 1e6)
}

/// Returns the MB/s of one stream.
async fn stream(client: &Stack) -> Result<f64> {
    let mut total = 16 * MESSAGE;
    loop {
        let began = Instant::now();
        client.send(total, MESSAGE).await?;

        if began.elapsed() >= TRANSFER_TIME {
            return Ok(total as f64 / 1e6 / began.elapsed().as_secs_f64());
        }
        total *= 2;
    }
}
