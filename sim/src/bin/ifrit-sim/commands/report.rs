//! `report TRACE`: generates an HTML report for a simulation.

use super::{
    CommandResult,
    file::{check_distinct, save},
};
use ifrit_sim::{scenario::Scenario, trace::Trace};
use std::{fs, path::PathBuf};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Trace file written by `ifrit-sim run --trace`. A scenario is run with its first seed
    trace: PathBuf,
    /// The HTML file to write
    #[arg(long, value_name = "OUT.html")]
    out: PathBuf,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    check_distinct(&args.trace, &args.out)?;

    if super::run::is_scenario(&args.trace) {
        let scenario = Scenario::read(&args.trace, None).map_err(|error| error.to_string())?;
        let seed = scenario.seeds.first().copied();
        let run = super::run::Args::new(args.trace.clone(), seed, false, Some(args.out.clone()));
        return super::run::run(&run);
    }

    let with_path = |error: &dyn std::fmt::Display| format!("{}: {error}", args.trace.display());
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
