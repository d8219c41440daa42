//! A sharded cache that hands its entries over. Enter `KEY=VALUE` to store or `KEY` to read, on any
//! member. Most caches need no hand-over, and can follow `simple_cache` instead.
//!
//! ```sh
//! cargo run --example cache -- DIR
//! ```
//!
//! On the first start, set `IFRIT_JOIN` to an invite from `ifrit ca invite`. After that, the
//! member's identity is in DIR.
//!
//! Each key is stored on the member that owns it, and moves when its owner changes. On `SIGTERM`,
//! on Ctrl-C or at the end of its input, a member hands its entries over and leaves, so a rolling
//! restart loses none. The limits are:
//!
//! - The entries of a member that crashes are lost. So are those that have not moved when the
//!   supervisor's grace period ends; a hand-over moves 64 KiB per round trip.
//! - While entries move, a read can return a value that has been overwritten.
//! - The last write wins by the owners' clocks, so clock skew can undo a write that follows a
//!   change of owner.
//! - A command to delete a key would need a tombstone.

use futures_util::StreamExt;
use ifrit::{
    Builder, Bytes, Client, Context, Failure, Handlers, MemberId, Runtime, Snapshot,
    error::CallError,
};
use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, BufReader, stdin},
    signal::unix::{SignalKind, signal},
    sync::Mutex,
    time::{Instant, sleep, timeout},
};

pub(crate) type Error = Box<dyn std::error::Error + Send + Sync>;

/// Maximum number of entries. A limit is needed because the data comes from untrusted peers.
const ENTRIES_MAX: usize = 100_000;
/// Maximum number of concurrent calls to each handler. Further requests wait, or are shed under
/// overload.
const CONCURRENCY: usize = 256;
/// Size at which a request that moves entries is full.
const BATCH_BYTES: usize = 64 * 1024;
/// Delay before a request or a move is repeated. Members disagree about owners only while a change
/// spreads.
const RETRY_DELAY: Duration = Duration::from_millis(100);
const ATTEMPTS: usize = 50;
/// Time for which a read waits for other members' entries. It must be shorter than the read's own
/// timeout of 10 s.
const PEEK_TIMEOUT: Duration = Duration::from_secs(8);
/// Time that entries may take to reach their new owners after a change of membership.
pub(crate) const SETTLING_TIME: Duration = Duration::from_secs(60);

pub(crate) const NOT_FOUND: u32 = 404;
const WRONG_OWNER: u32 = 421;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let dir = std::env::args().nth(1).ok_or("usage: cache DIR")?;
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();

    let cache = Cache::start(ifrit::builder().data_dir(dir).invite(invite)).await?;
    cache.me.joined().await?;

    let mut shutdown = pin!(shutdown_signal()?);
    println!("{} is ready", cache.me.id());

    let mut lines = BufReader::new(stdin()).lines();
    while let Some(line) =
        tokio::select! { line = lines.next_line() => line?, () = &mut shutdown => None }
    {
        match cache.request(&line).await {
            Ok(reply) => println!("{reply}"),
            Err(error) => println!("{}: {error}", key_of(&line)),
        }
    }
    tokio::select! {
        result = cache.leave() => result?,
        () = shutdown_signal()? => eprintln!("the hand-over was interrupted"),
    }

    // Returning would wait until tokio's `stdin` has read another line.
    std::process::exit(0)
}

