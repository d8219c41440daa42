//! A sharded cache. Enter `KEY=VALUE` to store or `KEY` to read, on any member.
//!
//! ```sh
//! cargo run --example cache -- DIR
//! ```
//!
//! On the first start, set `IFRIT_JOIN` to an invite from `ifrit ca invite`. After that, the
//! member's identity is in DIR.
//!
//! Each key is stored on the member that owns it, and migrates when a new member takes it over. The
//! entries of a member that leaves or crashes are lost; use `owners(key, 2)` for replication.

use ifrit_tokio::{Bytes, Client, Context, Failure, Handlers, builder};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Maximum number of entries. A limit is needed because the data comes from untrusted peers.
const ENTRIES_MAX: usize = 100_000;
/// Marks a write that moves an entry to its new owner.
const MIGRATION_PREFIX: char = '+';

#[tokio::main]
async fn main() -> Result<(), Error> {
    let dir = std::env::args().nth(1).ok_or("usage: cache DIR")?;
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();

    let shard = Shard::default();
    let me = builder().data_dir(dir).invite(invite).handlers(shard.handlers()).start().await?;
    me.joined().await?;
    println!("{} is ready", me.id());

    let mut watch = me.watch().await?;
    let mut lines = BufReader::new(stdin()).lines();
    loop {
        tokio::select! {
            biased; // a random order would make simulated runs irreproducible
            snapshot = watch.next() => match snapshot {
                Some(_) => shard.rebalance(&me).await?,
                None => return Err("the member has stopped".into()),
            },
            line = lines.next_line() => match line? {
                Some(line) => on_input(&me, &line).await,
                None => return Ok(me.leave().await?),
            },
        }
    }
}

/// Sends a line of input to the owner of its key, and prints the outcome.
async fn on_input(me: &Client, line: &str) {
    let key = key_of(line);
    match request_owner(me, key, line.to_owned()).await {
        Ok(reply) => println!("{reply}"),
        Err(error) => println!("{key}: {error}"),
    }
}

/// Sends a request to the owner of `key`, which may be the local member.
async fn request_owner(me: &Client, key: &str, text: String) -> Result<String, Error> {
    let owner = me.owner(key).await?.ok_or("no live members")?;
    let reply = me.request(owner.id, text).await?;

    // Replace control characters, so that peers cannot inject escape sequences.
    let reply = String::from_utf8_lossy(&reply).replace(char::is_control, "?");
    Ok(format!("{reply} (from {})", owner.id.short()))
}

/// Returns the key of `KEY=VALUE` or `KEY`.
fn key_of(text: &str) -> &str {
    text.split_once('=').map_or(text, |(key, _)| key)
}

/// The entries that this member stores. Clones share them.
#[derive(Clone, Default)]
struct Shard(Arc<Mutex<BTreeMap<String, String>>>);

impl Shard {
    fn handlers(&self) -> Handlers {
        let shard = self.clone();
        Handlers::new().on_request(move |context, body| shard.clone().on_request(context, body))
    }

    /// Handles a read (`KEY`), a write (`KEY=VALUE`) or a migration (`+KEY=VALUE`).
    async fn on_request(self, context: Context, body: Bytes) -> Result<String, Failure> {
        let text = std::str::from_utf8(&body)?;
        let is_migration = text.starts_with(MIGRATION_PREFIX);
        let text = text.strip_prefix(MIGRATION_PREFIX).unwrap_or(text);

        // Views differ briefly while a change spreads, so the caller may have the wrong owner.
        let me = context.client()?;
        me.joined().await?;
        if !me.owns(key_of(text)).await? {
            return Err(Failure::new(421, "another member owns this key: retry"));
        }

        match text.split_once('=') {
            Some((key, value)) => self.write(key, value, is_migration),
            None => self.read(text),
        }
    }

    fn read(&self, key: &str) -> Result<String, Failure> {
        self.entries().get(key).cloned().ok_or_else(|| Failure::new(404, "not in the cache"))
    }

    fn write(&self, key: &str, value: &str, is_migration: bool) -> Result<String, Failure> {
        let mut entries = self.entries();
        let is_new = !entries.contains_key(key);
        if is_new && entries.len() >= ENTRIES_MAX {
            return Err(Failure::new(507, "this member's shard is full"));
        }

        // A migrated value never replaces an existing entry, which is newer.
        if is_new || !is_migration {
            entries.insert(key.to_owned(), value.to_owned());
        }
        Ok("stored".to_owned())
    }

    /// Migrates the entries that this member no longer owns to their new owners.
    async fn rebalance(&self, me: &Client) -> Result<(), Error> {
        // Work on a copy, because the lock must not be held across an `await`.
        let entries = self.entries().clone();
        for (key, value) in entries {
            if me.owns(&key).await? {
                continue;
            }

            // After a failure, the entry stays here until the next change of membership.
            let result = request_owner(me, &key, format!("{MIGRATION_PREFIX}{key}={value}")).await;
            if result.is_ok() {
                self.entries().remove(&key);
            }
        }
        Ok(())
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
