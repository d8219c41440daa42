//! Runs clusters of Ifrit, foca, chitchat and serf side by side, with one process per member, and
//! prints a comparison table. Requires Linux. docs/internals/benchmarks.md has the command, and
//! explains the rows.

mod chitchat;
mod cluster;
mod foca;
mod ifrit;
mod member;
mod serf;

use anyhow::{Context, Result, bail, ensure};
use cluster::LONGEST_PAUSE;
use comfy_table::{Table, presets::ASCII_MARKDOWN};
use std::{
    collections::BTreeMap,
    env,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

/// Three libraries, followed by three agents.
const CONTENDERS: [&str; 6] = ["ifrit", "foca", "chitchat", ifrit::AGENT, "serf", serf::ENCRYPTED];
/// Delay between cluster starts. Starts are staggered because they are CPU-intensive.
const STAGGER: Duration = Duration::from_secs(6);
/// Command prefix that gives a program a private loopback interface and firewall.
const OWN_LOOPBACK: [&str; 5] =
    ["unshare", "-rn", "sh", "-c", r#"ip link set lo up && exec "$0" "$@""#];

fn main() -> Result<()> {
    let args: Vec<String> = env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [count] if count.parse().is_ok_and(|count| (9..=250).contains(&count)) => compare(count),
        ["cluster", experiment, kind, count, extension] => {
            cluster::measure(experiment, kind, count.parse()?, extension.parse()?)
        }
        ["member", kind, me, count, extension, dir] => {
            member::run(kind, me.parse()?, count.parse()?, extension.parse()?, dir.as_ref())
        }
        _ => bail!("usage: beside MEMBERS (9 to 250)"),
    }
}

fn compare(count: &str) -> Result<()> {
    ensure!(
        succeeds(&[&OWN_LOOPBACK[..], &["nft", "list", "ruleset"]].concat()),
        "cannot set up a network namespace: install iproute2 and nftables, and run as root"
    );
    ensure!(succeeds(&["serf", "version"]), "cannot run serf: install Debian's `serf` package");
    ensure!(
        succeeds(&[&ifrit::binary(), "--version"]),
        "cannot run {}: run `cargo build --release -p ifrit-cli`, or set BINARY_UNDER_TEST",
        ifrit::binary()
    );

    // The rows that were measured before a failure are still useful.
    let mut results = Results::default();
    let outcome = results.run_all(count);
    println!("{}", results.table(count));
    outcome
}

#[derive(Default)]
struct Results {
    /// The label of each row, with the value for each contender.
    rows: Vec<(String, BTreeMap<&'static str, String>)>,
}

impl Results {
    fn run_all(&mut self, count: &str) -> Result<()> {
        self.run_timeouts("default timeouts", count, [0.0; _])?;

        // Serf's agent has no setting for its timeout, so the others are adjusted to survive the
        // same pause as serf.
        let target = self.longest_pause(serf::ENCRYPTED)?;
        let mut extensions = [0.0; _];
        for (kind, extension) in CONTENDERS.iter().zip(&mut extensions) {
            if !kind.starts_with("serf") {
                *extension = target - self.longest_pause(kind)?;
            }
        }
        self.run_timeouts("matched timeouts", count, extensions)?;

        let all = CONTENDERS.map(|kind| (kind, 0.0));
        self.run("loss", count, &all)?;
        self.run("costs", count, &all)
    }

    /// Measures the timeouts, each extended by the given seconds.
    ///
    /// Each of Ifrit's clusters has the machine to itself. Beside 160 other members, its members
    /// may wait for a CPU, and then stretch their timeouts (R25).
    fn run_timeouts(
        &mut self,
        experiment: &str,
        count: &str,
        extensions: [f64; CONTENDERS.len()],
    ) -> Result<()> {
        let contenders = CONTENDERS.into_iter().zip(extensions);
        let (ours, others): (Vec<_>, Vec<_>) =
            contenders.partition(|(kind, _)| kind.starts_with("ifrit"));

        for contender in ours {
            self.run(experiment, count, &[contender])?;
        }
        self.run(experiment, count, &others)
    }

    /// Runs an experiment on concurrent new clusters, each with its contender and the extension of
    /// its timeout.
    fn run(
        &mut self,
        experiment: &str,
        count: &str,
        contenders: &[(&'static str, f64)],
    ) -> Result<()> {
        let mut clusters = Vec::new();
        for &(kind, extension) in contenders {
            let mut cluster = command(&OWN_LOOPBACK);
            cluster.arg(env::current_exe()?);
            cluster.args(["cluster", experiment, kind, count, &extension.to_string()]);
            clusters.push((kind, cluster.stdout(Stdio::piped()).spawn()?));
            thread::sleep(STAGGER);
        }

        let mut failed = Vec::new();
        for (kind, cluster) in clusters {
            let output = cluster.wait_with_output()?;
            if !output.status.success() {
                failed.push(kind);
            }

            for line in String::from_utf8(output.stdout)?.lines() {
                let (label, value) =
                    line.split_once('\t').context("expected a label and a value")?;
                self.insert(label, kind, value);
            }
        }

        ensure!(failed.is_empty(), "incomplete results: {experiment} failed for {failed:?}");
        Ok(())
    }

    fn insert(&mut self, label: &str, kind: &'static str, value: &str) {
        match self.rows.iter_mut().find(|(known, _)| known == label) {
            Some((_, values)) => _ = values.insert(kind, value.into()),
            None => self.rows.push((label.into(), [(kind, value.into())].into())),
        }
    }

    /// Returns the longest pause that a contender survives with its default timeouts, in seconds.
    fn longest_pause(&self, kind: &str) -> Result<f64> {
        let row = self.rows.iter().find(|(label, _)| label.ends_with(LONGEST_PAUSE));
        let (_, values) = row.context("no pause was measured")?;
        Ok(values[kind].parse()?)
    }

    fn table(&self, count: &str) -> Table {
        let mut table = Table::new();
        table.load_style(ASCII_MARKDOWN);
        table.set_header([format!("{count} members").as_str()].into_iter().chain(CONTENDERS));

        for (label, values) in &self.rows {
            let cells = CONTENDERS.map(|kind| values.get(kind).map_or("-", String::as_str));
            table.add_row([label.as_str()].into_iter().chain(cells));
        }
        table
    }
}

fn command(words: &[&str]) -> Command {
    let mut command = Command::new(words[0]);
    command.args(&words[1..]);
    command
}

fn succeeds(words: &[&str]) -> bool {
    command(words).output().is_ok_and(|output| output.status.success())
}
