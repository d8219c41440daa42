//! Parses and writes the durations in scenarios.

use core::time::Duration;

/// Parses a duration as it is written in scenarios, such as `500ms` or `1m 30s`.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // humantime panics on some sums near the largest duration, which these limits rule out.
    let mut numbers = text.split(|c: char| !c.is_ascii_digit() && !c.is_whitespace());
    let is_short = text.len() <= 64 && numbers.all(|number| number.trim().len() <= 10);
    if is_short { humantime::parse_duration(text).ok() } else { None }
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
    fn duration_is_written_in_one_unit() {
        for text in ["0s", "250us", "1500ms", "90s", "2m", "25h", "1s 1ns"] {
            assert_eq!(super::format_duration(super::parse_duration(text).unwrap()), text);
        }
    }

    #[test]
    fn overflowing_sum_is_rejected() {
        assert_eq!(super::parse_duration("18446744073709551615s1000ms"), None);
    }
}
