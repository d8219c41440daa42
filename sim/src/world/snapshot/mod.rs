//! The state that invariants, figures and reports look at: the world, the truth about its members, and their
//! views.

mod truth;
mod views;

pub use truth::{Excuse, GroundTruth, MemberFacts, Removal};
pub use views::Views;

use super::World;
use ifrit_core::{params::Params, time::Mono};

/// The state of a run at one moment.
#[derive(Debug)]
pub struct Snapshot<'a> {
    /// The world.
    pub world: &'a World,
    /// The truth about the members.
    pub truth: &'a GroundTruth,
    /// Which members see each other as live, as applications know it.
    pub views: &'a Views,
    /// The protocol's periods and bounds in this network.
    pub params: &'a Params,
}

impl Snapshot<'_> {
    /// The time of the world.
    pub fn now(&self) -> Mono {
        self.world.now()
    }
}
