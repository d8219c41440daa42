//! Plays a scenario against the user's own program.

use super::{Builder, Client, Simulation, Virtual, WAIT_MAX};
use crate::{
    Expectation, Options, Outcome, Scenario, ScenarioError, Setting, Verdict, Violation,
    report::{report_page, report_summary},
    run::Runner,
    scenario::{self, Failures, Line, ScenarioAction},
    trace::{ExplainedFailure, Trace, TraceRecorder},
    world::{World, client::Service},
};
use futures_util::{FutureExt, future::LocalBoxFuture};
use std::{fmt, fs, io, panic::AssertUnwindSafe, path::Path, rc::Rc};

/// Maximum number of runs that [`ScenarioTest::shrink`] tries, as for `ifrit-sim shrink`.
const SHRINK_RUNS: usize = 400;
/// The name of the test's own check among the expectations.
const CHECK: &str = "check";

type Check = Box<dyn Fn(Vec<Client>) -> LocalBoxFuture<'static, ()>>;

/// A scenario file whose members run your program.
///
/// The scenario's faults, attackers, invariants and expectations apply as in `ifrit-sim run`, with
/// `stack = "client"`. Each start of a member starts the program, and a member's process ends when
/// its event loop does. A panic in the program fails the run.
///
/// ```
/// use ifrit_sim::app::ScenarioTest;
///
/// // A path, or the name of a bundled scenario.
/// let test = ScenarioTest::read_with("crash", &["members=4".parse()?], |builder| builder.start())?
///     .check(async |members| assert_eq!(members[0].snapshot().peers().count(), members.len() - 1));
///
/// let run = test.run(1)?;
/// assert!(run.passed(), "{run}");
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
///
/// A `load` runs beside the program, on topics of its own. `send` and `greet` need the handlers of
/// the simulator's own application, so a scenario with them is refused.
pub struct ScenarioTest {
    scenario: Scenario,
    program: Service,
    check: Option<Check>,
}

impl ScenarioTest {
    /// Reads a scenario. `program` is the function that [`Simulation::start`] takes.
    ///
    /// # Errors
    /// Fails if the scenario is invalid, or cannot run with a program.
    pub fn read<F, Fut, E>(path: impl AsRef<Path>, program: F) -> Result<Self, ScenarioError>
    where
        F: Fn(Builder<Virtual>) -> Fut + 'static,
        Fut: Future<Output = Result<Client, E>> + Send + 'static,
        E: fmt::Debug,
    {
        Self::read_with(path, &[], program)
    }

    /// Like [`ScenarioTest::read`], but first replaces the values that `settings` name.
    ///
    /// # Errors
    /// Also fails if the scenario is invalid with these settings.
    pub fn read_with<F, Fut, E>(
        path: impl AsRef<Path>,
        settings: &[Setting],
        program: F,
    ) -> Result<Self, ScenarioError>
    where
        F: Fn(Builder<Virtual>) -> Fut + 'static,
        Fut: Future<Output = Result<Client, E>> + Send + 'static,
        E: fmt::Debug,
    {
        let stack = "stack=client".parse().expect("the setting is valid");
        let scenario = Scenario::read_with(path.as_ref(), &[settings, &[stack]].concat())?;

        let reason = "needs the simulator's own application: send from your program, or use `load`";
        if scenario.greet_on_up {
            return Err(scenario.error(Line(0), "greet_on_up", reason));
        }
        for (index, at) in scenario.at.iter().enumerate() {
            if matches!(at.action, ScenarioAction::Send { .. } | ScenarioAction::Greet(_)) {
                return Err(scenario.error(
                    at.line,
                    &format!("at[{index}].do.{}", at.action.name()),
                    reason,
                ));
            }
        }

        let program = Service::new(move |builder| {
            program(builder).map(|started| started.map(|client| (client, ())))
        });
        Ok(Self { scenario, program, check: None })
    }

    /// Adds a check that runs after the scenario's end, and fails by panicking, as `assert!` does.
    /// It gets the clients of the members that are running then, in the order of their numbers.
    /// Virtual time goes on while it waits.
    #[must_use]
    pub fn check(mut self, check: impl AsyncFn(Vec<Client>) + 'static) -> Self {
        let check = Rc::new(check);
        self.check = Some(Box::new(move |members| {
            let check = Rc::clone(&check);
            Box::pin(async move { check(members).await })
        }));
        self
    }

    /// Plays the scenario with a seed.
    ///
    /// # Errors
    /// Fails if the scenario cannot run, for example because the program does not start.
    pub fn run(&self, seed: u64) -> Result<ScenarioRun, ScenarioError> {
        self.play(&self.scenario, seed)
    }

