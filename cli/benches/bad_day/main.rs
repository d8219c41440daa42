//! The example `cache` lives through a bad day: `cargo test --bench bad_day`, as root.
//!
//! ```text
//!   day ──faults──► deployment (real or simulated) ◄──calls── client ──► history ──► judge, table, chart
//! ```
//!
//! docs/internals/benchmarks.md describes the day, and has its results.

#[path = "../accuser/mod.rs"]
mod accuser;
#[path = "../../../driver-tokio/examples/cache.rs"]
#[allow(dead_code, unused_imports, reason = "neither its `main` nor its tests run here")]
mod cache;
mod chart;
mod client;
#[path = "../../tests/common/mod.rs"]
mod common;
mod day;
mod deployment;
mod history;
#[path = "../../tests/namespaces/hosts.rs"]
#[expect(dead_code, reason = "the remaining items are used by the tests")]
mod hosts;
mod judge;
mod member;
mod real;
mod simulated;
#[path = "../../tests/namespaces/site.rs"]
#[expect(
    dead_code,
    clippy::unwrap_used,
    reason = "test code; the remaining items are used by the tests"
)]
mod site;
mod table;
mod wan;

use anyhow::{Result, anyhow, ensure};
use clap::Parser;
use day::Day;
use history::{History, Outcome};
use real::Real;
use simulated::Simulated;
use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
};

/// Number of broken promises that are printed.
const SHOWN_MAX: usize = 20;

/// Runs the day in the simulator, checks that it fails there without the hand-over, and runs it
/// with real processes.
#[derive(Parser)]
struct Args {
    #[command(subcommand)]
    only: Option<Part>,
    /// Seeds the client and the simulator.
    #[arg(long, global = true, default_value_t = 1)]
    seed: u64,
    /// Members drop their entries when they leave, so the day must fail.
    #[arg(long, global = true)]
    no_hand_over: bool,
    /// Passed by `cargo bench`.
    #[arg(long, global = true, hide = true)]
    bench: bool,
}

#[derive(clap::Subcommand)]
enum Part {
    /// Runs only the simulated day, which does not need root.
    Simulated,
    /// Runs only the real day.
    Real,
    #[command(hide = true)]
    Member { dir: PathBuf, recording: PathBuf },
}

fn main() -> Result<()> {
    let Args { only, seed, no_hand_over, .. } = Args::parse();
    let hands_over = !no_hand_over;

    match only {
        Some(Part::Member { dir, recording }) => {
            real::run_member(dir, recording).map_err(|error| anyhow!(error))
        }
        Some(Part::Simulated) => simulated_day(seed, hands_over),
        Some(Part::Real) => real_day(seed, hands_over),
        None => {
            simulated_day(seed, hands_over)?;

            let history = Day::run(Simulated::new(seed), seed, false);
            let misses =
                judge::unexplained(&history).filter(|it| it.outcome == Outcome::Missed).count();
            ensure!(misses > 0, "the judge finds no lost write in a day without the hand-over");
            println!("without the hand-over, the judge objects to {misses} misses, as it should");

            real_day(seed, hands_over)
        }
    }
}

fn simulated_day(seed: u64, hands_over: bool) -> Result<()> {
    let out = empty_dir("simulated")?;
    let history = Day::run(Simulated::new(seed), seed, hands_over);
    report(&history, &out)
}

fn real_day(seed: u64, hands_over: bool) -> Result<()> {
    let out = empty_dir("real")?;
    let history = Day::run(Real::new(&out), seed, hands_over);

    // The replay page helps most if the day has failed.
    let verdict = report(&history, &out);
    replay(&out).and(verdict)
}

fn empty_dir(name: &str) -> Result<PathBuf> {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("bad-day").join(name);
    if dir.exists() {
        fs::remove_dir_all(&dir)?;
    }

    fs::create_dir_all(&dir)?;
    Ok(dir)
}

/// Prints the results, writes the chart, and fails if the judge finds a broken promise.
fn report(history: &History, out: &Path) -> Result<()> {
    table::print(history);

    let events = history.events.iter().map(|(at, by, event)| format!("{at:.3?} {by}: {event}\n"));
    fs::write(out.join("events.log"), events.collect::<String>())?;
    fs::write(out.join("bad-day.svg"), chart::draw(history))?;
    println!("the chart and the logs are in {}", out.display());

    let violations = judge::judge(history);
    for violation in violations.iter().take(SHOWN_MAX) {
        println!("FAILED: {violation}");
    }
    ensure!(violations.is_empty(), "the judge finds {} violations", violations.len());
    Ok(())
}

/// Replays all recordings in `out`, and combines them into one page.
fn replay(out: &Path) -> Result<()> {
    let mut command = Command::new(env!("CARGO"));
    command.current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join(".."));
    command.args(["run", "--quiet", "--bin", "ifrit-sim", "--", "report", "--out"]);
    command.arg(out.join("replay.html"));

    let mut recordings = Vec::new();
    for entry in fs::read_dir(out)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().contains(".rec") {
            recordings.push(entry.path());
        }
    }
    recordings.sort();
    command.args(recordings);

    ensure!(command.status()?.success(), "the recordings do not replay");
    Ok(())
}
