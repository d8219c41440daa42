//! Measures the CPU time and thread wake-ups of idle members that share a process. Requires Linux.
//!
//! `cargo bench --bench idle [-- MEMBERS [SECONDS] [smol]]`. The preset is `local`:
//! each member sends four pings a second.

use ifrit_ca::testing::cluster;
use ifrit_driver::driver::Runtime;
use std::{collections::BTreeMap, env, fs, path::PathBuf, time::Duration};

/// Time allowed for startup work to finish: opening links, saving state, and each member's first CA
/// check-in.
const SETTLE: Duration = Duration::from_secs(50);

/// Returns each thread's run time and wait time in nanoseconds, and the number of times it was
/// scheduled.
fn threads() -> BTreeMap<PathBuf, Vec<f64>> {
    let read = |path: PathBuf| {
        let line = fs::read_to_string(path.join("schedstat")).ok()?;
        Some((path, line.split_whitespace().map(|word| word.parse().unwrap()).collect()))
    };
    fs::read_dir("/proc/self/task")
        .unwrap()
        .filter_map(|thread| read(thread.ok()?.path()))
        .collect()
}

async fn measure(runtime: impl Runtime, members: u32, seconds: u32) {
    let cluster = cluster(runtime.clone(), members as usize, |_, builder| builder).await.unwrap();
    runtime.sleep_until(runtime.now() + SETTLE).await;
    let before = threads();
    runtime.sleep_until(runtime.now() + Duration::from_secs(seconds.into())).await;
    let after = threads();
    let rate = |column: usize| {
        let increases = after
            .iter()
            .map(|(id, now)| now[column] - before.get(id).map_or(0.0, |then| then[column]));
        increases.sum::<f64>() / f64::from(members * seconds)
    };
    println!(
        "per member: {:.1} ms of CPU per minute, {:.1} wake-ups per second",
        rate(0) * 60.0 / 1e6,
        rate(2)
    );
    cluster.stop().await;
}

fn main() {
    let mut numbers = env::args().filter_map(|arg| arg.parse().ok());
    let (members, seconds) = (numbers.next().unwrap_or(32), numbers.next().unwrap_or(30));
    if env::args().any(|arg| arg == "smol") {
        smol::block_on(measure(ifrit_smol::Smol::new(), members, seconds));
    } else {
        tokio::runtime::Runtime::new().unwrap().block_on(measure(ifrit::Tokio, members, seconds));
    }
}
