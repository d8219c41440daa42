//! `sweep FILE…`: runs many seeds, on one or more machines, and prints the worst results.

use super::{
    CommandResult,
    jobs::{self, Job},
};
use anstream::println;
use clap::builder::PossibleValuesParser;
use ifrit_sim::{
    Outcome, excused_removals, run_command,
    scenario::{self, Scenario},
};
use std::{collections::BTreeMap, num::NonZero, path::PathBuf, thread};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The scenario files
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
    /// Override the number of members in the scenarios
    #[arg(long)]
    members: Option<usize>,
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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

#[derive(Clone, Debug, PartialEq, Eq)]
struct Seeds(std::ops::Range<u64>);

fn seeds(text: &str) -> Result<Seeds, String> {
    let parse = |text: &str| {
        text.parse::<u64>().map_err(|_| format!("`{text}` is not a non-negative integer"))
    };
    let seeds = match text.split_once("..") {
        Some((from, to)) => parse(from)?..parse(to)?,
        None => 0..parse(text)?,
    };
    if seeds.is_empty() { Err("the range is empty".into()) } else { Ok(Seeds(seeds)) }
}

pub(crate) fn run(args: &Args) -> CommandResult {
    let selected = select_jobs(args)?;
    let concurrency =
        args.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, NonZero::get));

    let mut runs = Vec::new();
    jobs::run(&selected, concurrency, Job::outcome, |job, outcome| {
        if args.json {
            println!("{}", outcome.line());
        }
        runs.push((job.clone(), outcome));
    })?;

    if !args.json {
        summary(&runs);
    }
    Ok(runs.iter().all(|(_, outcome)| outcome.passed()))
}

/// Returns one job per scenario and seed, restricted to the selected shard.
fn select_jobs(args: &Args) -> Result<Vec<Job>, String> {
    let members = args.members;
    let settings = || Vec::from_iter(members.map(scenario::Setting::members));
    let mut jobs = Vec::new();

    for file in &args.files {
        let scenario = Scenario::read(file, members).map_err(|error| error.to_string())?;
        let seeds = args.seeds.as_ref().map_or(scenario.seeds, |seeds| seeds.0.clone().collect());
        jobs.extend(seeds.into_iter().map(|seed| Job {
            file: file.clone(),
            seed,
            settings: settings(),
        }));
    }

    if args.generated
        && let Some(Seeds(seeds)) = &args.seeds
    {
        let job = |seed| Job {
            file: scenario::generated_name(args.theme.as_deref(), seed).into(),
            seed,
            settings: settings(),
        };
        jobs.extend(seeds.clone().map(job));
    }

    if let Some(Shard { index, of }) = args.shard {
        jobs = jobs.into_iter().skip(index).step_by(of).collect();
    }
    Ok(jobs)
}

/// A metric whose worst run is printed.
struct Metric {
    name: &'static str,
    /// Measures a run. Higher is worse.
    measure: fn(&Outcome) -> Option<f64>,
    unit: &'static str,
}

const METRICS: &[Metric] = &[
    Metric {
        name: "slowest convergence after the last disturbance",
        measure: |outcome| outcome.converged_after_s,
        unit: "s",
    },
    Metric { name: "slowest detection", measure: |outcome| outcome.detection.all_s, unit: "s" },
    Metric {
        name: "most false removals, in pairs",
        measure: |outcome| Some(outcome.false_removals.pairs as f64),
        unit: "",
    },
    Metric {
        name: "most state changes among healthy members",
        measure: |outcome| Some(outcome.transitions.healthy as f64),
        unit: "",
    },
    Metric {
        name: "most state changes of a disturbed member",
        measure: |outcome| Some(outcome.transitions.disturbed_max as f64),
        unit: "",
    },
    Metric {
        name: "highest traffic",
        measure: |outcome| Some(outcome.traffic.bytes_per_member_per_s.max),
        unit: "B/s",
    },
];

fn summary(runs: &[(Job, Outcome)]) {
    let failed: Vec<_> = runs.iter().filter(|(_, outcome)| !outcome.passed()).collect();
    println!("{} of {} runs passed", runs.len() - failed.len(), runs.len());

    for Metric { name, measure, unit } in METRICS {
        let values = runs.iter().filter_map(|run| measure(&run.1).map(|value| (value, run)));
        if let Some((value, (job, outcome))) = values.max_by(|a, b| a.0.total_cmp(&b.0))
            && value > 0.0
        {
            println!("  {name}: {value} {unit} ({}, seed {})", outcome.scenario, job.seed);
        }
    }

    let mut excused = BTreeMap::new();
    for (excuse, count) in runs.iter().flat_map(|(_, outcome)| &outcome.excused_removals) {
        *excused.entry(*excuse).or_default() += count;
    }
    if let Some(line) = excused_removals(&excused) {
        println!("  {line}");
    }

    for (job, outcome) in failed {
        let reason = outcome.violations.first().map_or(String::new(), |violation| {
            format!("{}: {}", violation.invariant, violation.detail)
        });
        println!(
            "failed: {}   # {reason}",
            run_command(&job.file.to_string_lossy(), job.seed, &job.settings)
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_parse_as_count_or_range() {
        assert_eq!(seeds("3"), Ok(Seeds(0..3)));
        assert_eq!(seeds("100..200"), Ok(Seeds(100..200)));
        assert!(seeds("0").is_err() && seeds("5..5").is_err() && seeds("x").is_err());
    }

    #[test]
    fn shards_are_numbered_from_zero() {
        assert_eq!(shard("3/4"), Ok(Shard { index: 3, of: 4 }));
        assert!(["4/4", "0/0", "1", "a/b"].into_iter().all(|text| shard(text).is_err()));
    }
}
