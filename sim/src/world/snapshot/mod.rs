//! The state that invariants, statistics and reports inspect: the world, the ground truth about its
//! members, and their views.

mod history;
pub(crate) mod ledger;
pub(crate) mod settling;
mod truth;
mod views;

pub use history::{ConditionHistory, Excuse};
pub(crate) use history::{MemberConditions, Period};
pub use truth::{FailedStart, GroundTruth, MemberFacts, Publication, RemovalKind};
pub use views::Views;

use super::World;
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
}
