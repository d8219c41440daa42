//! Stores a recorded member's events beside its inputs.
//!
//! A replay needs every input since the start, and the version that has handled them. The timeline
//! needs neither, so it can drop its oldest part, and continues across restarts and upgrades.
//!
//! # Format
//! [`MAGIC`], and then one [`Sighting`] per line, as JSON. Keys and kinds of line may be added. A reader
//! skips lines that it cannot parse, such as those that a power failure has torn.
#![expect(
    clippy::disallowed_methods,
    reason = "a timeline is for a human, so it always goes to the real disk"
)]

use super::tasks::in_span;
use crate::host::create_private;
use ifrit_core::{MemberId, Mono, Now, view::State};
use ifrit_node::{Event, Member, Node};
use serde::{Deserialize, Serialize};
use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::{Path, PathBuf},
    sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel},
    thread::{self, JoinHandle},
    time::Duration,
};

/// The first line of each file.
pub const MAGIC: &[u8] = b"ifrit timeline 1\n";
/// Interval at which a member without events shows that it was still running.
const ALIVE_INTERVAL: Duration = Duration::from_secs(60);
/// Number of removals per interval whose reasons are stored. Each takes a scan of the view.
const EXPLAINED_MAX: usize = 64;
/// Maximum number of chunks queued for the writer thread.
const CHUNKS_MAX: usize = 4;
/// Maximum number of bytes that wait for a slow disk, which is enough for 5,000 events. Further
/// events are counted instead.
const PENDING_MAX: usize = 4 << 20;

/// Something that a member has seen.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sighting {
    /// Time since the member's start, on its monotonic clock.
    pub elapsed_ms: u64,
    /// The member's wall clock, since the Unix epoch.
    pub wall_ms: u64,
    /// What it has seen.
    #[serde(flatten)]
    pub seen: Seen,
}

/// The contents of a [`Sighting`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum Seen {
    /// Comes first in each run and each file, and says whose the following lines are.
    View {
        /// The recorded member.
        observer: Subject,
        /// Its wall clock at its start, which identifies the run.
        started_ms: u64,
        /// The members that it has heard of in this run.
        members: Vec<Subject>,
    },
    /// An event other than a change of values.
    Event {
        /// The member that the event is about, or else the observer.
        subject: Subject,
        /// The accuser, if the event has one.
        accuser: Option<MemberId>,
        /// The event as a sentence.
        message: String,
        /// The reasons why a member is down.
        findings: Vec<String>,
        /// The event as the version that wrote it serialises it.
        event: serde_json::Value,
    },
    /// The member was running.
    Alive,
}

/// The parts of a [`Member`] that a timeline needs.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[expect(missing_docs, reason = "they are the fields of `Member`")]
pub struct Subject {
    pub id: MemberId,
    pub state: State,
    pub is_draining: bool,
    pub name: Option<String>,
    pub declared_name: Option<String>,
}

impl From<Member> for Subject {
    fn from(Member { id, state, is_draining, name, declared_name, .. }: Member) -> Self {
        Self { id, state, is_draining, name, declared_name }
    }
}

/// Returns the files of the timeline beside a recording, oldest first.
pub fn files(recording: &Path) -> [PathBuf; 2] {
    ["timeline.1", "timeline"].map(|extension| recording.with_added_extension(extension))
}

/// Lines for the writer thread.
#[derive(Default)]
struct Chunk {
    begins_file: bool,
    bytes: Vec<u8>,
}

/// The event loop's handle to the writer thread.
pub(super) struct TimelineWriter {
    chunks: SyncSender<Chunk>,
    writer: JoinHandle<()>,
    pending: Chunk,
    /// Number of events for which `pending` had no room.
    missed: u64,
    /// The size that the current file will have.
    len: u64,
    len_max: u64,
    /// The member's start, once that is known.
    started: Option<Now>,
    alive_due: Mono,
    explained: usize,
}

impl TimelineWriter {
    /// Continues the timeline of `recording`, in files of about `limit` bytes together. This function
    /// blocks.
    pub(super) fn open(recording: &Path, limit: u64) -> io::Result<Self> {
        let [older, current] = files(recording);
        own_len(&older)?;
        let len = own_len(&current)?;

        let (chunks, receiver) = sync_channel(CHUNKS_MAX);
        let work = in_span(move || write(&receiver, &older, &current));
        let writer = thread::Builder::new().name("ifrit-timeline".into()).spawn(work)?;

        Ok(Self {
            chunks,
            writer,
            pending: Chunk::default(),
            missed: 0,
            len,
            len_max: limit / 2,
            started: None,
            alive_due: Mono::ORIGIN,
            explained: 0,
        })
    }

    /// Begins a run. `now` must be the time with which the node was created.
    pub(super) fn begin(&mut self, node: &Node, now: Now) {
        self.started = Some(now);
        self.add_view(node, now);
    }

