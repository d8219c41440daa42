//! `replay TRACE`: replays a recorded run and compares the result with the recording.

use super::{
    CommandResult,
    timeline::{self, Selection},
};
use ifrit_core::recorder::{self, Ended, ReplayError, Replayed};
use ifrit_node::pki::RingVerifier;
use ifrit_sim::trace::{self, ReplayResult, Trace};
use std::{path::PathBuf, sync::Arc};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  ifrit-sim replay member.trace
  ifrit-sim replay member.trace --timeline
  ifrit-sim replay member.trace --member web-3 --from 60s --until 70s --steps
  ifrit-sim replay member.trace --timeline --json | jq 'select(.event == \"down\")'")]
pub(crate) struct Args {
    /// Trace file written by `ifrit agent --record` or `ifrit-sim run --trace`. A scenario is run
    /// instead
    trace: PathBuf,
    /// For a scenario, run only this seed
    #[arg(long)]
    seed: Option<u64>,
    /// Print one JSON line per entry of the timeline, and one for the result
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    selection: Selection,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    let file = args.trace.display();
    let no_timeline = || {
        format!(
            "{file} is not a member's recording, so it has no timeline: for a simulation, use \
             `ifrit-sim report`"
        )
    };

    if super::run::is_scenario(&args.trace) {
        if args.selection.wants_timeline() {
            return Err(no_timeline());
        }
        let run = super::run::Args::new(args.trace.clone(), args.seed, args.json, None);
        return super::run::run(&run);
    }
    if args.seed.is_some() {
        return Err(format!("{file} is not a scenario, so --seed does not apply"));
    }

    let bytes = std::fs::read(&args.trace).map_err(|error| format!("{file}: {error}"))?;
    if bytes.starts_with(&recorder::MAGIC) {
        return replay_member(args, &bytes).map_err(|error| format!("{file}: {error}"));
    }
    if args.selection.wants_timeline() {
        return Err(no_timeline());
    }

    let text = std::str::from_utf8(&bytes).map_err(|_| {
        format!("{file} is neither a member trace (`ifrit agent --record`) nor a simulation trace (`ifrit-sim run --trace`)")
    })?;
    let trace = Trace::read(text).map_err(|error| format!("{file}: {error}"))?;
    let repeated = trace::rerun(&trace).map_err(|error| error.to_string())?;
    Ok(print_simulation_result(args, &trace, &repeated))
}

fn replay_member(args: &Args, recording: &[u8]) -> CommandResult {
    if args.selection.wants_timeline() {
        let replayed = timeline::print(recording, &args.selection, args.json)?;
        return print_member_result(args, replayed);
    }

    let is_equal = print_member_result(args, recorder::replay(recording, Arc::new(RingVerifier)))?;
    if !args.json {
        anstream::println!("add --timeline to see what happened");
    }
    Ok(is_equal)
}

/// Prints the result of replaying a real member's trace. Fails only if the file is not a valid
/// member trace.
fn print_member_result(
    args: &Args,
    replayed: Result<Replayed, ReplayError>,
) -> Result<bool, String> {
    let (equal, message) = match &replayed {
        Ok(replayed) => (true, describe(replayed)),
        Err(differs @ ReplayError::Differs(_)) => (false, format!("differs: {differs}")),
        Err(error) => return Err(error.to_string()),
    };

    if !args.json {
        anstream::println!("{message}");
        return Ok(equal);
    }

    let line = match &replayed {
        Ok(replayed) => serde_json::json!({
            "format": 1,
            "equal": true,
            "member": replayed.member.to_string(),
            "version": replayed.version,
            "records": replayed.records,
            "events": replayed.events,
            "actions": replayed.actions,
            "ended": ended(replayed.ended),
        }),
        Err(_) => serde_json::json!({ "format": 1, "equal": false, "detail": message }),
    };
    anstream::println!("{line}");
    Ok(equal)
}

fn describe(replayed: &Replayed) -> String {
    let ending = match replayed.ended {
        Ended::Complete => "the run ended normally",
        Ended::Gap => "the recorder ran out of space at that point and dropped the rest",
        Ended::Truncated { mid_record: false } => {
            "the recording stops there: the member was killed, or is still running"
        }
        Ended::Truncated { mid_record: true } => "the trace is truncated in the middle of a record",
    };

    format!(
        "equal: {} records from {}, recorded by version {}\n  {} events, {} actions, all matching the recording\n  {ending}",
        replayed.records, replayed.member, replayed.version, replayed.events, replayed.actions,
    )
}

fn ended(ended: Ended) -> &'static str {
    match ended {
        Ended::Complete => "whole",
        Ended::Gap => "gap",
        Ended::Truncated { .. } => "cut",
    }
}

fn print_simulation_result(args: &Args, trace: &Trace, repeated: &ReplayResult) -> bool {
    let equal = repeated.differs.is_none();
    if args.json {
        let detail = repeated.differs.as_ref().map(ToString::to_string);
        let line = serde_json::json!({
            "format": 1,
            "equal": equal,
            "moments": repeated.equal,
            "detail": detail,
        });
        anstream::println!("{line}");
        return equal;
    }

    let header = &trace.header;
    match &repeated.differs {
        None => anstream::println!(
            "equal: {} with seed {} matched the trace at all {} checkpoints",
            header.name,
            header.seed,
            repeated.equal
        ),
        Some(difference) => anstream::println!("differs: {difference}"),
    }
    equal
}
