//! Runs a scenario once.
//!
//! ```text
//!   Scenario ──► timeline ──► World ──► notifications ──► Views ──► stats ───────┐
//!                   │                      │                ├──► Expected ──────┤──► Outcome (the JSON line)
//!                   └──► GroundTruth ──────┴────────────────┴──► invariants ────┘
//! ```
//!
//! Views are tracked from application notifications, so a run never queries every pair of members.
//! A timeline entry costs N²/64 word operations, and a notification takes constant time.

mod active_period;
mod broadcasts;
mod calls;
mod checks;
mod disturbances;
mod expectations;
mod expected_views;
mod messages;
mod meter;
mod outcome;
mod runner;
#[cfg_attr(not(feature = "command"), path = "script/absent.rs")]
pub(crate) mod script;
mod selector;
mod stats;
mod timeline;
mod usage;
mod witness;

pub(crate) use {calls::CallCounter, outcome::round, runner::Runner};

pub use calls::{Completion, Operation};
pub use expectations::Expectation;
pub use expected_views::Expected;
pub use outcome::{
    BroadcastStats, CallLatency, CallStats, ClusterSummary, CrashDetection, Detection,
    NOT_EXERCISED, Outcome, Rates, RecordCounts, TrafficStats, Transitions, Unchecked, Verdict,
    ViewSizes, Violation,
};

use crate::{
    scenario::{Adversary, Error, Scenario, ScenarioAction},
    world::{Annotation, CoreStep, Observation, snapshot::WorldSnapshot},
};
use core::{ops::RangeInclusive, time::Duration};

/// Observes a run without affecting it. Reports are built from the data that a listener collects.
pub trait Listener {
    /// Called before the run starts, with an adversary and the members that it controls.
    fn on_adversary(&mut self, _adversary: &Adversary, _liars: &[usize]) {}

    /// Called when the run starts.
    fn on_start(&mut self, _snapshot: &WorldSnapshot<'_>) {}

    /// Called after a timeline entry is applied, with the affected members of each of its
    /// selectors. There are no groups if the entry affects the whole cluster.
    fn on_action(
        &mut self,
        _snapshot: &WorldSnapshot<'_>,
        _action: &ScenarioAction,
        _groups: &[Vec<usize>],
    ) {
    }

    /// Called when an application receives a notification. The views already reflect it.
    fn on_notice(&mut self, _snapshot: &WorldSnapshot<'_>, _observation: &Observation) {}

    /// Called when the user's program adds a line to the timeline.
    fn on_note(&mut self, _snapshot: &WorldSnapshot<'_>, _note: &Annotation) {}

    /// Called when an application learns the outcome of a call or a message.
    fn on_completion(&mut self, _completion: &Completion) {}

    /// Called every virtual second and at the end of the run, with the expected views.
    fn on_second(&mut self, _snapshot: &WorldSnapshot<'_>, _expected: &Expected) {}

    /// Called with a *witness*: an event that shows why an invariant or expectation may fail. It
    /// replaces any earlier witness for the same invariant or expectation. An expectation may still
    /// be met in the end.
    fn on_witness(&mut self, _snapshot: &WorldSnapshot<'_>, _witness: &Violation) {}

    /// Returns the part of the run in which [`on_step`](Self::on_step) should be called, if any.
    /// Decoding steps makes a run several times slower.
    fn steps_wanted(&self) -> Option<RangeInclusive<Duration>> {
        None
    }

    /// Called with each step of a member's core, before the notifications that it has caused.
    fn on_step(&mut self, _snapshot: &WorldSnapshot<'_>, _step: &CoreStep) {}

    /// Called when the run ends, with the scenario's expectations and the observed values.
    fn on_end(&mut self, _snapshot: &WorldSnapshot<'_>, _expectations: &[Expectation]) {}
}

/// Options for a run.
#[derive(Default)]
pub struct Options<'a> {
    /// The listeners that observe the run.
    pub listeners: Vec<&'a mut dyn Listener>,
}

impl Options<'_> {
    fn tell(&mut self, mut call: impl FnMut(&mut dyn Listener)) {
        self.listeners.iter_mut().for_each(|listener| call(*listener));
    }
}

impl std::fmt::Debug for Options<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Options").field("listeners", &self.listeners.len()).finish()
    }
}

/// Runs `scenario` with the given seed.
///
/// # Errors
/// Fails if the scenario cannot run, for example because a strategy rejects its parameters or a
/// selector matches too few members. The error includes the line number.
pub fn run(scenario: &Scenario, seed: u64) -> Result<Outcome, Error> {
    run_with(scenario, seed, Options::default())
}

/// Like [`run`], with listeners.
pub fn run_with<'a>(
    scenario: &'a Scenario,
    seed: u64,
    options: Options<'a>,
) -> Result<Outcome, Error> {
    Ok(Runner::new(scenario, seed, None, options)?.run()?.0)
}
