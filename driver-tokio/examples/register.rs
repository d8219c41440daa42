// A replicated register. Run `register DIR`, then enter KEY=VALUE to write or KEY to read, on any
// member. Writes are broadcast, and the last write wins regardless of arrival order. A member that
// missed writes fetches the full state from a peer.
use ifrit_tokio::{Broadcast, Client, Handlers, MemberId, builder};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::io::{AsyncBufReadExt, BufReader, stdin};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Maximum number of keys. A limit is needed because the data comes from untrusted peers.
const KEYS_MAX: usize = 10_000;

/// Lamport timestamp and author of a write, which together define a total order on writes.
type Stamp = (u64, MemberId);

#[derive(Clone, Default)]
struct Register(Arc<Mutex<BTreeMap<String, (Stamp, String)>>>);

impl Register {
    fn entries(&self) -> MutexGuard<'_, BTreeMap<String, (Stamp, String)>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Applies a `TIME AUTHOR KEY=VALUE` line if it is newer than the stored value. Idempotent.
    fn apply(&self, line: &str) -> Option<()> {
        let (time, rest) = line.split_once(' ')?;
        let (author, rest) = rest.split_once(' ')?;
        let (key, value) = rest.split_once('=')?;
        let stamp = (time.parse().ok()?, author.parse().ok()?);
        let mut entries = self.entries();
        if entries.get(key).map_or(entries.len() < KEYS_MAX, |(stored, _)| *stored < stamp) {
            // Replace control characters, so that peers cannot inject escape sequences.
            entries.insert(key.to_owned(), (stamp, value.replace(char::is_control, "?")));
        }
        Some(())
    }

    /// Applies a local write and returns the line to broadcast.
    fn write(&self, me: MemberId, assignment: &str) -> String {
        let last = self.entries().values().map(|((time, _), _)| *time).max();
        let line = format!("{} {me} {assignment}", last.unwrap_or(0) + 1);
        self.apply(&line);
        line
    }

    /// Returns all entries, one per line.
    fn lines(&self) -> String {
        let entries = self.entries();
        entries
            .iter()
            .map(|(key, ((time, author), value))| format!("{time} {author} {key}={value}\n"))
            .collect()
    }
}

#[tokio::main]
async fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [dir] = &args[..] else { return Err("usage: register DIR".into()) };
    let invite = std::env::var("IFRIT_JOIN").unwrap_or_default();
    let register = Register::default();
    let all = register.clone();
    let send_snapshot = move |_, _| std::future::ready(Ok(all.lines()));
    // Applying a write twice is harmless, and a snapshot may lack the latest ones.
    let builder = builder().data_dir(dir).invite(invite).broadcast_history(true);
    let me = builder.handlers(Handlers::new().on_request(send_snapshot)).start().await?;
    let mut writes = me.broadcasts(); // subscribe before `catch_up`, so that no write is missed
    me.joined().await?;
    catch_up(&me, &register).await?;
    println!("{} is ready", me.id());
    let mut lines = BufReader::new(stdin()).lines();
    loop {
        tokio::select! {
            biased; // a random order would make simulated runs irreproducible
            write = writes.next() => match write.ok_or("the member has stopped")? {
                // The signature authenticates the author, who must match the author named in the
                // line.
                Broadcast::Message { author, body, .. } => {
                    let line = String::from_utf8_lossy(&body);
                    if line.split(' ').nth(1) == Some(&author.to_string()) {
                        register.apply(&line);
                    }
                }
                Broadcast::Missed { .. } | Broadcast::Lagged { .. } => catch_up(&me, &register).await?,
                other => println!("{other:?}"),
            },
            line = lines.next_line() => match line? {
                Some(assignment) if assignment.contains('=') => {
                    me.broadcast(register.write(me.id(), &assignment)).await?;
                }
                Some(key) => match register.entries().get(&key) {
                    Some(((_, author), value)) => println!("{key}={value}, written by {author}"),
                    None => println!("{key} was never written"),
                },
                None => return Ok(me.leave().await?),
            },
        }
    }
}

/// Requests the full state from each peer in turn until one replies.
async fn catch_up(me: &Client, register: &Register) -> Result<(), Error> {
    for peer in me.peers().await? {
        if let Ok(lines) = me.request(peer.id, "all").await {
            for line in String::from_utf8_lossy(&lines).lines() {
                register.apply(line);
            }
            return Ok(());
        }
    }
    Ok(())
}
