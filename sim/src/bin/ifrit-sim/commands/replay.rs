//! `replay TRACE`: repeats a recorded run, and compares.

use super::CommandResult;
use ifrit_core::recorder::{self, Ended, ReplayError, Replayed};
use ifrit_node::pki::RingVerifier;
use ifrit_sim::trace::{self, Repetition, Trace};
use std::{path::PathBuf, sync::Arc};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// A file from `ifrit agent --record` or `ifrit-sim run --trace`
    trace: PathBuf,
    /// Print the result as one JSON line
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    let file = args.trace.display();
    let bytes = std::fs::read(&args.trace).map_err(|error| format!("{file}: {error}"))?;
    if ifrit_sim::is_member_trace(&bytes) {
        let replayed = recorder::replay(&bytes, Arc::new(RingVerifier));
        return member(args, replayed).map_err(|error| format!("{file}: {error}"));
    }
    let text = std::str::from_utf8(&bytes).map_err(|_| {
        format!("{file} is neither a trace of a member (`ifrit agent --record`) nor of a simulation (`ifrit-sim run --trace`)")
    })?;
    let trace = Trace::read(text).map_err(|error| format!("{file}: {error}"))?;
    let repeated = trace::repeat(&trace).map_err(|error| error.to_string())?;
    Ok(simulated(args, &trace, &repeated))
}

/// Prints the result for the trace of a real member. It is an error only if the file is no such trace.
fn member(args: &Args, replayed: Result<Replayed, ReplayError>) -> Result<bool, String> {
    let (equal, words) = match &replayed {
        Ok(replayed) => (true, in_words(replayed)),
        Err(differs @ ReplayError::Differs(_)) => (false, format!("differs: {differs}")),
        Err(error) => return Err(error.to_string()),
    };
    if !args.json {
        anstream::println!("{words}");
        return Ok(equal);
    }
    let line = match &replayed {
        Ok(replayed) => serde_json::json!({
            "format": 1, "equal": true, "member": replayed.member.to_string(), "version": replayed.version,
            "records": replayed.records, "events": replayed.events, "actions": replayed.actions,
            "ended": ended(replayed.ended),
        }),
        Err(_) => serde_json::json!({ "format": 1, "equal": false, "detail": words }),
    };
    anstream::println!("{line}");
    Ok(equal)
}

fn in_words(replayed: &Replayed) -> String {
    format!(
        "equal: {} records of {}, made by version {}\n  {} events, {} actions, each as it was recorded\n  {}",
        replayed.records,
        replayed.member,
        replayed.version,
        replayed.events,
        replayed.actions,
        match replayed.ended {
            Ended::Whole => "the run ended normally",
            Ended::Gap => "the recorder ran out of room there, and lost what followed",
            Ended::Cut { half: false } => "the trace ends there, between two records",
            Ended::Cut { half: true } => "the trace ends there, within a record",
        }
    )
}

fn ended(ended: Ended) -> &'static str {
    match ended {
        Ended::Whole => "whole",
        Ended::Gap => "gap",
        Ended::Cut { .. } => "cut",
    }
}

fn simulated(args: &Args, trace: &Trace, repeated: &Repetition) -> bool {
    let equal = repeated.differs.is_none();
    if args.json {
        let detail = repeated.differs.as_ref().map(ToString::to_string);
        let line =
            serde_json::json!({ "format": 1, "equal": equal, "moments": repeated.equal, "detail": detail });
        anstream::println!("{line}");
        return equal;
    }
    let header = &trace.header;
    match &repeated.differs {
        None => anstream::println!(
            "equal: {} with seed {} did the same again at all {} moments of the trace",
            header.name,
            header.seed,
            repeated.equal
        ),
        Some(difference) => anstream::println!("differs: {difference}"),
    }
    equal
}
