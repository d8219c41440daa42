// A sharded cache. Run `cache DIR`, then enter KEY=VALUE to store or KEY to read, on any member.
// Each key is stored on the member that owns it and migrates as members join and leave. The entries
// of a crashed member are lost; use `owners(key, 2)` for replication.
use ifrit_tokio::{Bytes, Client, Context, Failure, Handlers, builder};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Maximum number of entries. A limit is needed because the data comes from untrusted peers.
const ENTRIES_MAX: usize = 100_000;

#[derive(Clone, Default)]
struct Shard(Arc<Mutex<BTreeMap<String, String>>>);

impl Shard {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Handles a write (`KEY=VALUE`) or a read (`KEY`). A migrated value never replaces an existing
    /// entry, which is newer.
    fn handle(&self, text: &str, is_migration: bool) -> Result<String, Failure> {
        let mut entries = self.entries();
        let Some((key, value)) = text.split_once('=') else {
            return entries.get(text).cloned().ok_or_else(|| Failure::new(404, "not in the cache"));
        };
        if entries.len() >= ENTRIES_MAX && !entries.contains_key(key) {
            return Err(Failure::new(507, "this member's shard is full"));
        }
        if !is_migration || !entries.contains_key(key) {
            entries.insert(key.to_owned(), value.to_owned());
        }
        Ok("stored".to_owned())
    }

    /// Migrates the entries that this member no longer owns to their new owners.
    async fn rebalance(&self, me: &Client) -> Result<(), Error> {
        let entries = self.entries().clone();
        for (key, value) in entries {
            if !me.owns(&key).await?
                && request_owner(me, &key, format!("+{key}={value}")).await.is_ok()
            {
                self.entries().remove(&key);
            }
        }
        Ok(())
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

#[tokio::main]
async fn main() -> Result<(), Error> {
    let dir = std::env::args().nth(1).ok_or("usage: cache DIR")?;
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();
    let shard = Shard::default();
    let handler_shard = shard.clone();
    let handler = move |context: Context, body: Bytes| {
        let shard = handler_shard.clone();
        async move {
            let text = std::str::from_utf8(&body)?;
            let (text, is_migration) =
                text.strip_prefix('+').map_or((text, false), |text| (text, true));
            let key = text.split('=').next().unwrap_or_default();
            if !context.client()?.owns(key).await? {
                return Err(Failure::new(421, "another member owns this key: retry"));
            }
            shard.handle(text, is_migration)
        }
    };
    let me = builder()
        .data_dir(dir)
        .invite(invite)
        .handlers(Handlers::new().on_request(handler))
        .start()
        .await?;
    me.joined().await?;
    println!("{} is ready", me.id());
    let (mut watch, mut lines) = (me.watch().await?, BufReader::new(stdin()).lines());
    loop {
        tokio::select! {
            biased; // a random order would make simulated runs irreproducible
            live = watch.next() => {
                live.ok_or("the member has stopped")?;
                shard.rebalance(&me).await?;
            }
            line = lines.next_line() => {
                let Some(line) = line? else { return Ok(me.leave().await?) };
                let key = line.split('=').next().unwrap_or_default();
                match request_owner(&me, key, line.clone()).await {
                    Ok(reply) => println!("{reply}"),
                    Err(error) => println!("{key}: {error}"),
                }
            }
        }
    }
}
