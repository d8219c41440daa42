//! `sweep FILE…`: runs many seeds, on one or more machines, and prints the worst results.

use super::{
    CommandResult,
    jobs::{self, Job},
};
use anstream::println;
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
    let parts =
        text.split_once('/').and_then(|(index, of)| Some((index.parse().ok()?, of.parse().ok()?)));
    let shard = parts.map(|(index, of)| Shard { index, of }).filter(|shard| shard.index < shard.of);
    shard.ok_or_else(|| {
        format!("invalid shard `{text}`: expected I/N, such as 0/4 to 3/4 for 4 shards")
    })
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
    let mut all = Vec::new();
    for file in &args.files {
        let scenario = Scenario::read(file, args.members).map_err(|error| error.to_string())?;
        let seeds = args.seeds.as_ref().map_or(scenario.seeds, |seeds| seeds.0.clone().collect());
        all.extend(seeds.into_iter().map(|seed| Job {
            file: file.clone(),
            seed,
            members: args.members,
        }));
    }
    if args.generated
        && let Some(Seeds(seeds)) = &args.seeds
    {
        let job =
            |seed| Job { file: scenario::generated_name(seed).into(), seed, members: args.members };
        all.extend(seeds.clone().map(job));
    }
    if let Some(Shard { index, of }) = args.shard {
        all = all.into_iter().skip(index).step_by(of).collect();
    }
    let concurrency =
        args.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, NonZero::get));
    let mut runs = Vec::new();
    jobs::run(&all, concurrency, Job::outcome, |job, outcome| {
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

/// Name, accessor (higher is worse) and unit of a metric whose worst run is printed.
type Metric = (&'static str, fn(&Outcome) -> Option<f64>, &'static str);

const METRICS: &[Metric] = &[
    ("slowest convergence after the last disturbance", |outcome| outcome.converged_after_s, "s"),
    ("slowest detection", |outcome| outcome.detection.all_s, "s"),
    ("most false removals, in pairs", |outcome| Some(outcome.false_removals.pairs as f64), ""),
    (
        "most state changes among healthy members",
        |outcome| Some(outcome.transitions.healthy as f64),
        "",
    ),
    (
        "most state changes of a disturbed member",
        |outcome| Some(outcome.transitions.disturbed_max as f64),
        "",
    ),
    ("highest traffic", |outcome| Some(outcome.traffic.bytes_per_member_per_s.max), "B/s"),
];

fn summary(runs: &[(Job, Outcome)]) {
    let failed: Vec<_> = runs.iter().filter(|(_, outcome)| !outcome.passed()).collect();
    println!("{} of {} runs passed", runs.len() - failed.len(), runs.len());
    for (name, metric, unit) in METRICS {
        let worst = runs.iter().filter_map(|run| metric(&run.1).map(|value| (value, run)));
        if let Some((value, (job, outcome))) =
            worst.max_by(|a, b| a.0.total_cmp(&b.0)).filter(|(value, _)| *value > 0.0)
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
            run_command(&job.file.to_string_lossy(), job.seed, job.members)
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
