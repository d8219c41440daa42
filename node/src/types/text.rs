//! Formatting of quantities in messages.

use std::time::Duration;

/// Formats a duration using at most two units: `1.3 s`, `12 min 5 s`, `3 h 12 min`.
pub fn format_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    match seconds {
        0 => format!("{} ms", duration.as_millis()),
        1..60 => format!("{:.1} s", duration.as_secs_f64()),
        60..3600 => format!("{} min {} s", seconds / 60, seconds % 60),
        3600..86_400 => format!("{} h {} min", seconds / 3600, seconds / 60 % 60),
        _ => format!("{} d {} h", seconds / 86_400, seconds / 3600 % 24),
    }
}

/// Lists the first few of `names`, as in `a, b, c and 4 more`.
pub fn some_of(names: &[String]) -> String {
    const LISTED: usize = 5;

    match names.split_at_checked(LISTED) {
        Some((listed, rest)) if !rest.is_empty() => {
            format!("{} and {} more", listed.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

/// Formats the offset of one clock from another, such as `2 h ahead of`.
pub fn format_offset(ahead_ms: i64) -> String {
    let span = format_duration(Duration::from_millis(ahead_ms.unsigned_abs()));
    format!("{span} {}", if ahead_ms > 0 { "ahead of" } else { "behind" })
}
