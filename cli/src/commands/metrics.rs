//! `ifrit metrics`: prints an agent's metrics.

use super::args::RunningAgent;
use crate::output::{BOLD, DIM, Out, paint};
use clap::Args;
use ifrit_driver::metrics::{METRICS, Metric, MetricValue};
use serde_json::json;

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit metrics --dir node1
  ifrit metrics --dir node1 --json | jq 'select(.name == \"ifrit_members\")'
  ifrit metrics --list                    describe each metric")]
pub(crate) struct MetricsArgs {
    #[command(flatten)]
    pub(crate) agent: RunningAgent,
    /// List all metrics with their descriptions. Does not require a running agent.
    #[arg(long)]
    pub(crate) list: bool,
}

pub(crate) fn run(args: &MetricsArgs, out: Out) -> anyhow::Result<()> {
    if args.list {
        return list(out);
    }

    let rows: Vec<MetricValue> = args.agent.api().get("/v1/agent/metrics")?;
    rows.iter().try_for_each(|row| out.print(row, format_value(row)))
}

fn list(out: Out) -> anyhow::Result<()> {
    for metric in METRICS {
        let (name, kind, unit) = (metric.name(), metric.kind.as_str(), metric.unit);
        let line = json!({ "name": name, "type": kind, "unit": unit, "labels": metric.labels, "help": metric.help });
        out.print(&line, describe(metric))?;
    }
    Ok(())
}

fn format_value(row: &MetricValue) -> String {
    let labels: Vec<_> = row.labels.iter().map(|(name, value)| format!("{name}={value}")).collect();
    format!("{} {} {}", row.name, paint(DIM, labels.join(" ")), row.value)
}

fn describe(metric: &Metric) -> String {
    let labels =
        if metric.labels.is_empty() { String::new() } else { format!(" by {}", metric.labels) };
    let unit = if metric.unit.is_empty() { String::new() } else { format!(" in {}", metric.unit) };
    let name = paint(BOLD, metric.name());
    format!("{name}\n  {}{unit}{labels}: {}", metric.kind.as_str(), metric.help)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fmt::Write;

    /// Renders the contents of docs/reference/metrics.md.
    fn page() -> String {
        let mut page = "\
# Metrics of `ifrit agent`

`ifrit agent --metrics 8390` serves these metrics in OpenMetrics text format at `/metrics` on loopback. `ifrit metrics` prints them without
opening a port. `/healthz` reports whether the agent is responsive, and `/readyz` whether it is ready and answers lookups. Programs that embed a member export
the same metrics: see `Diagnostics::metrics`.

[alerts.yml](../../cli/deploy/prometheus/alerts.yml) has alerting rules for them. A test checks this page against a running agent. Regenerate it with `UPDATE=1 cargo test --bin ifrit metrics_page`.

| name | type | unit | labels | |
|---|---|---|---|---|
"
        .to_owned();
        for metric in METRICS {
            let (name, kind, unit) = (metric.name(), metric.kind.as_str(), metric.unit);
            let labels = metric.labels.split(',').filter(|label| !label.is_empty());
            let labels: Vec<_> = labels.map(|label| format!("`{label}`")).collect();
            let _ = writeln!(
                page,
                "| `{name}` | {kind} | {unit} | {} | {} |",
                labels.join(", "),
                metric.help
            );
        }

        page += "
## The CA

`ifrit ca serve --metrics 8391` serves these at `/metrics`. Its `/healthz` fails while the database cannot be read, and for 30 s after a database error has made a request fail.

| name | labels | |
|---|---|---|
";
        for (name, labels, help) in crate::commands::ca::metrics::METRICS {
            let _ = writeln!(page, "| `{name}` | {labels} | {help} |");
        }
        page
    }

    #[test]
    fn metrics_page_is_up_to_date() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/reference/metrics.md");
        if std::env::var_os("UPDATE").is_some() {
            std::fs::write(path, page()).expect("failed to write docs/reference/metrics.md");
        }
        let file = std::fs::read_to_string(path).unwrap_or_default();
        assert!(
            file == page(),
            "docs/reference/metrics.md is out of date: rerun this test with UPDATE=1"
        );
    }
}
