//! `ifrit ca log`: prints the audit log of enrolments, renewals and revocations.

use super::admin::{PAGE_SIZE, Request, Response, call, unexpected};
use crate::{
    commands::args::CA_DIR,
    output::{BOLD, DIM, Out, paint, timestamp},
};
use clap::Args;
use serde_json::json;
use std::path::PathBuf;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit ca log --dir ca
  ifrit ca log --dir ca --count 1000 --json | jq -c 'select(.what == \"enrol\")'

The CA keeps the last 100,000 entries. `ifrit ca serve` logs rejected requests to stderr.")]
pub(crate) struct LogArgs {
    /// The CA's directory.
    #[arg(long, env = "IFRIT_CA_DIR", hide_env_values = true, default_value = CA_DIR)]
    pub(crate) dir: PathBuf,
    /// Number of most recent entries to print.
    #[arg(long, value_name = "COUNT", default_value_t = 50)]
    pub(crate) count: usize,
}

pub(super) fn run(args: &LogArgs, out: Out) -> anyhow::Result<()> {
    let mut rows = Vec::new();
    let mut before = None;
    while rows.len() < args.count {
        let count = PAGE_SIZE.min(args.count - rows.len());
        let Response::Log(page) = call(&args.dir, &Request::Log { before, count })? else {
            return unexpected();
        };

        let is_last = page.len() < count;
        rows.extend(page);
        before = rows.last().map(|row| row.number);
        if is_last {
            break;
        }
    }

    // The CA returns the newest entries first.
    for row in rows.iter().rev() {
        let origin = if row.from.is_empty() { String::new() } else { format!("from {}", row.from) };
        let text = format!(
            "{}  {:<8} {}  {}",
            paint(DIM, timestamp(row.at_ms)),
            paint(BOLD, format!("{:<8}", row.what)),
            row.detail,
            paint(DIM, origin)
        );
        out.print(&json!(row), text.trim_end())?;
    }
    Ok(())
}
