//! `list`: shows the bundled scenarios and the stable adversary strategies.

use super::CommandResult;
use ifrit_sim::{
    adversary::{self, Param, STABLE, StableStrategy},
    scenario::{BUNDLED, Bundled, description},
    world::SENDING_STRATEGIES,
};
use serde_json::json;
use std::io::{ErrorKind, Write};

/// Number of names that fit in a line of 80 columns.
const NAMES_PER_LINE: usize = 3;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  ifrit-sim list
  ifrit-sim list false-accuser
  ifrit-sim list crash > my-scenario.toml")]
pub(crate) struct Args {
    /// Describe this strategy, or print this scenario
    name: Option<String>,
    /// Print one JSON line per scenario and strategy
    #[arg(long)]
    json: bool,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    let is_wanted = |name: &str| args.name.as_ref().is_none_or(|wanted| wanted == name);
    let scenarios = BUNDLED.iter().filter(|scenario| is_wanted(scenario.name));
    let strategies = STABLE.iter().filter(|strategy| is_wanted(strategy.name));

    let text: String = match &args.name {
        _ if args.json => {
            scenarios.map(scenario_json).chain(strategies.map(strategy_json)).collect()
        }
        Some(_) => scenarios.map(|it| it.text.to_owned()).chain(strategies.map(describe)).collect(),
        None => overview(),
    };
    if let Some(name) = args.name.as_ref().filter(|_| text.is_empty()) {
        return Err(format!(
            "`{name}` is not among the scenarios and strategies of `ifrit-sim list`"
        ));
    }

    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.to_string()),
        _ => Ok(true),
    }
}

fn overview() -> String {
    let scenarios = table(&Vec::from_iter(BUNDLED.iter().map(|it| (it.purpose, it.name))));
    let strategies = table(&Vec::from_iter(STABLE.iter().map(|it| (it.purpose, it.name))));
    format!(
        "Scenarios, for `ifrit-sim run NAME`:\n{scenarios}\n\
         Attack strategies, for `[[adversary]]`:\n{strategies}\n\
         `ifrit-sim list NAME` describes one entry.\n"
    )
}

/// Lists names after their purposes.
fn table(entries: &[(&str, &str)]) -> String {
    let mut text = String::new();
    for group in entries.chunk_by(|a, b| a.0 == b.0) {
        for (index, line) in group.chunks(NAMES_PER_LINE).enumerate() {
            let purpose = if index == 0 { line[0].0 } else { "" };
            let names = String::from_iter(line.iter().map(|(_, name)| format!("{name:18}")));
            text += &format!("  {purpose:22}{}\n", names.trim_end());
        }
    }
    text
}

fn params(strategy: &StableStrategy) -> &'static [Param] {
    adversary::strategy(strategy.name).expect("every stable strategy exists").params
}

fn describe(strategy: &StableStrategy) -> String {
    let mut text = format!("{}\n", strategy.description);
    if !SENDING_STRATEGIES.contains(&strategy.name) {
        text += "Requires `stack = \"core\"`.\n";
    }

    if !params(strategy).is_empty() {
        text += "\nKeys of `params`, with their defaults:\n";
    }
    for (key, default, meaning) in params(strategy) {
        text += &format!("  {key} = {default}: {meaning}\n");
    }
    text
}

fn scenario_json(scenario: &Bundled) -> String {
    let line = json!({
        "format": 1,
        "kind": "scenario",
        "name": scenario.name,
        "description": description(scenario.text),
    });
    format!("{line}\n")
}

fn strategy_json(strategy: &StableStrategy) -> String {
    let param = |(key, default, meaning): &Param| json!({ "name": key, "default": default, "description": meaning });
    let line = json!({
        "format": 1,
        "kind": "strategy",
        "name": strategy.name,
        "description": strategy.description,
        "params": Vec::from_iter(params(strategy).iter().map(param)),
    });
    format!("{line}\n")
}
