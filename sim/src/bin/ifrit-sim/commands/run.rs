//! `run FILE`: runs one scenario with each of its seeds.

use super::{
    CommandResult,
    file::{check_outputs, save},
    jobs::{self, Job, Tally},
    output,
    progress::Progress,
    settings::Settings,
    timeline::{Selection, SimulationTimeline},
};
use ifrit_sim::{
    Listener, Options, Outcome,
    scenario::{Inputs, Scenario},
    trace::TraceRecorder,
};
use std::path::{Path, PathBuf};

#[derive(Debug, Default, clap::Args)]
pub(crate) struct Args {
    /// A scenario file, or the name of a bundled scenario (see `list`)
    pub(super) file: PathBuf,
    /// Run only this seed
    #[arg(long)]
    pub(super) seed: Option<u64>,
    #[command(flatten)]
    pub(super) settings: Settings,
    /// Print one JSON line per seed, in order
    #[arg(long)]
    pub(super) json: bool,
    /// Number of seeds to run in parallel, each in its own process
    #[arg(long, default_value_t = 1)]
    pub(super) jobs: usize,
    /// Write a trace for `report` and `replay` (one seed only)
    #[arg(long, value_name = "OUT")]
    pub(super) trace: Option<PathBuf>,
    /// Write an HTML page that replays the run (one seed only)
    #[arg(long, value_name = "OUT.html")]
    pub(super) report: Option<PathBuf>,
    /// Take the files' contents from standard input, where a parent process writes them
    #[arg(long, hide = true)]
    pub(super) inputs_on_stdin: bool,
    #[command(flatten)]
    pub(super) selection: Selection,
}

/// Returns `true` if `path` names a scenario, valid or not, rather than a trace.
pub(super) fn is_scenario(path: &Path) -> bool {
    let is_toml = path.extension().is_some_and(|extension| extension == "toml");
    is_toml || Scenario::text(path).is_ok_and(|text| text.contains("format"))
}

pub(crate) fn run(args: &Args) -> CommandResult {
    let mut inputs = if args.inputs_on_stdin { jobs::receive_inputs()? } else { Inputs::default() };
    let scenario = Scenario::read_from(&mut inputs, &args.file, &args.settings.all())
        .map_err(|error| error.to_string())?;
    check_outputs(&scenario, [&args.trace, &args.report])?;

    match (args.seed, &scenario.seeds[..]) {
        (Some(seed), _) | (None, &[seed]) => run_in_process(args, &scenario, seed),
        (None, _) if args.trace.is_some() || args.report.is_some() || args.selection.wants_timeline() => {
            Err("the scenario has several seeds, but a trace, report or timeline covers a single run: select one with --seed".into())
        }
        (None, seeds) => run_each(args, seeds, &inputs),
    }
}

fn run_in_process(args: &Args, scenario: &Scenario, seed: u64) -> CommandResult {
    // The JSON line alone needs no trace.
    let recorder = || TraceRecorder::new(scenario, seed);
    let mut recorder = if args.trace.is_some() || args.report.is_some() {
        Some(recorder().with_playback())
    } else {
        (!args.json).then(recorder)
    };

    let mut timeline = SimulationTimeline::new(&args.selection, scenario, args.json)?;
    let mut progress = timeline
        .is_none()
        .then(|| Progress::new(Some(scenario.until.as_secs() + 1), "virtual seconds"));

    let mut options = Options::default();
    options.listeners.extend(recorder.as_mut().map(|it| it as &mut dyn Listener));
    options.listeners.extend(timeline.as_mut().map(|it| it as &mut dyn Listener));
    options.listeners.extend(progress.as_mut().map(|it| it as &mut dyn Listener));
    let outcome =
        ifrit_sim::run_with(scenario, seed, options).map_err(|error| error.to_string())?;

    drop(progress);
    timeline.map(SimulationTimeline::finish).transpose()?;
    if args.json {
        output::json(&outcome);
    }

    let Some(recorder) = recorder else { return Ok(outcome.passed()) };
    let trace = recorder.finish(outcome);
    if !args.json {
        output::styled(&ifrit_sim::report_summary(&trace));
    }

    if let Some(file) = &args.trace {
        save(file, |out| trace.write(out))?;
    }
    if let Some(file) = &args.report {
        save(file, |out| out.write_all(ifrit_sim::report_page(&trace).as_bytes()))?;
    }
    Ok(trace.outcome.passed())
}

fn run_each(args: &Args, seeds: &[u64], inputs: &Inputs) -> CommandResult {
    let inputs = jobs::encode(inputs)?;
    let job = |seed: &u64| Job {
        file: args.file.clone(),
        seed: *seed,
        settings: args.settings.all(),
        inputs: inputs.clone(),
    };
    let runs: Vec<_> = seeds.iter().map(job).collect();

    let mut tally = Tally::default();
    if args.json {
        jobs::run(&runs, args.jobs, Job::outcome, |job, result| {
            tally.add(job, result.inspect(output::json).as_ref().map(Outcome::passed));
            Ok(())
        })?;
    } else {
        jobs::run(&runs, args.jobs, Job::summary, |job, result| {
            let result = result.inspect(|(summary, _)| output::styled(&format!("{summary}\n")));
            tally.add(job, result.as_ref().map(|(_, has_passed)| *has_passed));
            Ok(())
        })?;
    }
    tally.finish()
}