/// Returns a future that completes on `SIGTERM` or Ctrl-C. Neither ends the process after this
/// call.
fn shutdown_signal() -> std::io::Result<impl Future<Output = ()>> {
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;

    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

/// One member of the cache.
#[derive(Clone, Debug)]
pub(crate) struct Cache {
    pub(crate) me: Client,
    pub(crate) shard: Shard,
}

impl Cache {
    pub(crate) async fn start<R: Runtime>(builder: Builder<R>) -> Result<Self, Error> {
        let shard = Shard::default();
        let [commands, moves, peeks] = [(); 3].map(|()| shard.clone());
        let me = builder
            .handlers(
                Handlers::new()
                    .on_request(move |context, body| commands.clone().on_command(context, body))
                    .concurrency(CONCURRENCY),
            )
            .handlers(
                Handlers::for_topic("move")
                    .on_request(move |context, body| moves.clone().on_move(context, body))
                    .concurrency(CONCURRENCY),
            )
            .handlers(
                Handlers::for_topic("peek")
                    .on_request(move |_, key| peeks.clone().on_peek(key))
                    .concurrency(CONCURRENCY),
            )
            .start()
            .await?;

        let cache = Self { me, shard };
        tokio::spawn(cache.clone().keep_balanced());
        Ok(cache)
    }

    /// Sends `KEY=VALUE` or `KEY` to the key's owner, which may be this member.
    pub(crate) async fn request(&self, command: &str) -> Result<String, Error> {
        for _ in 0..ATTEMPTS {
            let owner =
                self.me.snapshot().owner(key_of(command)).ok_or("this member is not ready")?.id;
            match self.me.request(owner, command.to_owned()).await {
                // Replace control characters, so that peers cannot inject escape sequences.
                Ok(reply) => {
                    let reply = String::from_utf8_lossy(&reply).replace(char::is_control, "?");
                    return Ok(format!("{reply} (from {})", owner.short()));
                }
                Err(CallError::Remote(failure)) if failure.code == WRONG_OWNER => {}
                Err(CallError::Refused | CallError::Unreachable(_)) => {}
                Err(error) => return Err(error.into()),
            }
            sleep(RETRY_DELAY).await;
        }
        Err("the key's owner is not available".into())
    }

    /// Gives up all keys, waits until their entries have moved, and leaves.
    pub(crate) async fn leave(&self) -> Result<(), Error> {
        self.me.set_draining(true).await?;

        // If all members leave, there is nobody to hand the entries to.
        while !self.shard.entries.lock().await.is_empty()
            && self.me.snapshot().peers().next().is_some()
        {
            sleep(RETRY_DELAY).await;
        }
        Ok(self.me.leave().await?)
    }

    /// Moves entries to their owners after each change of membership, until the member stops.
    async fn keep_balanced(self) -> Result<(), Error> {
        let mut watch = self.me.watch();
        let mut latest = watch.next().await;
        let (mut owners, mut changed_at) = (Vec::new(), Instant::now());

        while let Some(snapshot) = &latest {
            let current = Vec::from_iter(snapshot.owners("", usize::MAX).iter().map(|it| it.id));
            if current != owners {
                (owners, changed_at) = (current, Instant::now());
            }
            self.shard.is_settled.store(changed_at.elapsed() > SETTLING_TIME, Ordering::Relaxed);

            // Entries can also arrive just after a change, so look again from time to time.
            let has_moved = self.rebalance(snapshot).await?;
            let delay = if has_moved { Duration::ZERO } else { RETRY_DELAY * 5 };
            if let Ok(next) = timeout(delay, watch.next()).await {
                latest = next;
            }
        }
        Ok(())
    }

    /// Sends each other owner one batch of its entries. Returns `true` if any has moved.
    async fn rebalance(&self, snapshot: &Snapshot) -> Result<bool, Error> {
        let mut batches = BTreeMap::<MemberId, String>::new();
        for (key, entry) in self.shard.entries.lock().await.iter() {
            let Some(owner) = snapshot.owner(key).filter(|owner| owner.id != self.me.id()) else {
                continue;
            };
            let batch = batches.entry(owner.id).or_default();
            if batch.len() < BATCH_BYTES {
                batch.push_str(&entry.encode(key));
            }
        }

        let mut has_moved = false;
        for (owner, batch) in batches {
            // After a failure, the entries stay here for the next attempt.
            if self.me.topic("move")?.request(owner, batch.clone()).await.is_ok() {
                self.shard.remove(&batch).await;
                has_moved = true;
            }
        }
        Ok(has_moved)
    }
}

/// Returns the key of `KEY=VALUE` or `KEY`.
fn key_of(text: &str) -> &str {
    text.split_once('=').map_or(text, |(key, _)| key)
}

/// Of two entries for one key, the greater one wins.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    /// The time of the write in milliseconds, by its owner's clock.
    version: u64,
    value: String,
}

impl Entry {
    fn encode(&self, key: &str) -> String {
        format!("{} {key}={}\n", self.version, self.value)
    }

    fn decode(line: &str) -> Option<(&str, Self)> {
        let (version, rest) = line.split_once(' ')?;
        let (key, value) = rest.split_once('=')?;
        Some((key, Self { version: version.parse().ok()?, value: value.to_owned() }))
    }
}

/// The entries that this member stores. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shard {
    pub(crate) entries: Arc<Mutex<BTreeMap<String, Entry>>>,
    /// Whether all entries have had time to move since the last change of membership.
    is_settled: Arc<AtomicBool>,
}

