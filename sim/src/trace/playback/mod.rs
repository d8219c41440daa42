//! What the page needs to replay a run or recordings: every event that each observer saw.
//!
//! ```text
//!   simulation ──► PlaybackRecorder ──┐ (adds the ground truth and the failed calls)
//!                                     ├──► PlaybackBuilder ──► Playback ──► page
//!   recordings ── replay ─────────────┘
//! ```
//!
//! A playback has only names, states and the text of the timeline. It therefore contains none of
//! the secrets of a recording. Times are in milliseconds since the start.

mod builder;
mod failures;
mod recorder;

pub use builder::{Observer, PlaybackBuilder, Roster};
pub(super) use recorder::PlaybackRecorder;

use crate::{
    run::Operation,
    world::{CallErrorKind, Groups},
};
use ifrit_core::view::State;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use strum::Display;

/// The views of some or all members over time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Playback {
    /// The duration.
    pub until_ms: u64,
    /// The name of each member. All other fields refer to members by their index in this list.
    pub names: Vec<String>,
    /// The named groups of the scenario.
    pub groups: Groups,
    /// What each member really was. Recordings do not say.
    pub truth: Option<Vec<Life>>,
    /// The view of each process of each observer.
    pub views: Vec<ViewLog>,
    /// The distinct strings of all entries.
    pub texts: Vec<String>,
    /// The failed calls and messages.
    pub failures: Vec<Failures>,
    /// Sentences about what is missing.
    pub caveats: Vec<String>,
}

/// What one process has seen.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ViewLog {
    /// The member that ran the process.
    pub observer: usize,
    /// The start of the process, or of the run.
    pub from_ms: u64,
    /// The end of the log, or `None` if it lasts as long as the playback.
    pub until_ms: Option<u64>,
    /// The members below this index were live at the start, and the others were unknown.
    pub live_at_start: usize,
    /// The events, in order of time.
    pub entries: Vec<Entry>,
}

/// An event in one view. It is serialised as an array, because a page may have 100,000.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(from = "EntryFields", into = "EntryFields")]
pub struct Entry {
    /// The time of the event.
    pub at_ms: u64,
    /// Its subject, which is the observer itself if it has no other.
    pub member: usize,
    /// The state of the subject afterwards.
    pub state: PeerState,
    /// The accuser, if the event has one.
    pub accuser: Option<usize>,
    /// Indices into [`Playback::texts`]: the kind of the event, its line in the timeline, and the
    /// details below that.
    pub texts: Vec<usize>,
}

type EntryFields = (u64, usize, PeerState, Option<usize>, Vec<usize>);

impl From<EntryFields> for Entry {
    fn from((at_ms, member, state, accuser, texts): EntryFields) -> Self {
        Self { at_ms, member, state, accuser, texts }
    }
}

impl From<Entry> for EntryFields {
    fn from(Entry { at_ms, member, state, accuser, texts }: Entry) -> Self {
        (at_ms, member, state, accuser, texts)
    }
}

/// How an observer sees a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum PeerState {
    /// Live, with nothing else to say.
    Live,
    /// Live, but taking no new work.
    Draining,
    /// Live, with a valid accusation against it.
    Accused,
    /// Live, but it answers only through a relay, or no link to it can be opened.
    Unreachable,
    /// Reported down.
    Down,
    /// It has left, has expired, or was revoked.
    Left,
    /// Not heard from since the observer started.
    Unknown,
}

impl PeerState {
    /// Returns how a member appears that has this state in the observer's view.
    pub fn of(state: State, is_draining: bool, is_unreachable: bool) -> Self {
        match state {
            State::Live | State::Accused if is_unreachable => Self::Unreachable,
            State::Accused => Self::Accused,
            State::Live if is_draining => Self::Draining,
            State::Live => Self::Live,
            State::Down => Self::Down,
            State::Left | State::Expired | State::Revoked => Self::Left,
            State::Remembered => Self::Unknown,
        }
    }

    /// Returns `true` if the observer's application lists the member.
    pub fn is_live(self) -> bool {
        matches!(self, Self::Live | Self::Draining | Self::Accused | Self::Unreachable)
    }
}

/// What a simulated member really was.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Life {
    /// Its strategy, if it is Byzantine.
    pub strategy: Option<String>,
    /// The time of each change, with the new status.
    pub changes: Vec<(u64, Status)>,
}

impl Life {
    /// Returns the status at a time.
    pub fn status_at(&self, at_ms: u64) -> Status {
        let passed = self.changes.partition_point(|(from_ms, _)| *from_ms <= at_ms);
        self.changes[..passed].last().map_or(Status::Unstarted, |(_, status)| *status)
    }
}

/// The real state of a member's process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    /// It has never run.
    Unstarted,
    /// It runs, but has not joined.
    Joining,
    /// It runs, and has joined.
    Running,
    /// It is suspended.
    Paused,
    /// It has crashed, or has stopped without leaving.
    Stopped,
    /// It has begun to leave, has expired, or was revoked.
    Departed,
}

impl Status {
    /// Returns `true` if other members should see the member as live.
    pub fn is_running(self) -> bool {
        matches!(self, Self::Joining | Self::Running | Self::Paused)
    }
}

/// Calls or messages between two members that failed in close succession.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Failures {
    /// Whether they are calls or messages.
    pub operation: Operation,
    /// The sender.
    pub from: usize,
    /// The recipient, if they had one.
    pub to: Option<usize>,
    /// The time at which the first began.
    pub from_ms: u64,
    /// The time at which the last failed.
    pub until_ms: u64,
    /// Their number, by error.
    pub errors: BTreeMap<CallErrorKind, u64>,
}

impl Playback {
    /// Checks that all indices of a playback from a file are in range.
    pub(super) fn check(&self) -> Result<(), String> {
        let entries = || self.views.iter().flat_map(|view| &view.entries);
        let observers = self.views.iter().map(|view| view.observer);
        let in_entries = entries().flat_map(|it| it.accuser.into_iter().chain([it.member]));
        let in_failures = self.failures.iter().flat_map(|it| it.to.into_iter().chain([it.from]));

        let count = self.names.len();
        if let Some(member) = observers.chain(in_entries).chain(in_failures).find(|it| *it >= count)
        {
            return Err(format!("the playback refers to member {member} of {count}"));
        }
        if self.truth.as_ref().is_some_and(|truth| truth.len() != count) {
            return Err(format!("the ground truth does not have {count} members"));
        }
        if entries().flat_map(|entry| &entry.texts).any(|text| *text >= self.texts.len()) {
            return Err("an event refers to a missing text".into());
        }
        Ok(())
    }
}
