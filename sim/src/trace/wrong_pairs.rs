//! Finds one wrong view that illustrates a failure, and explains it from the observer's knowledge.
//!
//! An explanation needs the observer's view at the time, but whether the run fails is known only at
//! its end. So a few candidates are explained during the run, and [`WrongPairs::finish`] chooses
//! among them.

use super::{Seconds, WrongPair, WrongPairKind};
use crate::{
    run::Expectation,
    world::{Observation, snapshot::Snapshot},
};
use ifrit_core::{MemberId, Mono, Notification};
use ifrit_node::Summary;
use std::collections::{BTreeMap, VecDeque};

/// Maximum number of notifications that are kept for explanations. The oldest are evicted.
const HISTORY_MAX: usize = 100_000;
/// Maximum number of wrong pairs that are followed. A partition of N members makes N²/2 of them.
const PAIRS_MAX: usize = 10_000;

/// An observer, and a member in its view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pair {
    pub(super) observer: usize,
    pub(super) member: usize,
}

#[derive(Debug, Default)]
pub(super) struct WrongPairs {
    history: VecDeque<Observation>,
    /// The pairs that were wrong in the previous sample, and since when.
    previous: BTreeMap<Pair, Seconds>,
    /// The same for the sample that is being taken.
    current: BTreeMap<Pair, Seconds>,
    first_false_removal: Option<WrongPair>,
    longest: Option<WrongPair>,
    latest: Option<WrongPair>,
}

impl WrongPairs {
    /// Remembers a notification if an explanation may need it.
    pub(super) fn record(&mut self, observation: &Observation) {
        let is_needed = matches!(
            observation.notice,
            Notification::Accused { .. }
                | Notification::Down { .. }
                | Notification::Expired { .. }
                | Notification::Restarted { .. }
        );
        if !is_needed {
            return;
        }

        if self.history.len() == HISTORY_MAX {
            self.history.pop_front();
        }
        self.history.push_back(observation.clone());
    }

    /// Records that an observer has reported a healthy member down.
    pub(super) fn false_removal(&mut self, snapshot: &Snapshot<'_>, pair: Pair, now: Seconds) {
        if self.first_false_removal.is_none() {
            self.first_false_removal = self.explain(snapshot, pair, now, now);
        }
    }

    /// Adds a wrong pair to the sample that is being taken.
    pub(super) fn add(&mut self, pair: Pair, now: Seconds) {
        let since = self.previous.get(&pair).copied();
        if since.is_some() || self.current.len() < PAIRS_MAX {
            self.current.insert(pair, since.unwrap_or(now));
        }
    }

    /// Completes a sample, and explains the pair that has been wrong for longest.
    pub(super) fn end_sample(&mut self, snapshot: &Snapshot<'_>, now: Seconds) {
        self.previous = std::mem::take(&mut self.current);
        let Some((&pair, &since)) = self.previous.iter().min_by_key(|(_, since)| **since) else {
            return;
        };
        let Some(wrong) = self.explain(snapshot, pair, since, now) else { return };

        let length = |wrong: &WrongPair| wrong.at_s.0 - wrong.since_s.0;
        if self.longest.as_ref().is_none_or(|longest| length(&wrong) > length(longest)) {
            self.longest = Some(wrong.clone());
        }
        self.latest = Some(wrong);
    }

    /// Returns the pair that best illustrates the failure of a run, if any view was ever wrong.
    pub(super) fn finish(self, expectations: &[Expectation]) -> Option<WrongPair> {
        let has_converged_late = expectations
            .iter()
            .any(|expectation| !expectation.holds && expectation.name.starts_with("converged"));

        let (kind, wrong) = if self.first_false_removal.is_some() {
            (WrongPairKind::FalseRemoval, self.first_false_removal)
        } else if !self.previous.is_empty() {
            (WrongPairKind::AtTheEnd, self.latest)
        } else if has_converged_late {
            (WrongPairKind::Last, self.latest)
        } else {
            (WrongPairKind::Longest, self.longest)
        };
        wrong.map(|wrong| WrongPair { kind, ..wrong })
    }

    fn explain(
        &self,
        snapshot: &Snapshot<'_>,
        Pair { observer, member }: Pair,
        since_s: Seconds,
        at_s: Seconds,
    ) -> Option<WrongPair> {
        let world = snapshot.world;
        let view = world.running_member(observer)?.view();
        let name = |id: &MemberId| match world.find(id) {
            Some(index) => format!("member {index}"),
            None => id.short().to_string(),
        };

        // The view has times on the observer's clock, and the history has world time.
        let now = world.clocks(observer).mono;
        let on_its_clock = |at: Mono| now - world.now().since(at);
        let history = self
            .history
            .iter()
            .filter(|observation| observation.observer == observer)
            .map(|observation| (on_its_clock(observation.at), &observation.notice));

        Some(WrongPair {
            // A placeholder, which `finish` replaces.
            kind: WrongPairKind::Longest,
            observer,
            member,
            is_listed: snapshot.views.live(observer, member),
            since_s,
            at_s,
            explanation: Summary::new(&view, world.id(member), history, now, &name),
        })
    }
}
