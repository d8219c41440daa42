//! Turns the notifications of one member's core into the events that its application would see.

use ifrit_core::{MemberId, Mono, Notification, view::View};
use ifrit_node::{Event, Problem, Problems, Summary};
use std::collections::BTreeMap;

/// What one member has observed in one generation.
#[derive(Debug, Default)]
pub struct Narrator {
    history: BTreeMap<MemberId, Vec<(Mono, Notification)>>,
    problems: Problems,
}

impl Narrator {
    /// Remembers a notification, and returns its event if it has one.
    pub fn record(
        &mut self,
        notification: &Notification,
        view: &View<'_>,
        now: Mono,
    ) -> Option<Event> {
        let event = Event::new(notification, view)?;
        let subject = notification.subject().unwrap_or_else(|| view.me());
        self.history.entry(subject).or_default().push((now, notification.clone()));
        if let Event::Problem(problem) = &event {
            self.problems.record(problem, now);
        }
        Some(event)
    }

    /// Returns the problems that have begun or ended. A running member reviews them once a second.
    pub fn review(&mut self, view: &View<'_>, now: Mono) -> Vec<Event> {
        self.problems.review(view, now)
    }

    /// Returns `true` if an open problem says that there is no direct path or no link to a member.
    pub(super) fn is_unreachable(&self, id: MemberId) -> bool {
        self.problems.iter().any(|open| match &open.problem {
            Problem::Unreachable { member } | Problem::NoLink { member, .. } => member.id == id,
            _ => false,
        })
    }

    /// Returns the lines below an event in a timeline, which say why a member is down.
    pub fn details(
        &self,
        event: &Event,
        view: &View<'_>,
        now: Mono,
        name: &dyn Fn(&MemberId) -> String,
    ) -> Vec<String> {
        match event {
            Event::Down { member, .. } => self.explain(member.id, view, now, name).findings,
            _ => Vec::new(),
        }
    }

    /// Returns what `ifrit explain` would print about a member.
    pub fn explain(
        &self,
        id: MemberId,
        view: &View<'_>,
        now: Mono,
        name: &dyn Fn(&MemberId) -> String,
    ) -> Summary {
        let history = self.history.get(&id).into_iter().flatten();
        let history = history.map(|(at, notification)| (*at, notification));
        Summary::new(view, id, history, now, name)
    }
}
