//! `replay FILE…`: replays recordings or a simulation, and compares the result with the file.

use super::{
    CommandResult,
    output::{self, about},
    settings::Settings,
    timeline::{self, Recording, Selection, SimulationTimeline},
};
use ifrit_core::recorder::{Ended, ReplayError, Replayed};
use ifrit_node::internals::escaped;
use ifrit_sim::{
    Listener, Options, Scenario,
    trace::{self, ReplayResult, Trace},
};
use std::path::{Path, PathBuf};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  ifrit-sim replay member.trace
  ifrit-sim replay member.trace --timeline
  ifrit-sim replay member.trace.timeline --timeline
  ifrit-sim replay web-1.trace web-2.trace --from 12:00:00
  ifrit-sim replay friday.ftrace --member 3
  ifrit-sim replay member.trace --member web-3 --from 60s --until 70s --steps
  ifrit-sim replay member.trace --timeline --json | jq 'select(.event == \"down\")'")]
pub(crate) struct Args {
    /// Recordings from `ifrit agent --record`, whose timelines are merged, or one trace from
    /// `ifrit-sim run --trace`. If the file is a scenario, it is run instead
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// For a scenario, run only this seed
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    settings: Settings,
    /// Print one JSON line per entry of the timeline, and one for the result
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    selection: Selection,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    if let [file] = &args.files[..]
        && super::run::is_scenario(file)
    {
        return super::run::run(&super::run::Args {
            file: file.clone(),
            seed: args.seed,
            settings: args.settings.clone(),
            json: args.json,
            selection: args.selection.clone(),
            ..Default::default()
        });
    }

    let read = |file: &PathBuf| std::fs::read(file).map_err(|error| about(file, error));
    let contents = args.files.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    if args.seed.is_some() || !args.settings.is_empty() {
        return Err(about(
            &args.files[0],
            "this is not a scenario, so --seed and --set do not apply",
        ));
    }

    match contents.iter().position(|bytes| !timeline::is_recording(bytes)) {
        None => replay_members(args, &timeline::recordings(&args.files, contents)?),
        Some(_) if contents.len() == 1 => replay_simulation(args, &contents[0]),
        Some(index) => Err(about(&args.files[index], "only members' recordings can be merged")),
    }
}

fn replay_simulation(args: &Args, bytes: &[u8]) -> CommandResult {
    let file = &args.files[0];
    let neither = "this is neither a recording (`ifrit agent --record`) nor a trace (`ifrit-sim run --trace`)";
    let text = ifrit_driver::host::text::decode(bytes).map_err(|_| about(file, neither))?;
    let trace = Trace::read(&text).map_err(|error| about(file, error))?;

    let header = &trace.header;
    let scenario = Scenario::parse(&header.path, &header.scenario, None)
        .map_err(|error| about(file, error))?;
    let mut timeline = SimulationTimeline::new(&args.selection, &scenario, args.json)?;
    let listeners = Vec::from_iter(timeline.as_mut().map(|it| it as &mut dyn Listener));

    let repeated =
        trace::rerun(&trace, Options { listeners }).map_err(|error| about(file, error))?;
    timeline.map(SimulationTimeline::finish).transpose()?;
    Ok(print_simulation_result(args, &trace, &repeated))
}

fn replay_members(args: &Args, recordings: &[Recording]) -> CommandResult {
    let wants_timeline = args.selection.wants_timeline();
    let results = if wants_timeline {
        timeline::print(recordings, &args.selection, args.json)?
    } else {
        recordings.iter().map(|recording| recording.replay(|_| {})).collect()
    };

    let mut is_equal = true;
    for (Recording { file, .. }, result) in recordings.iter().zip(results) {
        let Some(result) = result else { continue };
        is_equal &= print_member_result(args, file, result).map_err(|error| about(file, error))?;
    }
    if !wants_timeline && !args.json {
        output::line("add --timeline to see what happened");
    }
    Ok(is_equal)
}

/// Prints the result of replaying a real member's trace. Fails only if the file is not a valid
/// member trace.
fn print_member_result(
    args: &Args,
    file: &Path,
    replayed: Result<Replayed, ReplayError>,
) -> Result<bool, String> {
    let (equal, message) = match &replayed {
        Ok(replayed) => (true, describe(replayed)),
        Err(differs @ ReplayError::Differs(_)) => (false, format!("differs: {differs}")),
        Err(error) => return Err(error.to_string()),
    };

    if !args.json {
        output::lines(&if args.files.len() > 1 { about(file, message) } else { message });
        return Ok(equal);
    }

    let line = match &replayed {
        Ok(replayed) => serde_json::json!({
            "format": 1,
            "file": file.to_string_lossy(),
            "equal": true,
            "member": replayed.member.to_string(),
            "version": replayed.version,
            "records": replayed.records,
            "inputs": replayed.inputs,
            "actions": replayed.actions,
            "ended": ended(replayed.ended),
        }),
        Err(_) => {
            serde_json::json!({ "format": 1, "file": file.to_string_lossy(), "equal": false, "detail": message })
        }
    };
    output::json(&line);
    Ok(equal)
}

fn describe(replayed: &Replayed) -> String {
    let ending = describe_end(replayed.ended);
    format!(
        "equal: {} records from {}, recorded by version {}\n  {} events, {} actions, all matching the recording\n  {ending}",
        replayed.records,
        replayed.member,
        escaped(&replayed.version),
        replayed.inputs,
        replayed.actions,
    )
}

pub(super) fn describe_end(ended: Ended) -> &'static str {
    match ended {
        Ended::Complete => "the run ended normally",
        Ended::Gap => "the recorder ran out of space at that point and dropped the rest",
        Ended::Truncated { mid_record: false } => {
            "the recording stops there: the member was killed, or is still running"
        }
        Ended::Truncated { mid_record: true } => "the trace is truncated in the middle of a record",
    }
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
        output::json(&line);
        return equal;
    }

    let header = &trace.header;
    match &repeated.differs {
        None => output::line(&format!(
            "equal: {} with seed {} matched the trace at all {} checkpoints",
            header.name, header.seed, repeated.equal
        )),
        Some(difference) => output::lines(&format!("differs: {difference}")),
    }
    equal
}
