//! The `ifrit` command: demo, certificate authority, agent, and the tools that ask a running agent.
//!
//! ```text
//! commands    one module for each subcommand: arguments, help, what it does and prints
//!   agent       one member as a process
//!   ca          the certificate authority: HTTPS for newcomers, a socket for its operator
//! control     how tools talk to a running agent: questions and answers over a Unix socket
//! metrics     figures for Prometheus, /healthz and /readyz       web   the agent's page       http   the server of both
//! model       what agents say about members, as JSON and as text
//! settings    flags, variables and the settings file       keeper   the agent's parent process
//! ```
//! Modules further down do not know those above them.
//!
//! Exit codes: 0 success, 1 a failure that may pass, 2 wrong input.
#![forbid(unsafe_code)]

mod agent;
mod api;
mod commands;
mod output;
mod settings;

use agent::logging::Logging;
use commands::Cli;
use output::{Out, error};
use settings::values::{LogFilter, LogFormat};
use std::process::ExitCode;

fn main() -> ExitCode {
    let cli = Cli::read();
    let out = Out::new(cli.json);
    if let Some(level) = cli.command.log_level() {
        let wanted = std::env::var("RUST_LOG").ok().and_then(|filter| filter.parse::<LogFilter>().ok());
        let filter = wanted.unwrap_or_else(|| level.parse().expect("a level"));
        Logging::start(&filter, LogFormat::Text);
    }
    match cli.command.run(out) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error::is_broken_pipe(&error) => ExitCode::SUCCESS,
        Err(error) => {
            let code = error::exit_code(&error);
            out.error(&error, code);
            ExitCode::from(code)
        }
    }
}
