//! Timeline of accusations and rebuttals, with one row per member.

use crate::output::{format_ms, sanitise};
use ifrit_core::{MemberId, Mono, Notification};
use ifrit_node::{Event, Node, Transition};
use maud::{Html, html};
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

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Accused,
    Good,
    Down,
    Left,
}

/// Returns the member and the marker for a notification, or `None` if it is not drawn.
fn classify(notification: &Notification) -> Option<(MemberId, Kind)> {
    use Notification::*;

    match notification {
        Accused { accusation } | AccusedMyself { accusation } => {
            Some((accusation.accused, Kind::Accused))
        }
        Rebutted { member, .. } | Cleared { member } | Up { member, .. } => {
            Some((*member, Kind::Good))
        }
        Down { member, .. } | Died { member, .. } | Revoked { member } | Expired { member } => {
            Some((*member, Kind::Down))
        }
        Left { member } => Some((*member, Kind::Left)),
        _ => None,
    }
}

/// A past event in words.
#[derive(Debug)]
pub(super) struct Entry {
    ago_ms: u64,
    pub(super) text: String,
}

impl Entry {
    pub(super) fn new(past: &Transition, node: &Node, now: Mono) -> Option<Self> {
        let event = Event::at_epoch(&past.notice, &node.view(), past.epoch)?;
        let ago_ms = now.since(past.at).as_millis() as u64;
        let text = format!("{} ago: {}", format_ms(ago_ms), sanitise(&event.to_string()));
        Some(Self { ago_ms, text })
    }
}

/// An event that is drawn.
#[derive(Debug)]
struct Marker {
    entry: Entry,
    kind: Kind,
    row: usize,
}

/// The part of the history that is drawn. Describing all of it would take megabytes.
#[derive(Debug, Default)]
pub(super) struct Timeline {
    /// The index of each member's row. Members with only positive events get none.
    affected: BTreeMap<MemberId, usize>,
    marks: Vec<Marker>,
}

impl Timeline {
    pub(super) fn of(node: &Node, now: Mono) -> Self {
        let events =
            node.history().iter().rev().filter_map(|past| Some((classify(&past.notice)?, past)));
        Self::select(&Vec::from_iter(events), |past| Entry::new(past, node, now))
    }

    /// Takes the events newest first, so that the limits omit the oldest.
    fn select<T>(events: &[((MemberId, Kind), T)], describe: impl Fn(&T) -> Option<Entry>) -> Self {
        let mut affected = BTreeMap::new();
        for ((member, _), _) in events.iter().filter(|((_, kind), _)| *kind != Kind::Good) {
            let row = affected.len();
            affected.entry(*member).or_insert(row);
        }

        let marks = events.iter().filter_map(|((member, kind), event)| {
            let row = *affected.get(member).filter(|row| **row < ROWS)?;
            Some(Marker { entry: describe(event)?, kind: *kind, row })
        });
        Self { marks: marks.take(MARKS).collect(), affected }
    }
}

/// Renders the timeline. `name` maps a member id to its display name.
pub(super) fn render(timeline: &Timeline, name: impl Fn(&str) -> String) -> Html {
    let Timeline { affected, marks } = timeline;
    let rows = affected.len().min(ROWS);
    if marks.is_empty() {
        return html! { p.calm { "No member has been accused, gone down or left since this agent started." } };
    }

    // The axis covers at least a minute, and leaves a margin before the oldest marker.
    let oldest_ms = marks.iter().map(|marker| marker.entry.ago_ms).max().unwrap_or(0);
    let span = oldest_ms.max(60_000) as f64 * 1.05;
    let x = |ago_ms: u64| format!("{:.2}%", 100.0 * (1.0 - ago_ms as f64 / span));
    let y = |row: usize| ROW * (row as f64 + 0.5);
    let height = ROW * rows as f64 + FOOT;

    let summary =
        format!("{} events for {rows} members in the last {}", marks.len(), format_ms(span as u64));
    html! {
        svg.timeline height=(height) role="img" aria-label=(summary) {
            @for (member, index) in affected.iter().filter(|(_, index)| **index < ROWS) {
                @let middle = ROW * (*index as f64 + 0.5);
                line.grid x1="0" x2="100%" y1=(middle) y2=(middle) {}
                text.row-name x="-8" text-anchor="end" y=(middle) dominant-baseline="central" {
                    (truncate(&name(&member.to_string()), LABEL_CHARS))
                }
            }
            text.tick x="0" y=(height - 8.0) { (format_ms(span as u64)) " ago" }
            text.tick x="100%" y=(height - 8.0) text-anchor="end" { "now" }
            @for marker in marks.iter().rev() {
                svg x=(x(marker.entry.ago_ms)) aria-label=(marker.entry.text) {
                    title { (marker.entry.text) }
                    (mark(marker.kind, 0.0, y(marker.row)))
                }
            }
        }
        p.legend {
            @for (kind, label) in [(Kind::Accused, "accused"), (Kind::Good, "rebutted, or up again"), (Kind::Down, "down"), (Kind::Left, "left")] {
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

/// Renders an event marker. Kinds differ in shape as well as in colour.
fn mark(kind: Kind, x: f64, y: f64) -> Html {
    let x = (x * 10.0).round() / 10.0;
    let y = (y * 10.0).round() / 10.0;

    html! {
        @match kind {
            Kind::Accused => path.mark.accused d=(format!("M{x} {:.1}l5 9h-10z", y - 5.0)) {},
            Kind::Good => circle.mark.good cx=(x) cy=(y) r="4.5" {},
            Kind::Left => circle.mark.left cx=(x) cy=(y) r="4" {},
            Kind::Down => path.mark.down d=(format!("M{:.1} {:.1}l9 9m0 -9l-9 9", x - 4.5, y - 4.5)) {},
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn draw(events: impl IntoIterator<Item = (u8, Kind)>) -> String {
        let event = |(n, kind)| ((MemberId([n; 32]), kind), format!("member {n}: {kind:?}"));
        let events = Vec::from_iter(events.into_iter().map(event));
        let timeline =
            Timeline::select(&events, |text| Some(Entry { ago_ms: 1, text: text.clone() }));
        render(&timeline, str::to_owned).into_string()
    }

    #[test]
    fn members_with_only_positive_events_get_no_row() {
        let text = draw([(2, Kind::Good), (2, Kind::Accused), (1, Kind::Good)]);
        assert!(text.contains("member 2: Accused") && text.contains("member 2: Good"), "{text}");
        assert!(!text.contains("member 1"), "{text}");
        assert!(draw([(1, Kind::Good)]).contains("No member"));
    }

    #[test]
    fn rows_and_markers_are_capped() {
        let text = draw((0..26).cycle().take(4000).map(|n| (n, Kind::Down)));
        assert_eq!(
            (text.matches("row-name").count(), text.matches("<title>").count()),
            (ROWS, MARKS)
        );
        assert!(text.contains("and 14 more members"), "{text}");
    }
}
