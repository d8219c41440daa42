//! Explains the witness of each failed check from what its observer knew at the time.

use super::{ExplainedFailure, bands::BandLog};
use crate::{
    run::{Expectation, Violation},
    world::{Observation, snapshot::WorldSnapshot},
};
use ifrit_core::{MemberId, Mono, Notification};
use ifrit_node::Summary;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Maximum number of notifications that are kept for explanations. Each observer has an equal
/// share, and its oldest are evicted.
const HISTORY_MAX: usize = 200_000;
/// Seconds for which a fault of other members is mentioned after its end: about two detections.
const RECENT_S: f64 = 6.0;

#[derive(Debug, Default)]
pub(super) struct Explanations {
    /// Per observer, its notifications in world time.
    history: BTreeMap<usize, VecDeque<(Mono, Notification)>>,
    by_check: BTreeMap<String, ExplainedFailure>,
}

impl Explanations {
    /// Remembers a notification if an explanation may need it.
    pub(super) fn record(&mut self, snapshot: &WorldSnapshot<'_>, observation: &Observation) {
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

        let history = self.history.entry(observation.observer).or_default();
        if history.len() >= HISTORY_MAX / snapshot.world.len() {
            history.pop_front();
        }
        history.push_back((observation.at, observation.notice.clone()));
    }

    /// Explains a witness, which replaces any earlier one of its check.
    pub(super) fn explain(&mut self, snapshot: &WorldSnapshot<'_>, witness: &Violation) {
        let pair = witness.observer.zip(witness.member);
        // An invariant has its own conditions, which a violation has met.
        let excusable = pair.filter(|_| witness.invariant.starts_with("expect."));

        let explanation = ExplainedFailure {
            witness: witness.clone(),
            knowledge: pair
                .and_then(|(observer, member)| self.knowledge(snapshot, observer, member)),
            excuses: excusable.map(|pair| excuses(snapshot, pair)).unwrap_or_default(),
            // The ends of these faults are not known yet.
            faults: Vec::new(),
            other_faults: Vec::new(),
        };
        self.by_check.insert(witness.invariant.clone(), explanation);
    }

    fn knowledge(
        &self,
        snapshot: &WorldSnapshot<'_>,
        observer: usize,
        member: usize,
    ) -> Option<Summary> {
        let world = snapshot.world;
        let view = world.running_member(observer)?.view();
        let name = |id: &MemberId| match world.find(id) {
            Some(index) => format!("member {index}"),
            None => id.short().to_string(),
        };

        // The view has times on the observer's clock, and the history has world time.
        let now = world.clocks(observer).mono;
        let started = snapshot.truth.facts[observer].started;
        let history = self.history.get(&observer).into_iter().flatten();
        let history = history
            .filter(|(at, _)| Some(*at) >= started)
            .map(|(at, notice)| (now - world.now().since(*at), notice));

        Some(Summary::new(&view, world.id(member), history, now, &name))
    }

    /// Returns the explanations of the checks that have failed, earliest first.
    pub(super) fn finish(
        self,
        expectations: &[Expectation],
        bands: &BandLog,
    ) -> Vec<ExplainedFailure> {
        let has_failed = |explanation: &ExplainedFailure| {
            let Some(key) = explanation.witness.invariant.strip_prefix("expect.") else {
                return true;
            };
            expectations
                .iter()
                .any(|expectation| expectation.name == key && expectation.is_refuted())
        };
        let mut explanations = Vec::from_iter(self.by_check.into_values().filter(has_failed));
        explanations.sort_by(|a, b| a.witness.at_s.total_cmp(&b.witness.at_s));

        for explanation in &mut explanations {
            let Violation { at_s, member, observer, .. } = explanation.witness;
            let members = Vec::from_iter(member.into_iter().chain(observer));
            [explanation.faults, explanation.other_faults] =
                bands.faults(&members, at_s - RECENT_S, at_s);
        }
        explanations
    }
}

/// Lists the assumptions of the guarantees that do not hold between two members.
fn excuses(snapshot: &WorldSnapshot<'_>, (observer, member): (usize, usize)) -> Vec<String> {
    let world = snapshot.world;
    let excuse = snapshot.truth.excuse(observer, member, snapshot.now());
    let mut excuses = Vec::from_iter(excuse.map(|excuse| excuse.describe().to_owned()));

    for member in BTreeSet::from([observer, member]) {
        let skew_ms =
            world.clocks(member).wall.as_unix_millis().abs_diff(world.wall().as_unix_millis());
        if u128::from(skew_ms) > snapshot.params.max_clock_skew.as_millis() {
            excuses
                .push(format!("the clock of member {member} is off by more than the maximum skew"));
        }
        if snapshot.truth.facts[member].expires.is_some_and(|at| at <= world.wall()) {
            excuses.push(format!("the certificate of member {member} has expired"));
        }
    }
    excuses
}
