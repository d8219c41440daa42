//! The state that invariants, statistics and reports inspect: the world, the ground truth about its
//! members, and their views.

mod history;
pub(crate) mod ledger;
mod truth;
mod views;

pub use history::{Excuse, History};
pub(crate) use history::{MemberConditions, Period};
pub use truth::{GroundTruth, MemberFacts, Publication, Refusal, Removal};
pub use views::Views;

use super::World;
use ifrit_core::{Mono, params::Params};

/// The state of a run at a point in time.
#[derive(Debug)]
pub struct Snapshot<'a> {
    /// The simulated world.
    pub world: &'a World,
    /// The ground truth about the members.
    pub truth: &'a GroundTruth,
    /// The members that each member sees as live, as reported to its application.
    pub views: &'a Views,
    /// The protocol's timing parameters and limits for this network.
    pub params: &'a Params,
}

impl Snapshot<'_> {
    /// Returns the current world time.
    pub fn now(&self) -> Mono {
        self.world.now()
    }
}
