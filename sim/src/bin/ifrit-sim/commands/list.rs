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
        Some(name) => bundled_text(name)?.to_owned(),
        None => catalogue(args.json).join("\n") + "\n",
    };

    match std::io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.to_string()),
        _ => Ok(true),
    }
}

fn bundled_text(name: &str) -> Result<&'static str, String> {
    let Some((_, text)) = BUNDLED.iter().find(|(bundled, _)| *bundled == name) else {
        return Err(format!(
            "there is no bundled scenario `{name}`: `ifrit-sim list` shows all scenarios and strategies"
        ));
    };
    Ok(text)
}

/// Formats a name and the first sentence of its description.
fn row(name: &str, about: &str) -> String {
    let first_sentence = about.split_inclusive(". ").next().unwrap_or_default().trim_end();
    format!("  {name:26}{first_sentence}")
}

fn catalogue(json: bool) -> Vec<String> {
    let mut lines = Vec::new();

    if !json {
        lines.push("Scenarios, for `ifrit-sim run NAME`:".to_owned());
    }
    for (name, text) in BUNDLED {
        let about = description(text).unwrap_or_default();
        if json {
            let line =
                json!({ "format": 1, "kind": "scenario", "name": name, "description": about });
            lines.push(line.to_string());
        } else {
            lines.push(row(name, &about));
        }
    }

    if !json {
        lines.push(
            "\nStrategies, for `[[adversary]]`, with their `params` and defaults:".to_owned(),
        );
    }
    for strategy in STRATEGIES {
        let name = strategy.name;
        let about =
            SUMMARIES.iter().find(|(known, _)| *known == name).map_or("", |(_, about)| about);

        if json {
            let mut params = Vec::new();
            for (key, default, meaning) in strategy.params {
                params.push(json!({ "name": key, "default": default, "description": meaning }));
            }
            let line = json!({
                "format": 1,
                "kind": "strategy",
                "name": name,
                "description": about,
                "params": params,
            });
            lines.push(line.to_string());
        } else {
            lines.push(row(name, about));
            for (key, default, meaning) in strategy.params {
                lines.push(format!("{:30}{key} = {default}: {meaning}", ""));
            }
        }
    }

    lines
}
