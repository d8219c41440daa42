//! Parsing of strategy parameters from a scenario, with fallback to their defaults.

use super::StrategyInput;
use core::time::Duration;
use ifrit_core::MemberId;

/// A parameter's key, default value in TOML syntax (empty if there is none), and description.
pub type Param = (&'static str, &'static str, &'static str);

/// Shortest interval at which a strategy acts.
const INTERVAL_MIN: Duration = Duration::from_micros(100);
/// Longer than any run, and short enough to be added to any time.
const DURATION_MAX: Duration = Duration::from_hours(100 * 365 * 24);

impl StrategyInput<'_> {
    /// Returns the scenario's value for `key`, or else its default.
    fn value(&self, params: &[Param], key: &str) -> Option<toml::Value> {
        let default = || {
            let (_, text, _) = params.iter().find(|(name, ..)| *name == key)?;
            toml::from_str::<toml::Table>(&format!("x = {text}")).ok()?.remove("x")
        };
        self.params.get(key).cloned().or_else(default)
    }

    /// Parses a duration such as "500ms", "5s" or "2m".
    pub(super) fn duration(&self, params: &[Param], key: &str) -> Result<Duration, String> {
        let value = self.value(params, key);
        let text = value.as_ref().and_then(toml::Value::as_str);
        let span = text.and_then(crate::duration::parse_duration);

        match span {
            // With an interval of zero, virtual time would never advance.
            Some(span) if key == "every" && span < INTERVAL_MIN => {
                Err(format!("`{key}` must be at least {INTERVAL_MIN:?}"))
            }
            Some(span) => Ok(span.min(DURATION_MAX)),
            None => Err(format!("`{key}` must be a duration such as \"500ms\" or \"5s\"")),
        }
    }

    /// Parses a non-negative integer.
    pub(super) fn number(&self, params: &[Param], key: &str) -> Result<u64, String> {
        let number = self.value(params, key).and_then(|value| value.as_integer());
        number
            .and_then(|number| number.try_into().ok())
            .ok_or_else(|| format!("`{key}` must be a non-negative integer"))
    }

    /// Parses a rate between 0 and 1 and returns it in ppm.
    pub(super) fn rate(&self, params: &[Param], key: &str) -> Result<u32, String> {
        let value = self.value(params, key);
        let rate = value.and_then(|value| {
            value.as_float().or_else(|| value.as_integer().map(|whole| whole as f64))
        });
        let rate = rate.filter(|rate| (0.0..=1.0).contains(rate));
        rate.map(|rate| (rate * 1e6) as u32)
            .ok_or_else(|| format!("`{key}` must be between 0 and 1"))
    }

    pub(super) fn flag(&self, params: &[Param], key: &str) -> Result<bool, String> {
        let value = self.value(params, key).and_then(|value| value.as_bool());
        value.ok_or_else(|| format!("`{key}` must be true or false"))
    }

    /// Parses a member index and returns that member's id, or `None` if the key is absent and has
    /// no default.
    pub(super) fn member(&self, params: &[Param], key: &str) -> Result<Option<MemberId>, String> {
        let Some(value) = self.value(params, key) else { return Ok(None) };
        let number = value.as_integer().and_then(|number| usize::try_from(number).ok());
        let id = number.and_then(|number| self.ids.get(number));
        id.map(|id| Some(*id)).ok_or_else(|| format!("`{key}` must be a valid member index"))
    }

    /// Returns the ids of all members in this scenario entry.
    pub(super) fn colluder_ids(&self) -> Vec<MemberId> {
        self.colluders.iter().map(|number| self.ids[*number]).collect()
    }
}
