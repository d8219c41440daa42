//! `ifrit monitor`: streams an agent's events.

use super::args::RunningAgent;
use crate::{
    api::{
        control::{
            Request, Response,
            client::{ask, unexpected},
        },
        model::{EventRow, text},
    },
    output::Out,
};
use anyhow::bail;
use clap::Args;
use clap::builder::PossibleValuesParser;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit monitor --dir node1
  ifrit monitor --dir node1 --event down,accused,rebutted
  ifrit monitor --dir node1 --json | jq -c 'select(.event == \"down\")'")]
pub(crate) struct MonitorArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// Print only these events (comma-separated).
    #[arg(long, value_delimiter = ',', value_parser = PossibleValuesParser::new(EventRow::kinds()))]
    pub(crate) event: Vec<String>,
}

pub(crate) fn run(args: &MonitorArgs, out: Out) -> anyhow::Result<()> {
    let mut responses = ask(args.agent.dir(), &Request::Monitor, None)?;
    // Always print the initial event and any event that reports dropped events.
    let always = ["watching", "lagged"];
    let is_wanted = |row: &EventRow| {
        args.event.is_empty()
            || always.contains(&row.event.as_str())
            || args.event.contains(&row.event)
    };
    loop {
        match responses.next()? {
            Some(Response::Event(row)) if !is_wanted(&row) => {}
            Some(Response::Event(row)) => out.print(&row, text::event(&row))?,
            None => bail!("the agent has stopped"),
            Some(_) => return unexpected(),
        }
    }
}
