//! `shrink FILE`: minimises a failing scenario while preserving the failure.

use super::{
    CommandResult,
    file::save,
    jobs::{self, Job, JobError},
    output,
    progress::Progress,
    settings::Settings,
};
use ifrit_node::internals::escaped;
use ifrit_sim::{
    run_command,
    scenario::{Failures, Inputs, Scenario, ShrinkResult, shrink},
};
use std::path::{Path, PathBuf};

/// Failure name for a run that panics.
const PANICS: &str = "breaks-down";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The failing scenario file
    file: PathBuf,
    /// The seed that triggers the failure [default: the scenario's first seed]
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    settings: Settings,
    /// Output file for the minimised scenario [default: NAME-SEED.toml]
    #[arg(long)]
    out: Option<PathBuf>,
    /// Maximum number of runs
    #[arg(long, default_value_t = 400)]
    runs: usize,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    let mut scenario =
        Scenario::read_with(&args.file, &args.settings.all()).map_err(|error| error.to_string())?;
    let seed =
        args.seed.or_else(|| scenario.seeds.first().copied()).ok_or("the scenario has no seed")?;
    scenario.seeds = vec![seed];

    let dir = tempfile::tempdir().map_err(|error| error.to_string())?;
    let file = dir.path().join("candidate.toml");
    let failures = failures(&file, &scenario, seed)?;
    if failures.is_empty() {
        return Err(format!(
            "{} passes every check that seed {} exercises: nothing to shrink",
            args.file.display(),
            seed
        ));
    }
    anstream::eprintln!("failures: {}", join_names(&failures));

    let bar = Progress::new(None, "runs");
    let fails = |candidate: &Scenario| {
        bar.inc();
        // A candidate that cannot be run does not count as failing.
        self::failures(&file, candidate, seed).unwrap_or_default()
    };
    let report = |removed: &str, current: &Scenario| {
        let step = format!("without {removed}: {} members, {:?}", current.members, current.until);
        bar.suspend(|| anstream::eprintln!("{}", escaped(&step)));
    };
    let shrunk = shrink(scenario, &failures, args.runs, fails, report);
    drop(bar);

    // The name comes from the file, and must not choose the directory.
    let name = shrunk.scenario.name.replace(|c: char| !c.is_alphanumeric() && c != '-', "_");
    let out = args.out.clone().unwrap_or_else(|| format!("{name}-{seed}.toml").into());
    save(&out, |out| out.write_all(text(args, seed, &shrunk, &failures).as_bytes()))?;

    output::lines(&format!(
        "{}: members: {}, until: {:?}, entries: {}, adversaries: {}, after {} runs{}\n  reproduce: {}",
        out.display(),
        shrunk.scenario.members,
        shrunk.scenario.until,
        shrunk.scenario.at.len(),
        shrunk.scenario.adversary.len(),
        shrunk.runs,
        if shrunk.is_minimal { "" } else { "; increase --runs to try shrinking further" },
        run_command(&out.to_string_lossy(), seed, &[] as &[String]),
    ));
    Ok(true)
}

/// Runs a scenario and returns its failures, or an error if it cannot be run.
fn failures(file: &Path, scenario: &Scenario, seed: u64) -> Result<Failures, String> {
    std::fs::write(file, scenario.to_toml())
        .map_err(|error| format!("{}: {error}", file.display()))?;

    let job = Job {
        file: file.to_owned(),
        seed,
        settings: Vec::new(),
        inputs: jobs::encode(&Inputs::default())?,
    };
    let outcome = match job.outcome() {
        Ok(outcome) => outcome,
        Err(JobError::Abnormal(_)) => return Ok([PANICS.to_owned()].into()),
        Err(JobError::Invalid(reason)) => return Err(reason),
    };

    Ok(outcome.failures(scenario))
}

fn join_names(failures: &Failures) -> String {
    failures.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn text(args: &Args, seed: u64, shrunk: &ShrinkResult, failures: &Failures) -> String {
    let from = escaped(&args.file.file_name().unwrap_or_default().to_string_lossy());
    format!(
        "# Shrunk from {from}, seed {seed}: failed with {}.\n{}",
        join_names(failures),
        shrunk.scenario.to_toml()
    )
}
