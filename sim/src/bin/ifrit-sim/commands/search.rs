//! `search`: searches for attacks that break a guarantee, and writes them as scenarios.

use super::{CommandResult, file::save, output, progress::Progress};
use ifrit_sim::search::{Exclude, Search};
use serde::Serialize;
use std::{
    fs,
    num::NonZero,
    path::PathBuf,
    sync::{
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        mpsc::{self, RecvTimeoutError, SyncSender},
    },
    thread,
    time::{Duration, Instant},
};

/// Interval between progress bar updates.
const TICK: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// First seed; jobs use consecutive seeds
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How long to search: 30s, 5m, 1h
    #[arg(long = "for", value_name = "DURATION", default_value = "1m", value_parser = ifrit_driver::duration::parse_duration)]
    span: Duration,
    /// Number of searches to run in parallel [default: one per CPU]
    #[arg(long)]
    jobs: Option<usize>,
    /// Stop after this many counterexamples
    #[arg(long, default_value_t = 1)]
    finds: usize,
    /// Exclude `clocks` (clock skew, false timestamps, expiry) or `faults` (packet loss, crashes,
    /// joins, pauses, expiry, duplicated members, severed links, published values)
    #[arg(long, value_delimiter = ',')]
    without: Vec<Exclusion>,
    /// Directory for the counterexamples, which are written as scenario files
    #[arg(long, value_name = "DIR", default_value = ".")]
    out: PathBuf,
    /// Print one JSON line per counterexample, followed by a summary line
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Exclusion {
    Clocks,
    Faults,
}

#[derive(Debug, Serialize)]
struct Counterexample {
    seed: u64,
    /// Runs and seconds needed to find the counterexample, excluding shrinking.
    runs: u64,
    seconds: f64,
    harm: String,
    /// The scenario file.
    file: PathBuf,
    #[serde(skip)]
    text: String,
}

/// Final summary line of the JSON output.
#[derive(Debug, Serialize)]
struct Summary {
    runs: u64,
    seconds: f64,
    finds: usize,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    fs::create_dir_all(&args.out).map_err(|error| format!("{}: {error}", args.out.display()))?;

    let jobs =
        args.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, NonZero::get)).max(1);
    let without = Exclude {
        clocks: args.without.contains(&Exclusion::Clocks),
        faults: args.without.contains(&Exclusion::Faults),
    };

    let started = now();
    let bar = Progress::new(None, "runs");
    let runs = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let mut finds = 0;
    let mut saved = Ok(());
    let mut report = |found: Counterexample| {
        let result = bar.suspend(|| save_and_print(args, found));
        saved = saved.clone().and(result);
    };

    thread::scope(|scope| {
        let (tx, rx) = mpsc::sync_channel(jobs);
        for seed in (args.seed..).take(jobs) {
            let tx = tx.clone();
            let runs = &runs;
            let stop = &stop;
            scope.spawn(move || search_until_stopped(seed, without, started, runs, stop, &tx));
        }
        drop(tx);

        while finds < args.finds && started.elapsed() < args.span {
            match rx.recv_timeout(TICK) {
                Ok(counterexample) => {
                    finds += 1;
                    report(counterexample);
                }
                Err(RecvTimeoutError::Timeout) => bar.set(runs.load(Relaxed)),
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        stop.store(true, Relaxed);

        // Also shrink and print plans that were found just before the deadline.
        for counterexample in rx.iter().take(args.finds - finds) {
            finds += 1;
            report(counterexample);
        }

        // Drop the receiver so that threads with further counterexamples do not block forever.
        drop(rx);
    });
    drop(bar);
    saved?;

    let summary =
        Summary { runs: runs.load(Relaxed), seconds: started.elapsed().as_secs_f64(), finds };
    if args.json {
        output::line(&line(&summary));
    } else {
        output::lines(&format!(
            "{} runs in {:.0} s: {} attacks found",
            summary.runs, summary.seconds, summary.finds
        ));
    }
    Ok(finds == 0)
}

/// Runs one search and sends each shrunk counterexample, until `stop` is set or nobody listens.
fn search_until_stopped(
    seed: u64,
    without: Exclude,
    started: Instant,
    runs: &AtomicU64,
    stop: &AtomicBool,
    tx: &SyncSender<Counterexample>,
) {
    let mut search = Search::new(seed, without);
    while !stop.load(Relaxed) {
        let found = search.step();
        runs.fetch_add(1, Relaxed);
        let Some(plan) = found else { continue };

        let seconds = now().duration_since(started).as_secs_f64();
        let plan = search.shrink(plan);
        let mut find = search.play(&plan).expect("shrinking keeps the harm");

        let runs = search.runs();
        find.scenario.name = format!("find-{seed}-{runs}");
        let file = format!("{}.toml", find.scenario.name).into();
        let harm = find.harm.to_string();

        let counterexample =
            Counterexample { seed, runs, seconds, harm, file, text: find.to_toml() };
        if tx.send(counterexample).is_err() {
            return;
        }
    }
}

fn save_and_print(args: &Args, mut found: Counterexample) -> Result<(), String> {
    found.file = args.out.join(&found.file);
    save(&found.file, |out| out.write_all(found.text.as_bytes()))?;

    let Counterexample { seed, runs, seconds, harm, file, .. } = &found;
    if args.json {
        output::line(&line(&found));
    } else {
        output::lines(&format!(
            "A guarantee was broken (seed {seed}, after {runs} runs and {seconds:.1} s): {harm}"
        ));
        output::lines(&format!("  reproduce: ifrit-sim run {}\n", file.display()));
    }
    Ok(())
}

fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("plain data always serialises")
}

#[expect(clippy::disallowed_methods, reason = "the time limit is measured in real time")]
fn now() -> Instant {
    Instant::now()
}
