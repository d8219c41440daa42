//! Fuzzes the TOML scenario parser.

use ifrit_sim::scenario::Scenario;

pub(crate) fn run(bytes: &[u8]) {
    let Ok(text) = str::from_utf8(bytes) else { return };
    match Scenario::parse("fuzz.toml", text, None) {
        Ok(scenario) => {
            let written = scenario.to_toml();
            let reparsed = Scenario::parse("again.toml", &written, None);
            let reparsed = reparsed.unwrap_or_else(|error| panic!("{error}\n{written}"));
            assert_eq!(reparsed.to_toml(), written);
        }
        Err(error) => {
            assert!(error.line <= 1 + text.matches('\n').count(), "{error}");
            assert!(!error.reason.is_empty());
        }
    }
}
