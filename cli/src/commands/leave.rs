//! `ifrit leave`.

use super::args::RunningAgent;
use crate::{
    api::control::{
        Request,
        client::{ask, unexpected},
    },
    output::{GOOD, Out, paint, span},
};
use clap::Args;
use serde_json::json;
use std::time::{Duration, Instant};

/// Much more than an agent needs to leave.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit leave --dir node1

The member returns when its agent starts again.")]
pub(crate) struct LeaveArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
}

pub(crate) fn run(args: &LeaveArgs, out: Out) -> anyhow::Result<()> {
    let started = Instant::now();
    let mut answers = ask(args.agent.dir(), &Request::Leave, Some(LEAVE_TIMEOUT))?;
    if answers.next()?.is_some() {
        return unexpected();
    }
    let took = started.elapsed();
    out.print(
        &json!({ "left": true, "ms": took.as_millis() as u64 }),
        format!("{} the network in {}; the agent has stopped", paint(GOOD, "left"), span(took)),
    )
}
