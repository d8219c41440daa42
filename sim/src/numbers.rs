//! Human-readable number formatting.

use std::collections::BTreeMap;

/// Formats an integer with thousands separators: `12`, `1,234,567`.
pub(crate) fn count(value: u64) -> String {
    let digits = value.to_string();
    let mut text = String::new();
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats a number of seconds: `0.03 s`, `8.0 s`, `120 s`.
pub(crate) fn seconds(value: f64) -> String {
    if value < 0.005 {
        "0 s".into()
    } else if value >= 10.0 && (value - value.round()).abs() < 0.05 {
        format!("{value:.0} s")
    } else if value < 0.1 {
        format!("{value:.2} s")
    } else {
        format!("{value:.1} s")
    }
}

/// Formats a latency in milliseconds: `0.4 ms`, `85 ms`, `2.5 s`.
pub(crate) fn millis(value: f64) -> String {
    match value {
        ..10.0 => format!("{value:.1} ms"),
        10.0..1000.0 => format!("{value:.0} ms"),
        _ => seconds(value / 1e3),
    }
}

/// Formats a time range as `60–180 s`, or as `60 s` if both ends format identically.
pub(crate) fn time_range(from: f64, until: f64) -> String {
    let from = seconds(from);
    let until = seconds(until);
    if from == until { from } else { format!("{}–{until}", from.trim_end_matches(" s")) }
}

/// Formats a size in decimal units with three significant digits: `812 B`, `1.24 kB`, `3.10 MB`.
pub(crate) fn bytes(value: f64) -> String {
    let units = [(1e9, "GB"), (1e6, "MB"), (1e3, "kB")];
    let Some((unit, name)) = units.into_iter().find(|(unit, _)| value >= *unit) else {
        return format!("{value:.0} B");
    };

    let value = value / unit;
    let digits = if value < 10.0 { 2 } else { usize::from(value < 100.0) };
    format!("{value:.digits$} {name}")
}

/// Formats a mean with two decimal places, or none if it is an integer: `99.97`, `100`.
pub(crate) fn mean(value: f64) -> String {
    if value == value.round() { format!("{value:.0}") } else { format!("{value:.2}") }
}

/// Formats a member count: `1 member`, `2 members`.
pub(crate) fn members(count: usize) -> String {
    plural(count, "member")
}

/// Formats a count followed by a pluralised noun: `1 event`, `2 events`.
pub(crate) fn plural(count: usize, noun: &str) -> String {
    let suffix = match count {
        1 => "",
        _ if noun.ends_with("sh") => "es",
        _ => "s",
    };
    format!("{} {noun}{suffix}", self::count(count as u64))
}

/// Formats a member list: `member 3`, `members 3 and 7`, `members 0–5, 9 and 40 more`.
pub(crate) fn member_list(listed: &[usize]) -> String {
    const SHOWN: usize = 8;

    // Three or more consecutive numbers form a range.
    let runs = listed.chunk_by(|a, b| a + 1 == *b);
    let parts =
        Vec::from_iter(runs.flat_map(|run| run.chunks(if run.len() > 2 { run.len() } else { 1 })));
    let (shown, rest) = parts.split_at(if parts.len() > SHOWN + 1 { SHOWN } else { parts.len() });

    let mut words = Vec::from_iter(shown.iter().map(|part| match part {
        [first, .., last] => format!("{first}–{last}"),
        _ => part[0].to_string(),
    }));
    if !rest.is_empty() {
        words.push(format!("{} more", count(rest.concat().len() as u64)));
    }

    match listed {
        [] => members(0),
        [only] => format!("member {only}"),
        _ => format!("members {}", list(&words)),
    }
}

/// Like [`member_list`], but with the name of the group that has exactly these members:
/// `east (members 0–5)`.
pub(crate) fn group_or_list(groups: &BTreeMap<String, Vec<usize>>, listed: &[usize]) -> String {
    match groups.iter().find(|(_, members)| *members == listed) {
        Some((name, _)) => format!("{name} ({})", member_list(listed)),
        None => member_list(listed),
    }
}

/// Joins words: `a`, `a and b`, `a, b and c`.
pub(crate) fn list(words: &[String]) -> String {
    match words {
        [first @ .., last] if !first.is_empty() => format!("{} and {last}", first.join(", ")),
        _ => words.concat(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_formatted_compactly() {
        assert_eq!([0, 999, 1000, 1_234_567].map(count), ["0", "999", "1,000", "1,234,567"]);
        assert_eq!(
            [0.0, 0.24, 8.0, 12.34, 120.0].map(seconds),
            ["0 s", "0.2 s", "8.0 s", "12.3 s", "120 s"]
        );
        assert_eq!([time_range(60.0, 180.0), time_range(60.0, 60.0)], ["60–180 s", "60 s"]);
        assert_eq!(
            [0.0, 812.0, 1240.0, 45_600.0, 3.1e6].map(bytes),
            ["0 B", "812 B", "1.24 kB", "45.6 kB", "3.10 MB"]
        );
        assert_eq!([member_list(&[3]), member_list(&[3, 7])], ["member 3", "members 3 and 7"]);
        assert_eq!(
            member_list(&Vec::from_iter((0..100).step_by(2))),
            "members 0, 2, 4, 6, 8, 10, 12, 14 and 42 more"
        );
        assert_eq!(member_list(&[0, 1, 2, 3, 7, 8]), "members 0–3, 7 and 8");
        assert_eq!(member_list(&[]), "0 members");
    }
}