impl Shard {
    /// Handles a write (`KEY=VALUE`) or a read (`KEY`).
    async fn on_command(self, context: Context, body: Bytes) -> Result<String, Failure> {
        let me = context.client()?;
        let text = std::str::from_utf8(&body)?;
        let key = key_of(text);
        if text.contains('\n') {
            return Err(Failure::new(400, "a command is a single line"));
        }

        me.joined().await?;
        if !me.snapshot().owns(key) {
            return Err(Failure::new(WRONG_OWNER, "another member owns this key: retry"));
        }

        let Some((_, value)) = text.split_once('=') else { return self.read(&me, key).await };
        let previous = self.entries.lock().await.get(key).map_or(0, |entry| entry.version);
        let version = me.diagnostics().now().wall.as_unix_millis().max(previous.saturating_add(1));
        self.insert(key, Entry { version, value: value.to_owned() }).await?;
        Ok("stored".to_owned())
    }

    /// Returns a key's value. If the key has just changed its owner, its entry may still be
    /// elsewhere.
    async fn read(&self, me: &Client, key: &str) -> Result<String, Failure> {
        let mut found = self.entries.lock().await.get(key).cloned();
        if found.is_none() {
            let holders = self.possible_holders(&me.snapshot(), key);
            let mut replies =
                me.topic("peek")?.request_each(holders, key.to_owned()).timeout(PEEK_TIMEOUT);

            while let Some((_, reply)) = replies.next().await {
                // An entry on an unreachable member counts as a miss.
                let Ok(reply) = reply else { continue };
                let text = String::from_utf8_lossy(&reply);
                found = found.max(text.split('\n').find_map(Entry::decode).map(|(_, entry)| entry));
            }
        }

        // The entry may have arrived or moved on meanwhile.
        let found = found.max(self.entries.lock().await.get(key).cloned());
        match found {
            Some(entry) => Ok(entry.value),
            None if me.snapshot().owns(key) => Err(Failure::new(NOT_FOUND, "not in the cache")),
            None => Err(Failure::new(WRONG_OWNER, "another member owns this key: retry")),
        }
    }

    /// Returns the members that may still have the entry of a key. If several members have joined
    /// at once, or a partition has healed, that can be any of them.
    fn possible_holders(&self, snapshot: &Snapshot, key: &str) -> Vec<MemberId> {
        let mut members = Vec::from_iter(snapshot.members().filter(|it| it.id != snapshot.me().id));

        if self.is_settled.load(Ordering::Relaxed) {
            let next_in_line = snapshot.owners(key, 2).pop().map(|member| member.id);
            members.retain(|member| member.is_draining || Some(member.id) == next_in_line);
        }
        members.iter().map(|member| member.id).collect()
    }

    async fn on_peek(self, key: Bytes) -> Result<String, Failure> {
        let key = std::str::from_utf8(&key)?;
        Ok(self.entries.lock().await.get(key).map(|entry| entry.encode(key)).unwrap_or_default())
    }

    /// Takes over a batch of entries. A draining member refuses them, because it may be about to
    /// leave.
    async fn on_move(self, context: Context, body: Bytes) -> Result<&'static str, Failure> {
        if context.client()?.snapshot().me().is_draining {
            return Err(Failure::new(WRONG_OWNER, "this member is draining"));
        }

