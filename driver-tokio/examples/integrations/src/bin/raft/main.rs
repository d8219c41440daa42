//! A replicated key-value store with three voters, through crashes and a rolling restart. A client
//! writes all the time, and after each step every running voter must have every confirmed write.

mod network;
mod store;

use anyhow::{Result, ensure};
use ifrit::{Client, MemberId, TopicClient};
use ifrit_integrations::{Cluster, wait_until};
use openraft::{Config, SnapshotPolicy, impls::EmptyNode};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use store::{Disk, Put, Raft};
use tokio::{sync::watch, time::sleep};

const VOTERS: [&str; 3] = ["alice", "bob", "carol"];
/// Number of writes after each step. A voter that misses them needs a snapshot.
const WRITES_PER_STEP: u64 = 100;
const RETRY_DELAY: Duration = Duration::from_millis(50);

struct Voter {
    name: &'static str,
    disk: Disk,
    member: Client,
    raft: Raft,
}

impl Voter {
    async fn start(cluster: &Cluster, name: &'static str, disk: Disk) -> Result<Self> {
        // The timers are etcd's defaults.
        let config = Config {
            heartbeat_interval: 100,
            election_timeout_min: 1000,
            election_timeout_max: 2000,
            snapshot_policy: SnapshotPolicy::LogsSinceLast(WRITES_PER_STEP / 2),
            max_in_snapshot_log_to_keep: 20,
            ..Config::default()
        };
        let (member, raft) =
            network::start(cluster.member(name).await?, disk.clone(), config).await?;
        Ok(Self { name, disk, member, raft })
    }
}

/// What the client knows.
#[derive(Clone, Copy)]
struct Progress {
    /// The writes to all lower keys are confirmed.
    next_key: u64,
    leader: MemberId,
}

#[tokio::main]
async fn main() -> Result<()> {
    let cluster = Cluster::new().await?;
    let client = cluster.member("client").await?.start().await?;
    client.joined().await?;

    let mut voters = BTreeMap::new();
    for name in VOTERS {
        let voter = Voter::start(&cluster, name, Disk::default()).await?;
        voters.insert(voter.member.id(), voter);
    }

    // Only one voter founds the group. Views can differ, so they must not decide who votes.
    let ids = Vec::from_iter(voters.keys().copied());
    let group = BTreeMap::from_iter(ids.iter().map(|id| (*id, EmptyNode {})));
    voters[&ids[0]].raft.initialize(group).await?;

    let (sender, progress) = watch::channel(Progress { next_key: 0, leader: ids[0] });
    tokio::spawn(write(client.topic(network::TOPIC)?, ids.clone(), sender));
    check("start", &voters, &progress).await?;

    for _ in 0..2 {
        let id = progress.borrow().leader;
        let Voter { name, disk, member, raft } = voters.remove(&id).expect("the leader is a voter");
        member.abort().await?;
        raft.shutdown().await?;
        check(&format!("the leader, {name}, crashes"), &voters, &progress).await?;

        voters.insert(id, Voter::start(&cluster, name, disk).await?);
        check(&format!("{name} returns"), &voters, &progress).await?;
    }

    for id in ids {
        let Voter { name, disk, member, raft } = voters.remove(&id).expect("all voters run");
        // Raft stops last, because the member's running handlers need it.
        member.leave().await?;
        raft.shutdown().await?;

        voters.insert(id, Voter::start(&cluster, name, disk).await?);
        check(&format!("{name} leaves and restarts"), &voters, &progress).await?;
    }
    Ok(())
}

/// Returns 4 KiB, so that later snapshots are too large for a request.
fn value_of(key: u64) -> String {
    format!("{key:08}").repeat(512)
}

/// Writes one key after the other. A write is idempotent, so after any error it goes to the next
/// voter.
async fn write(topic: TopicClient, voters: Vec<MemberId>, progress: watch::Sender<Progress>) {
    let mut next_key = 0;
    for leader in voters.into_iter().cycle() {
        while network::put(&topic, leader, Put(next_key, value_of(next_key))).await.is_ok() {
            next_key += 1;
            progress.send_replace(Progress { next_key, leader });
        }
        sleep(RETRY_DELAY).await;
    }
}

/// Waits for further writes, and checks that all voters have every write up to those.
async fn check(
    step: &str,
    voters: &BTreeMap<MemberId, Voter>,
    progress: &watch::Receiver<Progress>,
) -> Result<()> {
    let began = Instant::now();
    let count = progress.borrow().next_key + WRITES_PER_STEP;
    wait_until("writes resume", async || progress.borrow().next_key >= count).await?;

    for Voter { name, disk, .. } in voters.values() {
        wait_until("the voters catch up", async || disk.get(count - 1).is_some()).await?;
        ensure!(
            (0..count).all(|key| disk.get(key) == Some(value_of(key))),
            "{name} has lost a confirmed write"
        );
    }

    println!(
        "{step}: {} voters have all {count} writes after {:.1?}",
        voters.len(),
        began.elapsed()
    );
    Ok(())
}
