//! `search`: searches for attacks that break a guarantee. `search --show PLAN` replays a
//! counterexample.

use super::{CommandResult, progress};
use anstream::println;
use ifrit_sim::search::{self, Exclude, Plan, Search};
use serde::Serialize;
use std::{
    num::NonZero,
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
    #[arg(long = "for", value_name = "DURATION", default_value = "1m", value_parser = humantime::parse_duration)]
    span: Duration,
    /// Number of searches to run in parallel [default: one per CPU]
    #[arg(long)]
    jobs: Option<usize>,
    /// Stop after this many counterexamples
    #[arg(long, default_value_t = 1)]
    finds: usize,
    /// Exclude `clocks` (clock skew, false timestamps, expiry) or `faults` (packet loss, crashes, joins,
    /// pauses, expiry, twins, severed links, values)
    #[arg(long, value_delimiter = ',')]
    without: Vec<Exclusion>,
    /// Run a plan found by an earlier search and print each member's observations
    #[arg(long, value_name = "PLAN", conflicts_with_all = ["span", "jobs", "finds", "without"])]
    show: Option<Plan>,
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
    plan: String,
    story: String,
}

/// Final summary line of the JSON output.
#[derive(Debug, Serialize)]
struct Summary {
    runs: u64,
    seconds: f64,
    finds: usize,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    if let Some(plan) = &args.show {
        let (story, harm) = search::show(plan, true);
        println!("{story}");
        return Ok(harm.is_none());
    }

    let jobs =
        args.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, NonZero::get)).max(1);
    let without = Exclude {
        clocks: args.without.contains(&Exclusion::Clocks),
        faults: args.without.contains(&Exclusion::Faults),
    };

    let started = now();
    let bar = progress::bar(None);
    let runs = AtomicU64::new(0);
    let stop = AtomicBool::new(false);
    let mut finds = 0;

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
                    bar.suspend(|| print(args, &counterexample));
                }
                Err(RecvTimeoutError::Timeout) => bar.set_position(runs.load(Relaxed)),
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        stop.store(true, Relaxed);

        // Also shrink and print plans that were found just before the deadline.
        for counterexample in rx.iter().take(args.finds - finds) {
            finds += 1;
            bar.suspend(|| print(args, &counterexample));
        }

        // Drop the receiver so that threads with further counterexamples do not block forever.
        drop(rx);
    });
    bar.finish_and_clear();

    let summary =
        Summary { runs: runs.load(Relaxed), seconds: started.elapsed().as_secs_f64(), finds };
    if args.json {
        println!("{}", line(&summary));
    } else {
        println!(
            "{} runs in {:.0} s: {} attacks found",
            summary.runs, summary.seconds, summary.finds
        );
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
        let story = search::show(&plan, false).0;

        let counterexample =
            Counterexample { seed, runs: search.runs(), seconds, plan: plan.to_string(), story };
        if tx.send(counterexample).is_err() {
            return;
        }
    }
}

fn print(args: &Args, counterexample: &Counterexample) {
    if args.json {
        println!("{}", line(counterexample));
        return;
    }

    println!(
        "A guarantee was broken (seed {}, after {} runs and {:.1} s):\n{}\n  show it: ifrit-sim search --show {}\n",
        counterexample.seed,
        counterexample.runs,
        counterexample.seconds,
        counterexample.story,
        counterexample.plan
    );
}

fn line(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("plain data always serialises")
}

#[expect(clippy::disallowed_methods, reason = "the time limit is measured in real time")]
fn now() -> Instant {
    Instant::now()
}
