//! `report TRACE`: generates an HTML report for a simulation.

use super::{
    CommandResult,
    file::{check_distinct, save},
    settings::Settings,
};
use ifrit_sim::{scenario::Scenario, trace::Trace};
use std::{fs, path::PathBuf};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Trace file written by `ifrit-sim run --trace`. If the file is a scenario, it is run with its
    /// first seed
    trace: PathBuf,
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
    check_distinct(&args.trace, &args.out)?;

    if super::run::is_scenario(&args.trace) {
        let scenario = Scenario::read_with(&args.trace, &args.settings.all())
            .map_err(|error| error.to_string())?;
        return super::run::run(&super::run::Args {
            file: args.trace.clone(),
            seed: args.seed.or_else(|| scenario.seeds.first().copied()),
            settings: args.settings.clone(),
            report: Some(args.out.clone()),
            ..Default::default()
        });
    }

    let with_path = |error: &dyn std::fmt::Display| format!("{}: {error}", args.trace.display());
    if args.seed.is_some() || !args.settings.is_empty() {
        return Err(with_path(&"this is not a scenario, so --seed and --set do not apply"));
    }

    let bytes = fs::read(&args.trace).map_err(|error| with_path(&error))?;
    if bytes.starts_with(&ifrit_core::recorder::MAGIC) {
        return Err(with_path(
            &"a real member's recording has no report: use `ifrit-sim replay --timeline`",
        ));
    }

    let text = std::str::from_utf8(&bytes).map_err(|error| with_path(&error))?;
    let trace = Trace::read(text).map_err(|error| with_path(&error))?;
    let page = ifrit_sim::report_page(&trace);
    save(&args.out, |out| out.write_all(page.as_bytes()))?;
    Ok(true)
}
