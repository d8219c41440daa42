//! Reloads settings at runtime.

use super::{
    flags::{Flags, Settings, as_toml},
    load::Loaded,
};

/// Re-reads the settings and detects changes.
#[derive(Debug)]
pub(crate) struct Reload<S> {
    flags: Flags<S>,
    /// Settings currently in effect.
    running: toml::Table,
}

impl<S: Settings> Reload<S> {
    /// Creates a reloader from the process's original flags and its current settings.
    pub(crate) fn new(flags: Flags<S>, settings: &S) -> Self {
        Self { flags, running: as_toml(settings) }
    }

    /// Returns the new settings and the changed keys that take effect immediately. Logs every
    /// changed key, including those that require a restart.
    ///
    /// If the new settings are invalid, logs the error and returns `None`.
    pub(crate) fn read(&mut self) -> Option<(S, Vec<&'static str>)> {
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
        let mut new = as_toml(&loaded.settings);
        let is_changed = |key: &&String| new.get(*key) != self.running.get(*key);
        let changed: Vec<_> = loaded.origins.keys().filter(is_changed).collect();
        if changed.is_empty() {
            tracing::info!("settings are unchanged");
        }
        let mut live = Vec::new();
        for key in changed {
            let (value, origin) = (new.remove(key), &loaded.origins[key]);
            let text = value.as_ref().map_or_else(|| "not set".to_owned(), ToString::to_string);
            let Some(key) = S::LIVE.iter().find(|live| *live == key) else {
                tracing::warn!("setting {key} will be {text} after a restart ({origin})");
                continue;
            };
            tracing::info!("setting {key} is now {text} ({origin})");
            live.push(*key);
            self.running.remove(*key);
            self.running.extend(value.map(|value| ((*key).to_owned(), value)));
        }
        Some((loaded.settings, live))
    }
}
