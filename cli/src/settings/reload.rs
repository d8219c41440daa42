//! Reloads settings at runtime.

use super::{
    flags::{Flags, Settings, as_toml},
    load::Loaded,
};
use std::collections::BTreeMap;

/// Re-reads the settings and detects changes.
#[derive(Debug)]
pub(crate) struct Reload<S> {
    flags: Flags<S>,
    /// Settings currently in effect.
    running: toml::Table,
}

/// Valid settings that are yet to be applied.
#[derive(Debug)]
pub(crate) struct Update<S> {
    pub(crate) settings: S,
    /// The keys that can change at runtime, and whose values are not those in effect.
    pub(crate) changed: Vec<&'static str>,
    origins: BTreeMap<String, String>,
}

impl<S: Settings> Reload<S> {
    /// Creates a reloader from the process's original flags and its current settings.
    pub(crate) fn new(flags: Flags<S>, settings: &S) -> Self {
        Self { flags, running: as_toml(settings) }
    }

    /// Returns the new settings. Logs the changed keys that require a restart.
    ///
    /// If the new settings are invalid, logs the error and returns `None`.
    pub(crate) fn read(&self) -> Option<Update<S>> {
        let loaded = match Loaded::load(&self.flags) {
            Ok(loaded) => loaded,
            Err(error) => {
                tracing::error!("failed to reload settings, keeping the current values: {error:#}");
                return None;
            }
        };

        for (key, line) in &loaded.overridden {
            tracing::warn!(
                "setting {key} ({line}) has no effect: overridden by {}",
                loaded.origins[key]
            );
        }

        let new = as_toml(&loaded.settings);
        let is_changed = |key: &&String| new.get(*key) != self.running.get(*key);
        let keys: Vec<_> = loaded.origins.keys().filter(is_changed).collect();
        if keys.is_empty() {
            tracing::info!("settings are unchanged");
        }

        let mut changed = Vec::new();
        for key in keys {
            match S::LIVE.iter().find(|live| *live == key) {
                Some(key) => changed.push(*key),
                None => {
                    let text = describe(new.get(key));
                    let origin = &loaded.origins[key];
                    tracing::warn!("setting {key} will be {text} after a restart ({origin})");
                }
            }
        }
        Some(Update { settings: loaded.settings, changed, origins: loaded.origins })
    }

    /// Records the result of applying one setting. After a failure, the next reload retries it.
    pub(crate) fn finish(&mut self, update: &Update<S>, key: &str, result: anyhow::Result<()>) {
        if let Err(error) = result {
            tracing::error!("failed to apply setting {key}: {error:#}");
            return;
        }

        let value = as_toml(&update.settings).remove(key);
        let previous = self.running.remove(key);
        if previous != value {
            tracing::info!(
                "setting {key} is now {} ({})",
                describe(value.as_ref()),
                update.origins[key]
            );
        }

        if let Some(value) = value {
            self.running.insert(key.to_owned(), value);
        }
    }
}

fn describe(value: Option<&toml::Value>) -> String {
    value.map_or_else(|| "not set".to_owned(), ToString::to_string)
}
