//! `ifrit demo`: runs a whole cluster in one process, with real sockets and real enrolment.
//!
//! On a busy machine, members accuse each other and sign new notes at any time. A step therefore
//! waits for its outcome, and assumes nothing about the order of the events that lead to it.

mod cluster;
mod lie;
mod peer;
mod steps;
mod timeline;

use crate::{agent::signals::Signals, output::Out};
use anyhow::{Context, anyhow, bail};
use clap::Args;
use cluster::DemoCluster;
use std::{path::Path, time::Duration};
use steps::Step;
use timeline::Timeline;
use tokio::{
    signal::unix::{SignalKind, signal},
    time::timeout,
};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit demo
  ifrit demo --members 32 --seed 7
  ifrit demo --json | jq -c 'select(.ok == false)'")]
pub(crate) struct DemoArgs {
    /// Number of members to run, from 4 to 64.
    #[arg(long, value_name = "COUNT", default_value_t = 8,
        value_parser = clap::value_parser!(u16).range(4..=64))]
    pub(crate) members: u16,
    /// Random seed that selects the members that crash, are falsely accused and leave [default:
    /// random]
    #[arg(long)]
    pub(crate) seed: Option<u64>,
}

/// Timeout for each step, generous enough for the largest demo on a slow, busy machine.
const STEP_TIMEOUT: Duration = Duration::from_secs(300);

/// Grace period for blocking tasks, such as an enrolment, at shutdown.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn run(args: &DemoArgs, out: Out) -> anyhow::Result<()> {
    let dir = tempfile::Builder::new().prefix("ifrit-demo-").tempdir();
    let dir = dir.context("failed to create a temporary directory: is TMPDIR writable?")?;

    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .context("failed to start the runtime")?;
    let result = runtime.block_on(run_demo(dir.path(), args, out));

    // Shut down the runtime first, so that nothing writes to the directory while it is removed.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    let removed = dir.close().context("failed to remove the temporary directory");
    result.and(removed)
}

async fn run_demo(dir: &Path, args: &DemoArgs, out: Out) -> anyhow::Result<()> {
    let members = usize::from(args.members);
    let mut stop = Signals::new()?;
    let mut hangup = signal(SignalKind::hangup()).context("failed to listen for SIGHUP")?;

    let timeline = Timeline::new(out, members)?;
    let mut cluster = DemoCluster::new(dir, members, args.seed);
    let result = tokio::select! {
        result = run_steps(&timeline, &mut cluster) => result,
        () = stop.next() => Err(anyhow!("interrupted")),
        _ = hangup.recv() => Err(anyhow!("interrupted")),
    };

    cluster.tear_down().await;
    timeline.close(result.is_ok(), members)?;
    result
}

async fn run_steps(timeline: &Timeline, cluster: &mut DemoCluster) -> anyhow::Result<()> {
    for step in Step::ALL {
        let running = timeline.begin(step.name(), step.description());
        let result = timeout(STEP_TIMEOUT, step.run(cluster)).await;
        let result =
            result.unwrap_or_else(|_| Err(anyhow!("timed out after {} s", STEP_TIMEOUT.as_secs())));

        timeline.end(running, &result)?;
        if result.is_err() {
            bail!("step `{}` failed; rerun with RUST_LOG=debug for details", step.name());
        }
    }
    Ok(())
}
