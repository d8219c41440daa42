//! Process management for long-running commands: supervision, signals, systemd and logging.

pub(crate) mod app;
mod check;
pub(crate) mod logging;
pub(crate) mod published;
pub(crate) mod registry;
pub(crate) mod saved;
pub(crate) mod signals;
pub(crate) mod socket;
pub(crate) mod supervisor;
pub(crate) mod systemd;
