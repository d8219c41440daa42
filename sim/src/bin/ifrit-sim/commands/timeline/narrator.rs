//! Turns what one member's core has done into entries of a timeline.

use super::printer::Entry;
use ifrit_core::{MemberId, Mono, Notification, recorder::Decoded, view::View};
use ifrit_node::{Event, Problems, Summary};
use std::collections::{BTreeMap, BTreeSet};

/// Which members a timeline is about, and what to call them.
pub(super) struct Cast {
    pub(super) names: BTreeMap<MemberId, String>,
    /// The selected members, or `None` for all.
    pub(super) selected: Option<BTreeSet<MemberId>>,
}

impl Cast {
    pub(super) fn name(&self, id: &MemberId) -> String {
        self.names.get(id).cloned().unwrap_or_else(|| id.short().to_string())
    }

    pub(super) fn is_selected(&self, id: &MemberId) -> bool {
        self.selected.as_ref().is_none_or(|members| members.contains(id))
    }

    /// Returns the parts of one step of `observer` that concern the selected members.
    pub(super) fn step(
        &self,
        observer: MemberId,
        input: Option<&Decoded>,
        actions: &[Decoded],
    ) -> Vec<Entry> {
        let is_wanted = |decoded: &&Decoded| {
            self.is_selected(&observer) || decoded.members.iter().any(|id| self.is_selected(id))
        };
        let actions = Vec::from_iter(actions.iter().filter(is_wanted));

        // An action makes no sense without the input that caused it.
        let input = input.filter(|input| is_wanted(input) || !actions.is_empty());
        let input = input.map(|input| Entry::Input(input.into()));
        input
            .into_iter()
            .chain(actions.into_iter().map(|action| Entry::Action(action.into())))
            .collect()
    }
}

/// What one member has observed in one generation.
#[derive(Default)]
pub(super) struct Narrator {
    history: BTreeMap<MemberId, Vec<(Mono, Notification)>>,
    problems: Problems,
}

impl Narrator {
    /// Remembers a notification, and returns its event if it has one.
    pub(super) fn record(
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
    pub(super) fn review(&mut self, view: &View<'_>, now: Mono) -> Vec<Event> {
        self.problems.review(view, now)
    }

    /// Returns the entry of an event, if a selected member is its subject, or the accuser in it.
    pub(super) fn entry(
        &self,
        event: Event,
        cast: &Cast,
        view: &View<'_>,
        now: Mono,
    ) -> Option<Entry> {
        let subject = event.member().map_or_else(|| view.me(), |member| member.id);
        let accuser = event.evidence().map(|evidence| evidence.accuser);
        if !cast.is_selected(&subject) && !accuser.is_some_and(|id| cast.is_selected(&id)) {
            return None;
        }

        let findings = match event {
            Event::Down { .. } => self.explain(subject, cast, view, now).findings,
            _ => Vec::new(),
        };
        Some(Entry::Event { message: event.to_string(), event: Box::new(event), findings })
    }

    /// Returns the state of each selected member.
    pub(super) fn states(&self, cast: &Cast, view: &View<'_>, now: Mono) -> Vec<Entry> {
        let state = |member: &MemberId| Entry::State {
            member: *member,
            state: view.state_of(member),
            summary: self.explain(*member, cast, view, now),
        };
        cast.selected.iter().flatten().map(state).collect()
    }

    fn explain(&self, id: MemberId, cast: &Cast, view: &View<'_>, now: Mono) -> Summary {
        let history = self.history.get(&id).into_iter().flatten();
        let history = history.map(|(at, notification)| (*at, notification));
        Summary::new(view, id, history, now, &|id| cast.name(id))
    }
}
