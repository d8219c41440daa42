//! What each stack has to do.

use anyhow::{Result, ensure};
use bytes::Bytes;
use nix::{time::clock_getcpuclockid, unistd::Pid};
use std::time::{Duration, Instant};
use tokio::{sync::Semaphore, task::JoinSet};

/// The results of [`round`].
pub const ROWS: [&str; 9] = [
    "requests/s of 64 B, 1 concurrent",
    "requests/s of 64 B, 16 concurrent",
    "requests/s of 64 B, 64 concurrent",
    "thousands of 1 KiB messages per second in a stream",
    "MB/s of a stream, 64 KiB messages",
    "CPU time of that stream at both ends, in µs per MB",
    "MB/s of 8 concurrent downloads of 1 MiB",
    "median of small requests beside them, in µs",
    "99th percentile of those, in µs",
];

/// Duration of a workload of requests.
const SPAN: Duration = Duration::from_millis(1000);
/// A small request, which the server echoes.
const SMALL: Bytes = Bytes::from_static(&[7; 64]);
/// The request for a download.
const DOWNLOAD: Bytes = Bytes::from_static(b"download");
/// A request that occupies one of [`WORKERS`] for [`WORK_TIME`].
pub const WORK: Bytes = Bytes::from_static(b"work");
pub const WORKERS: usize = 5;
pub const WORK_TIME: Duration = Duration::from_millis(50);
/// The timeout of requests that must not time out.
const PATIENT: Duration = Duration::from_secs(120);
/// The largest request or response, and the size of a download.
pub const BODY_MAX: usize = 1024 * 1024;
/// Number of bytes streamed per round.
const BULK: usize = 64 * 1024 * 1024;
/// Size of a stream message in bytes.
pub const MESSAGE: usize = 64 * 1024;

/// The client of a stack, which has authenticated its server and is authenticated by it.
pub trait Contender: Clone + Send + Sync + 'static {
    /// Sends a request, and returns the length of the response.
    fn request(&self, body: Bytes, timeout: Duration)
    -> impl Future<Output = Result<usize>> + Send;
    /// Sends `total` bytes in messages of `size` bytes, and waits for the peer to confirm
    /// receipt.
    fn send(&self, total: usize, size: usize) -> impl Future<Output = Result<()>> + Send;
}

static FILE: [u8; BODY_MAX] = [7; BODY_MAX];

/// Returns a large request, whose response is empty.
pub fn upload() -> Bytes {
    Bytes::from_static(&FILE[..MESSAGE])
}

/// Returns the response to a request.
pub async fn respond(body: Bytes) -> Bytes {
    static IDLE_WORKERS: Semaphore = Semaphore::const_new(WORKERS);
    if body == WORK {
        let _worker = IDLE_WORKERS.acquire().await;
        tokio::time::sleep(WORK_TIME).await;
    }

    match body.len() {
        MESSAGE => Bytes::new(),
        _ if body == DOWNLOAD => Bytes::from_static(&FILE),
        _ => body,
    }
}

/// Runs each workload once.
pub async fn round(client: &impl Contender, server: Pid) -> Result<[f64; ROWS.len()]> {
    let one = requests(client, SMALL, 1, SPAN).await?;
    let some = requests(client, SMALL, 16, SPAN).await?;
    let many = requests(client, SMALL, 64, SPAN).await?;

    let began = Instant::now();
    client.send(BULK, 1024).await?;
    let small_messages = (BULK / 1024) as f64 / 1e3 / began.elapsed().as_secs_f64();

    let cpu_before = cpu_time(server)?;
    let began = Instant::now();
    client.send(BULK, MESSAGE).await?;
    let stream = BULK as f64 / 1e6 / began.elapsed().as_secs_f64();
    let stream_cpu = (cpu_time(server)? - cpu_before).as_micros() as f64 / (BULK as f64 / 1e6);

    let (downloads, mut latencies) =
        tokio::try_join!(requests(client, DOWNLOAD, 8, SPAN), latencies(client))?;
    latencies.sort();
    let percentile = |n: usize| latencies[latencies.len() * n / 100].as_secs_f64() * 1e6;

    Ok([
        one,
        some,
        many,
        small_messages,
        stream,
        stream_cpu,
        downloads * BODY_MAX as f64 / 1e6,
        percentile(50),
        percentile(99),
    ])
}

/// Returns the CPU time that this process and the server have used together.
fn cpu_time(server: Pid) -> Result<Duration> {
    [Pid::this(), server]
        .into_iter()
        .map(|pid| Ok(Duration::from(clock_getcpuclockid(pid)?.now()?)))
        .sum()
}

/// Measures round trips per second.
pub async fn requests(
    client: &impl Contender,
    body: Bytes,
    concurrency: usize,
    span: Duration,
) -> Result<f64> {
    let began = Instant::now();
    let expected = respond(body.clone()).await.len();

    let mut loops = JoinSet::new();
    for _ in 0..concurrency {
        let client = client.clone();
        let body = body.clone();
        loops.spawn(async move {
            let mut count = 0_u32;
            while began.elapsed() < span {
                let len = client.request(body.clone(), PATIENT).await?;
                ensure!(len == expected, "wrong response length");
                count += 1;
            }
            Ok(count)
        });
    }

    let total = loops.join_all().await.into_iter().sum::<Result<u32>>()?;
    Ok(f64::from(total) / began.elapsed().as_secs_f64())
}

/// Starts a small request every 2 ms, whether or not the earlier ones have completed, and times
/// each.
async fn latencies(client: &impl Contender) -> Result<Vec<Duration>> {
    let began = Instant::now();
    let mut ticks = tokio::time::interval(Duration::from_millis(2));

    let mut calls = JoinSet::new();
    while began.elapsed() < SPAN {
        ticks.tick().await;
        let client = client.clone();
        let sent = Instant::now();
        calls.spawn(async move { client.request(SMALL, PATIENT).await.map(|_| sent.elapsed()) });
    }
    calls.join_all().await.into_iter().collect()
}
