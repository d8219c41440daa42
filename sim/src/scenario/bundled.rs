//! The scenarios that ship with the simulator.

/// The name and text of each scenario in this crate's `scenarios` directory, sorted by name.
pub const BUNDLED: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/scenarios.rs"));

/// Minimum similarity, from 0 to 1, at which a name is suggested.
const SIMILARITY_MIN: f64 = 0.8;

/// Returns the text of a bundled scenario. The `.toml` extension is optional.
pub(super) fn find(name: &str) -> Option<&'static str> {
    let name = name.strip_suffix(".toml").unwrap_or(name);
    BUNDLED.iter().find(|(bundled, _)| *bundled == name).map(|(_, text)| *text)
}

/// Returns the advice to append to an error about a missing file.
pub(super) fn hint(name: &str) -> String {
    let scored = BUNDLED.iter().map(|(bundled, _)| (strsim::jaro(name, bundled), bundled));
    let best = scored.max_by(|a, b| a.0.total_cmp(&b.0));
    match best.filter(|(score, _)| *score >= SIMILARITY_MIN) {
        Some((_, closest)) => format!("; did you mean the bundled scenario `{closest}`?"),
        None => "; `ifrit-sim list` shows the bundled scenarios".to_owned(),
    }
}

/// Returns the scenario's leading comment, which describes its purpose.
pub fn description(scenario: &str) -> Option<String> {
    let comment = scenario.lines().map_while(|line| line.trim_start().strip_prefix('#'));
    let text = comment.map(str::trim).collect::<Vec<_>>().join(" ");
    (!text.is_empty()).then_some(text)
}
