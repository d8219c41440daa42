//! The `ifrit-sim` command: runs scenarios and searches, and reports the results.
//!
//! Exit codes: 0 if all checks passed, 1 if a check failed, 2 if the input is invalid.
#![forbid(unsafe_code)]

mod commands;

use clap::{Parser, Subcommand};
use std::process::ExitCode;

const EXAMPLES: &str = "\
Examples:
  ifrit-sim list
  ifrit-sim run liar
  ifrit-sim run my-scenario.toml --members 100 --seed 7 --json
  ifrit-sim run liar --seed 1 --report liar.html
  ifrit-sim run crash --members 10 --seed 1 --timeline
  ifrit-sim sweep crash --members 16,64 --set cluster_params.patience=1s,2s,4s --csv runs.csv
  ifrit-sim sweep crash liar restart --seeds 256 --members 20
  ifrit-sim sweep --generated --seeds 10000 --shard 0/4 --json > 0.jsonl
  ifrit-sim search --for 5m --seed 1
  ifrit-sim replay member.trace --timeline
  ifrit-sim shrink my-scenario.toml --seed 7 --out small.toml

Exit codes: 0 if all checks passed, 1 if a check failed, 2 if the input is invalid.";

/// Checks the Ifrit protocol in a simulated cluster with Byzantine members, packet loss and
/// partitions
#[derive(Debug, Parser)]
#[command(version, after_help = EXAMPLES)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// List the bundled scenarios and the adversary strategies
    List(commands::list::Args),
    /// Run one scenario with each of its seeds
    Run(commands::run::Args),
    /// Run scenarios with many seeds and parameters, and compare the results
    Sweep(commands::sweep::Args),
    /// Search for attacks that remove or hide a correct member, or hide a crash or values
    Search(commands::search::Args),
    /// Replay recordings or a simulation, and show what happened or where the replay diverges
    Replay(commands::replay::Args),
    /// Shrink a failing scenario
    Shrink(commands::shrink::Args),
    /// Write an HTML page that replays a simulation, or recordings of real members
    Report(commands::report::Args),
}

fn main() -> ExitCode {
    let result = match Cli::parse().command {
        Command::List(args) => commands::list::run(&args),
        Command::Run(args) => commands::run::run(&args),
        Command::Sweep(args) => commands::sweep::run(&args),
        Command::Search(args) => commands::search::run(&args),
        Command::Replay(args) => commands::replay::run(&args),
        Command::Shrink(args) => commands::shrink::run(&args),
        Command::Report(args) => commands::report::run(&args),
    };

    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::from(1),
        Err(error) => {
            commands::output::error(&error);
            ExitCode::from(2)
        }
    }
}
