//! Members and events as text.

use super::{event::EventRow, member::MemberRow};
use crate::output::{BAD, DIM, GOOD, WARN, paint};
use anstyle::Style;

/// Characters of a short id: `m-` and 40 bits, as [`MemberId::short`](ifrit_core::id::MemberId::short).
const SHORT: usize = 10;

/// The beginning of a member id, which all tools accept.
pub(crate) fn short(id: &str) -> &str {
    id.get(..SHORT).unwrap_or(id)
}

pub(crate) fn tags(row: &MemberRow) -> String {
    // Text in another form than that of agents is quoted, so that it cannot imitate tags.
    if row.tags.is_empty() && row.name.is_none() {
        return if row.raw_tags.is_empty() { String::new() } else { format!("\"{}\"", row.raw_tags) };
    }
    let tags: Vec<_> = row.tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    tags.join(" ")
}

/// A member's name, or the beginning of its id.
pub(crate) fn label(row: &MemberRow) -> String {
    row.name.clone().unwrap_or_else(|| short(&row.id).to_owned())
}

/// A sign for each state, so that colours are not needed to tell them apart.
pub(crate) fn mark(state: &str) -> char {
    match state {
        "live" => '●',
        "accused" => '◐',
        "degraded" => '◇',
        "left" => '○',
        _ => '✗',
    }
}

pub(crate) fn style_of(state: &str) -> Style {
    match state {
        "live" | "up" | "rebutted" | "cleared" | "joined" => GOOD,
        "left" | "updated" | "values-changed" | "watching" => DIM,
        "accused" | "degraded" | "expired" | "slow" | "note-flood" | "lagged" | "seeds-unreachable" => WARN,
        _ => BAD,
    }
}

pub(crate) fn numbers(rings: &[u8]) -> String {
    let rings: Vec<_> = rings.iter().map(u8::to_string).collect();
    rings.join(", ")
}

/// A line of `ifrit monitor`.
pub(crate) fn event(row: &EventRow) -> String {
    let at = row.at_ms.map(|ms| std::time::UNIX_EPOCH + std::time::Duration::from_millis(ms));
    let at = at.map(|at| humantime::format_rfc3339_millis(at).to_string()).unwrap_or_default();
    let member = row.member.as_deref().map(short).unwrap_or_default();
    format!("{} {member:<SHORT$} {}", paint(DIM, at), what(row))
}

/// A line of `ifrit monitor` without colours.
pub(crate) fn plain_event(row: &EventRow) -> String {
    anstream::adapter::strip_str(&event(row)).to_string()
}

pub(crate) fn what(row: &EventRow) -> String {
    let mut parts = vec![paint(style_of(&row.event), &row.event)];
    match &row.evidence {
        Some(evidence) => parts.push(format!(
            "by {} on ring {}, epoch {}",
            evidence.accuser.short(),
            evidence.ring,
            evidence.epoch
        )),
        None => parts.extend(row.epoch.map(|epoch| format!("epoch {epoch}"))),
    }
    parts.extend(row.detail.iter().map(|detail| format!("- {detail}")));
    parts.join(" ")
}
