//! `ifrit leave`: makes a running agent leave the network.

use super::args::RunningAgent;
use crate::{
    api::control::{
        Request,
        client::{ask, unexpected},
    },
    output::{GOOD, Out, format_duration, paint},
};
use clap::Args;
use serde_json::json;
use std::time::{Duration, Instant};

/// Timeout for the leave request, far longer than an agent needs.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit leave --dir node1

The member rejoins when its agent is restarted.")]
pub(crate) struct LeaveArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
}

pub(crate) fn run(args: &LeaveArgs, out: Out) -> anyhow::Result<()> {
    let started = Instant::now();
    let mut responses = ask(args.agent.dir(), &Request::Leave, Some(LEAVE_TIMEOUT))?;
    if responses.next()?.is_some() {
        return unexpected();
    }
    let elapsed = started.elapsed();
    out.print(
        &json!({ "left": true, "ms": elapsed.as_millis() as u64 }),
        format!(
            "{} the network in {}; the agent has stopped",
            paint(GOOD, "left"),
            format_duration(elapsed)
        ),
    )
}
