//! The state that invariants, statistics and reports inspect: the world, the ground truth about its
//! members, and their views.

pub(crate) mod faults;
pub(crate) mod history;
pub(crate) mod ledger;
pub(crate) mod settling;
mod truth;
mod views;

pub use faults::FaultKind;
pub use history::{ConditionHistory, Excuse};
pub(crate) use history::{MemberConditions, Period};
pub use truth::{FailedStart, GroundTruth, MemberFacts, Publication, RemovalKind};
pub use views::Views;

use super::{World, broadcasts::Backlog};
use ifrit_core::{Mono, params::Params};

/// The state of a run at a point in time.
#[derive(Debug)]
pub struct WorldSnapshot<'a> {
    /// The simulated world.
    pub world: &'a World,
    /// The ground truth about the members.
    pub truth: &'a GroundTruth,
    /// The members that each member sees as live, as reported to its application.
    pub views: &'a Views,
    /// The protocol's timing parameters and limits for this cluster.
    pub params: &'a Params,
}

impl WorldSnapshot<'_> {
    /// Returns the current world time.
    pub fn now(&self) -> Mono {
        self.world.now()
    }

    /// Returns the loads' broadcasts that each present member still lacks. Only those count that
    /// were sent since it joined, by authors that have been running ever since.
    pub(crate) fn broadcast_backlogs(&self) -> impl Iterator<Item = (usize, Backlog)> {
        let joined = |member: usize| {
            let fact = &self.truth.facts[member];
            fact.joined.filter(|_| fact.is_present())
        };

        (0..self.world.len()).filter_map(move |member| {
            let own = joined(member)?;
            let since = |author| Some(joined(author)?.max(own));
            Some((member, self.world.loads.broadcasts.backlog(member, since)))
        })
    }
}
