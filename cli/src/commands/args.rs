//! Arguments shared by several commands.

use crate::api::client::Api;
use clap::{Args, ValueEnum};
use std::path::{Path, PathBuf};

/// The directories of the packaged systemd units, which the tools use by default.
pub(crate) const AGENT_DIR: &str = "/var/lib/ifrit";
pub(crate) const CA_DIR: &str = "/var/lib/ifrit-ca";
/// The settings of the packaged agent.
pub(crate) const AGENT_CONFIG: &str = "/etc/ifrit/agent.toml";

/// Selects the running agent to query.
#[derive(Debug, Args)]
pub(crate) struct RunningAgent {
    /// The directory of the running agent, or its control socket.
    #[arg(long, env = "IFRIT_DIR", hide_env_values = true, default_value = AGENT_DIR)]
    dir: PathBuf,
}

impl RunningAgent {
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn api(&self) -> Api<'_> {
        Api(&self.dir)
    }
}

/// The kind of network, which determines its timing defaults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Preset {
    /// Single data centre: round trips of a few ms
    Lan,
    /// Multiple continents or narrow links: round trips of a few hundred ms
    Wan,
    /// Single machine
    Local,
}

impl From<Preset> for ifrit_core::params::Preset {
    fn from(preset: Preset) -> Self {
        match preset {
            Preset::Lan => Self::Lan,
            Preset::Wan => Self::Wan,
            Preset::Local => Self::Local,
        }
    }
}

/// A fraction in parts per million.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Ppm(pub(crate) u32);

/// Parses a fraction such as `0.10` or `1e-3`.
pub(crate) fn parse_fraction(text: &str) -> Result<Ppm, String> {
    let fraction: f64 =
        text.parse().map_err(|_| "expected a number such as 0.10 or 1e-3".to_owned())?;
    if !(0.0..=1.0).contains(&fraction) {
        return Err("expected a fraction between 0 and 1".to_owned());
    }

    Ok(Ppm((fraction * 1e6).round() as u32))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fractions_are_parsed_as_ppm() {
        assert_eq!(parse_fraction("0.10"), Ok(Ppm(100_000)));
        assert_eq!(parse_fraction("1e-3"), Ok(Ppm(1_000)));
        for bad in ["-0.1", "1.1", "NaN", "ten"] {
            assert!(parse_fraction(bad).is_err(), "{bad}");
        }
    }
}
