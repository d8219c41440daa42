//! The settings file.

use super::flags::{Settings, arguments};
use crate::output::error::bad_input;
use anyhow::Context;
use clap::ArgMatches;
use std::{collections::BTreeMap, io::ErrorKind, path::PathBuf};
use toml::de::{DeTable, Error};

/// Keys that people look for here, though all members must agree on them.
const OF_THE_NETWORK: [&str; 9] = [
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

/// What the file says.
pub(super) struct File<S> {
    pub(super) path: PathBuf,
    pub(super) settings: S,
    /// Where each of its keys is.
    pub(super) lines: BTreeMap<String, String>,
}

impl<S: Settings> File<S> {
    /// Reads the file that `--config` names, or `ifrit.toml` in the directory if there is one.
    pub(super) fn find(given: &ArgMatches) -> anyhow::Result<Option<Self>> {
        let named = given.get_one::<PathBuf>("config");
        let usual = || Some(given.get_one::<PathBuf>("dir")?.join("ifrit.toml"));
        let Some(path) = named.cloned().or_else(usual) else { return Ok(None) };
        match std::fs::read_to_string(&path) {
            Ok(text) => Self::read(path, &text).map(Some),
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                Err(bad_input(format!("{}: it is not text in UTF-8", path.display())))
            }
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(error).with_context(|| format!("cannot read {}", path.display()))
            }
            Err(_) if named.is_none() => Ok(None),
            Err(_) => Err(bad_input(format!(
                "{}: there is no such file; --write-config prints one to start with",
                path.display()
            ))),
        }
    }

    fn read(path: PathBuf, text: &str) -> anyhow::Result<Self> {
        let place = |at: usize| format!("{}:{}", path.display(), text[..at].matches('\n').count() + 1);
        let fail = |at, what: String| bad_input(format!("{}: {what}", place(at)));
        let start = |error: &Error| error.span().map_or(0, |span| span.start);
        let table =
            DeTable::parse(text).map_err(|error| fail(start(&error), error.message().replace('\n', ", ")))?;
        let keys: BTreeMap<usize, &str> =
            table.get_ref().keys().map(|key| (key.span().start, &**key.get_ref())).collect();
        for (at, key) in &keys {
            if let Some(why) = why_unknown::<S>(key) {
                return Err(fail(*at, format!("{key}: {why}")));
            }
        }
        let settings = toml::from_str(text).map_err(|error| {
            let at = start(&error);
            let key = keys.range(..=at).next_back().map_or("", |(_, key)| *key);
            fail(at, format!("{key}: {}", error.message()))
        })?;
        let lines = keys.iter().map(|(at, key)| ((*key).to_owned(), place(*at))).collect();
        Ok(Self { path, settings, lines })
    }
}

fn why_unknown<S: Settings>(key: &str) -> Option<String> {
    let arguments = arguments::<S>();
    let known: Vec<_> = arguments.iter().map(|arg| arg.get_id().as_str()).collect();
    if known.contains(&key) {
        None
    } else if OF_THE_NETWORK.contains(&key) {
        Some("is the same for the whole network: `ifrit ca init` sets it".to_owned())
    } else if let Some(meant) = nearest(key, known.iter().copied()) {
        Some(format!("unknown key; did you mean `{meant}`?"))
    } else {
        Some(format!("unknown key; there are: {}", known.join(", ")))
    }
}

/// What a misspelt word probably means.
pub(super) fn nearest<'a>(word: &str, known: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let (distance, nearest) = known.map(|known| (strsim::osa_distance(word, known), known)).min()?;
    (distance <= 1 + word.len() / 4).then_some(nearest)
}
