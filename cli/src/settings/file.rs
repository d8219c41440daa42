//! Config file loading.

use super::{
    flags::{Settings, arguments},
    service::advise,
};
use crate::output::error::{bad_input, unreadable};
use clap::ArgMatches;
use ifrit_driver::host::{self, check_trusted};
use std::{collections::BTreeMap, io::ErrorKind, path::PathBuf};
use toml::de::{DeTable, Error};

/// Name of the config file that is read implicitly from the directory.
const FILE_NAME: &str = "ifrit.toml";

/// Cluster-wide parameters that users may mistakenly put in the config file.
const CLUSTER_KEYS: [&str; 9] = [
    "members",
    "byzantine",
    "epsilon",
    "rings",
    "num_rings",
    "preset",
    "patience",
    "lease",
    "removal_timeout",
];

/// A parsed config file.
pub(super) struct File<S> {
    pub(super) path: PathBuf,
    pub(super) settings: S,
    /// Location (`path:line`) of each key.
    pub(super) lines: BTreeMap<String, String>,
}

impl<S: Settings> File<S> {
    /// Reads the file given by `--config`, or `ifrit.toml` in the directory if it exists.
    pub(super) fn find(
        given: &ArgMatches,
        default: Option<&std::path::Path>,
    ) -> anyhow::Result<Option<Self>> {
        let named = given.get_one::<PathBuf>("config").map(PathBuf::as_path).or(default);
        let default_path = || Some(given.get_one::<PathBuf>("dir")?.join(FILE_NAME));
        let Some(path) = named.map(PathBuf::from).or_else(default_path) else { return Ok(None) };

        if named.is_none()
            && path.exists()
            && let Some(dir) = path.parent()
        {
            check_trusted(dir, &[]).map_err(|error| bad_input(error.to_string()))?;
        }

        match host::system().read_text(&path) {
            Ok(text) => Self::read(path, &text).map(Some),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(unreadable(path.display(), &error))
            }
            Err(_) if named.is_none() => Ok(None),
            Err(_) => Err(bad_input(format!(
                "{}: no such file; use --write-config to generate a template",
                path.display()
            ))),
        }
    }

    fn read(path: PathBuf, text: &str) -> anyhow::Result<Self> {
        let location = |offset: usize| {
            let line = text[..offset].matches('\n').count() + 1;
            format!("{}:{line}", path.display())
        };
        let fail = |offset, message: String| bad_input(format!("{}: {message}", location(offset)));

        let table = DeTable::parse(text)
            .map_err(|error| fail(offset_of(&error), syntax_error_message(&error, text)))?;

        let keys: BTreeMap<usize, &str> =
            table.get_ref().keys().map(|key| (key.span().start, &**key.get_ref())).collect();
        for (offset, key) in &keys {
            if let Some(reason) = unknown_key_message::<S>(key) {
                return Err(fail(*offset, format!("{key}: {reason}")));
            }
        }

        let settings = toml::from_str(text)
            .map_err(|error| fail(offset_of(&error), value_error_message(&error, text, &keys)))?;
        let lines =
            keys.iter().map(|(offset, key)| ((*key).to_owned(), location(*offset))).collect();
        Ok(Self { path, settings, lines })
    }
}

/// Returns the byte offset in the file at which `error` starts.
fn offset_of(error: &Error) -> usize {
    error.span().map_or(0, |span| span.start)
}

fn syntax_error_message(error: &Error, text: &str) -> String {
    let is_consul = ["{", "service {"].iter().any(|prefix| text.trim_start().starts_with(prefix));
    if is_consul {
        "expected TOML: docs/agent/migrating.md shows how to translate Consul's files".to_owned()
    } else {
        error.message().replace('\n', ", ")
    }
}

/// Describes an invalid value and names its key. `keys` has the top-level keys by byte offset.
fn value_error_message(error: &Error, text: &str, keys: &BTreeMap<usize, &str>) -> String {
    let offset = offset_of(error);
    // The span of a table begins at the brackets before its key.
    let brackets = text[offset..].bytes().take_while(|byte| *byte == b'[').count();
    let key = keys.range(..=offset + brackets).next_back().map_or("", |(_, key)| *key);

    let is_single_table = key == "service" && text[offset..].starts_with("[service]");
    let reason =
        if is_single_table { "write [[service]]".to_owned() } else { advise(error.message()) };
    format!("{key}: {reason}")
}

/// Returns the reason why `key` is rejected, or `None` if it is a setting.
fn unknown_key_message<S: Settings>(key: &str) -> Option<String> {
    let arguments = arguments::<S>();
    let known: Vec<_> = arguments.iter().map(|arg| arg.get_id().as_str()).collect();

    if known.contains(&key) {
        None
    } else if CLUSTER_KEYS.contains(&key) {
        Some("cluster-wide parameter; set it with `ifrit ca init`".to_owned())
    } else if let Some(suggestion) = nearest(key, known.iter().copied()) {
        Some(format!("unknown key; did you mean `{suggestion}`?"))
    } else {
        Some(format!("unknown key; expected one of: {}", known.join(", ")))
    }
}

/// Returns the known word closest to `word`, if it is close enough to suggest a typo.
pub(super) fn nearest<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let (distance, nearest) =
        known.map(|known| (strsim::osa_distance(word, known), known)).min()?;
    (distance <= 1 + word.len() / 4).then_some(nearest)
}
