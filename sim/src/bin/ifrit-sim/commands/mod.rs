//! Subcommands, one per file.

mod file;
mod jobs;
pub(crate) mod list;
pub(crate) mod output;
mod progress;
pub(crate) mod replay;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod search;
mod settings;
pub(crate) mod shrink;
mod study;
pub(crate) mod sweep;
mod timeline;

/// `Ok` with whether all checks passed, or `Err` with a message if the input is invalid.
pub(crate) type CommandResult = Result<bool, String>;
