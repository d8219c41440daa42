//! Checks 1000 start/stop cycles for leaks of file descriptors, threads, tasks and resident memory.
//!
//! `cargo bench --bench restarts [-- STARTS]`. One member keeps running while a
//! second member repeatedly starts from its data directory, joins, sends a request and stops. Runs
//! on both drivers. Compare the last line of output with the line printed after the first 10 % of
//! the cycles.

use ifrit::Handlers;
use ifrit_core::{
    ClusterId, MemberId, Wall,
    crypto::Signer,
    params::{ClusterSpec, Preset},
};
use ifrit_driver::{Builder, Client, driver::Runtime, store::save_identity};
use ifrit_node::pki::{Authority, Identity, generate_key};
use std::{
    fs,
    time::{Duration, Instant, SystemTime},
};

const STARTS: usize = 1000;
const HOUR: Duration = Duration::from_secs(3600);

/// Returns the number of open files, the number of threads and the resident memory of this process.
fn resource_usage() -> (usize, String, String) {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let field = |key: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(key));
        line.unwrap_or_default().trim().to_owned()
    };
    (fs::read_dir("/proc/self/fd").unwrap().count(), field("Threads:"), field("VmRSS:"))
}

fn identities() -> [Identity; 2] {
    let begin =
        Wall::from_unix_millis(SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64);
    let mut spec = ClusterSpec::default();
    spec.members = 8;
    spec.rings = Some(3);
    spec.preset = Preset::Local;
    let cluster = ClusterId(generate_key().scalar());
    let ca = Authority::create(generate_key(), cluster, &spec, begin, begin + HOUR * 24).unwrap();
    [2, 3].map(|serial| {
        let (key, id) = (generate_key(), MemberId(generate_key().scalar()));
        let certificate = ca.issue(&key.public_key(), id, begin, begin + HOUR * 24, serial);
        Identity::new(ca.root().der(), &certificate, key).unwrap()
    })
}

async fn run_cycle<R: Runtime>(runtime: R, dir: &std::path::Path, server: &Client) {
    let builder = Builder::new(runtime).data_dir(dir).seed_addr(server.local_addr());
    let member = builder.start().await.unwrap();
    member.joined().await.unwrap();
    let reply = member.request(server.id(), "once more").await;
    assert_eq!(reply.as_deref(), Ok(&b"once more"[..]));
    member.stop().await.unwrap();
}

async fn measure<R: Runtime>(name: &str, runtime: R, starts: usize, tasks: impl Fn() -> usize) {
    let [first, second] = identities();
    let server = Builder::new(runtime.clone())
        .identity(first)
        .handlers(Handlers::new().on_request(|_, body| async { Ok(body) }).concurrency(8192));
    let server = server.start().await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    save_identity(&second, dir.path()).unwrap();
    let began = Instant::now();
    for start in 1..=starts {
        run_cycle(runtime.clone(), dir.path(), &server).await;
        if start % (starts / 10).max(1) == 0 {
            let ((files, threads, memory), tasks) = (resource_usage(), tasks());
            let elapsed = began.elapsed().as_secs_f64();
            println!(
                "{name}: {start:4} starts, {elapsed:6.1} s: {files} files, {threads} threads, {tasks} tasks, {memory}"
            );
        }
    }
    server.stop().await.unwrap();
}

fn main() {
    let starts = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(STARTS);
    let tokio = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let metrics = tokio.metrics();
    tokio.block_on(measure("tokio", ifrit::Tokio, starts, move || metrics.num_alive_tasks()));
    drop(tokio);
    // smol does not expose a task count, but a leaked task would show up as a socket or memory
    // leak.
    smol::block_on(measure("smol", ifrit_smol::Smol::new(), starts, || 0));
}
