//! `sweep FILE…`: runs many seeds and parameters, on one or more machines, and compares the
//! results.

use super::{
    CommandResult,
    file::{append, check_outputs, check_writable, save},
    jobs::{self, Job, Tally},
    output,
    study::{self, Run, Study},
};
use clap::builder::PossibleValuesParser;
use ifrit_sim::{
    Outcome, excused_removals,
    scenario::{self, Inputs, SEED_COUNT_MAX, Scenario, Setting},
};
use std::{collections::BTreeMap, num::NonZero, path::PathBuf, thread};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  ifrit-sim sweep crash --members 20 --seeds 100
  ifrit-sim sweep crash --members 16,64,256 --plot detection.svg --metric detection_s
  ifrit-sim sweep crash --members 20 --set cluster_params.patience=1s,2s,4s --set links.loss=0,0.2 --csv runs.csv
  ifrit-sim sweep --generated --seeds 10000 --shard 0/4 --json > 0.jsonl")]
pub(crate) struct Args {
    /// Scenario files, or names of bundled scenarios (see `list`)
    #[arg(required_unless_present = "generated")]
    files: Vec<PathBuf>,
    /// Generate a random scenario for each seed. Other commands accept it as `generated:SEED`
    #[arg(long, requires = "seeds")]
    generated: bool,
    /// Generate only scenarios of this theme. Other commands accept them as `generated:THEME:SEED`
    #[arg(long, requires = "generated", value_parser = PossibleValuesParser::new(scenario::theme_names()))]
    theme: Option<String>,
    /// Number of seeds, or a range such as `100..200` [default: each scenario's own seeds]
    #[arg(long, value_parser = seeds)]
    seeds: Option<Seeds>,
    /// Run the scenarios with each of several values for a key. Every combination of values runs
    /// with every seed
    #[arg(long, value_name = "KEY=A,B,C")]
    set: Vec<Setting>,
    /// Short for `--set members=A,B,C`, placed before any other `--set`
    #[arg(long, value_name = "A,B,C", value_parser = |list: &str| format!("members={list}").parse::<Setting>())]
    members: Option<Setting>,
    /// Write a CSV file with one row per run
    #[arg(long, value_name = "OUT.csv")]
    csv: Option<PathBuf>,
    /// Write an SVG plot of a metric against the first key that has several values. Each
    /// combination of the other keys gets its own line
    #[arg(long, value_name = "OUT.svg")]
    plot: Option<PathBuf>,
    /// The metric to plot
    #[arg(long, requires = "plot", default_value = study::TRAFFIC, value_parser = PossibleValuesParser::new(study::metric_names()))]
    metric: String,
    /// Number of runs to execute in parallel [default: one per CPU]
    #[arg(long)]
    jobs: Option<usize>,
    /// Print one JSON line per run, in order
    #[arg(long)]
    json: bool,
    /// Run only one of N shards (0/N, 1/N and so on), to split a sweep across machines
    #[arg(long, value_name = "I/N", value_parser = shard)]
    shard: Option<Shard>,
}

#[derive(Clone, Copy, Debug)]
struct Shard {
    index: usize,
    of: usize,
}

fn shard(text: &str) -> Result<Shard, String> {
    let invalid =
        || format!("invalid shard `{text}`: expected I/N, such as 0/4 to 3/4 for 4 shards");
    let (index, of) = text.split_once('/').ok_or_else(invalid)?;
    match (index.parse::<usize>(), of.parse::<usize>()) {
        (Ok(index), Ok(of)) if index < of => Ok(Shard { index, of }),
        _ => Err(invalid()),
    }
}

#[derive(Clone, Debug)]
struct Seeds(std::ops::Range<u64>);

fn seeds(text: &str) -> Result<Seeds, String> {
    let parse = |text: &str| {
        text.parse::<u64>().map_err(|_| format!("`{text}` is not a non-negative integer"))
    };
    let seeds = match text.split_once("..") {
        Some((from, to)) => parse(from)?..parse(to)?,
        None => 0..parse(text)?,
    };
    if seeds.end.saturating_sub(seeds.start) > SEED_COUNT_MAX {
        return Err(format!("a sweep has at most {SEED_COUNT_MAX} seeds: split it into ranges"));
    }
    if seeds.is_empty() { Err("the range is empty".into()) } else { Ok(Seeds(seeds)) }
}

