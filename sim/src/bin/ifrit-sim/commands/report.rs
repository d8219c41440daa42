//! `report FILE…`: writes the page of a simulation, or of recordings.

use super::{
    CommandResult,
    file::{check_distinct, save},
    output::{self, about},
    replay::describe_end,
    settings::Settings,
    timeline::{self, Recorded, Recording},
};
use ifrit_core::recorder::ReplayError;
use ifrit_node::internals::escaped;
use ifrit_sim::{scenario::Scenario, trace::Trace};
use std::{fs, path::PathBuf};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  ifrit-sim report split-sites --out split.html
  ifrit-sim report friday.ftrace --out friday.html
  ifrit-sim report web-1.trace web-2.trace --out incident.html")]
pub(crate) struct Args {
    /// Recordings from `ifrit agent --record`, or one trace from `ifrit-sim run --trace`. If the
    /// file is a scenario, it is run with its first seed
    #[arg(required = true)]
    files: Vec<PathBuf>,
    /// The HTML file to write
    #[arg(long, value_name = "OUT.html")]
    out: PathBuf,
    /// For a scenario, run this seed
    #[arg(long)]
    seed: Option<u64>,
    #[command(flatten)]
    settings: Settings,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    args.files.iter().try_for_each(|file| check_distinct(file, &args.out))?;

    if let [file] = &args.files[..]
        && super::run::is_scenario(file)
    {
        let scenario =
            Scenario::read_with(file, &args.settings.all()).map_err(|error| error.to_string())?;
        return super::run::run(&super::run::Args {
            file: file.clone(),
            seed: args.seed.or_else(|| scenario.seeds.first().copied()),
            settings: args.settings.clone(),
            report: Some(args.out.clone()),
            ..Default::default()
        });
    }

    let first = &args.files[0];
    let read = |file: &PathBuf| fs::read(file).map_err(|error| about(file, error));
    let contents = args.files.iter().map(read).collect::<Result<Vec<_>, _>>()?;
    if args.seed.is_some() || !args.settings.is_empty() {
        return Err(about(first, "this is not a scenario, so --seed and --set do not apply"));
    }

    match contents.iter().position(|bytes| !timeline::is_recording(bytes)) {
        None => report_recordings(args, &timeline::recordings(&args.files, contents)?),
        Some(_) if contents.len() == 1 => {
            let text = ifrit_driver::host::text::decode(&contents[0])
                .map_err(|error| about(first, error))?;
            let trace = Trace::read(&text).map_err(|error| about(first, error))?;
            save(&args.out, |out| out.write_all(ifrit_sim::report_page(&trace).as_bytes()))?;
            Ok(true)
        }
        Some(index) => Err(about(&args.files[index], "only members' recordings can be merged")),
    }
}

fn report_recordings(args: &Args, recordings: &[Recording]) -> CommandResult {
    let Recorded { playback, start, results } = timeline::playback(recordings);

    let mut sources = Vec::new();
    for (Recording { file, .. }, result) in recordings.iter().zip(&results) {
        let ending = match result {
            None => "a stored timeline",
            Some(Ok(replayed)) => describe_end(replayed.ended),
            // The difference may quote a payload, so it stays out of the page.
            Some(Err(ReplayError::Differs(_))) => "the replay differs from the recording",
            Some(Err(ReplayError::Damaged { inputs: 1.., .. })) => {
                "the recording is damaged after some point"
            }
            Some(Err(error)) => return Err(about(file, error)),
        };
        if let Some(Err(_)) = result {
            output::error(&about(
                file,
                format!("{ending}; the page says so, and `ifrit-sim replay` shows where"),
            ));
        }
        sources.push(escaped(&about(file, ending)));
    }
    sources.dedup();

    let start = humantime::format_rfc3339_millis(start).to_string();
    let page = ifrit_sim::recordings_page(&playback, &start, &sources);
    save(&args.out, |out| out.write_all(page.as_bytes()))?;
    Ok(results.iter().flatten().all(Result::is_ok))
}
