//! Runs a scenario once.
//!
//! ```text
//!   Scenario ──► timeline ──► World ──► notifications ──► Views ──► figures ─────┐
//!                   │                      │                ├──► Expected ──────┤──► Outcome (the JSON line)
//!                   └──► GroundTruth ──────┴────────────────┴──► invariants ────┘
//! ```
//!
//! Views follow the notifications of the applications: no run asks every member about every other. One entry
//! of the timeline costs N²/64 words, one notification costs a constant.

mod active_period;
mod disturbances;
mod expectations;
mod expected_views;
mod held_out;
mod meter;
mod outcome;
mod runner;
mod selector;
mod stats;
mod timeline;

pub use expectations::Expectation;
pub use expected_views::Expected;
pub use outcome::{
    Detection, FalseRemovals, HeldOut, Outcome, Rates, Traffic, Transitions, Verdict, ViewSizes, Violation,
};

use crate::{
    scenario::{Action, Adversary, Error, Scenario},
    world::{Observation, snapshot::Snapshot},
};

/// Watches a run without changing it. Reports are made from what a listener saw.
pub trait Listener {
    /// These members follow this strategy. Called before the run starts.
    fn on_adversary(&mut self, _how: &Adversary, _liars: &[usize]) {}

    /// The run starts.
    fn on_start(&mut self, _snapshot: &Snapshot<'_>) {}

    /// An entry of the timeline was applied to these members. The list is empty if the entry concerns all.
    fn on_action(&mut self, _snapshot: &Snapshot<'_>, _what: &Action, _members: &[usize]) {}

    /// An application received a notification. The views already include it.
    fn on_notice(&mut self, _snapshot: &Snapshot<'_>, _what: &Observation) {}

    /// One virtual second has passed, or the run ends. `expected` tells which views are right.
    fn on_second(&mut self, _snapshot: &Snapshot<'_>, _expected: &Expected) {}

    /// The run is over. `expectations` are those of the scenario, with what was seen.
    fn on_end(&mut self, _snapshot: &Snapshot<'_>, _expectations: Vec<Expectation>) {}
}

/// How to run.
#[derive(Default)]
pub struct Options<'a> {
    /// Who watches the run.
    pub listener: Option<&'a mut dyn Listener>,
}

impl std::fmt::Debug for Options<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options").field("listener", &self.listener.is_some()).finish()
    }
}

/// Runs `scenario` with this seed.
///
/// # Errors
/// The scenario cannot run, for example because a strategy refuses its parameters or a selector finds too few
/// members. The error has the line.
pub fn run<'a>(scenario: &'a Scenario, seed: u64, options: Options<'a>) -> Result<Outcome, Error> {
    runner::Runner::new(scenario, seed, options)?.run()
}
