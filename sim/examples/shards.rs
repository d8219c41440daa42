//! A sharded service with a timing-dependent bug, and a search for a seed that reproduces it.
//!
//! ```text
//! cargo run --example shards
//! ```
//!
//! Each counter is stored on the member that owns its key. When members join, counters are handed
//! over to their new owners. The bug is that a handed-over counter overwrites any increments that
//! the new owner has already applied.

use ifrit_client::{Builder, Bytes, Client, Context, Failure, Handlers, Stopped, driver::Runtime};
use ifrit_sim::app::Network;
use std::{
    collections::BTreeMap,
    error::Error,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

const KEYS: [&str; 8] = ["ant", "bee", "cat", "dog", "eel", "fox", "gnu", "hen"];
/// Number of times each member increments each key.
const INCREMENTS: u64 = 100;

#[derive(Clone, Default)]
struct Counters(Arc<Mutex<BTreeMap<String, u64>>>);

impl Counters {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.0.lock().expect("mutex is not poisoned")
    }

    /// Handles `add KEY NUMBER` and `set KEY NUMBER`, and responds with the new value.
    async fn handle(self, context: Context, body: Bytes) -> Result<String, Failure> {
        let text = std::str::from_utf8(&body)?;
        let [op, key, number] = text.split(' ').collect::<Vec<_>>()[..] else {
            return Err(Failure::new(400, "expected `add KEY NUMBER` or `set KEY NUMBER`"));
        };
        if !context.client()?.owns(key).await? {
            return Err(Failure::new(421, "another member owns this key: retry the request"));
        }
        let (number, mut counters) = (number.parse::<u64>()?, self.lock());
        let counter = counters.entry(key.to_owned()).or_default();
        *counter = if op == "set" { number } else { *counter + number };
        Ok(counter.to_string())
    }

    /// Hands counters over to their new owners whenever the set of live members changes.
    async fn hand_over(self, client: Client, has_bug: bool) -> Result<(), Stopped> {
        let mut watch = client.watch().await?;
        while watch.next().await.is_some() {
            let keys: Vec<String> = self.lock().keys().cloned().collect();
            for key in keys {
                let counter =
                    if client.owns(&key).await? { None } else { self.lock().remove(&key) };
                if let Some(number) = counter {
                    request(&client, if has_bug { "set" } else { "add" }, &key, number).await;
                }
            }
        }
        Ok(())
    }
}

/// Sends a request to the owner of `key`, retrying until it succeeds.
async fn request(client: &Client, op: &str, key: &str, number: u64) -> u64 {
    loop {
        if let Ok(Some(owner)) = client.owner(key).await
            && let Ok(response) = client.request(owner.id, format!("{op} {key} {number}")).await
        {
            return String::from_utf8_lossy(&response).parse().expect("response is a number");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Starts a member of the service on any runtime. In production, pass `ifrit_tokio::builder()`.
async fn serve<R: Runtime>(
    builder: Builder<R>,
    has_bug: bool,
) -> Result<Client, Box<dyn Error + Send + Sync>> {
    let counters = Counters::default();
    let handler = counters.clone();
    let client = builder
        .handlers(
            Handlers::new().on_request(move |context, body| handler.clone().handle(context, body)),
        )
        .start()
        .await?;
    client.joined().await?;
    tokio::spawn(counters.hand_over(client.clone(), has_bug));
    Ok(client)
}

/// Increments counters from three members while more members join. Returns the number of lost
/// increments.
fn lost_increments(seed: u64, has_bug: bool) -> u64 {
    let mut net = Network::new(seed);
    net.set_loss(0.02);
    let members = net.start(3, move |builder| serve(builder, has_bug));
    let count = |client: Client, key| async move {
        for _ in 0..INCREMENTS {
            request(&client, "add", key, 1).await;
        }
    };
    let jobs = members.iter().flat_map(|client| KEYS.map(|key| (client.clone(), key)));
    let tasks = net.run(async {
        jobs.map(|(client, key)| tokio::spawn(count(client, key))).collect::<Vec<_>>()
    });
    for _ in 0..3 {
        net.start(1, move |builder| serve(builder, has_bug));
    }
    net.run(async {
        for task in tasks {
            task.await.expect("task does not panic");
        }
    });
    net.run_for(Duration::from_secs(2));
    let mut missing = 3 * INCREMENTS * KEYS.len() as u64;
    for key in KEYS {
        missing = missing.saturating_sub(net.run(request(&members[0], "add", key, 0)));
    }
    missing
}

fn main() {
    let find = |seeds: u64, has_bug| {
        (0..seeds).map(|seed| (seed, lost_increments(seed, has_bug))).find(|(_, lost)| *lost > 0)
    };
    let (seed, lost) = find(50, true).expect("some seed reproduces the bug");
    println!("seed {seed} reproduces the bug: {lost} increments were lost");
    assert_eq!(find(5, false), None, "the fixed service loses nothing");
    println!("with the fix, no increments are lost");
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn seed_search_finds_bug_only_in_buggy_service() {
    main();
}
