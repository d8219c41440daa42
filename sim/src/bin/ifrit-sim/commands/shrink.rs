//! `shrink FILE --seed N`: writes the smallest scenario that fails in the same way.

use super::{CommandResult, jobs::Job, progress};
use ifrit_sim::{
    Outcome, run_command,
    scenario::{Failures, Scenario, ShrinkResult, shrink},
};
use std::path::{Path, PathBuf};

/// The failure of a run that panics.
const PANICS: &str = "breaks-down";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The scenario that fails
    file: PathBuf,
    /// The seed with which it fails
    #[arg(long)]
    seed: u64,
    /// Number of members, instead of that in the scenario
    #[arg(long)]
    members: Option<usize>,
    /// The file for the small scenario [default: NAME-SEED.toml]
    #[arg(long)]
    out: Option<PathBuf>,
    /// Most runs to try
    #[arg(long, default_value_t = 400)]
    runs: usize,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    let mut scenario = Scenario::read(&args.file, args.members).map_err(|error| error.to_string())?;
    scenario.seeds = vec![args.seed];
    let folder = tempfile::tempdir().map_err(|error| error.to_string())?;
    let file = folder.path().join("candidate.toml");
    let failures = failures(&file, &scenario, args.seed)?;
    if failures.is_empty() {
        return Err(format!(
            "{} passes with seed {}: there is nothing to shrink",
            args.file.display(),
            args.seed
        ));
    }
    anstream::eprintln!("fails: {}", listed(&failures));
    let bar = progress::bar(None);
    let fails = |candidate: &Scenario| {
        bar.inc(1);
        // A scenario that cannot run does not fail.
        self::failures(&file, candidate, args.seed).unwrap_or_default()
    };
    let report = |what: &str, now: &Scenario| {
        let step = format!("without {what}: {} members, {:?}", now.members, now.until);
        bar.suspend(|| anstream::eprintln!("{step}"));
    };
    let shrunk = shrink(scenario, &failures, args.runs, fails, report);
    bar.finish_and_clear();
    let out =
        args.out.clone().unwrap_or_else(|| format!("{}-{}.toml", shrunk.scenario.name, args.seed).into());
    std::fs::write(&out, text(args, &shrunk, &failures))
        .map_err(|error| format!("{}: {error}", out.display()))?;
    anstream::println!(
        "{}: {} members, {:?}, {} entries, {} adversaries, after {} runs{}\n  run it: {}",
        out.display(),
        shrunk.scenario.members,
        shrunk.scenario.until,
        shrunk.scenario.at.len(),
        shrunk.scenario.adversary.len(),
        shrunk.runs,
        if shrunk.is_least { "" } else { "; a higher --runs may make it smaller" },
        run_command(&out.to_string_lossy(), args.seed, None),
    );
    Ok(true)
}

/// How a scenario fails. It is an error if it cannot run.
fn failures(file: &Path, scenario: &Scenario, seed: u64) -> Result<Failures, String> {
    std::fs::write(file, scenario.to_toml()).map_err(|error| format!("{}: {error}", file.display()))?;
    let named =
        |outcome: Outcome| outcome.violations.into_iter().map(|violation| violation.invariant).collect();
    match (Job { file: file.to_owned(), seed, members: None }).outcome() {
        Ok(outcome) => Ok(named(outcome)),
        Err(error) if error.contains("broke down") => Ok([PANICS.to_owned()].into()),
        Err(error) => Err(error),
    }
}

fn listed(failures: &Failures) -> String {
    failures.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
}

fn text(args: &Args, shrunk: &ShrinkResult, failures: &Failures) -> String {
    let from = args.file.file_name().unwrap_or_default().to_string_lossy();
    format!(
        "# Shrunk from {from}, seed {}: failed with {}.\n{}",
        args.seed,
        listed(failures),
        shrunk.scenario.to_toml()
    )
}
