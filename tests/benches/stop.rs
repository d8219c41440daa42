//! Measures how long a busy member takes to stop.
//!
//! `cargo bench --bench stop [-- ROUNDS]`. Two members exchange bulk stream data and
//! requests, half of which never get a response. One member is then stopped without draining. Runs
//! on both drivers.
#![expect(clippy::unwrap_used, reason = "benchmarks should panic at the point of failure")]

use ifrit_core::{
    MemberId, NetworkId, Wall,
    crypto::Signer,
    params::{NetworkSpec, Preset},
};
use ifrit_driver::{Builder, Client, MessageStream, driver::Runtime, error::ShutdownError};
use ifrit_node::pki::{Authority, Identity, generate_key};
use ifrit_tokio::Handlers;
use std::{
    future::pending,
    time::{Duration, Instant, SystemTime},
};

const ROUNDS: usize = 20;
/// Number of streams per direction. [`REQUESTS`] is the number of requests per direction and kind.
const STREAMS: usize = 8;
const REQUESTS: usize = 64;
/// Size of a stream message in bytes.
const MESSAGE: usize = 64 * 1024;
/// Number of bytes that must be received before the member is stopped, to ensure that it is under
/// full load.
const WARM_UP_BYTES: u64 = 32 * 1024 * 1024;
const HOUR: Duration = Duration::from_secs(3600);

fn identities() -> [Identity; 2] {
    let begin =
        Wall::from_unix_millis(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64);
    let spec =
        NetworkSpec { members: 8, rings: Some(3), preset: Preset::Local, ..NetworkSpec::default() };
    let network = NetworkId(generate_key().scalar());
    let ca = Authority::create(generate_key(), network, &spec, begin, begin + HOUR).unwrap();
    [2, 3].map(|serial| {
        let (key, id) = (generate_key(), MemberId(generate_key().scalar()));
        let certificate = ca.issue(&key.public_key(), id, begin, begin + HOUR, serial);
        Identity::new(ca.root().der(), &certificate, key).unwrap()
    })
}

async fn start<R: Runtime>(runtime: &R, identity: Identity, other: Option<&Client>) -> Client {
    let builder = Builder::new(runtime.clone())
        .identity(identity)
        .handlers(Handlers::new().on_stream(|_, stream| discard(stream)));
    let builder = builder.handlers(Handlers::new().on_request(|_, body| async move {
        // Empty requests never get a response.
        if body.is_empty() { pending().await } else { Ok(body) }
    }));
    other
        .into_iter()
        .fold(builder, |builder, other| builder.seed_addr(other.local_addr()))
        .start()
        .await
        .unwrap()
}

async fn discard(mut stream: MessageStream) -> Result<(), ifrit_driver::Failure> {
    while stream.recv().await?.is_some() {}
    Ok(stream.finish().await?)
}

/// Generates load from `from` to `to` until either member stops.
fn load<R: Runtime>(runtime: &R, from: &Client, to: MemberId) {
    for _ in 0..STREAMS {
        let from = from.clone();
        runtime.spawn(async move {
            let mut stream = from.open_stream(to).await.unwrap();
            drop(from);
            while stream.send(vec![7; MESSAGE]).await.is_ok() {}
        });
    }
    for body in [&[][..], &[7; 64]] {
        for _ in 0..REQUESTS {
            let from = from.clone();
            runtime.spawn(async move { while from.request(to, body).await.is_ok() {} });
        }
    }
}

/// The load never ends, so draining would only measure its time limit.
async fn stop_immediately(member: &Client) {
    let result = member.stop().drain_timeout(Duration::ZERO).await;
    assert!(matches!(result, Ok(()) | Err(ShutdownError::Unfinished(_))), "{result:?}");
}

async fn run_cycle<R: Runtime>(runtime: &R) -> Duration {
    let [first, second] = identities();
    let peer = start(runtime, first, None).await;
    let target = start(runtime, second, Some(&peer)).await;
    for member in [&peer, &target] {
        member.wait_for(|view| view.joined() && view.live() == 2).await.unwrap();
    }
    load(runtime, &peer, target.id());
    load(runtime, &target, peer.id());
    while target.query(|node| node.counters().app.stream_bytes_in).await.unwrap() < WARM_UP_BYTES {}
    let began = Instant::now();
    stop_immediately(&target).await;
    let elapsed = began.elapsed();
    stop_immediately(&peer).await;
    elapsed
}

async fn measure<R: Runtime>(name: &str, runtime: R, rounds: usize) {
    let mut durations = Vec::new();
    for _ in 0..rounds {
        durations.push(run_cycle(&runtime).await);
    }
    durations.sort();
    println!(
        "{name}: {rounds} stops, median {:?}, max {:?}",
        durations[rounds / 2],
        durations[rounds - 1]
    );
}

fn main() {
    let rounds = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(ROUNDS);
    let tokio = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    tokio.block_on(measure("tokio", ifrit_tokio::Tokio, rounds));
    drop(tokio);
    smol::block_on(measure("smol", ifrit_smol::Smol::new(), rounds));
}
