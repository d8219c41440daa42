//! Settings for `ifrit agent` and `ifrit ca serve`. In order of precedence: flags, environment
//! variables, the config file, defaults.
//!
//! Each command defines its settings in a single struct. Every field is a flag and an environment
//! variable (parsed by clap) as well as a config file key (parsed by serde). **To add a setting,
//! add a field.** Its doc comment becomes the help text. If the setting can change at runtime, add
//! it to [`Settings::LIVE`] and handle it in the agent's `reload`.

pub(crate) mod agent;
pub(crate) mod ca;
pub(crate) mod directory;
mod file;
mod flags;
mod load;
mod reload;
pub(crate) mod service;
pub(crate) mod tags;
#[cfg(test)]
mod tests;
pub(crate) mod values;
mod write;

pub(crate) use flags::{Flags, Settings, as_toml};
pub(crate) use load::{DEFAULT, Loaded};
pub(crate) use reload::Reload;
pub(crate) use write::write;
