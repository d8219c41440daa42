//! Queries on the members' views, for tests and invariant checks.

use super::World;
use core::{fmt::Write as _, time::Duration};
use ifrit_core::{
    Mono, Notification, Protocol,
    view::{MemberView, State},
};
use std::collections::{BTreeMap, BTreeSet};

impl World {
    /// Returns the members whose process is running or paused.
    pub fn running(&self) -> Vec<usize> {
        (0..self.len()).filter(|node| !self.schedule.is_stopped(*node)).collect()
    }

    /// Returns the running correct members.
    pub fn correct(&self) -> Vec<usize> {
        self.running().into_iter().filter(|node| self.processes[*node].is_correct).collect()
    }

    /// Returns the entry for `subject` in `observer`'s view.
    pub fn sees(&self, observer: usize, subject: usize) -> Option<MemberView> {
        self.member(observer).view().member(&self.id(subject))
    }

    /// Returns `true` if `subject` is live in `observer`'s view.
    pub fn sees_live(&self, observer: usize, subject: usize) -> bool {
        self.sees(observer, subject).is_some_and(|view| view.state.is_live())
    }

    /// Returns `subject`'s values as stored by `observer`.
    pub fn values(&self, observer: usize, subject: usize) -> BTreeMap<String, Vec<u8>> {
        let view = self.member(observer).view();
        view.values(&self.id(subject))
            .map(|(key, value)| (key.to_owned(), value.to_vec()))
            .collect()
    }

    /// Returns `true` if all correct members have `subject`'s current values.
    pub fn all_have_values_of(&self, subject: usize) -> bool {
        let own = self.values(subject, subject);
        self.correct().into_iter().all(|observer| self.values(observer, subject) == own)
    }

    /// Returns `true` if `subject` is in `state` in the view of every other correct member.
    pub fn all_see(&self, subject: usize, state: State) -> bool {
        let mut others = self.correct().into_iter().filter(|node| *node != subject);
        others.all(|observer| self.sees(observer, subject).is_some_and(|view| view.state == state))
    }

    /// Returns the members that are live in `observer`'s view.
    pub fn live_view(&self, observer: usize) -> BTreeSet<usize> {
        let view = self.member(observer).view();
        view.members()
            .filter(|member| member.state.is_live())
            .map(|member| self.index(&member.id))
            .collect()
    }

    /// Returns `true` if all members of `group` have joined and have identical views in which
    /// exactly `group` is live.
    pub fn agree(&self, group: &[usize]) -> bool {
        self.have_view(group, group)
    }

    /// Returns `true` if all running correct members have joined and have identical views in which
    /// exactly the running members are live.
    pub fn has_converged(&self) -> bool {
        self.have_view(&self.correct(), &self.running())
    }

    fn have_view(&self, observers: &[usize], live: &[usize]) -> bool {
        let Some(first) = observers.first() else { return true };
        // A program may run for a while before it starts its member.
        let view = |node: &usize| self.running_member(*node).map(Protocol::view);
        let digest = view(first).map(|view| view.digest());
        let is_matching = |node: &usize| {
            view(node).is_some_and(|view| {
                view.joined() && view.live() == live.len() && Some(view.digest()) == digest
            })
        };
        observers.iter().all(is_matching)
            && self.live_view(*first) == live.iter().copied().collect()
    }

    /// Runs until the world has [converged](Self::has_converged), then checks each view member by
    /// member.
    ///
    /// # Panics
    /// Panics with a summary of each view if convergence takes longer than `limit`.
    pub fn converge_within(&mut self, limit: Duration) -> Duration {
        let Some(took) = self.run_until_condition(limit, Self::has_converged) else {
            panic!("views did not converge within {limit:?}:\n{}", self.explain())
        };

        let running: BTreeSet<_> = self.running().into_iter().collect();
        for node in self.correct() {
            assert_eq!(self.live_view(node), running, "live view of {node}");
        }
        took
    }

    /// Returns `true` if every running correct member has links to all of its ring neighbours.
    pub fn all_linked(&self) -> bool {
        self.correct().into_iter().all(|node| {
            let view = self.member(node).view();
            let links: Vec<_> = view.links().collect();
            view.neighbours().all(|id| links.binary_search(&id).is_ok())
        })
    }

    /// Describes the errors in each correct member's view, one line per member.
    pub fn explain(&self) -> String {
        let running: BTreeSet<_> = self.running().into_iter().collect();
        let mut text = String::new();
        for node in self.correct() {
            let Some(view) = self.running_member(node).map(Protocol::view) else {
                writeln!(text, "{node:4} is still starting")
                    .expect("writing to a String cannot fail");
                continue;
            };
            let live = self.live_view(node);
            let missing: Vec<_> = running.difference(&live).collect();
            let extra: Vec<_> = live.difference(&running).collect();
            let digest = &view.digest()[..4];
            let links = self.linked(node).len();

            writeln!(
                text,
                "{node:4} joined {} live {} digest {digest:02x?} links {links} missing {missing:?} extra {extra:?}",
                view.joined(),
                view.live(),
            )
            .expect("writing to a String cannot fail");
        }
        text
    }

    /// Returns (time, observer, subject) for each removal of a correct member by another correct
    /// member at or after `since`. Only members that are still running are included.
    pub fn removals(&self, since: Mono) -> Vec<(Mono, usize, usize)> {
        let correct: BTreeSet<_> = self.correct().into_iter().collect();
        self.observations_since(since)
            .iter()
            .filter_map(|seen| match &seen.notice {
                Notification::Down { member, .. } => {
                    Some((seen.at, seen.observer, self.index(member)))
                }
                _ => None,
            })
            .filter(|(_, observer, subject)| {
                correct.contains(observer) && correct.contains(subject)
            })
            .collect()
    }
}
