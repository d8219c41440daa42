//! `report TRACE`: generates an HTML report for a simulation or a real member.

use super::{
    CommandResult,
    file::{check_distinct, save},
};
use ifrit_node::pki::RingVerifier;
use ifrit_sim::{scenario::Scenario, trace::Trace};
use std::{fs, path::PathBuf, sync::Arc};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Trace file written by `ifrit-sim run --trace` or `ifrit agent --record`. A scenario is run
    /// with its first seed
    trace: PathBuf,
    /// The HTML file to write
    #[arg(long, value_name = "OUT.html")]
    out: PathBuf,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    check_distinct(&args.trace, &args.out)?;
    if super::run::is_scenario(&args.trace) {
        let seed = Scenario::read(&args.trace, None)
            .map_err(|error| error.to_string())?
            .seeds
            .first()
            .copied();
        return super::run::run(&super::run::Args::new(
            args.trace.clone(),
            seed,
            false,
            Some(args.out.clone()),
        ));
    }
    let with_path = |error: &dyn std::fmt::Display| format!("{}: {error}", args.trace.display());
    let bytes = fs::read(&args.trace).map_err(|error| with_path(&error))?;
    let page = if ifrit_sim::is_member_trace(&bytes) {
        ifrit_sim::member_page(&bytes, Arc::new(RingVerifier)).map_err(|error| with_path(&error))?
    } else {
        let text = std::str::from_utf8(&bytes).map_err(|error| with_path(&error))?;
        ifrit_sim::report_page(&Trace::read(text).map_err(|error| with_path(&error))?)
    };
    save(&args.out, |out| out.write_all(page.as_bytes()))?;
    Ok(true)
}
