//! Runs Ifrit, foca, chitchat and serf networks side by side, with one process per member, and
//! prints a comparison table. Requires Linux. `cargo run --release --manifest-path
//! tests/compare/Cargo.toml --bin beside -- 32`

mod chitchat;
mod foca;
mod ifrit;
mod member;
mod network;
mod serf;

use anyhow::{Result, bail, ensure};
use comfy_table::{Table, presets::ASCII_MARKDOWN};
use std::{
    env,
    process::{Command, Stdio},
    thread,
    time::Duration,
};

const CONTENDERS: [&str; 5] = ["ifrit", "foca", "chitchat", "serf", serf::ENCRYPTED];
/// Delay between network starts. Starts are staggered because they are CPU-intensive.
const STAGGER: Duration = Duration::from_secs(15);
/// Command prefix that gives a program a private loopback interface, so that unrelated traffic is
/// not counted.
const OWN_LOOPBACK: [&str; 5] =
    ["unshare", "-rn", "sh", "-c", r#"ip link set lo up && exec "$0" "$@""#];

fn main() -> Result<()> {
    let args: Vec<String> = env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [count] if count.parse().is_ok_and(|count| (9..=250).contains(&count)) => compare(count),
        ["network", kind, count] => network::measure(kind, count.parse()?),
        ["member", kind, me, count, dir] => {
            member::run(kind, me.parse()?, count.parse()?, dir.as_ref())
        }
        _ => bail!("usage: beside MEMBERS (9 to 250)"),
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

fn compare(count: &str) -> Result<()> {
    let side_by_side = succeeds(&[&OWN_LOOPBACK[..], &["true"]].concat());
    if !side_by_side {
        eprintln!(
            "`unshare -rn` or `ip` failed: running the networks sequentially; results include unrelated traffic"
        );
    }
    let mut networks = Vec::new();
    for kind in CONTENDERS {
        if kind.starts_with("serf") && !succeeds(&["serf", "version"]) {
            eprintln!("skipping {kind}: install Debian's `serf` package");
            continue;
        }
        let mut network = command(if side_by_side { &OWN_LOOPBACK } else { &["env"] });
        network.arg(env::current_exe()?).args(["network", kind, count]);
        let mut network = network.stdout(Stdio::piped()).spawn()?;
        if side_by_side {
            thread::sleep(STAGGER);
        } else {
            network.wait()?;
        }
        networks.push((kind, network));
    }
    // Collect each network's output, which has one label and value per line.
    let (mut columns, mut all_succeeded) = (Vec::new(), true);
    for (kind, network) in networks {
        let output = network.wait_with_output()?;
        all_succeeded &= output.status.success();
        columns.push((kind, String::from_utf8(output.stdout)?));
    }
    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN);
    table.set_header(
        [format!("{count} members")]
            .into_iter()
            .chain(columns.iter().map(|(kind, _)| kind.to_string())),
    );
    for (label, _) in columns[0].1.lines().filter_map(|line| line.split_once('\t')) {
        let cell = |(_, column): &(&str, String)| {
            let found =
                column.lines().find_map(|line| line.strip_prefix(label)?.strip_prefix('\t'));
            found.unwrap_or("-").to_owned()
        };
        table.add_row([label.to_owned()].into_iter().chain(columns.iter().map(cell)));
    }
    println!("{table}");
    ensure!(all_succeeded, "incomplete results: a network failed");
    Ok(())
}
