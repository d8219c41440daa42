//! The scenarios that ship with the simulator.

/// A scenario in this crate's `scenarios` directory.
#[derive(Debug)]
pub struct Bundled {
    /// The heading under which `ifrit-sim list` shows it.
    pub purpose: &'static str,
    /// The name of its file, without the extension.
    pub name: &'static str,
    /// The contents of its file.
    pub text: &'static str,
}

macro_rules! bundle {
    ($($purpose:literal: $($name:literal),+;)+) => {
        &[$($(Bundled {
            purpose: $purpose,
            name: $name,
            text: include_str!(concat!("../../scenarios/", $name, ".toml")),
        },)+)+]
    };
}

/// The bundled scenarios, grouped by purpose.
pub const BUNDLED: &[Bundled] = bundle! {
    "public incidents": "split-sites", "failing-switch", "lossy-gateway", "mass-reboot", "starved-hosts";
    "crashes and pauses": "crash", "crash-half", "pauses", "churn-study";
    "operations": "leave", "restart", "rolling-restart";
    "network faults": "partition-alone", "one-bad-link", "outages", "bursts", "two-regions", "edge-site";
    "clocks": "skew", "ca-clock-jump";
    "attacks": "liar", "surrounded", "no-gossip", "flipped-bits";
    "application traffic": "messages", "values";
};

/// Minimum similarity, from 0 to 1, at which a name is suggested.
const SIMILARITY_MIN: f64 = 0.8;

/// Returns the text of a bundled scenario. The `.toml` extension is optional.
pub(super) fn find(name: &str) -> Option<&'static str> {
    let name = name.strip_suffix(".toml").unwrap_or(name);
    BUNDLED.iter().find(|bundled| bundled.name == name).map(|bundled| bundled.text)
}

/// Returns the advice to append to an error about a missing file.
pub(super) fn hint(name: &str) -> String {
    let scored = BUNDLED.iter().map(|bundled| (strsim::jaro(name, bundled.name), bundled.name));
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