    pub(super) fn on_event(&mut self, node: &Node, event: &Event, now: Now) {
        // Values change no state, and would crowd out the events that do.
        if matches!(event, Event::ValuesChanged { .. }) {
            return;
        }
        if self.pending.bytes.len() > PENDING_MAX {
            self.missed += 1;
            return;
        }

        let findings = match event {
            Event::Down { member, .. } if self.explained < EXPLAINED_MAX => {
                self.explained += 1;
                node.summary(member.id).findings
            }
            _ => Vec::new(),
        };
        let seen = Seen::Event {
            subject: event.member().cloned().unwrap_or_else(|| me(node)).into(),
            accuser: event.evidence().map(|evidence| evidence.accuser),
            message: event.to_string(),
            findings,
            event: serde_json::to_value(event).expect("an event is plain data"),
        };
        self.add(seen, now);
    }

    /// Hands the new lines to the writer thread, if it has room. Call this in every turn.
    pub(super) fn flush(&mut self, node: &Node, now: Now) {
        if self.alive_due <= now.mono && self.pending.bytes.is_empty() {
            (self.alive_due, self.explained) = (now.mono + ALIVE_INTERVAL, 0);
            self.add(Seen::Alive, now);
        }
        if self.pending.bytes.is_empty() {
            return;
        }
        if let Err(TrySendError::Full(chunk)) =
            self.chunks.try_send(std::mem::take(&mut self.pending))
        {
            self.pending = chunk;
            return;
        }

        if self.len > self.len_max {
            (self.len, self.pending.begins_file) = (0, true);
            self.add_view(node, now);
            // A view that alone exceeds the limit must not begin one file after another.
            self.len = self.len.min(self.len_max / 2);
        }
        if let missed @ 1.. = std::mem::take(&mut self.missed) {
            self.on_event(node, &Event::Lagged { missed }, now);
        }
    }

    /// Writes the remaining lines. This function blocks.
    pub(super) fn finish(mut self, now: Now) {
        self.add(Seen::Alive, now);
        _ = self.chunks.send(self.pending);
        drop(self.chunks);
        _ = self.writer.join();
    }

    fn add_view(&mut self, node: &Node, now: Now) {
        let view = node.view();
        let heard_of = view.members().filter(|member| member.state != State::Remembered);
        let seen = Seen::View {
            observer: me(node).into(),
            started_ms: self.started.unwrap_or(now).wall.as_unix_millis(),
            members: heard_of.map(|member| Member::new(member).into()).collect(),
        };
        self.add(seen, now);
    }

    fn add(&mut self, seen: Seen, now: Now) {
        let Some(started) = self.started else { return };
        let elapsed_ms = now.mono.since(started.mono).as_millis() as u64;
        let line = Sighting { elapsed_ms, wall_ms: now.wall.as_unix_millis(), seen };

        let json = serde_json::to_string(&line).expect("a line is plain data") + "\n";
        self.len += json.len() as u64;
        self.pending.bytes.extend(json.as_bytes());
    }
}

fn me(node: &Node) -> Member {
    Member::in_view(node.view().me(), &node.view(), State::Live)
}

/// Returns the size of a timeline's file, or 0 if there is none. Fails with `AlreadyExists` if the
/// file has other content.
fn own_len(path: &Path) -> io::Result<u64> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(0),
        file => file?,
    };

    let mut start = Vec::new();
    (&file).take(MAGIC.len() as u64).read_to_end(&mut start)?;
    // A power failure can leave zeros.
    if !start.iter().zip(MAGIC).all(|(byte, expected)| byte == expected || *byte == 0) {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    Ok(file.metadata()?.len())
}

/// Appends the chunks. A chunk that cannot be written is lost, and the next one is tried.
fn write(chunks: &Receiver<Chunk>, older: &Path, current: &Path) {
    let mut open: Option<File> = None;
    let mut is_failing = false;
    // The latest view, which must come before any lines that are written after a failure.
    let mut view = Vec::new();

    for Chunk { begins_file, bytes } in chunks {
        let repeated = if begins_file || view.is_empty() {
            view = bytes.split_inclusive(|byte| *byte == b'\n').next().unwrap_or_default().to_vec();
            &[][..]
        } else {
            &view[..]
        };

        let append = || {
            // While writes fail, the current file stays short, and must not replace a full one.
            if begins_file && own_len(current)? > own_len(older)? / 2 {
                fs::rename(current, older)?;
            }
            let mut file = match open.take().filter(|_| !begins_file) {
                Some(file) => file,
                None => reopen(current, repeated)?,
            };
            file.write_all(&bytes).map(|()| file)
        };

        match { append }() {
            Ok(file) => (open, is_failing) = (Some(file), false),
            Err(_) if is_failing => {}
            Err(error) => {
                is_failing = true;
                tracing::error!(name = %current.display(), %error, "failed to write the timeline; events are missing from it until that succeeds again");
            }
        }
    }
    _ = open.map(|file| file.sync_all());
}

/// Opens a file for appending, and writes `view` on a line of its own.
fn reopen(path: &Path, view: &[u8]) -> io::Result<File> {
    let is_new = own_len(path)? < MAGIC.len() as u64;
    if is_new && path.exists() {
        fs::remove_file(path)?;
    }

    let mut file =
        if is_new { create_private(path)? } else { File::options().append(true).open(path)? };
    file.write_all(&[if is_new { MAGIC } else { b"\n" }, view].concat())?;
    Ok(file)
}