pub(crate) fn run(args: &Args) -> CommandResult {
    let study = Study::new(args.members.iter().chain(&args.set))?;
    if args.plot.is_some() && !study.has_variables() {
        return Err("--plot needs a key with several values, such as --members 16,64".into());
    }

    let selected = select_jobs(args, &study)?;
    args.csv.iter().chain(&args.plot).try_for_each(|output| check_writable(output))?;

    let concurrency =
        args.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, NonZero::get));
    let mut tally = Tally::default();
    let mut runs = Vec::new();
    let mut csv = None;
    jobs::run(&selected, concurrency, Job::outcome, |job, result| {
        if let Some(outcome) = result.as_ref().ok().filter(|_| args.json) {
            output::json(outcome);
        }
        tally.add(job, result.as_ref().map(Outcome::passed));

        // An interrupted sweep keeps the rows that it has finished.
        let run = runs.push_mut(Run { job: job.clone(), result });
        match (&args.csv, &mut csv) {
            (None, _) => {}
            (Some(path), None) => csv = Some(save(path, |out| study.write_csv(run, true, out))?),
            (Some(path), Some(file)) => {
                let mut row = Vec::new();
                let written =
                    study.write_csv(run, false, &mut row).and_then(|()| append(file, &row));
                written.map_err(|error| format!("{}: {error}", path.display()))?;
            }
        }
        Ok(())
    })?;

    if !args.json {
        if study.has_variables() {
            output::lines(&study.table(&runs));
        }
        summary(&runs);
    }
    if let Some(file) = &args.plot {
        save(file, |out| out.write_all(study.plot(&runs, &args.metric).svg().as_bytes()))?;
    }
    tally.finish()
}

/// Returns one job per scenario, combination of settings and seed, restricted to the selected
/// shard.
fn select_jobs(args: &Args, study: &Study) -> Result<Vec<Job>, String> {
    let combinations = study.combinations();
    let mut jobs = Vec::new();

    for file in &args.files {
        let mut inputs = Inputs::default();
        let read = |settings| {
            Scenario::read_from(&mut inputs, file, settings).map_err(|error| error.to_string())
        };
        let scenarios =
            combinations.iter().map(Vec::as_slice).map(read).collect::<Result<Vec<_>, _>>()?;
        let inputs = jobs::encode(&inputs)?;

        for (settings, scenario) in combinations.iter().zip(scenarios) {
            check_outputs(&scenario, [&args.csv, &args.plot])?;

            let seeds =
                args.seeds.as_ref().map_or(scenario.seeds, |seeds| seeds.0.clone().collect());
            let job = |seed| Job {
                file: file.clone(),
                seed,
                settings: settings.clone(),
                inputs: inputs.clone(),
            };
            jobs.extend(seeds.into_iter().map(job));
        }
    }

    if args.generated
        && let Some(Seeds(seeds)) = &args.seeds
    {
        let inputs = jobs::encode(&Inputs::default())?;
        for settings in &combinations {
            let job = |seed| Job {
                inputs: inputs.clone(),
                file: scenario::generated_name(args.theme.as_deref(), seed).into(),
                seed,
                settings: settings.clone(),
            };
            jobs.extend(seeds.clone().map(job));
        }
    }

    if let Some(Shard { index, of }) = args.shard {
        jobs = jobs.into_iter().skip(index).step_by(of).collect();
    }
    if jobs.is_empty() { Err("the shard has no runs".into()) } else { Ok(jobs) }
}

/// Prints the worst value of the main metrics, and the command of each run that has not passed.
fn summary(runs: &[Run]) {
    let passed = runs.iter().filter(|run| run.has_passed()).count();
    output::line(&format!("{passed} of {} runs passed", runs.len()));

    for (worst, metric) in study::METRICS.iter().filter_map(|it| Some((it.worst?, it))) {
        let values = runs.iter().filter_map(|run| Some((metric.of(run)?, run)));
        if let Some((value, run)) = values.max_by(|a, b| a.0.total_cmp(&b.0))
            && value > 0.0
        {
            let arguments = run.job.command().replace("ifrit-sim run ", "");
            output::line(&format!("  {}  ({arguments})", worst.replace("{}", &value.to_string())));
        }
    }

    let mut excused = BTreeMap::new();
    let outcomes = runs.iter().filter_map(|run| run.result.as_ref().ok());
    for (excuse, count) in outcomes.flat_map(|outcome| &outcome.excused_removals) {
        *excused.entry(*excuse).or_default() += count;
    }
    if let Some(line) = excused_removals(&excused) {
        output::line(&format!("  {line}"));
    }

    for run in runs.iter().filter(|run| !run.has_passed()) {
        output::line(&format!("failed: {}   # {}", run.job.command(), run.reason()));
    }
}
