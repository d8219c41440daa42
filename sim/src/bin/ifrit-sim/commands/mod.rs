//! Subcommands, one per file.

pub(crate) mod compare;
mod jobs;
mod progress;
pub(crate) mod replay;
pub(crate) mod report;
pub(crate) mod run;
pub(crate) mod search;
pub(crate) mod shrink;
pub(crate) mod sweep;

/// Whether all checks passed, or a message describing the invalid input.
pub(crate) type CommandResult = Result<bool, String>;
