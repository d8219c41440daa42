//! Process management for long-running commands: supervision, signals, systemd and logging.

pub(crate) mod logging;
pub(crate) mod signals;
pub(crate) mod supervisor;
pub(crate) mod systemd;
