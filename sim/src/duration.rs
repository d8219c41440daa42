//! Parses the durations in scenarios.

use core::time::Duration;

/// Parses a duration as it is written in scenarios, such as `500ms` or `1m 30s`.
pub fn parse_duration(text: &str) -> Option<Duration> {
    // humantime panics on some sums near the largest duration, which these limits rule out.
    let mut numbers = text.split(|c: char| !c.is_ascii_digit() && !c.is_whitespace());
    let is_short = text.len() <= 64 && numbers.all(|number| number.trim().len() <= 10);
    if is_short { humantime::parse_duration(text).ok() } else { None }
}

#[cfg(test)]
mod tests {
    #[test]
    fn overflowing_sum_is_rejected() {
        assert_eq!(super::parse_duration("18446744073709551615s1000ms"), None);
    }
}
