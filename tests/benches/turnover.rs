//! Checks that a cluster of ephemeral members levels off under continuous replacement.
//!
//! `cargo bench --bench turnover [-- REPLACEMENTS]`. Ten members run at a time, and the oldest is
//! replaced again and again. The cluster's lease is 32 s, so certificates last 10 s instead of 50
//! minutes. Fails if a size in the last quarter of the run exceeds the same size in the first half
//! by more than 50 %.

use ifrit_ca as ca;
use ifrit_core::{
    certificate::Grant,
    params::{ClusterSpec, Preset},
};
use std::{
    collections::VecDeque,
    fs,
    time::{Duration, Instant},
};

const MEMBERS: u32 = 10;
const REPLACEMENTS: u32 = 2000;
/// Minimum time between replacements. The view's size is proportional to their rate.
const INTERVAL: Duration = Duration::from_millis(150);
const SAMPLES: u32 = 20;
const SIZES: [&str; 4] = ["known members", "memory kB", "certificates", "database kB"];

fn resident_kb() -> u64 {
    let status = fs::read_to_string("/proc/self/status").unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim_end_matches("kB").trim().parse().unwrap()
}

async fn measure(replacements: u32) -> Vec<[u64; SIZES.len()]> {
    let root = tempfile::tempdir().unwrap();
    let lease = Some(Duration::from_secs(32));
    let mut spec = ClusterSpec::default();
    spec.members = MEMBERS;
    spec.preset = Preset::Local;
    spec.lease = lease;
    let ca = ca::builder(root.path().join("ca")).cluster(spec).start().await.unwrap();
    let grant = Grant::default().ephemeral();
    let invite = ca.invite_with(u32::MAX, Duration::from_secs(86_400), grant).await.unwrap();
    let (mut members, mut joins, mut samples) = (VecDeque::new(), Vec::new(), Vec::new());
    let mut pace = tokio::time::interval(INTERVAL);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    println!("replacements, median join ms, {}", SIZES.join(", "));
    for n in 1..=replacements {
        pace.tick().await;
        let (dir, began) = (tempfile::tempdir_in(&root).unwrap(), Instant::now());
        let builder = ifrit::builder().bind(([127, 0, 0, 1], 0).into()).data_dir(dir.path());
        let member = builder.invite(&invite).start().await.unwrap();
        member.joined().await.unwrap();
        joins.push(began.elapsed());
        members.push_back((member, dir));
        if n > MEMBERS {
            let (oldest, _dir) = members.pop_front().unwrap();
            oldest.leave().await.unwrap();
        }
        if n % (replacements / SAMPLES).max(1) == 0 {
            let known = members[0].0.diagnostics().query(|node| node.view().known()).await.unwrap();
            let database = fs::metadata(root.path().join("ca").join(ca::DATABASE_FILE)).unwrap();
            let sizes =
                [known as u64, resident_kb(), ca.ca().issued().unwrap(), database.len() / 1024];
            joins.sort();
            println!("{n:5} {:5} {sizes:6?}", joins[joins.len() / 2].as_millis());
            joins.clear();
            samples.push(sizes);
        }
    }
    samples
}

fn main() {
    let replacements = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(REPLACEMENTS);
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap();
    let samples = runtime.block_on(measure(replacements));
    let (early, late) = (&samples[..samples.len() / 2], &samples[samples.len() * 3 / 4..]);
    for (column, name) in SIZES.iter().enumerate() {
        let [early, late] =
            [early, late].map(|part| part.iter().map(|row| row[column]).max().unwrap());
        assert!(2 * late <= 3 * early, "{name} grew from {early} to {late}");
    }
}
