//! Parses the durations that people type, in flags and settings.

use humantime::DurationError;
use std::time::Duration;

/// Why a text is not a duration.
#[derive(Debug, PartialEq, thiserror::Error)]
pub enum InvalidDuration {
    /// The text has the unit `M`.
    #[error("the unit `M` is ambiguous: write `m` for minutes, or `months`")]
    Ambiguous,
    /// A number is followed by another.
    #[error("each number needs a unit, as in `1m 30s`")]
    MissingUnit,
    /// Any other reason.
    #[error("expected a duration such as 500ms, 5s or 2m: {0}")]
    Syntax(DurationError),
}

/// Parses a duration with a unit, such as `500ms` or `1m 30s`.
///
/// # Errors
/// Fails if the text is no duration, or could mean two.
pub fn parse_duration(text: &str) -> Result<Duration, InvalidDuration> {
    // humantime takes `15M` for 457 days.
    if text.split(|c: char| !c.is_alphabetic()).any(|unit| unit == "M") {
        return Err(InvalidDuration::Ambiguous);
    }

    // humantime panics on some sums near the largest duration. These limits rule them out.
    let mut numbers = text.split(|c: char| !c.is_ascii_digit() && !c.is_whitespace());
    if text.len() > 64 || numbers.any(|number| number.trim().len() > 10) {
        return Err(InvalidDuration::Syntax(DurationError::NumberOverflow));
    }

    // humantime joins the digits around a space, and so takes `1 30s` for 130 s.
    let words = Vec::from_iter(text.split_whitespace());
    let is_digit = |c: char| c.is_ascii_digit();
    if words
        .array_windows()
        .any(|[left, right]| left.ends_with(is_digit) && right.starts_with(is_digit))
    {
        return Err(InvalidDuration::MissingUnit);
    }

    humantime::parse_duration(text).map_err(InvalidDuration::Syntax)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typo_is_no_other_duration() {
        for text in ["15M", "15 M", "1h30M", "2M 1d"] {
            assert_eq!(parse_duration(text), Err(InvalidDuration::Ambiguous), "{text}");
        }
        for text in ["15", "1m30", "1 30s", "1,5h", "15MS", "-5s", "18446744073709551615s1000ms"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
        for (text, seconds) in
            [("15m", 900), (" 1 m 30 s ", 90), ("1.5h", 5400), ("1month", 2_630_016)]
        {
            assert_eq!(parse_duration(text), Ok(Duration::from_secs(seconds)), "{text}");
        }
    }
}
