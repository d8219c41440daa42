//! `ifrit monitor`: streams an agent's events.

use super::args::RunningAgent;
use crate::{
    api::model::{EventRow, text},
    output::Out,
};
use anyhow::bail;
use clap::{Args, builder::PossibleValuesParser};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit monitor --dir node1
  ifrit monitor --dir node1 --event down,up,service-changed
  ifrit monitor --dir node1 --json | jq -c 'select(.event == \"down\")'")]
pub(crate) struct MonitorArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// Also print rings, epochs and every change of a member's values.
    #[arg(long, short)]
    pub(crate) verbose: bool,
    /// Print only these events (comma-separated).
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(EventRow::kinds()))]
    pub(crate) event: Vec<String>,
}

pub(crate) fn run(args: &MonitorArgs, out: Out) -> anyhow::Result<()> {
    let mut events = args.agent.api().events()?;

    // Always print the initial event and any event that reports dropped events.
    let always = ["watching", "lagged"];
    // Values change often, and the changes that concern an operator appear as `service-changed`.
    let is_routine = |row: &EventRow| row.event == "values-changed" && !args.verbose && !out.json();
    let is_wanted = |row: &EventRow| {
        if args.event.is_empty() {
            !is_routine(row)
        } else {
            always.contains(&row.event.as_str()) || args.event.contains(&row.event)
        }
    };

    while let Some(row) = events.next()? {
        if is_wanted(&row) {
            out.print(&row, text::event(&row, args.verbose))?;
        }
    }
    bail!("the agent has stopped")
}