        for (key, entry) in std::str::from_utf8(&body)?.split('\n').filter_map(Entry::decode) {
            self.insert(key, entry).await?;
        }
        Ok("moved")
    }

    async fn insert(&self, key: &str, entry: Entry) -> Result<(), Failure> {
        let mut entries = self.entries.lock().await;
        if entries.len() >= ENTRIES_MAX && !entries.contains_key(key) {
            return Err(Failure::new(507, "this member's shard is full"));
        }

        match entries.get_mut(key) {
            Some(stored) if *stored > entry => {}
            // The entry has come back, and must survive the end of its own move.
            Some(stored) if *stored == entry => stored.version = stored.version.saturating_add(1),
            _ => drop(entries.insert(key.to_owned(), entry)),
        }
        Ok(())
    }

    /// Removes the entries of a batch that has moved, unless they have been written since.
    async fn remove(&self, batch: &str) {
        let mut entries = self.entries.lock().await;
        for (key, entry) in batch.split('\n').filter_map(Entry::decode) {
            if entries.get(key) == Some(&entry) {
                entries.remove(key);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::future::join_all;
    use ifrit_sim::app::{Simulation, Virtual};

    const SECOND: Duration = Duration::from_secs(1);

    async fn cache(builder: Builder<Virtual>) -> Result<(Client, Cache), Error> {
        let cache = Cache::start(builder).await?;
        cache.me.joined().await?;
        Ok((cache.me.clone(), cache))
    }

    #[test]
    fn cache_keeps_its_entries_through_a_drain_and_a_rolling_restart() {
        let mut net = Simulation::new(1);
        net.set_delay(SECOND / 25, SECOND / 25);
        net.set_loss(0.02);
        let mut caches = Vec::from_iter(
            net.start_with(4, &Default::default(), cache).into_iter().map(|(_, cache)| cache),
        );
        net.run_for(SECOND * 5);

        let client = caches[0].clone();
        let value = |key: usize| format!("{key:01000}");
        let writes = (0..1000)
            .map(async |key| client.request(&format!("{key}={}", value(key))).await.unwrap());
        net.run(join_all(writes));

        // Meanwhile, a client keeps overwriting keys, and reading others.
        let expected = Arc::new(Mutex::new(Vec::from_iter((0..1000).map(value))));
        let (writer, written) = (client.clone(), expected.clone());
        let traffic = async move {
            for key in 0..200 {
                writer.request(&format!("{key}=new")).await.unwrap();
                written.lock().await[key] = "new".to_owned();
                assert!(
                    writer
                        .request(&(key + 500).to_string())
                        .await
                        .unwrap()
                        .starts_with(&value(key + 500))
                );
            }
        };
        let mut task = None;
        net.run(async { task = Some(tokio::spawn(traffic)) });

        for flag in [true, false] {
            net.run(caches[1].me.set_draining(flag)).unwrap();
        }
        for (n, slot) in caches.iter_mut().enumerate().skip(1) {
            net.run(slot.leave()).unwrap();
            *slot = net.restart_with(n, cache).1;
            net.run_for(SECOND);
        }
        net.run(task.unwrap()).unwrap();
        net.run_for(SECOND * 10);

        let replies = net.run(join_all(
            (0..1000).map(async |key| client.request(&key.to_string()).await.unwrap()),
        ));
        for (reply, value) in replies.iter().zip(expected.blocking_lock().iter()) {
            assert!(reply.starts_with(value), "{reply}");
        }
    }

    #[test]
    fn cache_keeps_every_acknowledged_write_through_a_pause() {
        let mut net = Simulation::new(1);
        let (_, client) = net.start_with(3, &Default::default(), cache).remove(0);
        net.run_for(SECOND * 5);
        let write = |net: &mut Simulation, keys, value| {
            for key in 0..keys {
                net.run(client.request(&format!("{key}={value}"))).unwrap();
            }
        };

        write(&mut net, 90, "old");
        net.pause(2, SECOND * 6);
        net.run_for(SECOND * 5);
        write(&mut net, 45, "new");
        net.run_for(SECOND * 5);

        for key in 0..90 {
            let reply = net.run(client.request(&key.to_string())).unwrap();
            assert!(reply.starts_with(if key < 45 { "new" } else { "old" }), "{key}: {reply}");
        }
    }

    #[test]
    fn cache_finds_its_entries_during_a_scale_out() {
        let mut net = Simulation::new(1);
        let (_, first) = net.start_with(1, &Default::default(), cache).remove(0);
        for key in 0..100 {
            net.run(first.request(&format!("{key}={key:01000}"))).unwrap();
        }

        // The narrow uplink keeps the entries from moving at once.
        net.run_for(SETTLING_TIME * 2);
        net.set_member_bandwidth(0, Some(50_000));
        let newcomers = net.start_with(4, &Default::default(), cache);

        let (_, newcomer) = &newcomers[0];
        net.run(join_all(
            (0..100).map(async |key| newcomer.request(&key.to_string()).await.unwrap()),
        ));
    }

    #[test]
    fn members_that_leave_together_do_not_wait_for_each_other() {
        let mut net = Simulation::new(1);
        let members = net.start_with(3, &Default::default(), cache);
        net.run_for(SECOND * 5);
        for key in 0..20 {
            net.run(members[0].1.request(&format!("{key}=value"))).unwrap();
        }

        let began = net.now();
        let results = net.run(join_all(members.iter().map(|(_, cache)| cache.leave())));
        assert!(results.iter().all(Result::is_ok), "{results:?}");
        assert!(net.now() - began < SECOND * 5);
    }
}
