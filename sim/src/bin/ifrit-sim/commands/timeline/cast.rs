//! Turns what one member's core has done into entries of a timeline.

use super::printer::Entry;
use ifrit_core::{MemberId, Mono, recorder::Decoded, view::View};
use ifrit_node::Event;
use ifrit_sim::trace::Narrator;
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

    /// Returns the entry of an event, if a selected member is its subject, or the accuser in it.
    pub(super) fn entry(
        &self,
        event: Event,
        narrator: &Narrator,
        view: &View<'_>,
        now: Mono,
    ) -> Option<Entry> {
        let subject = event.member().map_or_else(|| view.me(), |member| member.id);
        let accuser = event.evidence().map(|evidence| evidence.accuser);
        if !self.is_selected(&subject) && !accuser.is_some_and(|id| self.is_selected(&id)) {
            return None;
        }

        let findings = narrator.details(&event, view, now, &|id| self.name(id));
        Some(Entry::Event { message: event.to_string(), event: Box::new(event), findings })
    }

    /// Returns the state of each selected member.
    pub(super) fn states(&self, narrator: &Narrator, view: &View<'_>, now: Mono) -> Vec<Entry> {
        let state = |member: &MemberId| Entry::State {
            member: *member,
            state: view.state_of(member),
            summary: narrator.explain(*member, view, now, &|id| self.name(id)),
        };
        self.selected.iter().flatten().map(state).collect()
    }
}
