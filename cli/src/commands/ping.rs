//! `ifrit ping`: measures round-trip times.

use super::args::RunningAgent;
use crate::{
    api::{
        client::member_path,
        model::{PongRow, text::short},
    },
    output::{BAD, Out, paint},
    settings::values::parse_duration,
};
use anyhow::bail;
use axum::http::Method;
use clap::Args;
use std::{
    thread::park_timeout,
    time::{Duration, Instant},
};

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ping --dir node1 m-kq5hzg3x

The exit code is 1 if no reply is received.")]
pub(crate) struct PingArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// The member's id, an id prefix, the name in its certificate, or declared:NAME for a name that
    /// it has only declared.
    pub(crate) member: String,
    /// Number of pings to send.
    #[arg(long, value_name = "COUNT", default_value_t = 4,
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) count: u32,
    /// Interval between pings.
    #[arg(long, value_name = "TIME", default_value = "1s",
        value_parser = parse_duration)]
    pub(crate) interval: Duration,
    /// Timeout for each reply.
    #[arg(long, value_name = "TIME", default_value = "5s",
        value_parser = parse_duration)]
    pub(crate) timeout: Duration,
}

pub(crate) fn run(args: &PingArgs, out: Out) -> anyhow::Result<()> {
    let member = &args.member;
    let path = format!("{}/ping?timeout={}ms", member_path(member)?, args.timeout.as_millis());

    let mut rtts = Vec::new();
    for sequence in 0..args.count {
        let started = Instant::now();
        let row = args.agent.api().send(Method::POST, &path, "", args.timeout)?.json()?;
        let row = PongRow { sequence, ..row };
        out.print(&row, pong(&row))?;
        rtts.extend(row.rtt_ms);

        if sequence + 1 < args.count {
            wait_until(started + args.interval);
        }
    }

    if !out.json() {
        out.text(summary(&rtts, args.count))?;
    }
    if rtts.is_empty() {
        bail!("no reply from {member}: check its state with `ifrit explain`");
    }
    Ok(())
}

/// Blocks until `at`. Ctrl-C still terminates the process.
fn wait_until(at: Instant) {
    while let Some(left) = at.checked_duration_since(Instant::now()).filter(|left| !left.is_zero())
    {
        park_timeout(left);
    }
}

fn pong(row: &PongRow) -> String {
    match (row.rtt_ms, &row.error) {
        (Some(ms), _) => format!("reply from {}: {ms:.2} ms", short(&row.from)),
        (None, error) => paint(BAD, error.as_deref().unwrap_or("no reply")),
    }
}

fn summary(rtts: &[f64], sent: u32) -> String {
    let lost = f64::from(sent) - rtts.len() as f64;
    let head = format!(
        "{} of {sent} replies received, {:.0} % lost",
        rtts.len(),
        lost / f64::from(sent) * 100.0
    );
    if rtts.is_empty() {
        return head;
    }

    let min = rtts.iter().copied().fold(f64::INFINITY, f64::min);
    let max = rtts.iter().copied().fold(0.0, f64::max);
    let mean = rtts.iter().sum::<f64>() / rtts.len() as f64;
    format!("{head}; min {min:.2} ms, mean {mean:.2} ms, max {max:.2} ms")
}
