//! `ifrit leave`: makes a running agent leave the cluster.

use super::args::RunningAgent;
use crate::output::{GOOD, Out, format_duration, paint};
use axum::http::Method;
use clap::Args;
use serde_json::json;
use std::time::{Duration, Instant};

/// Timeout for the leave request, far longer than a sensible drain time.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3600);

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit leave --dir node1

The agent first withdraws its instances, and waits for its drain time. The member rejoins when its agent is restarted.")]
pub(crate) struct LeaveArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
}

pub(crate) fn run(args: &LeaveArgs, out: Out) -> anyhow::Result<()> {
    let started = Instant::now();
    args.agent.api().send(Method::POST, "/v1/agent/leave", "", LEAVE_TIMEOUT)?;
    let elapsed = started.elapsed();

    out.print(
        &json!({ "left": true, "ms": elapsed.as_millis() as u64 }),
        format!(
            "{} the cluster in {}; the agent has stopped",
            paint(GOOD, "left"),
            format_duration(elapsed)
        ),
    )
}
