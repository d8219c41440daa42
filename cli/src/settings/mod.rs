//! Settings of `ifrit agent` and `ifrit ca serve`: flags override variables, variables override the file, and
//! the file overrides defaults.
//!
//! One struct per command says everything about its settings. Each field is a flag and a variable, which clap
//! reads, and a key of the file, which serde reads. **To add a setting, add a field.** Its comment becomes
//! its help text. If a running agent can apply a change of it, add it to [`Settings::LIVE`] and handle it in
//! the agent's `reload`.

pub(crate) mod agent;
pub(crate) mod ca;
pub(crate) mod directory;
mod file;
mod flags;
mod load;
mod reload;
pub(crate) mod tags;
#[cfg(test)]
mod tests;
pub(crate) mod values;
mod write;

pub(crate) use flags::{Flags, Settings, as_toml};
pub(crate) use load::{DEFAULT, Loaded};
pub(crate) use reload::Reload;
pub(crate) use write::write;
