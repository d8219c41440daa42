//! Command-line interface, with one module per subcommand.

mod agent;
mod args;
mod ca;
mod completions;
mod config;
mod demo;
mod explain;
mod leave;
mod man;
mod members;
mod metrics;
mod monitor;
mod ping;
mod plan;
mod request;
mod revocations;
mod services;
mod watch;
mod web;
mod will;

use crate::output::Out;
use clap::{
    CommandFactory, Parser, Subcommand,
    error::{ContextKind, ContextValue},
};

/// Ifrit: Byzantine fault-tolerant cluster membership.
///
/// Exit codes: 0 success; 1 possibly transient failure, such as an unreachable CA; 2 invalid input,
/// such as an unknown member or an expired invite.
///
/// RUST_LOG sets the log level. NO_COLOR disables coloured output.
#[derive(Debug, Parser)]
#[command(name = "ifrit", version, propagate_version = true, max_term_width = 110, after_help = EXAMPLES)]
pub(crate) struct Cli {
    /// Print JSON instead of text, one object per line.
    #[arg(long, global = true)]
    pub(crate) json: bool,
    #[command(subcommand)]
    pub(crate) command: Command,
}

impl Cli {
    /// Parses the command line and environment, exiting the process on error.
    pub(crate) fn read() -> Self {
        Self::try_parse().unwrap_or_else(|mut error| {
            if let Some(name) = offending_variable(&error) {
                let variable = ContextValue::String(format!("variable {name}"));
                error.insert(ContextKind::InvalidArg, variable);
            }

            // The query of `--app` is a secret.
            let value = error.get(ContextKind::InvalidValue).map(ToString::to_string);
            if let Some((url, _)) = value.unwrap_or_default().split_once('?') {
                error.insert(ContextKind::InvalidValue, ContextValue::String(format!("{url}?…")));
            }

            error.exit()
        })
    }
}

/// Returns the environment variable that supplied the invalid value, if any. This is needed because
/// clap's error names the flag even if it was not passed.
fn offending_variable(error: &clap::Error) -> Option<String> {
    let text = |kind| match error.get(kind) {
        Some(ContextValue::String(text)) => Some(text),
        _ => None,
    };
    let arg = text(ContextKind::InvalidArg)?;
    let value = text(ContextKind::InvalidValue)?;

    // A flag on the command line takes precedence over its variable.
    let flag = arg.split([' ', '=', '[']).next()?;
    if std::env::args_os().any(|arg| arg.to_string_lossy().split('=').next() == Some(flag)) {
        return None;
    }

    let suffix = flag.trim_start_matches('-').replace('-', "_").to_uppercase();
    std::env::vars_os()
        .filter_map(|(name, content)| Some((name.into_string().ok()?, content)))
        .find(|(name, content)| {
            name.ends_with(&suffix) && content.to_string_lossy().contains(value)
        })
        .map(|(name, _)| name)
}

const EXAMPLES: &str = "\
Examples:
  ifrit demo                               run a short local demo

  ifrit ca init --dir ca                   create a cluster
  ifrit ca serve --dir ca &                admit members (leave it running)
  ifrit ca invite --dir ca > invite        create an invite for one member
  ifrit agent --dir node1 --join @invite   run a member
  ifrit members --dir node1                list the members that node1 sees";

#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    /// Run a short demo of a local cluster, including a crash and a Byzantine member.
    Demo(demo::DemoArgs),
    /// Create a cluster and admit members.
    #[command(subcommand)]
    Ca(ca::CaCommand),
    /// Run a member.
    Agent(agent::AgentArgs),
    /// List the members in a running agent's view.
    Members(members::MembersArgs),
    /// Explain why a member is live, accused or down, with any signed evidence.
    Explain(explain::ExplainArgs),
    /// List service instances and their health.
    Services(services::ServicesArgs),
    /// Take one of an agent's services out of lookups, or put it back.
    Maintenance(services::MaintenanceArgs),
    /// Run a command whenever members or services change.
    Watch(watch::WatchArgs),
    /// Print events as they happen.
    Monitor(monitor::MonitorArgs),
    /// Print the URL of an agent's web page.
    Web(web::WebArgs),
    /// Print an agent's metrics.
    Metrics(metrics::MetricsArgs),
    /// Measure round-trip times.
    Ping(ping::PingArgs),
    /// Send a request to a member and print its response.
    Request(request::RequestArgs),
    /// List revoked members, or import the CA's revocation list.
    Revocations(revocations::RevocationsArgs),
    /// Make a running agent leave the cluster and stop.
    Leave(leave::LeaveArgs),
    /// Tell the cluster that a program with an embedded member has crashed.
    Will(will::WillArgs),
    /// Estimate a cluster's resource usage and Byzantine fault tolerance.
    Plan(plan::PlanArgs),
    /// Show an agent's settings.
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Print a completion script for your shell.
    Completions(completions::CompletionsArgs),
    /// Generate man pages.
    Man(man::ManArgs),
}

impl Command {
    pub(crate) fn run(self, out: Out) -> anyhow::Result<()> {
        match self {
            Self::Demo(args) => demo::run(&args, out),
            Self::Ca(command) => ca::run(command, out),
            Self::Agent(args) => agent::run(&args, out),
            Self::Config(config::ConfigCommand::Show(args)) => config::show(&args, out),
            Self::Plan(args) => plan::run(&args, out),
            Self::Members(args) => members::run(&args, out),
            Self::Explain(args) => explain::run(&args, out),
            Self::Services(args) => services::list(&args, out),
            Self::Maintenance(args) => services::maintenance(&args, out),
            Self::Watch(args) => watch::run(&args),
            Self::Monitor(args) => monitor::run(&args, out),
            Self::Request(args) => request::run(&args, out),
            Self::Revocations(args) => revocations::run(&args, out),
            Self::Leave(args) => leave::run(&args, out),
            Self::Will(args) => will::run(&args, out),
            Self::Ping(args) => ping::run(&args, out),
            Self::Metrics(args) => metrics::run(&args, out),
            Self::Web(args) => web::run(&args, out),
            Self::Completions(args) => completions::run(&args, Cli::command()),
            Self::Man(args) => man::run(&args, Cli::command(), out),
        }
    }

    /// Returns the default log level, or `None` if the command has its own log setting.
    pub(crate) fn log_level(&self) -> Option<&'static str> {
        match self {
            Self::Agent(_) | Self::Ca(ca::CaCommand::Serve(_)) => None,
            Self::Ca(_) => Some("info"),
            _ => Some("error"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_well_formed_and_has_examples() {
        fn check(command: &clap::Command) {
            let leaf = command.get_subcommands().next().is_none();
            assert!(
                !leaf || command.get_after_help().is_some(),
                "{} has no examples",
                command.get_name()
            );
            for subcommand in command.get_subcommands() {
                check(subcommand);
            }
        }
        Cli::command().debug_assert();
        for subcommand in Cli::command().get_subcommands() {
            check(subcommand);
        }
    }
}
