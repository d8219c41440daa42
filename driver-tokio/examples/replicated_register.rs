//! A replicated register. Enter `KEY=VALUE` to write or `KEY` to read, on any member.
//!
//! ```sh
//! cargo run --example replicated_register -- DIR
//! ```
//!
//! On the first start, set `IFRIT_JOIN` to an invite from `ifrit ca invite`. After that, the
//! member's identity is in DIR.
//!
//! Writes are broadcast as lines of the form `TIME AUTHOR KEY=VALUE`, and the last write wins
//! regardless of arrival order. A member that has missed writes fetches the full state from a peer.

use ifrit::{Broadcast, Client, Handlers, MemberId, builder};
use std::{
    collections::BTreeMap,
    future,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::{
    io::{AsyncBufReadExt, BufReader, stdin},
    signal::unix::{SignalKind, signal},
};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Maximum number of keys. A limit is needed because the data comes from untrusted peers.
const KEYS_MAX: usize = 10_000;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir] = &args[..] else { return Err("usage: replicated_register DIR".into()) };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();

    let register = Register::default();
    let me = builder()
        .data_dir(dir)
        .invite(invite)
        // A snapshot may lack the latest writes, and applying a write twice is harmless.
        .broadcast_history(true)
        .handlers(register.handlers())
        .start()
        .await?;

    // Subscribe before catching up, so that no write is missed.
    let mut broadcasts = me.broadcasts();
    me.joined().await?;
    catch_up(&me, &register).await?;

    let mut shutdown = pin!(shutdown_signal()?);
    println!("{} is ready", me.id());

    let mut lines = BufReader::new(stdin()).lines();
    loop {
        tokio::select! {
            biased; // a random order would make simulated runs irreproducible
            broadcast = broadcasts.next() => match broadcast {
                Some(broadcast) => on_broadcast(&me, &register, broadcast).await?,
                None => return Err("the member has stopped".into()),
            },
            line = lines.next_line() => match line? {
                Some(line) => on_input(&me, &register, &line).await?,
                None => break,
            },
            () = &mut shutdown => break,
        }
    }
    me.leave().await?;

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

/// Applies a broadcast write, or catches up if some were lost.
async fn on_broadcast(me: &Client, register: &Register, broadcast: Broadcast) -> Result<(), Error> {
    match broadcast {
        Broadcast::Message { author, body, .. } => {
            // The signature authenticates `author`, so the line must not name anybody else.
            let line = String::from_utf8_lossy(&body);
            let named_author = line.split(' ').nth(1);
            if named_author == Some(author.to_string().as_str()) {
                register.apply(&line);
            }
        }
        Broadcast::Missed { .. } | Broadcast::Lagged { .. } => catch_up(me, register).await?,
        other => println!("{other:?}"),
    }
    Ok(())
}

/// Performs the write (`KEY=VALUE`) or the read (`KEY`) that the user has entered.
async fn on_input(me: &Client, register: &Register, input: &str) -> Result<(), Error> {
    if input.contains('=') {
        let line = register.write(me.id(), input);
        me.broadcast(line).await?;
        return Ok(());
    }

    match register.entries().get(input) {
        Some(Entry { stamp, value }) => println!("{input}={value}, written by {}", stamp.author),
        None => println!("{input} was never written"),
    }
    Ok(())
}

/// Requests the full state from each peer in turn until one replies.
///
/// This trusts that peer. To do without, store each write with a signature from [`Client::sign`].
async fn catch_up(me: &Client, register: &Register) -> Result<(), Error> {
    for peer in me.snapshot().peers() {
        let Ok(snapshot) = me.request(peer.id, "all").await else { continue };

        for line in String::from_utf8_lossy(&snapshot).lines() {
            register.apply(line);
        }
        return Ok(());
    }
    Ok(())
}

/// This member's replica. Clones share it.
#[derive(Clone, Default)]
struct Register(Arc<Mutex<BTreeMap<String, Entry>>>);

/// The latest write to a key.
struct Entry {
    stamp: Stamp,
    value: String,
}

/// Defines a total order on writes: by time, and then by author.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Stamp {
    /// A Lamport timestamp.
    time: u64,
    author: MemberId,
}

impl Register {
    /// Returns handlers that reply to any request with a snapshot.
    fn handlers(&self) -> Handlers {
        let register = self.clone();
        Handlers::new()
            .on_request(move |_context, _body| future::ready(Ok(register.snapshot())))
            .concurrency(4)
    }

    /// Applies a line if it is well formed and newer than the stored value. Idempotent.
    fn apply(&self, line: &str) {
        let Some((key, entry)) = parse_line(line) else { return };

        let mut entries = self.entries();
        let is_accepted = match entries.get(key) {
            Some(stored) => stored.stamp < entry.stamp,
            None => entries.len() < KEYS_MAX,
        };
        if is_accepted {
            entries.insert(key.to_owned(), entry);
        }
    }

    /// Applies a local write and returns the line to broadcast.
    fn write(&self, me: MemberId, assignment: &str) -> String {
        let latest = self.entries().values().map(|entry| entry.stamp.time).max();
        let time = latest.unwrap_or(0).saturating_add(1); // peers can send any time

        let line = format!("{time} {me} {assignment}");
        self.apply(&line);
        line
    }

    /// Returns all entries, one per line.
    fn snapshot(&self) -> String {
        self.entries().iter().map(|(key, entry)| format_line(key, entry)).collect()
    }

    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, Entry>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Parses `TIME AUTHOR KEY=VALUE` into the key and its entry.
fn parse_line(line: &str) -> Option<(&str, Entry)> {
    let (time, rest) = line.split_once(' ')?;
    let (author, rest) = rest.split_once(' ')?;
    let (key, value) = rest.split_once('=')?;

    let stamp = Stamp { time: time.parse().ok()?, author: author.parse().ok()? };
    // Replace control characters, so that peers cannot inject escape sequences.
    let value = value.replace(char::is_control, "?");
    Some((key, Entry { stamp, value }))
}

fn format_line(key: &str, entry: &Entry) -> String {
    let Entry { stamp, value } = entry;
    format!("{} {} {key}={value}\n", stamp.time, stamp.author)
}
