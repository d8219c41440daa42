//! `run FILE`: runs one scenario with each of its seeds.

use super::{
    CommandResult,
    file::{check_distinct, save},
    jobs::{self, Job},
    settings::Settings,
};
use ifrit_sim::{Options, scenario::Scenario, trace::TraceRecorder};
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// A scenario file, or the name of a bundled scenario (see `list`)
    file: PathBuf,
    /// Run only this seed
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    settings: Settings,
    /// Print one JSON line per seed, in order
    #[arg(long)]
    json: bool,
    /// Number of seeds to run in parallel, each in its own process
    #[arg(long, default_value_t = 1)]
    jobs: usize,
    /// Write a trace for `report` and `replay` (one seed only)
    #[arg(long, value_name = "OUT")]
    trace: Option<PathBuf>,
    /// Write an HTML report for the run (one seed only)
    #[arg(long, value_name = "OUT.html")]
    report: Option<PathBuf>,
}

impl Args {
    /// Returns the arguments for running `file`, for commands that were given a scenario.
    pub(super) fn new(
        file: PathBuf,
        seed: Option<u64>,
        json: bool,
        report: Option<PathBuf>,
    ) -> Self {
        Self { file, seed, settings: Settings::default(), json, jobs: 1, trace: None, report }
    }
}

/// Returns `true` if `path` names a scenario, valid or not, rather than a trace.
pub(super) fn is_scenario(path: &Path) -> bool {
    let is_toml = path.extension().is_some_and(|extension| extension == "toml");
    is_toml || Scenario::text(path).is_ok_and(|text| text.contains("format"))
}

pub(crate) fn run(args: &Args) -> CommandResult {
    for output in args.trace.iter().chain(&args.report) {
        check_distinct(&args.file, output)?;
    }

    let scenario =
        Scenario::read_with(&args.file, &args.settings.all()).map_err(|error| error.to_string())?;
    match (args.seed, &scenario.seeds[..]) {
        (Some(seed), _) | (None, &[seed]) => run_in_process(args, &scenario, seed),
        (None, _) if args.trace.is_some() || args.report.is_some() => {
            Err("the scenario has several seeds, but a trace or report covers a single run: select one with --seed".into())
        }
        (None, seeds) => run_each(args, seeds),
    }
}

fn run_in_process(args: &Args, scenario: &Scenario, seed: u64) -> CommandResult {
    // The JSON line alone needs no trace.
    if args.json && args.trace.is_none() && args.report.is_none() {
        let outcome = ifrit_sim::run(scenario, seed, Options::default())
            .map_err(|error| error.to_string())?;
        anstream::println!("{}", outcome.line());
        return Ok(outcome.passed());
    }

    let mut recorder = TraceRecorder::new(scenario, seed);
    let options = Options { listener: Some(&mut recorder) };
    let outcome = ifrit_sim::run(scenario, seed, options).map_err(|error| error.to_string())?;
    let trace = recorder.finish(outcome);

    if args.json {
        anstream::println!("{}", trace.outcome.line());
    } else {
        anstream::print!("{}", ifrit_sim::report_summary(&trace));
    }

    if let Some(file) = &args.trace {
        save(file, |out| trace.write(out))?;
    }
    if let Some(file) = &args.report {
        save(file, |out| out.write_all(ifrit_sim::report_page(&trace).as_bytes()))?;
    }
    Ok(trace.outcome.passed())
}

fn run_each(args: &Args, seeds: &[u64]) -> CommandResult {
    let job =
        |seed: &u64| Job { file: args.file.clone(), seed: *seed, settings: args.settings.all() };
    let runs: Vec<_> = seeds.iter().map(job).collect();

    let mut passed = true;
    if args.json {
        jobs::run(&runs, args.jobs, Job::outcome, |_, outcome| {
            passed &= outcome.passed();
            anstream::println!("{}", outcome.line());
        })?;
    } else {
        jobs::run(&runs, args.jobs, Job::summary, |_, (summary, has_passed)| {
            passed &= has_passed;
            anstream::println!("{summary}");
        })?;
    }
    Ok(passed)
}
