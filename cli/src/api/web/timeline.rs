//! Timeline of accusations and rebuttals, with one row per member.

use crate::{
    api::model::{EventRow, PastRow, text::sentence},
    output::format_ms,
};
use maud::{Markup, html};
use std::collections::BTreeMap;

const ROWS: usize = 12;
/// Number of characters that fit to the left of a row.
const LABEL_CHARS: usize = 14;
/// Maximum number of markers. Older events are omitted.
const MARKS: usize = 400;
/// Heights in pixels. Horizontal positions are percentages, so that the chart fits any screen
/// without scaling its text.
const ROW: f64 = 26.0;
const FOOT: f64 = 30.0;

/// Returns the marker kind for an event, or `None` if the event is not drawn.
fn kind(event: &EventRow) -> Option<&'static str> {
    match event.event.as_str() {
        "accused" | "accused-myself" => Some("accused"),
        "rebutted" | "cleared" | "up" => Some("good"),
        "down" | "revoked" | "expired" => Some("down"),
        "left" => Some("left"),
        _ => None,
    }
}

/// An event that is drawn.
struct Marker<'a> {
    row: &'a PastRow,
    kind: &'static str,
    member: &'a str,
}

/// Renders the timeline. `name` maps a member id to its display name.
pub(super) fn render(past: &[PastRow], name: impl Fn(&str) -> String) -> Markup {
    // Newest first, so that the limits below omit the oldest.
    let mut marks = Vec::new();
    for row in past.iter().rev() {
        if let (Some(kind), Some(member)) = (kind(&row.event), row.event.member.as_deref()) {
            marks.push(Marker { row, kind, member });
        }
    }

    // The index of each member's row. Members with only positive events get none.
    let mut affected: BTreeMap<&str, usize> = BTreeMap::new();
    for marker in &marks {
        if marker.kind != "good" {
            let index = affected.len();
            affected.entry(marker.member).or_insert(index);
        }
    }

    let rows = affected.len().min(ROWS);
    marks.retain(|marker| affected.get(marker.member).is_some_and(|index| *index < ROWS));
    marks.truncate(MARKS);
    if marks.is_empty() {
        return html! { p.calm { "No member has been accused, gone down or left since this agent started." } };
    }

    // The axis covers at least a minute, and leaves a margin before the oldest marker.
    let oldest_ms = marks.iter().map(|marker| marker.row.ago_ms).max().unwrap_or(0);
    let span = oldest_ms.max(60_000) as f64 * 1.05;
    let x = |ago_ms: u64| format!("{:.2}%", 100.0 * (1.0 - ago_ms as f64 / span));
    let y = |member: &str| ROW * (affected.get(member).copied().unwrap_or(0) as f64 + 0.5);
    let height = ROW * rows as f64 + FOOT;

    let summary =
        format!("{} events for {rows} members in the last {}", marks.len(), format_ms(span as u64));
    html! {
        svg.timeline height=(height) role="img" aria-label=(summary) {
            @for (member, index) in affected.iter().filter(|(_, index)| **index < ROWS) {
                @let middle = ROW * (*index as f64 + 0.5);
                line.grid x1="0" x2="100%" y1=(middle) y2=(middle) {}
                text.row-name x="-8" text-anchor="end" y=(middle) dominant-baseline="central" {
                    (truncate(&name(member), LABEL_CHARS))
                }
            }
            text.tick x="0" y=(height - 8.0) { (format_ms(span as u64)) " ago" }
            text.tick x="100%" y=(height - 8.0) text-anchor="end" { "now" }
            @for marker in marks.iter().rev() {
                svg x=(x(marker.row.ago_ms)) aria-label=(describe(marker.row)) {
                    title { (describe(marker.row)) }
                    (mark(marker.kind, 0.0, y(marker.member)))
                }
            }
        }
        p.legend {
            @for (kind, label) in [("accused", "accused"), ("good", "rebutted, or up again"), ("down", "down"), ("left", "left")] {
                span.key { svg.swatch viewBox="0 0 26 14" aria-hidden="true" { (mark(kind, 13.0, 7.0)) } (label) }
            }
        }
        @if affected.len() > ROWS { p.soft { "and " (affected.len() - ROWS) " more members" } }
    }
}

/// Shortens `name` to at most `max` characters, including the ellipsis.
pub(super) fn truncate(name: &str, max: usize) -> String {
    if name.chars().count() <= max {
        name.to_owned()
    } else {
        name.chars().take(max - 1).chain(['…']).collect()
    }
}

pub(super) fn describe(row: &PastRow) -> String {
    format!("{} ago: {}", format_ms(row.ago_ms), sentence(&row.event))
}

/// Renders an event marker. Kinds differ in shape as well as in colour.
fn mark(kind: &str, x: f64, y: f64) -> Markup {
    let x = (x * 10.0).round() / 10.0;
    let y = (y * 10.0).round() / 10.0;

    html! {
        @match kind {
            "accused" => path.mark.accused d=(format!("M{x} {:.1}l5 9h-10z", y - 5.0)) {},
            "good" => circle.mark.good cx=(x) cy=(y) r="4.5" {},
            "left" => circle.mark.left cx=(x) cy=(y) r="4" {},
            _ => path.mark.down d=(format!("M{:.1} {:.1}l9 9m0 -9l-9 9", x - 4.5, y - 4.5)) {},
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::api::model::text::short;

    pub(in crate::api::web) fn past(ago_ms: u64, event: &str, member: char) -> PastRow {
        let id = format!("m-{}", member.to_string().repeat(52));
        let message = format!("{}: {event}", short(&id));
        let row =
            EventRow { event: event.into(), member: Some(id), message, ..EventRow::default() };
        PastRow { ago_ms, event: row }
    }

    #[test]
    fn members_with_only_positive_events_get_no_row() {
        let events = [
            past(9_000, "up", 'a'),
            past(8_000, "accused", 'b'),
            past(7_000, "rebutted", 'b'),
            past(1, "joined", 'c'),
        ];
        let text = render(&events, |id| short(id).to_owned()).into_string();
        assert!(
            text.contains("m-bbbbbbbb: accused") && text.contains("m-bbbbbbbb: rebutted"),
            "{text}"
        );
        assert!(!text.contains("m-aaaaaaaa") && !text.contains("m-cccccccc"), "{text}");
        assert!(render(&events[..1], str::to_owned).into_string().contains("No member"));
    }

    #[test]
    fn row_count_is_capped() {
        let all: Vec<_> =
            (b'a'..=b'z').map(|c| past(u64::from(c) * 100, "down", c.into())).collect();
        let text = render(&all, str::to_owned).into_string();
        assert!(
            text.matches("row-name").count() == ROWS && text.contains("and 14 more members"),
            "{text}"
        );
    }
}
