//! `compare BEFORE AFTER`: compares two `--json` output files, run by run.

use super::CommandResult;
use anstream::println;
use anstyle::{AnsiColor, Style};
use ifrit_sim::Outcome;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// JSON lines from before the change
    before: PathBuf,
    /// JSON lines from after the change
    after: PathBuf,
    /// Allowed increase in times, traffic, CPU time and memory, in percent. Counts must not
    /// increase at all
    #[arg(long, default_value_t = 10.0)]
    tolerance: f64,
}

/// A metric for which higher is worse. If `exact` is set, any increase is a regression; otherwise,
/// increases below `slack` are ignored.
struct Metric {
    name: &'static str,
    value: fn(&Outcome) -> Option<f64>,
    exact: bool,
    slack: f64,
}

const METRICS: &[Metric] = &[
    Metric {
        name: "failed",
        value: |o| Some(f64::from(u8::from(!o.passed()))),
        exact: true,
        slack: 0.0,
    },
    Metric {
        name: "view missing",
        value: |o| Some(o.view.expected as f64 - o.view.min as f64),
        exact: true,
        slack: 0.0,
    },
    Metric {
        name: "false removals",
        value: |o| Some(o.false_removals.pairs as f64),
        exact: true,
        slack: 0.0,
    },
    Metric {
        name: "healthy changes",
        value: |o| Some(o.transitions.healthy as f64),
        exact: true,
        slack: 0.0,
    },
    Metric {
        name: "disturbed changes",
        value: |o| Some(o.transitions.disturbed_max as f64),
        exact: true,
        slack: 0.0,
    },
    Metric { name: "converged s", value: |o| o.converged_at_s, exact: false, slack: 0.5 },
    Metric { name: "detected by all s", value: |o| o.detection.all_s, exact: false, slack: 0.5 },
    Metric {
        name: "bytes/s mean",
        value: |o| Some(o.traffic.bytes_per_member_per_s.mean),
        exact: false,
        slack: 50.0,
    },
    Metric {
        name: "bytes/s max",
        value: |o| Some(o.traffic.bytes_per_member_per_s.max),
        exact: false,
        slack: 200.0,
    },
    Metric {
        name: "cpu us/member/s",
        value: |o| o.cpu_us_per_member_per_s,
        exact: false,
        slack: 20.0,
    },
    Metric {
        name: "peak MiB",
        value: |o| o.peak_rss_bytes.map(|bytes| bytes as f64 / 1048576.0),
        exact: false,
        slack: 16.0,
    },
];

/// Scenario name, member count and seed that identify a run.
pub(super) type Key = (String, usize, u64);

pub(crate) fn run(args: &Args) -> CommandResult {
    let (before, after) = (read(&args.before)?, read(&args.after)?);
    let mut worse = 0;
    for (key, new) in &after {
        match before.get(key) {
            None => println!("{}: new run", name(key)),
            Some(old) => worse += compare(&name(key), old, new, args.tolerance),
        }
    }
    let missing: Vec<_> = before.keys().filter(|key| !after.contains_key(*key)).collect();
    for key in &missing {
        println!("{}: run is missing (regression)", name(key));
    }
    let both = before.len() - missing.len();
    if both == 0 {
        return Err("the files have no runs in common".into());
    }
    println!("{both} runs compared, {worse} metrics regressed, {} runs missing", missing.len());
    Ok(worse == 0 && missing.is_empty())
}

fn name((scenario, members, seed): &Key) -> String {
    format!("{scenario}, {members} members, seed {seed}")
}

/// Reads the runs from a `--json` output file.
pub(super) fn read(file: &Path) -> Result<BTreeMap<Key, Outcome>, String> {
    let text =
        std::fs::read_to_string(file).map_err(|error| format!("{}: {error}", file.display()))?;
    let lines = text.lines().enumerate().filter(|(_, line)| !line.trim().is_empty());
    let outcome = |(i, line)| {
        let outcome: Outcome = serde_json::from_str(line)
            .map_err(|error| format!("{}:{}: {error}", file.display(), i + 1))?;
        Ok(((outcome.scenario.clone(), outcome.members, outcome.seed), outcome))
    };
    lines.map(outcome).collect()
}

/// Prints the metrics that differ and returns the number of regressions.
fn compare(name: &str, old: &Outcome, new: &Outcome, tolerance: f64) -> usize {
    let mut worse = 0;
    let mut lines = Vec::new();
    for metric in METRICS {
        let (old_value, new_value) = ((metric.value)(old), (metric.value)(new));
        if old_value == new_value {
            continue;
        }
        let bad = metric.is_worse(old_value, new_value, tolerance);
        worse += usize::from(bad);
        lines.push((metric.name, old_value, new_value, bad));
    }
    if lines.is_empty() {
        return 0;
    }
    println!("{name}");
    let display =
        |value: Option<f64>| value.map_or_else(|| "none".into(), |value| format!("{value:.3}"));
    for (metric, old_value, new_value, bad) in lines {
        let style =
            if bad { Style::new().fg_color(Some(AnsiColor::Red.into())) } else { Style::new() };
        let label = if bad { "worse" } else { "" };
        println!(
            "  {style}{metric:<18} {:>14} -> {:>14}  {label}{style:#}",
            display(old_value),
            display(new_value)
        );
    }
    worse
}

impl Metric {
    fn is_worse(&self, old_value: Option<f64>, new_value: Option<f64>, tolerance: f64) -> bool {
        match (old_value, new_value) {
            (Some(old_value), Some(new_value)) if self.exact => new_value > old_value,
            (Some(old_value), Some(new_value)) => {
                new_value > old_value * (1.0 + tolerance / 100.0)
                    && new_value - old_value > self.slack
            }
            // The event, such as convergence, no longer happens at all. CPU and memory are exempt,
            // because some platforms do not report them.
            (Some(_), None) => !self.name.contains("cpu") && !self.name.contains("MiB"),
            (None, _) => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tolerance_applies_to_times_but_not_counts() {
        let metric =
            |name| METRICS.iter().find(|metric| metric.name == name).expect("metric exists");
        let removals = metric("false removals");
        assert!(
            removals.is_worse(Some(0.0), Some(1.0), 10.0)
                && !removals.is_worse(Some(1.0), Some(0.0), 10.0)
        );
        let time = metric("converged s");
        assert!(
            !time.is_worse(Some(10.0), Some(11.0), 10.0)
                && time.is_worse(Some(10.0), Some(11.1), 10.0)
        );
        assert!(!time.is_worse(Some(1.0), Some(1.4), 10.0), "increase is within the slack");
        assert!(time.is_worse(Some(10.0), None, 10.0) && !time.is_worse(None, Some(10.0), 10.0));
    }
}
