//! clap integration: settings as flags and environment variables.

use clap::{Arg, ArgMatches, Command, FromArgMatches, parser::ValueSource};
use serde::{Serialize, de::DeserializeOwned};
use std::{
    fmt,
    marker::PhantomData,
    path::{Path, PathBuf},
};

/// All settings of one command.
pub(crate) trait Settings:
    clap::Args + Default + Clone + Serialize + DeserializeOwned
{
    /// Prefix of the command's environment variables.
    const PREFIX: &'static str;
    /// Settings that are reloaded on SIGHUP. All other settings require a restart.
    const LIVE: &'static [&'static str];

    fn directory(&self) -> Option<&Path>;

    /// Checks everything that would stop the command however often it is started. Startup, reloads
    /// and `config show` all call this, so the command starts with a file that passes one of them.
    fn validate(&self) -> anyhow::Result<()>;

    /// Returns the directory, which is always set once the process has started.
    fn dir(&self) -> &Path {
        self.directory().expect("checked by `Loaded::start`")
    }
}

/// Returns the clap argument for each setting, in field order.
pub(super) fn arguments<S: Settings>() -> Vec<Arg> {
    S::augment_args(Command::new("settings")).get_arguments().cloned().collect()
}

/// Returns the name of the environment variable for a setting.
pub(super) fn variable<S: Settings>(key: &str) -> String {
    match key {
        "log" => "RUST_LOG".to_owned(),
        key => format!("{}{}", S::PREFIX, key.to_uppercase()),
    }
}

/// Returns the default settings, ignoring flags, environment and config file.
pub(super) fn defaults<S: clap::Args>() -> S {
    let command = S::augment_args(Command::new("defaults").no_binary_name(true));
    let settings =
        command.try_get_matches_from([""; 0]).and_then(|matches| S::from_arg_matches(&matches));
    settings.expect("every setting has a default or is optional")
}

/// Converts settings to TOML, with secrets redacted.
pub(crate) fn as_toml<S: Settings>(settings: &S) -> toml::Table {
    toml::Table::try_from(settings).expect("settings are plain values")
}

/// Settings from the command line and the environment. Use with `#[command(flatten)]`.
#[derive(Clone)]
pub(crate) struct Flags<S> {
    pub(super) given: ArgMatches,
    settings: PhantomData<S>,
}

impl<S> Flags<S> {
    /// Returns `true` if neither `--config` nor `--dir` says where the settings are.
    pub(crate) fn names_no_file(&self) -> bool {
        ["config", "dir"].iter().all(|key| self.given.get_one::<PathBuf>(key).is_none())
    }
}

impl<S> fmt::Debug for Flags<S> {
    /// Omits the values, which may contain an invite.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Flags")
    }
}

impl<S: Settings> clap::Args for Flags<S> {
    fn augment_args(command: Command) -> Command {
        let config = Arg::new("config")
            .long("config")
            .value_name("FILE")
            .value_parser(clap::value_parser!(PathBuf))
            .help("Read settings from this file instead of ifrit.toml in the directory");

        let with_variable = |arg: Arg| {
            let name = variable::<S>(arg.get_id().as_str());
            // Treat empty variables as unset: Docker Compose passes unset variables as empty
            // strings.
            let is_empty = std::env::var_os(&name).is_some_and(|value| value.is_empty());
            let arg = arg.display_order(None::<usize>).hide_env_values(true);
            if is_empty { arg } else { arg.env(name) }
        };

        let args = [config].into_iter().chain(arguments::<S>());
        command.args(args.map(with_variable))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<S: Settings> FromArgMatches for Flags<S> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let mut given = matches.clone();
        // Clear clap's defaults, which would otherwise override the config file.
        for id in matches.ids().map(clap::Id::as_str) {
            if matches.value_source(id) == Some(ValueSource::DefaultValue) {
                given.try_clear_id(id).expect("id was taken from the matches");
            }
        }
        Ok(Self { given, settings: PhantomData })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
