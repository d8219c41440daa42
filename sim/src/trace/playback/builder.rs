//! Collects the events of each observer, within a limit on their size.
//!
//! A partition of 1,000 members causes over a million events. Merging or skipping events would
//! falsify every view, so the builder drops whole observers instead. The views that remain are
//! exact.

use super::{Entry, PeerState, Playback, ViewLog};
use crate::{numbers, trace::Narrator};
use ifrit_core::{MemberId, Mono, Notification, view::View};
use ifrit_node::{Event, internals::escaped};
use std::collections::{BTreeMap, HashMap};

/// Approximate limit on the JSON of all events in bytes, which keeps a page within 5 MB.
const BYTES_MAX: usize = 4_000_000;
/// Approximate size of an entry's JSON, without its texts.
const ENTRY_BYTES: usize = 32;
/// Approximate size of a reference to a text.
const REFERENCE_BYTES: usize = 5;
/// Maximum number of observers. The page redraws all of their views for each frame.
const OBSERVERS_MAX: usize = 1_024;
/// Number of observers that are never dropped. Once these reach the limit, their logs end early.
const OBSERVERS_MIN: usize = 8;

/// The numbers and names of the members.
pub trait Roster {
    /// Returns the index of a member in [`Playback::names`].
    fn index(&self, id: &MemberId) -> Option<usize>;

    /// Returns what the timeline calls a member.
    fn name(&self, id: &MemberId) -> String;

    /// Returns the line of an event in the timeline.
    fn describe(&self, event: &Event) -> String {
        event.to_string()
    }
}

/// An observer at one moment.
#[derive(Debug)]
pub struct Observer<'a, R> {
    /// Its index in the roster.
    pub index: usize,
    /// Its view.
    pub view: View<'a>,
    /// The time on its own clock.
    pub now: Mono,
    /// The time in the playback.
    pub at_ms: u64,
    /// The members.
    pub roster: &'a R,
}

/// Builds a [`Playback`] from the notifications of its observers.
#[derive(Debug, Default)]
pub struct PlaybackBuilder {
    /// The observers that have not been dropped.
    rows: BTreeMap<usize, Row>,
    /// Number of observers at the start.
    observers: usize,
    texts: Texts,
    /// The sum of the rows' sizes.
    bytes: usize,
}

/// The logs of one observer.
#[derive(Debug, Default)]
struct Row {
    logs: Vec<ViewLog>,
    /// The narrator of the last log, unless that has ended.
    narrator: Option<Narrator>,
    /// The size of the entries, and of the texts that they were the first to use.
    bytes: usize,
    /// The time at which the row reached its share of the limit.
    full_at_ms: Option<u64>,
}

impl PlaybackBuilder {
    /// Creates a builder that ignores all other members than `observers`.
    pub fn new(observers: &[usize]) -> Self {
        let sample = observers.iter().step_by(observers.len().div_ceil(OBSERVERS_MAX).max(1));
        let rows = sample.map(|observer| (*observer, Row::default())).collect();
        Self { rows, observers: observers.len(), ..Self::default() }
    }

    /// Begins the log of a process, which sees the first `live_at_start` members as live.
    pub fn begin(&mut self, observer: usize, at_ms: u64, live_at_start: usize) {
        self.end(observer, at_ms);

        if let Some(row) = self.rows.get_mut(&observer).filter(|row| row.full_at_ms.is_none()) {
            row.narrator = Some(Narrator::default());
            row.logs.push(ViewLog {
                observer,
                from_ms: at_ms,
                until_ms: None,
                live_at_start,
                entries: Vec::new(),
            });
        }
    }

    /// Ends an observer's current log, if it has one.
    pub fn end(&mut self, observer: usize, at_ms: u64) {
        let Some(row) = self.rows.get_mut(&observer) else { return };
        row.narrator = None;
        if let Some(log) = row.logs.last_mut() {
            log.until_ms.get_or_insert(at_ms);
        }
    }

    /// Adds the event of a notification, if it has one.
    pub fn notify(&mut self, observer: &Observer<'_, impl Roster>, notification: &Notification) {
        // Values change no state, and would crowd out the events that do.
        if matches!(notification, Notification::ValuesChanged { .. }) {
            return;
        }

        let Some(narrator) = self.narrator(observer.index) else { return };
        if let Some(event) = narrator.record(notification, &observer.view, observer.now) {
            self.add(observer, &event);
        }
    }

    /// Adds the problems that have begun or ended. Call this once a second.
    pub fn review(&mut self, observer: &Observer<'_, impl Roster>) {
        let Some(narrator) = self.narrator(observer.index) else { return };
        for event in narrator.review(&observer.view, observer.now) {
            self.add(observer, &event);
        }
    }

