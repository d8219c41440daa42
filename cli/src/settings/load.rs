//! Merges settings from all sources and tracks the origin of each value.

use super::{
    file::{File, nearest},
    flags::{Flags, Settings, arguments, variable},
};
use crate::output::error::bad_input;
use clap::parser::ValueSource;
use std::{collections::BTreeMap, path::PathBuf};

/// Origin of a value that was not set explicitly.
pub(crate) const DEFAULT: &str = "default";

/// Merged settings and the origin of each value.
#[derive(Clone, Debug)]
pub(crate) struct Loaded<S> {
    pub(crate) settings: S,
    /// Path of the config file, if one was read.
    pub(crate) file: Option<PathBuf>,
    /// Origin of each key: a flag, an environment variable, a line of the config file, or
    /// [`DEFAULT`].
    pub(crate) origins: BTreeMap<String, String>,
    /// Config file lines that are overridden by a flag or an environment variable.
    pub(super) overridden: BTreeMap<String, String>,
}

impl<S: Settings> Loaded<S> {
    /// Reads the config file, then applies environment variables and flags on top.
    pub(crate) fn load(flags: &Flags<S>) -> anyhow::Result<Self> {
        Self::load_with_default(flags, None)
    }

    /// Like [`Loaded::load`], with a default for `--config`.
    pub(crate) fn load_with_default(
        flags: &Flags<S>,
        config: Option<&std::path::Path>,
    ) -> anyhow::Result<Self> {
        let file = File::<S>::find(&flags.given, config)?;
        let (mut settings, path, lines) = match file {
            Some(File { settings, path, lines }) => (settings, Some(path), lines),
            None => (S::default(), None, BTreeMap::new()),
        };

        settings.update_from_arg_matches(&flags.given)?;
        settings.validate()?;

        // Lines that take effect move to `origins`, which leaves only the overridden ones.
        let mut loaded = Self { settings, file: path, origins: BTreeMap::new(), overridden: lines };
        for arg in arguments::<S>() {
            let key = arg.get_id().to_string();
            let origin = match flags.given.value_source(&key) {
                Some(ValueSource::CommandLine) => format!("--{}", key.replace('_', "-")),
                Some(_) => format!("variable {}", variable::<S>(&key)),
                None => loaded.overridden.remove(&key).unwrap_or_else(|| DEFAULT.to_owned()),
            };
            loaded.origins.insert(key, origin);
        }
        Ok(loaded)
    }

    /// Returns the startup settings, or an error if no directory is set.
    pub(crate) fn start(self) -> anyhow::Result<S> {
        self.warn_about_misspelt_variables();
        match self.settings.directory() {
            Some(_) => Ok(self.settings),
            None => Err(bad_input(
                "no directory specified: pass --dir DIR or set `dir` in the --config file",
            )),
        }
    }

    /// Warns about environment variables that look like misspelt settings.
    pub(crate) fn warn_about_misspelt_variables(&self) {
        let prefix = S::PREFIX;
        let names: Vec<_> =
            arguments::<S>().iter().map(|arg| variable::<S>(arg.get_id().as_str())).collect();
        let known = || names.iter().filter_map(|name| name.strip_prefix(prefix)).chain(["CONFIG"]);

        if std::env::var_os(format!("{prefix}LOG")).is_some() {
            crate::output::warn(format_args!("unknown setting {prefix}LOG; use RUST_LOG"));
        }

        for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
            let Some(key) = name.strip_prefix(prefix) else { continue };
            // Skip the CA's variables, which also start with the agent's prefix.
            if key.starts_with("CA_") && !prefix.ends_with("CA_") {
                continue;
            }

            if let Some(suggestion) = nearest(key, known())
                && suggestion != key
            {
                crate::output::warn(format_args!(
                    "unknown setting {name}; did you mean `{prefix}{suggestion}`?"
                ));
            }
        }
    }
}
