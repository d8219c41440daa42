//! `search`: looks for attacks that remove a correct member. `search --show PLAN` shows one that was found.

use super::{CommandResult, progress};
use anstream::println;
use ifrit_sim::search::{self, Exclude, Plan, Search};
use serde::Serialize;
use std::{
    num::NonZero,
    sync::{
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
        mpsc::{self, RecvTimeoutError},
    },
    thread,
    time::{Duration, Instant},
};

/// How often the progress bar is updated.
const TICK: Duration = Duration::from_millis(500);

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// The first seed; each job takes the next one
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// How long to search: 30s, 5m, 1h
    #[arg(long = "for", value_name = "DURATION", default_value = "1m", value_parser = humantime::parse_duration)]
    span: Duration,
    /// Searches at the same time [default: one per processor]
    #[arg(long)]
    jobs: Option<usize>,
    /// Stop after this many finds
    #[arg(long, default_value_t = 1)]
    finds: usize,
    /// Leave out `clocks` (different clocks, wrong dates) or `faults` (loss, crashes, joins, cut links)
    #[arg(long, value_delimiter = ',')]
    without: Vec<What>,
    /// Run a plan that a search has found, and print what each member observes
    #[arg(long, value_name = "PLAN", conflicts_with_all = ["span", "jobs", "finds", "without"])]
    show: Option<Plan>,
    /// Print one JSON line per find, and one at the end
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum What {
    Clocks,
    Faults,
}

/// The JSON line of a find.
#[derive(Debug, Serialize)]
struct Find {
    seed: u64,
    /// The runs and seconds until it was found, without those that shrank it.
    runs: u64,
    seconds: f64,
    plan: String,
    story: String,
}

/// The JSON line at the end.
#[derive(Debug, Serialize)]
struct End {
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
    let jobs = args.jobs.unwrap_or_else(|| thread::available_parallelism().map_or(1, NonZero::get)).max(1);
    let without = Exclude {
        clocks: args.without.contains(&What::Clocks),
        faults: args.without.contains(&What::Faults),
    };
    let (began, bar) = (now(), progress::bar(None));
    let (runs, over) = (AtomicU64::new(0), AtomicBool::new(false));
    let mut finds = 0;
    thread::scope(|scope| {
        let (to, from) = mpsc::sync_channel(jobs);
        for seed in (args.seed..).take(jobs) {
            let (to, runs, over) = (to.clone(), &runs, &over);
            scope.spawn(move || {
                let mut search = Search::new(seed, without);
                while !over.load(Relaxed) {
                    let found = search.step();
                    runs.fetch_add(1, Relaxed);
                    let Some(plan) = found else { continue };
                    let seconds = now().duration_since(began).as_secs_f64();
                    let plan = search.shrink(plan);
                    let story = search::show(&plan, false).0;
                    let find = Find { seed, runs: search.runs(), seconds, plan: plan.to_string(), story };
                    if to.send(find).is_err() {
                        return;
                    }
                }
            });
        }
        drop(to);
        while finds < args.finds && began.elapsed() < args.span {
            match from.recv_timeout(TICK) {
                Ok(find) => {
                    finds += 1;
                    bar.suspend(|| print(args, &find));
                }
                Err(RecvTimeoutError::Timeout) => bar.set_position(runs.load(Relaxed)),
                Err(RecvTimeoutError::Disconnected) => break,
            }
        }
        over.store(true, Relaxed);
        // Plans that were found in the last moment are shrunk and printed too.
        for find in from.iter().take(args.finds - finds) {
            finds += 1;
            bar.suspend(|| print(args, &find));
        }
        // A thread with more finds must not wait for a receiver for ever.
        drop(from);
    });
    bar.finish_and_clear();
    let end = End { runs: runs.load(Relaxed), seconds: began.elapsed().as_secs_f64(), finds };
    match args.json {
        true => println!("{}", line(&end)),
        false => println!("{} runs in {:.0} s: {} attacks found", end.runs, end.seconds, end.finds),
    }
    Ok(finds == 0)
}

fn print(args: &Args, find: &Find) {
    if args.json {
        return println!("{}", line(find));
    }
    println!(
        "A correct member is removed (seed {}, after {} runs and {:.1} s):\n{}\n  show it: ifrit-sim search --show {}\n",
        find.seed, find.runs, find.seconds, find.story, find.plan
    );
}

fn line(of: &impl Serialize) -> String {
    serde_json::to_string(of).expect("plain data always serialises")
}

#[expect(clippy::disallowed_methods, reason = "the time limit is real time")]
fn now() -> Instant {
    Instant::now()
}
