//! A sharded service with a timing-dependent bug, and a search for a seed that reproduces it.
//!
//! ```sh
//! cargo run --example find_a_race
//! ```
//!
//! Each counter is stored on the member that owns its key. When members join, counters are handed
//! over to their new owners. The bug is that a handed-over counter overwrites any increments that
//! the new owner has already applied.

use ifrit_driver::{Builder, Bytes, Client, Context, Failure, Handlers, driver::Runtime};
use ifrit_sim::app::Simulation;
use std::{
    collections::BTreeMap,
    error::Error,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};
use tokio::task::JoinHandle;

const KEYS: [&str; 8] = ["ant", "bee", "cat", "dog", "eel", "fox", "gnu", "hen"];
/// Number of times each member increments each key.
const INCREMENTS: u64 = 100;

fn main() {
    let Loss { seed, lost } = find_loss(50, true).expect("some seed reproduces the bug");
    println!("seed {seed} reproduces the bug: {lost} increments were lost");

    assert_eq!(find_loss(5, false), None, "the fixed service loses nothing");
    println!("with the fix, no increments are lost");
}

/// A run that has lost increments.
#[derive(Debug, PartialEq)]
struct Loss {
    seed: u64,
    lost: u64,
}

/// Tries each seed below `seeds`, and returns the first run that loses increments.
fn find_loss(seeds: u64, has_bug: bool) -> Option<Loss> {
    let mut runs = (0..seeds).map(|seed| Loss { seed, lost: lost_increments(seed, has_bug) });
    runs.find(|run| run.lost > 0)
}

/// Increments counters from three members while more members join. Returns the number of lost
/// increments.
fn lost_increments(seed: u64, has_bug: bool) -> u64 {
    let mut net = Simulation::new(seed);
    net.set_loss(0.02);
    let members = net.start(3, move |builder| serve(builder, has_bug));

    // Spawning needs a runtime, which `Simulation::run` provides.
    let tasks = net.run(async { spawn_increments(&members) });
    for _ in 0..3 {
        net.start(1, move |builder| serve(builder, has_bug));
    }

    // Let the increments finish, and then the last handovers.
    net.run(async {
        for task in tasks {
            task.await.expect("task does not panic");
        }
    });
    net.run_for(Duration::from_secs(2));

    // Adding zero reads a counter.
    let counted: u64 = KEYS.iter().map(|key| net.run(request(&members[0], "add", key, 0))).sum();
    let expected = INCREMENTS * (members.len() * KEYS.len()) as u64;
    expected.saturating_sub(counted)
}

/// Spawns one task for each member and key.
fn spawn_increments(members: &[Client]) -> Vec<JoinHandle<()>> {
    let mut tasks = Vec::new();
    for client in members {
        for key in KEYS {
            tasks.push(tokio::spawn(increment_repeatedly(client.clone(), key)));
        }
    }
    tasks
}

async fn increment_repeatedly(client: Client, key: &'static str) {
    for _ in 0..INCREMENTS {
        request(&client, "add", key, 1).await;
    }
}

/// Starts a member of the service on any runtime. In production, pass `ifrit::builder()`.
async fn serve<R: Runtime>(
    builder: Builder<R>,
    has_bug: bool,
) -> Result<Client, Box<dyn Error + Send + Sync>> {
    let counters = Counters::default();
    let client = builder.handlers(counters.handlers()).start().await?;
    client.joined().await?;

    tokio::spawn(counters.hand_over(client.clone(), has_bug));
    Ok(client)
}

/// The counters that one member stores. Clones share them.
#[derive(Clone, Default)]
struct Counters(Arc<Mutex<BTreeMap<String, u64>>>);

impl Counters {
    fn handlers(&self) -> Handlers {
        let counters = self.clone();
        Handlers::new()
            .on_request(move |context, body| counters.clone().on_request(context, body))
            .concurrency(64)
    }

    /// Handles `add KEY NUMBER` and `set KEY NUMBER`, and responds with the new value.
    async fn on_request(self, context: Context, body: Bytes) -> Result<String, Failure> {
        let words: Vec<&str> = std::str::from_utf8(&body)?.split(' ').collect();
        let [op, key, number] = words[..] else {
            return Err(Failure::new(400, "expected `add KEY NUMBER` or `set KEY NUMBER`"));
        };
        if !context.client()?.snapshot().owns(key) {
            return Err(Failure::new(421, "another member owns this key: retry the request"));
        }
        let number = number.parse::<u64>()?;

        let mut counters = self.lock();
        let counter = counters.entry(key.to_owned()).or_default();
        *counter = if op == "set" { number } else { *counter + number };
        Ok(counter.to_string())
    }

    /// Hands counters over to their new owners whenever the set of live members changes.
    async fn hand_over(self, client: Client, has_bug: bool) {
        // The bug: `set` overwrites what the new owner has counted in the meantime.
        let op = if has_bug { "set" } else { "add" };

        let mut watch = client.watch();
        while watch.next().await.is_some() {
            let keys: Vec<String> = self.lock().keys().cloned().collect();
            for key in keys {
                if client.snapshot().owns(&key) {
                    continue;
                }

                let Some(number) = self.lock().remove(&key) else { continue };
                request(&client, op, &key, number).await;
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.0.lock().expect("mutex is not poisoned")
    }
}

/// Sends a request to the owner of `key`, retrying until it succeeds.
async fn request(client: &Client, op: &str, key: &str, number: u64) -> u64 {
    loop {
        if let Some(owner) = client.snapshot().owner(key)
            && let Ok(response) = client.request(owner.id, format!("{op} {key} {number}")).await
        {
            return String::from_utf8_lossy(&response).parse().expect("response is a number");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn seed_search_finds_bug_only_in_buggy_service() {
    main();
}
