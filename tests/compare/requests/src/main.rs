//! Compares two members on one machine with plain quinn (using the same windows) and with tonic
//! over mutual TLS (the Go library's stack). Rounds are interleaved so that machine noise affects
//! all of them equally. Results are medians. `cargo run --release --manifest-path
//! tests/compare/Cargo.toml --bin requests`

mod bare;
mod certs;
mod grpc;
mod ours;

use anyhow::Result;
use comfy_table::Table;
use std::{
    future::Future,
    time::{Duration, Instant},
};

/// Number of rounds per workload and contender.
const ROUNDS: usize = 7;
/// Duration of a round of requests.
const SPAN: Duration = Duration::from_millis(1500);
/// Size of a request and of its response, in bytes.
const BODY: usize = 64;
/// Number of bytes streamed per round.
const BULK: usize = 64 * 1024 * 1024;
/// Size of a stream message in bytes.
const MESSAGE: usize = 64 * 1024;
/// Numbers of in-flight requests to measure.
const CONCURRENCY: [usize; 3] = [1, 16, 64];

/// A stack under test: two mutually authenticated endpoints on the loopback interface.
trait Contender: Clone + Send + Sync + 'static {
    /// Sends a request of [`BODY`] bytes and returns the length of the response.
    fn request(&self, body: &[u8]) -> impl Future<Output = Result<usize>> + Send;
    /// Sends `total` bytes in messages of [`MESSAGE`] bytes, and waits for the peer to confirm
    /// receipt.
    fn send(&self, total: usize) -> impl Future<Output = Result<()>> + Send;
}

/// Measures round trips per second.
async fn requests(contender: &impl Contender, concurrency: usize) -> Result<f64> {
    let (began, end) = (Instant::now(), Instant::now() + SPAN);
    let mut tasks = Vec::new();
    for _ in 0..concurrency {
        let contender = contender.clone();
        tasks.push(tokio::spawn(async move {
            let (body, mut count) = ([7; BODY], 0_u32);
            while Instant::now() < end {
                anyhow::ensure!(
                    contender.request(&body).await? == BODY,
                    "unexpected response length"
                );
                count += 1;
            }
            Ok(count)
        }));
    }
    let mut total = 0;
    for task in tasks {
        total += task.await??;
    }
    Ok(f64::from(total) / began.elapsed().as_secs_f64())
}

/// Measures stream throughput in MB/s.
async fn bulk(contender: &impl Contender) -> Result<f64> {
    let began = Instant::now();
    contender.send(BULK).await?;
    Ok(BULK as f64 / 1e6 / began.elapsed().as_secs_f64())
}

fn median(mut samples: Vec<f64>) -> f64 {
    samples.sort_by(f64::total_cmp);
    samples[samples.len() / 2]
}

#[tokio::main]
async fn main() -> Result<()> {
    let (ours, shared) = (ours::start(true).await?, ours::start(false).await?);
    let (bare, grpc) = (bare::start()?, grpc::start().await?);
    let mut table = Table::new();
    table.set_header([
        "workload",
        "ifrit",
        "single runtime",
        "quinn",
        "tonic",
        "ifrit / quinn",
        "single runtime / quinn",
        "ifrit / tonic",
    ]);
    let mut row = |work: String, samples: [Vec<f64>; 4]| {
        let [ours, shared, bare, grpc] = samples.map(median);
        let words = [ours, shared, bare, grpc].map(|sample| format!("{sample:.0}"));
        let ratios = [ours / bare, shared / bare, ours / grpc].map(|ratio| format!("{ratio:.2}"));
        table.add_row([work].into_iter().chain(words).chain(ratios));
    };
    for concurrency in CONCURRENCY {
        let mut samples = [const { Vec::new() }; 4];
        for round in 0..=ROUNDS {
            let round_samples = [
                requests(&ours, concurrency).await?,
                requests(&shared, concurrency).await?,
                requests(&bare, concurrency).await?,
                requests(&grpc, concurrency).await?,
            ];
            // The first round is a warm-up.
            if round > 0 {
                for (all, sample) in samples.iter_mut().zip(round_samples) {
                    all.push(sample);
                }
            }
        }
        row(format!("requests/s of {BODY} B, {concurrency} concurrent"), samples);
    }
    let mut samples = [const { Vec::new() }; 4];
    for round in 0..=ROUNDS {
        let round_samples =
            [bulk(&ours).await?, bulk(&shared).await?, bulk(&bare).await?, bulk(&grpc).await?];
        if round > 0 {
            for (all, sample) in samples.iter_mut().zip(round_samples) {
                all.push(sample);
            }
        }
    }
    row(format!("MB/s of a stream, {} kB messages", MESSAGE / 1024), samples);
    println!("{table}\nmedians of {ROUNDS} interleaved rounds each");
    Ok(())
}
