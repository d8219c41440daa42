//! The results of [`Client::explain`](super::Client::explain), [`Client::history`](super::Client::history) and
//! [`Client::problems`](super::Client::problems), and the details of events.

pub use crate::store::Warning;
pub use ifrit_core::{records::Cause, view::Explanation};
pub use ifrit_node::{Evidence, OpenProblem, ProblemKind, Summary};

use ifrit_core::{MemberId, Mono, Notification, Wall};
use ifrit_node::{Event, Node};

/// A member's current state, the evidence for it, and the member's history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemberReport {
    /// The member's current state, or `None` if its note has expired or is unknown.
    pub now: Option<Explanation>,
    /// The state and its cause in words.
    pub summary: Summary,
    /// Events concerning the member, oldest first, taken from the last
    /// 4096 events across all members.
    pub history: Vec<PastEvent>,
}

/// An entry in the member's event history.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PastEvent {
    /// Time of the event on the local member's monotonic clock.
    pub at: Mono,
    /// Time of the event on the local member's wall clock.
    pub wall: Wall,
    /// The event. The epoch of the member that it concerns is the epoch at the time of the event. That member's
    /// other fields have their current values.
    pub event: Event,
}

/// Returns the event history, oldest first, optionally restricted to events concerning one member.
pub(super) fn past_events(node: &Node, member: Option<MemberId>) -> Vec<PastEvent> {
    node.history()
        .iter()
        .filter(|entry| member.is_none() || subject_of(&entry.notice) == member)
        .filter_map(|entry| {
            let event = Event::at_epoch(&entry.notice, &node.view(), entry.epoch)?;
            Some(PastEvent { at: entry.at, wall: entry.wall, event })
        })
        .collect()
}

/// Returns the member in whose history a notification belongs.
fn subject_of(notification: &Notification) -> Option<MemberId> {
    match notification {
        Notification::AccusedMyself { accusation } => Some(accusation.accused),
        other => other.subject(),
    }
}
