//! `ifrit ping`: measures round-trip times.

use super::args::RunningAgent;
use crate::{
    api::{
        client::member_path,
        model::{
            MonitoredRow, PongRow,
            text::{ring_list, short},
        },
    },
    output::{BAD, Out, WARN, paint, table},
    settings::values::parse_duration,
};
use anstyle::Style;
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
  ifrit ping --dir node1 m-kq5hzg3x       ping a member
  ifrit ping --dir node1                  list round-trip times to the members that node1 monitors

The second form sends no extra pings, because an agent already pings the members it monitors. The exit code \
is 1 if no reply is received.")]
pub(crate) struct PingArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// The member's attested name, declared:NAME, id or id prefix.
    pub(crate) member: Option<String>,
    /// Number of pings to send.
    #[arg(long, value_name = "COUNT", requires = "member", default_value_t = 4,
        value_parser = clap::value_parser!(u32).range(1..))]
    pub(crate) count: u32,
    /// Interval between pings.
    #[arg(long, value_name = "TIME", requires = "member", default_value = "1s",
        value_parser = parse_duration)]
    pub(crate) interval: Duration,
    /// Timeout for each reply.
    #[arg(long, value_name = "TIME", requires = "member", default_value = "5s",
        value_parser = parse_duration)]
    pub(crate) timeout: Duration,
}

pub(crate) fn run(args: &PingArgs, out: Out) -> anyhow::Result<()> {
    match &args.member {
        Some(member) => ping_member(args, member, out),
        None => list_round_trips(args, out),
    }
}

fn list_round_trips(args: &PingArgs, out: Out) -> anyhow::Result<()> {
    let rows: Vec<MonitoredRow> = args.agent.api().get("/v1/agent/round-trips")?;
    out.rows(&rows, || round_trips(&rows))
}

fn round_trips(rows: &[MonitoredRow]) -> String {
    let ms = |ms: Option<f64>| ms.map_or_else(|| "-".to_owned(), |ms| format!("{ms:.2} ms"));
    let line = |row: &MonitoredRow| {
        let cells = [
            short(&row.id).to_owned(),
            ms(row.last_ms),
            ms(row.mean_ms),
            ms(row.min_ms),
            ms(row.max_ms),
            row.pongs.to_string(),
            format!("{:.1} %", row.loss_percent),
            ring_list(&row.rings),
        ];
        (cells, if row.misses > 0 { WARN } else { Style::new() })
    };
    let header = ["MEMBER", "LAST", "MEAN", "MIN", "MAX", "REPLIES", "LOSS", "RINGS"];
    let s = if rows.len() == 1 { "" } else { "s" };
    format!("{}\n\nmonitoring {} member{s}", table(header, rows.iter().map(line)), rows.len())
}

fn ping_member(args: &PingArgs, member: &str, out: Out) -> anyhow::Result<()> {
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
    let (mut min, mut max) = (f64::INFINITY, 0f64);
    for ms in rtts {
        min = min.min(*ms);
        max = max.max(*ms);
    }
    match rtts.len() {
        0 => head,
        count => format!(
            "{head}; min {min:.2} ms, mean {:.2} ms, max {max:.2} ms",
            rtts.iter().sum::<f64>() / count as f64
        ),
    }
}
