//! Text formatting of members and events.

use super::{event::EventRow, member::MemberRow};
use crate::output::{BAD, DIM, GOOD, WARN, paint};
use anstyle::Style;

/// Length of a short id: `m-` plus 40 bits, as in [`MemberId::short`](ifrit_core::MemberId::short).
const SHORT: usize = 10;

/// Returns the short form of a member id, which all commands accept.
pub(crate) fn short(id: &str) -> &str {
    id.get(..SHORT).unwrap_or(id)
}

/// Returns the node of a service instance: an attested name, or a short id.
pub(crate) fn node(node: &str) -> &str {
    if node.starts_with("m-") { short(node) } else { node }
}

pub(crate) fn tags(row: &MemberRow) -> String {
    // Quote raw tags in a foreign format, so that they cannot be mistaken for decoded tags.
    if row.tags.is_empty() && row.declared_name.is_none() {
        return if row.raw_tags.is_empty() {
            String::new()
        } else {
            format!("\"{}\"", row.raw_tags)
        };
    }
    let tags: Vec<_> = row.tags.iter().map(|(key, value)| format!("{key}={value}")).collect();
    tags.join(" ")
}

/// Returns the member's name, marked if the CA attests it, and otherwise in quotes.
pub(crate) fn name(row: &MemberRow) -> String {
    let attested = row.name.as_ref().map(|name| format!("{name} (attested)"));
    attested.or_else(|| declared(row)).unwrap_or_default()
}

fn declared(row: &MemberRow) -> Option<String> {
    row.declared_name.as_ref().map(|name| format!("{name:?}"))
}

pub(crate) fn roles(row: &MemberRow) -> String {
    row.roles.iter().map(String::as_str).collect::<Vec<_>>().join(",")
}

/// Returns the member's name, falling back to its short id.
pub(crate) fn label(row: &MemberRow) -> String {
    row.name.clone().or_else(|| declared(row)).unwrap_or_else(|| short(&row.id).to_owned())
}

/// Returns a symbol for the state, so that states are distinguishable without colour.
pub(crate) fn mark(state: &str) -> char {
    match state {
        "live" => '●',
        "accused" => '◐',
        "left" => '○',
        _ => '✗',
    }
}

pub(crate) fn style_of(state: &str) -> Style {
    match state {
        "passing" | "live" | "up" | "rebutted" | "cleared" | "joined" => GOOD,
        "left" | "updated" | "timing-changed" | "values-changed" | "watching" => DIM,
        "pending" | "stale" | "maintenance" | "accused" | "expired" | "slow" | "note-flood"
        | "lagged" | "seeds-unreachable" => WARN,
        _ => BAD,
    }
}

pub(crate) fn ring_list(rings: &[u8]) -> String {
    let rings: Vec<_> = rings.iter().map(u8::to_string).collect();
    rings.join(", ")
}

/// Formats an event as a line of `ifrit monitor` output.
pub(crate) fn event(row: &EventRow) -> String {
    let at = row.at_ms.map(|ms| std::time::UNIX_EPOCH + std::time::Duration::from_millis(ms));
    let at = at.map(|at| humantime::format_rfc3339_millis(at).to_string()).unwrap_or_default();
    let member = row.member.as_deref().map(short).unwrap_or_default();
    let origin = if row.name.is_some() { "attested" } else { "declared" };
    let name =
        row.name.iter().chain(&row.declared_name).take(1).map(|name| format!(" {name} ({origin})"));
    let who: String = name.chain(row.roles.iter().map(|role| format!(" role={role}"))).collect();
    format!("{} {member:<SHORT$} {}{}", paint(DIM, at), event_summary(row), paint(DIM, who))
}

/// Returns the words before an accuser's name. An accuser only causes the test that a down member fails.
pub(crate) fn evidence_prefix(row: &EventRow) -> &'static str {
    if row.event == "down" { "(no answer to probes), accused by" } else { "by" }
}

pub(crate) fn event_summary(row: &EventRow) -> String {
    let mut parts = vec![paint(style_of(&row.event), &row.event)];
    match &row.evidence {
        Some(evidence) => parts.push(format!(
            "{} {} on ring {}, epoch {}",
            evidence_prefix(row),
            evidence.accuser.short(),
            evidence.ring,
            evidence.epoch
        )),
        None => parts.extend(row.epoch.map(|epoch| format!("epoch {epoch}"))),
    }
    parts.extend(row.detail.iter().map(|detail| format!("- {detail}")));
    parts.join(" ")
}
