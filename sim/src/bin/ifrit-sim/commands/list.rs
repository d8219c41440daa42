//! `list`: shows the bundled scenarios and the adversary strategies.

use super::CommandResult;
use ifrit_sim::{
    adversary::STRATEGIES,
    scenario::{BUNDLED, description},
};
use serde_json::json;
use std::io::{ErrorKind, Write};

/// The first paragraph of each strategy's documentation, by name.
const SUMMARIES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/strategies.rs"));

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    /// Print the text of this bundled scenario, as a starting point for your own
    name: Option<String>,
    /// Print one JSON line per scenario and strategy
    #[arg(long, conflicts_with = "name")]
    json: bool,
}

pub(crate) fn run(args: &Args) -> CommandResult {
    let text = match &args.name {
        Some(name) => {
            let found = BUNDLED.iter().find(|(bundled, _)| bundled == name);
            found
                .ok_or_else(|| {
                    format!("there is no bundled scenario `{name}`: `ifrit-sim list` shows all scenarios and strategies")
                })?
                .1
                .to_owned()
        }
        None => catalogue(args.json).join("\n") + "\n",
    };
    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.to_string()),
        _ => Ok(true),
    }
}

fn catalogue(json: bool) -> Vec<String> {
    let mut lines = Vec::new();
    let heading = |text: &str| (!json).then(|| text.to_owned());
    let row = |name: &str, about: &str| {
        format!("  {name:26}{}", about.split_inclusive(". ").next().unwrap_or_default().trim_end())
    };
    lines.extend(heading("Scenarios, for `ifrit-sim run NAME`:"));
    for (name, text) in BUNDLED {
        let about = description(text).unwrap_or_default();
        lines.push(match json {
            true => json!({ "format": 1, "kind": "scenario", "name": name, "description": about })
                .to_string(),
            false => row(name, &about),
        });
    }
    lines.extend(heading("\nStrategies, for `[[adversary]]`, with their `params` and defaults:"));
    for strategy in STRATEGIES {
        let name = strategy.name;
        let about =
            SUMMARIES.iter().find(|(known, _)| *known == name).map_or("", |(_, about)| about);
        if json {
            let param = |(key, default, meaning): &(&str, &str, &str)| json!({ "name": key, "default": default, "description": meaning });
            let params: Vec<_> = strategy.params.iter().map(param).collect();
            lines.push(json!({ "format": 1, "kind": "strategy", "name": name, "description": about, "params": params }).to_string());
        } else {
            lines.push(row(name, about));
            lines.extend(
                strategy.params.iter().map(|(key, default, meaning)| {
                    format!("{:30}{key} = {default}: {meaning}", "")
                }),
            );
        }
    }
    lines
}
