//! `ifrit config show`.

use super::args::{AGENT_CONFIG, AGENT_DIR};
use crate::{
    output::{BOLD, DIM, Out, columns, error::bad_input, paint, parameters},
    settings::{DEFAULT, Flags, Loaded, Settings, agent::AgentSettings, as_toml},
};
use clap::{Args, Subcommand};
use ifrit_core::params::NetworkParams;
use ifrit_driver::store::load_identity;
use serde_json::{Value, json};
use std::path::Path;

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Print all settings and their sources.
    Show(ConfigShowArgs),
}

#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  ifrit config show --dir node1
  ifrit config show --dir node1 --effective        include the network parameters
  ifrit config show --config ifrit.toml --json | jq .settings.listen

Shows the settings that an agent would use if started now with the same flags and environment. Without \
--dir and --config, these are the settings of the packaged agent, if /etc/ifrit/agent.toml exists. For the \
settings of a running agent, use `GET /v1/agent`.")]
pub(crate) struct ConfigShowArgs {
    /// Also print the network parameters and derived values. Requires an enrolled directory.
    #[arg(long)]
    pub(crate) effective: bool,
    #[command(flatten)]
    pub(crate) settings: Flags<AgentSettings>,
}

/// Prints the settings that an agent would use if started now.
pub(crate) fn show(args: &ConfigShowArgs, out: Out) -> anyhow::Result<()> {
    let is_packaged = args.settings.names_no_file() && Path::new(AGENT_CONFIG).exists();
    let packaged = is_packaged.then_some(Path::new(AGENT_CONFIG));
    let mut loaded = Loaded::load_with_default(&args.settings, packaged)?;
    if is_packaged {
        loaded.settings.dir = Some(AGENT_DIR.into());
    }
    loaded.warn_about_misspelt_variables();

    let network = if args.effective { Some(network(&loaded.settings)?) } else { None };
    out.print(&as_json(&loaded, network.as_ref()), text(&loaded, network.as_ref()))
}

/// Loads the network parameters from the identity in the agent's directory.
fn network(settings: &AgentSettings) -> anyhow::Result<NetworkParams> {
    let Some(dir) = &settings.dir else {
        return Err(bad_input(
            "--effective requires a directory: pass --dir DIR or set `dir` in the config file",
        ));
    };

    let identity = load_identity(dir)
        .map_err(|error| bad_input(format!("failed to read the network parameters: {error}")))?;
    Ok(identity.root.params)
}

fn as_json(loaded: &Loaded<AgentSettings>, network: Option<&NetworkParams>) -> Value {
    let values = as_toml(&loaded.settings);
    let row = |(key, origin): (&String, &String)| {
        let live = AgentSettings::LIVE.contains(&key.as_str());
        (key.clone(), json!({ "value": values.get(key), "from": origin, "live": live }))
    };
    let settings: serde_json::Map<_, _> = loaded.origins.iter().map(row).collect();

    let mut report = json!({ "file": loaded.file, "settings": settings });
    if let Some(network) = network {
        report["network"] = parameters::json(&parameters::fixed(network));
        report["derived"] = parameters::json(&parameters::all(network));
    }
    report
}

fn text(loaded: &Loaded<AgentSettings>, network: Option<&NetworkParams>) -> String {
    let values = as_toml(&loaded.settings);
    let row = |(key, origin): (&String, &String)| {
        let live = if AgentSettings::LIVE.contains(&key.as_str()) { " *" } else { "" };
        let value = values.get(key).map_or_else(|| "not set".to_owned(), ToString::to_string);
        let origin = if origin == DEFAULT { String::new() } else { origin.clone() };
        [format!("{key}{live}"), value, origin]
    };

    let note = paint(DIM, "* reloaded on SIGHUP; other settings require a restart");
    let mut parts = vec![columns(loaded.origins.iter().map(row)), note];
    if let Some(network) = network {
        parts.push(paint(BOLD, "Network parameters, set by `ifrit ca init`"));
        parts.push(columns(parameters::rows(&parameters::fixed(network))));
        parts.push(paint(BOLD, "Derived values, identical for all members"));
        parts.push(columns(parameters::rows(&parameters::all(network))));
    }
    parts.join("\n\n")
}