    /// Returns a smaller scenario that fails with this seed as the whole one does. A panic counts as
    /// the same failure if it is in the same place. Save the result with [`Scenario::to_toml`].
    ///
    /// # Errors
    /// Fails if the scenario cannot run, or passes.
    pub fn shrink(&self, seed: u64) -> Result<Scenario, ScenarioError> {
        let mut scenario = self.scenario.clone();
        scenario.seeds = vec![seed];

        let failures = self.run(seed)?.failures(&scenario);
        if failures.is_empty() {
            return Err(scenario.error(
                Line(0),
                "",
                format!("passes with seed {seed}: nothing to shrink"),
            ));
        }

        // A candidate that is invalid or cannot run does not count as failing.
        let fails = |candidate: &Scenario| {
            let valid = Scenario::parse(&candidate.file, &candidate.to_toml(), None);
            valid.and_then(|it| Ok(self.play(&it, seed)?.failures(&it))).unwrap_or_default()
        };
        Ok(scenario::shrink(scenario, &failures, SHRINK_RUNS, fails, |_, _| {}).scenario)
    }

    fn play(&self, scenario: &Scenario, seed: u64) -> Result<ScenarioRun, ScenarioError> {
        let mut recorder = TraceRecorder::new(scenario, seed).with_playback().with_program();
        let options = Options { listeners: vec![&mut recorder] };
        let (outcome, world) =
            Runner::new(scenario, seed, Some(self.program.clone()), options)?.run()?;

        let mut run = ScenarioRun { trace: recorder.finish(outcome) };
        if let Some(check) = &self.check {
            run.add_check(first_failure(check, world));
        }
        Ok(run)
    }
}

/// Runs the test's check, and returns the first panic of the check or of a member.
fn first_failure(check: &Check, world: World) -> Option<String> {
    let members = (0..world.len()).filter_map(|member| world.client(member).cloned()).collect();
    let until = world.now() + WAIT_MAX;

    let mut net = Simulation::around(world);
    let ended = net.run_until(AssertUnwindSafe(check(members)).catch_unwind(), until);
    // The panic's message comes from a hook, which the test may have replaced.
    let failure = match ended {
        Some(Ok(())) => None,
        Some(Err(_)) => Some("panicked".to_owned()),
        None => Some(format!("did not complete within {WAIT_MAX:?}")),
    };
    net.world.take_panics().into_iter().next().or(failure)
}

impl fmt::Debug for ScenarioTest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScenarioTest")
            .field("scenario", &self.scenario.name)
            .finish_non_exhaustive()
    }
}

/// One run of a [`ScenarioTest`]. It displays as the summary that `ifrit-sim run` prints.
#[derive(Debug)]
pub struct ScenarioRun {
    trace: Trace,
}

impl ScenarioRun {
    /// Returns `true` if the invariants, the scenario's expectations and the test's check hold, and
    /// nothing has panicked.
    pub fn passed(&self) -> bool {
        self.trace.outcome.passed()
    }

    /// Returns the results and statistics. A failed check is the violation `expect.check`.
    pub fn outcome(&self) -> &Outcome {
        &self.trace.outcome
    }

    /// Writes the page that replays the run. Its timeline has the program's
    /// [notes](ifrit_driver::driver::Runtime::note).
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn write_page(&self, path: impl AsRef<Path>) -> io::Result<()> {
        fs::write(path, report_page(&self.trace))
    }

    fn add_check(&mut self, failure: Option<String>) {
        let Trace { header, expectations, outcome, explanations, .. } = &mut self.trace;
        let seen = if failure.is_some() { "fails" } else { "passes" };
        expectations.push(Expectation {
            name: CHECK.into(),
            limit: "passes".into(),
            seen: seen.into(),
            holds: failure.is_none(),
        });
        let Some(detail) = failure else { return };

        let invariant = format!("expect.{CHECK}");
        let witness =
            Violation { invariant, at_s: header.until_s, member: None, observer: None, detail };
        outcome.verdict = Verdict::Fail;
        outcome.violations.push(witness.clone());

        explanations.push(ExplainedFailure {
            witness,
            knowledge: None,
            excuses: Vec::new(),
            faults: Vec::new(),
            other_faults: Vec::new(),
        });
    }

    /// Returns the failed checks, and the place of each panic.
    fn failures(&self, scenario: &Scenario) -> Failures {
        let outcome = self.outcome();
        let place = |it: &Violation| {
            Some(it.detail.split_once("panicked at ")?.1.split(' ').next()?.to_owned())
        };

        let mut failures = outcome.failures(scenario);
        failures.extend(outcome.violations.iter().find_map(place));
        failures
    }
}

impl fmt::Display for ScenarioRun {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        anstream::adapter::strip_str(&report_summary(&self.trace)).fmt(f)
    }
}
