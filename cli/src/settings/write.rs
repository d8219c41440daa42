//! Generates the config file printed by `--write-config`.

use super::{
    flags::{Settings, arguments, as_toml},
    load::{DEFAULT, Loaded},
    values::Secret,
};
use std::fmt::Write;

/// Renders a config file with all settings and their help text. Default values are commented out.
pub(crate) fn write<S: Settings>(loaded: &Loaded<S>) -> String {
    let mut text =
        "# Ifrit settings. Environment variables and flags take precedence. See `--help` for details.\n"
            .to_owned();
    let values = as_toml(&loaded.settings);

    let mut section: Option<String> = None;
    for arg in arguments::<S>() {
        if arg.get_help_heading() != section.as_deref() {
            section = arg.get_help_heading().map(str::to_owned);
            let _ = write!(text, "\n# ---- {} ----\n", section.as_deref().unwrap_or_default());
        }

        let key = arg.get_id().as_str();
        let placeholder = format!("\"{}\"", arg.get_value_names().unwrap_or_default().join(" "));
        let example = if placeholder == "\"true|false\"" { "true" } else { &placeholder };
        let value = values.get(key).map_or_else(|| example.to_owned(), ToString::to_string);

        let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
        let list_hint =
            if value == "[]" { format!(", e.g. [{placeholder}]") } else { String::new() };
        let live = if S::LIVE.contains(&key) { " (reloaded on SIGHUP)" } else { "" };

        // A redacted secret is not a usable value, so it is commented out too.
        let is_set = loaded.origins[key] != DEFAULT && !value.contains(Secret::REDACTED);
        let comment_sign = if is_set { "" } else { "#" };
        let _ = writeln!(text, "\n# {help}{list_hint}{live}\n{comment_sign}{key} = {value}");
    }
    text
}
