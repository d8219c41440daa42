//! Parses and writes the durations in scenarios.

use core::time::Duration;

/// Parses a duration as it is written in scenarios, such as `500ms` or `1m 30s`.
pub(crate) fn parse_duration(text: &str) -> Option<Duration> {
    // In scenarios of format 1, the unit `M` means months.
    ifrit_driver::duration::parse_duration(&text.replace('M', "months")).ok()
}

/// Writes a duration as a person would, in the largest unit that fits: `2m`, `90s` or `1500ms`.
pub(crate) fn format_duration(duration: Duration) -> String {
    const UNITS: [(u128, &str); 5] = [
        (3_600_000_000_000, "h"),
        (60_000_000_000, "m"),
        (1_000_000_000, "s"),
        (1_000_000, "ms"),
        (1_000, "us"),
    ];

    let nanos = duration.as_nanos();
    let unit = UNITS.into_iter().find(|(unit, _)| nanos >= *unit && nanos.is_multiple_of(*unit));
    let short = unit.map(|(unit, name)| format!("{}{name}", nanos / unit));
    short
        .filter(|text| parse_duration(text).is_some())
        .unwrap_or_else(|| humantime::format_duration(duration).to_string())
}

#[cfg(test)]
mod tests {
    #[test]
    fn stored_scenario_may_count_in_months() {
        assert_eq!(super::parse_duration("2M 1d"), super::parse_duration("2months 24h"));
        assert!(super::parse_duration("2M").is_some() && super::parse_duration("2MS").is_none());
    }

    #[test]
    fn duration_is_written_in_one_unit() {
        for text in ["0s", "250us", "1500ms", "90s", "2m", "25h", "1s 1ns"] {
            assert_eq!(super::format_duration(super::parse_duration(text).unwrap()), text);
        }
    }
}
