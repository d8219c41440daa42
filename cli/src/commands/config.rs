//! `ifrit config show`.

use super::args::{AGENT_CONFIG, AGENT_DIR};
use crate::{
    output::{BOLD, DIM, Out, columns, error::bad_input, paint, parameters},
    settings::{DEFAULT, Flags, Loaded, Settings, agent::AgentSettings, as_toml},
};
use clap::{Args, Subcommand};
use ifrit_core::params::ClusterParams;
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
  ifrit config show --dir node1 --effective        include the cluster parameters
  ifrit config show --config ifrit.toml --json | jq .settings.listen

Shows the settings that an agent would use if started now with the same flags and environment. Without \
--dir and --config, these are the settings of the packaged agent, if /etc/ifrit/agent.toml exists. For the \
settings of a running agent, use `GET /v1/agent`.")]
pub(crate) struct ConfigShowArgs {
    /// Also print the cluster parameters and derived values. Requires an enrolled directory.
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

    let cluster = if args.effective { Some(cluster(&loaded.settings)?) } else { None };
    out.print(&as_json(&loaded, cluster.as_ref()), text(&loaded, cluster.as_ref()))?;
    loaded.settings.check_app().map_err(bad_input)
}

/// Loads the cluster parameters from the identity in the agent's directory.
fn cluster(settings: &AgentSettings) -> anyhow::Result<ClusterParams> {
    let Some(dir) = &settings.dir else {
        return Err(bad_input(
            "--effective requires a directory: pass --dir DIR or set `dir` in the config file",
        ));
    };

    let identity = load_identity(dir)
        .map_err(|error| bad_input(format!("failed to read the cluster parameters: {error}")))?;
    Ok(identity.root.params)
}

fn as_json(loaded: &Loaded<AgentSettings>, cluster: Option<&ClusterParams>) -> Value {
    let values = as_toml(&loaded.settings);
    let row = |(key, origin): (&String, &String)| {
        let live = AgentSettings::LIVE.contains(&key.as_str());
        (key.clone(), json!({ "value": values.get(key), "from": origin, "live": live }))
    };
    let settings: serde_json::Map<_, _> = loaded.origins.iter().map(row).collect();

    let mut report = json!({ "file": loaded.file, "settings": settings });
    if let Some(cluster) = cluster {
        report["cluster"] = parameters::json(&parameters::fixed(cluster));
        report["derived"] = parameters::json(&parameters::all(cluster));
    }
    report
}

fn text(loaded: &Loaded<AgentSettings>, cluster: Option<&ClusterParams>) -> String {
    let values = as_toml(&loaded.settings);
    let row = |(key, origin): (&String, &String)| {
        let live = if AgentSettings::LIVE.contains(&key.as_str()) { " *" } else { "" };
        let value = values.get(key).map_or_else(|| "not set".to_owned(), ToString::to_string);
        let origin = if origin == DEFAULT { String::new() } else { origin.clone() };
        [format!("{key}{live}"), value, origin]
    };

    let note = paint(DIM, "* reloaded on SIGHUP; other settings require a restart");
    let mut parts = vec![columns(loaded.origins.iter().map(row)), note];
    if let Some(cluster) = cluster {
        parts.push(paint(BOLD, "Cluster parameters, set by `ifrit ca init`"));
        parts.push(columns(parameters::rows(&parameters::fixed(cluster))));
        parts.push(paint(BOLD, "Derived values, identical for all members"));
        parts.push(columns(parameters::rows(&parameters::all(cluster))));
    }
    parts.join("\n\n")
}
