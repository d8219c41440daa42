//! The `ifrit` command: demo, certificate authority, agent, and tools for querying a running agent.
//!
//! ```text
//! commands   one module per subcommand: arguments, help, logic and output
//! api        what the agent serves: its HTTP API, Consul's API, DNS, metrics and the web page
//! agent      what the agent runs: health checks, delivery to the application, logging, signals
//! http       the HTTP server and client behind all of these
//! settings   flags, environment variables and the config file
//! output     terminal output
//! ```
//!
//! Exit codes: 0 success, 1 possibly transient failure, 2 invalid input.
#![forbid(unsafe_code)]

mod agent;
mod api;
mod commands;
mod http;
mod output;
mod settings;

use agent::logging::Logging;
use commands::Cli;
use output::{Out, error};
use settings::values::{LogFilter, LogFormat};
use std::process::ExitCode;

fn main() -> ExitCode {
    output::stream::set_panic_hook(std::panic::take_hook());

    let cli = Cli::read();
    let out = Out::new(cli.json);

    if let Some(level) = cli.command.log_level() {
        let given = std::env::var("RUST_LOG").ok().filter(|filter| !filter.is_empty());
        let given = given.map(|filter| filter.parse::<LogFilter>()).transpose();
        let default = || level.parse().expect("default log level is valid");

        Logging::start(&given.clone().ok().flatten().unwrap_or_else(default), LogFormat::Text);
        if let Err(error) = given {
            tracing::warn!("ignoring RUST_LOG: {error}");
        }
    }

    let code = match cli.command.run(out) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error::is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            let code = error::exit_code(&error);
            out.error(&error, code);
            ExitCode::from(code)
        }
    };

    output::stream::flush();
    code
}
