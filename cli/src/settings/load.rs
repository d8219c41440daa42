//! Settings from all sources, and where each came from.

use super::{
    file::{File, nearest},
    flags::{Flags, Settings, arguments, variable},
};
use crate::output::error::bad_input;
use clap::parser::ValueSource;
use std::{collections::BTreeMap, path::PathBuf};

/// The origin of a value that nobody has set.
pub(crate) const DEFAULT: &str = "default";

/// Settings, and where each came from.
#[derive(Clone, Debug)]
pub(crate) struct Loaded<S> {
    pub(crate) settings: S,
    /// The file that was read.
    pub(crate) file: Option<PathBuf>,
    /// By key: a flag, a variable, a line of the file, or [`DEFAULT`].
    pub(crate) origins: BTreeMap<String, String>,
    /// Lines of the file that a flag or a variable overrides.
    pub(super) overridden: BTreeMap<String, String>,
}

impl<S: Settings> Loaded<S> {
    /// Reads the file, and puts variables and flags over it.
    pub(crate) fn load(flags: &Flags<S>) -> anyhow::Result<Self> {
        let file = File::<S>::find(&flags.given)?;
        let (mut settings, path, lines) = match file {
            Some(File { settings, path, lines }) => (settings, Some(path), lines),
            None => (S::default(), None, BTreeMap::new()),
        };
        settings.update_from_arg_matches(&flags.given)?;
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

    /// The settings of a process that starts now. They must name a directory.
    pub(crate) fn start(self) -> anyhow::Result<S> {
        self.warn();
        match self.settings.directory() {
            Some(_) => Ok(self.settings),
            None => Err(bad_input("no directory is given: use --dir DIR, or `dir` in the file of --config")),
        }
    }

    /// Warns of variables that look like misspelt settings.
    pub(crate) fn warn(&self) {
        let prefix = S::PREFIX;
        let names: Vec<_> = arguments::<S>().iter().map(|arg| variable::<S>(arg.get_id().as_str())).collect();
        let known = || names.iter().filter_map(|name| name.strip_prefix(prefix)).chain(["CONFIG"]);
        if std::env::var_os(format!("{prefix}LOG")).is_some() {
            eprintln!("warning: there is no setting {prefix}LOG; use RUST_LOG");
        }
        for name in std::env::vars_os().filter_map(|(name, _)| name.into_string().ok()) {
            // The agent's variables begin like the CA's.
            let key =
                name.strip_prefix(prefix).filter(|key| prefix.ends_with("CA_") || !key.starts_with("CA_"));
            let meant = key.and_then(|key| nearest(key, known()).filter(|meant| *meant != key));
            if let Some(meant) = meant {
                eprintln!("warning: there is no setting {name}; did you mean `{prefix}{meant}`?");
            }
        }
    }
}
