//! A sharded service with a bug that only some timings show, and the seed that shows it.
//!
//! ```text
//! cargo run -p ifrit-sim --example shards
//! ```
//!
//! Each counter lives at the member that owns its key. When members come, the others hand over the counters that
//! these own now. The bug: a counter that is handed over replaces what its new owner has counted already.

use ifrit_node::{
    client::{Builder, Bytes, Client, Context, Failure, Stopped},
    driver::Runtime,
};
use ifrit_sim::app::Network;
use std::{
    collections::BTreeMap,
    error::Error,
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

const KEYS: [&str; 8] = ["ant", "bee", "cat", "dog", "eel", "fox", "gnu", "hen"];
/// How often each member counts each key.
const COUNTS: u64 = 100;

/// The counters that live at one member.
#[derive(Clone, Default)]
struct Counters(Arc<Mutex<BTreeMap<String, u64>>>);

impl Counters {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, u64>> {
        self.0.lock().expect("nothing panics with it")
    }

    /// Answers `add KEY NUMBER` and `set KEY NUMBER` with the new number.
    async fn answer(self, context: Context, body: Bytes) -> Result<String, Failure> {
        let text = std::str::from_utf8(&body)?;
        let [what, key, number] = text.split(' ').collect::<Vec<_>>()[..] else {
            return Err(Failure::new(400, "add KEY NUMBER, or set KEY NUMBER"));
        };
        if !context.client()?.owns(key).await? {
            return Err(Failure::new(421, "another member owns this key: ask again"));
        }
        let (number, mut counters) = (number.parse::<u64>()?, self.lock());
        let counter = counters.entry(key.to_owned()).or_default();
        *counter = if what == "set" { number } else { *counter + number };
        Ok(counter.to_string())
    }

    /// Hands over what others own now, whenever the live members change.
    async fn hand_over(self, me: Client, has_bug: bool) -> Result<(), Stopped> {
        let mut watch = me.watch().await?;
        while watch.next().await.is_some() {
            let keys: Vec<String> = self.lock().keys().cloned().collect();
            for key in keys {
                let counter = if me.owns(&key).await? { None } else { self.lock().remove(&key) };
                if let Some(number) = counter {
                    ask(&me, if has_bug { "set" } else { "add" }, &key, number).await;
                }
            }
        }
        Ok(())
    }
}

/// Sends a request to the owner of a key until it answers.
async fn ask(me: &Client, what: &str, key: &str, number: u64) -> u64 {
    loop {
        if let Ok(Some(owner)) = me.owner(key).await
            && let Ok(answer) = me.request(owner.id, format!("{what} {key} {number}")).await
        {
            return String::from_utf8_lossy(&answer).parse().expect("a number");
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Starts a member of the service on any runtime: in production with `ifrit_tokio::builder()`.
async fn serve<R: Runtime>(
    builder: Builder<R>,
    has_bug: bool,
) -> Result<Client, Box<dyn Error + Send + Sync>> {
    let counters = Counters::default();
    let own = counters.clone();
    let me = builder.on_request(move |context, body| own.clone().answer(context, body)).start().await?;
    me.joined().await?;
    tokio::spawn(counters.hand_over(me.clone(), has_bug));
    Ok(me)
}

/// Three members count while others join. Returns how many counts are lost.
fn lost(seed: u64, has_bug: bool) -> u64 {
    let mut net = Network::new(seed);
    net.set_loss(0.02);
    let members = net.start(3, move |builder| serve(builder, has_bug));
    let count = |me: Client, key| async move {
        for _ in 0..COUNTS {
            ask(&me, "add", key, 1).await;
        }
    };
    let each = members.iter().flat_map(|me| KEYS.map(|key| (me.clone(), key)));
    let counting = net.run(async { each.map(|(me, key)| tokio::spawn(count(me, key))).collect::<Vec<_>>() });
    for _ in 0..3 {
        net.start(1, move |builder| serve(builder, has_bug));
    }
    net.run(async {
        for counting in counting {
            counting.await.expect("no panic");
        }
    });
    net.run_for(Duration::from_secs(2));
    let mut left = 3 * COUNTS * KEYS.len() as u64;
    for key in KEYS {
        left = left.saturating_sub(net.run(ask(&members[0], "add", key, 0)));
    }
    left
}

fn main() {
    let find =
        |seeds: u64, has_bug| (0..seeds).map(|seed| (seed, lost(seed, has_bug))).find(|(_, lost)| *lost > 0);
    let (seed, lost) = find(50, true).expect("a seed shows the bug");
    println!("seed {seed} shows the bug: {lost} counts are lost");
    assert_eq!(find(5, false), None, "the fixed service loses nothing");
    println!("without the bug no seed loses any");
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn a_seed_shows_the_bug_and_none_without_it() {
    main();
}