    /// Returns a playback without ground truth.
    pub fn finish(self, names: Vec<String>, until_ms: u64) -> Playback {
        let mut caveats = Vec::new();
        if self.rows.len() < self.observers {
            let all = numbers::plural(self.observers, "observer");
            caveats.push(format!(
                "To keep the page small, it has the views of only {} of {all}.",
                self.rows.len()
            ));
        }
        for (observer, row) in &self.rows {
            if let Some(at_ms) = row.full_at_ms {
                let at = numbers::seconds(at_ms as f64 / 1e3);
                caveats.push(format!(
                    "To keep the page small, the view of {} ends at {at}.",
                    names[*observer]
                ));
            }
        }

        let views = self.rows.into_values().flat_map(|row| row.logs).collect();
        Playback { until_ms, names, views, texts: self.texts.list, caveats, ..Playback::default() }
    }

    fn narrator(&mut self, observer: usize) -> Option<&mut Narrator> {
        self.rows.get_mut(&observer)?.narrator.as_mut()
    }

    fn add(&mut self, observer: &Observer<'_, impl Roster>, event: &Event) {
        let Observer { index, ref view, now, at_ms, roster } = *observer;
        let subject = event.member().map_or_else(|| view.me(), |member| member.id);
        let Some(member) = roster.index(&subject) else { return };
        let Some(narrator) = self.narrator(index) else { return };

        let mut lines = vec![event.kind().to_owned(), roster.describe(event)];
        lines.extend(narrator.details(event, view, now, &|id| roster.name(id)));

        let state = peer_state(subject, view, narrator);
        let accuser = event.evidence().and_then(|evidence| roster.index(&evidence.accuser));
        self.push(index, Entry { at_ms, member, state, accuser, texts: Vec::new() }, &lines);
    }

    /// Adds an entry to an observer's current log, if it has one. `lines` become the entry's texts.
    pub fn push(&mut self, observer: usize, entry: Entry, lines: &[String]) {
        let Some(row) = self.rows.get_mut(&observer).filter(|row| row.narrator.is_some()) else {
            return;
        };
        let Some(log) = row.logs.last_mut() else { return };

        let (texts, bytes) = self.texts.intern(lines.iter().map(|line| escaped(line)));
        let at_ms = log.entries.last().map_or(log.from_ms, |last| last.at_ms).max(entry.at_ms);
        log.entries.push(Entry { at_ms, texts, ..entry });
        row.bytes += bytes;
        self.bytes += bytes;

        self.enforce_limit(observer, at_ms);
    }

    /// Makes room after the row of `observer` has grown.
    fn enforce_limit(&mut self, observer: usize, at_ms: u64) {
        while self.bytes > BYTES_MAX && self.rows.len() > OBSERVERS_MIN {
            self.drop_observers();
        }

        let rows = self.rows.len();
        if rows <= OBSERVERS_MIN
            && let Some(row) =
                self.rows.get_mut(&observer).filter(|row| row.bytes > BYTES_MAX / rows)
        {
            row.full_at_ms = Some(at_ms);
            self.end(observer, at_ms);
        }
    }

    /// Drops every fourth observer, except the one with the most events, which is probably at the
    /// centre of a fault.
    fn drop_observers(&mut self) {
        let events = |row: &Row| row.logs.iter().map(|log| log.entries.len()).sum::<usize>();
        let busiest =
            self.rows.iter().max_by_key(|(_, row)| events(row)).map(|(observer, _)| *observer);
        let others = self.rows.keys().copied().filter(|observer| Some(*observer) != busiest);
        for observer in
            Vec::from_iter(others.skip(2).step_by(4).take(self.rows.len() - OBSERVERS_MIN))
        {
            self.rows.remove(&observer);
        }

        // Keep only the texts that are still in use.
        let old = core::mem::take(&mut self.texts).list;
        for row in self.rows.values_mut() {
            row.bytes = 0;
            for entry in row.logs.iter_mut().flat_map(|log| &mut log.entries) {
                let (texts, bytes) =
                    self.texts.intern(entry.texts.iter().map(|text| old[*text].clone()));
                entry.texts = texts;
                row.bytes += bytes;
            }
        }
        self.bytes = self.rows.values().map(|row| row.bytes).sum();
    }
}

fn peer_state(id: MemberId, view: &View<'_>, narrator: &Narrator) -> PeerState {
    // The subject of an event is missing from the view only once it has expired.
    let Some(member) = view.member(&id) else { return PeerState::Left };
    PeerState::of(member.state, member.is_draining, narrator.is_unreachable(id))
}

/// Strings, each stored once.
#[derive(Debug, Default)]
struct Texts {
    list: Vec<String>,
    indices: HashMap<String, usize>,
}

impl Texts {
    /// Returns the indices of an entry's texts, and the bytes that the entry adds to the playback.
    fn intern(&mut self, texts: impl Iterator<Item = String>) -> (Vec<usize>, usize) {
        let mut bytes = ENTRY_BYTES;
        let mut indices = Vec::new();
        for text in texts {
            bytes += REFERENCE_BYTES;
            indices.push(*self.indices.entry(text).or_insert_with_key(|text| {
                bytes += text.len();
                self.list.push(text.clone());
                self.list.len() - 1
            }));
        }
        (indices, bytes)
    }
}
