//! Why members are in their states, and what is wrong with the local one.

pub use crate::store::Warning;
pub use ifrit_core::{Mono, Now, Wall, params::ClusterParams, records::Cause, view::Explanation};
pub use ifrit_node::{Evidence, OpenProblem, ProblemKind, Summary};

use super::{Client, Stopped};
use ifrit_core::{
    MemberId, Notification,
    view::{State, View},
};
use ifrit_node::{Event, Node};

impl Client {
    /// Returns the methods that explain and inspect this member.
    ///
    /// ```
    /// # async fn example(me: &ifrit_driver::Client) -> Result<(), ifrit_driver::error::Stopped> {
    /// for open in me.diagnostics().problems().await? {
    ///     eprintln!("warning: {}", open.problem);
    /// }
    /// # Ok(()) }
    /// ```
    pub fn diagnostics(&self) -> Diagnostics<'_> {
        Diagnostics(self)
    }
}

/// Explains and inspects a member. Created by [`Client::diagnostics`].
#[derive(Clone, Copy, Debug)]
pub struct Diagnostics<'a>(pub(super) &'a Client);

impl<'a> Diagnostics<'a> {
    /// Explains a member's state, including any signed evidence. Returns `None` if the member has
    /// never been seen.
    pub async fn explain(self, id: MemberId) -> Result<Option<MemberReport>, Stopped> {
        let inspect = move |node: &Node| {
            let view = node.view();
            let now = view.explain(&id);
            let history = past_events(node, Some(id));

            let is_known =
                now.is_some() || !history.is_empty() || view.state_of(&id) == Some(State::Revoked);
            is_known.then(|| MemberReport { now, summary: node.summary(id), history })
        };
        self.query(inspect).await
    }

    /// Returns the open problems: the faults that this member has diagnosed, and that have not
    /// ended.
    ///
    /// [`Event::Problem`] reports the start of each problem, and [`Event::Resolved`] reports its
    /// end.
    pub async fn problems(self) -> Result<Vec<OpenProblem>, Stopped> {
        self.query(|node| node.problems().iter().cloned().collect()).await
    }

    /// Returns the most recent events about all members, oldest first. By default, the history
    /// holds up to 4096 events.
    pub async fn history(self) -> Result<Vec<PastEvent>, Stopped> {
        self.query(|node| past_events(node, None)).await
    }

    /// Returns the cluster parameters as they were when this member started.
    ///
    /// Only the *patience* can change afterwards. The patience is the longest pause that a healthy
    /// member can take without being reported down.
    pub fn cluster(self) -> &'a ClusterParams {
        &self.0.shared.member.cluster
    }

    /// Returns the current time on the member's clocks. Timestamps in views and histories refer to
    /// these clocks.
    pub fn now(self) -> Now {
        self.0.shared.member.clock.now()
    }

    /// Returns warnings about corrupt files found in the data directory at startup. The previous
    /// version of each such file is used instead.
    pub fn warnings(self) -> &'a [Warning] {
        &self.0.shared.member.warnings
    }

    /// Waits until `condition` returns `true`.
    ///
    /// The condition is evaluated immediately, after every
    /// [`Notification`], and every 100 ms. It runs on the event loop, so
    /// it must be fast. To limit the wait, use your runtime's timeout.
    pub async fn wait_for(
        self,
        mut condition: impl FnMut(View<'_>) -> bool + Send + 'static,
    ) -> Result<(), Stopped> {
        self.0.wait(move |_, node| condition(node.view())).await
    }

    /// Runs `f` on the event loop, with read access to the [`Node`].
    ///
    /// `f` blocks the event loop, so it must be fast. If it panics, the member stops.
    ///
    /// # Cancel safety
    /// This method is cancel safe, but `f` may still run.
    pub async fn query<T: Send + 'static>(
        self,
        f: impl FnOnce(&Node) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        self.0.query(f).await
    }
}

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
    /// The event. The epoch of the member that it concerns is the epoch at the time of the event.
    /// That member's other fields have their current values.
    pub event: Event,
}

/// Returns the event history, oldest first, optionally restricted to events concerning one member.
fn past_events(node: &Node, member: Option<MemberId>) -> Vec<PastEvent> {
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
