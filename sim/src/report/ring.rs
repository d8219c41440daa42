//! Ring diagrams, showing the members and the accusations between them.

use crate::{
    numbers,
    trace::{Edge, FinalState, MemberSummary, Ring, Trace},
};
use maud::{Markup, html};
use std::{collections::BTreeMap, f64::consts::TAU};

const SIZE: f64 = 500.0;
const RADIUS: f64 = 208.0;
/// Maximum number of chords drawn. Chords that led to a removal take priority, then the most
/// frequent.
const CHORDS: usize = 400;
/// Maximum ring size at which every member is labelled with its index.
const SMALL: usize = 40;
/// Maximum number of labels on larger rings, where only Byzantine and non-running members
/// are labelled. More would overlap.
const NUMBERS: usize = 60;
/// Length of arc occupied by a label.
const NUMBER: f64 = 13.0;

/// Returns the CSS class of a member's marker.
fn class(summary: &MemberSummary) -> &'static str {
    match summary {
        MemberSummary { lies: Some(_), .. } => "liar",
        MemberSummary { fate: FinalState::Crashed, .. } => "crashed",
        MemberSummary { fate: FinalState::Left, .. } => "left",
        MemberSummary { fate: FinalState::Absent, .. } => "absent",
        MemberSummary { disturbed: true, .. } => "disturbed",
        _ => "correct",
    }
}

/// CSS classes and their legend labels.
const CLASSES: [(&str, &str); 6] = [
    ("correct", "correct"),
    ("liar", "Byzantine"),
    ("crashed", "crashed"),
    ("left", "left"),
    ("absent", "never started"),
    ("disturbed", "temporarily disturbed"),
];

/// Renders the diagrams of the rings that have accusations, and their legend.
pub(super) fn diagrams(trace: &Trace) -> Markup {
    let summaries: BTreeMap<_, _> =
        trace.members.iter().map(|summary| (summary.member, summary)).collect();
    let used = |class: &str| summaries.values().any(|summary| self::class(summary) == class);

    let is_used = |ring: &&Ring| trace.edges.iter().any(|edge| edge.rings.contains(&ring.ring));
    let rings = Vec::from_iter(trace.rings.iter().filter(is_used));
    if rings.is_empty() {
        return html! {};
    }

    html! {
        p.soft { "Of the " (numbers::plural(trace.header.rings.into(), "ring")) ", these have the most accusations:" }
        div.pair.rings { @for ring in rings { (diagram(trace, ring, &summaries)) } }
        p.legend {
            @for (class, meaning) in CLASSES {
                @if used(class) {
                    span.key {
                        svg.swatch viewBox="-13 -7 26 14" aria-hidden="true" { (mark(class, 0.0, 0.0, 4.5)) }
                        (meaning)
                    }
                }
            }
            span.key { svg.swatch viewBox="0 0 26 14" aria-hidden="true" { path.chord.answered d="M1 7H25" {} } "accused" }
            span.key { svg.swatch viewBox="0 0 26 14" aria-hidden="true" { path.chord.fatal d="M1 7H25" {} } "accused and removed" }
        }
    }
}

fn diagram(trace: &Trace, ring: &Ring, summaries: &BTreeMap<usize, &MemberSummary>) -> Markup {
    let places: BTreeMap<_, _> =
        ring.order.iter().enumerate().map(|(place, member)| (*member, place)).collect();
    let count = ring.order.len().max(1) as f64;
    let angle = |member: usize| TAU * places[&member] as f64 / count - TAU / 4.0;

    let on_ring = |edge: &&Edge| {
        edge.rings.contains(&ring.ring)
            && places.contains_key(&edge.accuser)
            && places.contains_key(&edge.accused)
    };
    let chords: Vec<_> = trace.edges.iter().filter(on_ring).collect();
    // Chords that led to a removal are drawn last, so that they appear on top.
    let drawn: Vec<_> = chords.iter().take(CHORDS).rev().collect();

    let size = mark_size(ring.order.len());
    let numbered = numbered_places(ring, summaries);
    let has_number = |member: usize| numbered.binary_search(&places[&member]).is_ok();

    html! {
        figure {
            svg viewBox={ "0 0 " (SIZE) " " (SIZE) } role="img" aria-label=(alt_text(ring, chords.len())) {
                defs {
                    marker.tip id={ "tip" (ring.ring) } viewBox="0 0 8 8" refX="7" refY="4" markerUnits="userSpaceOnUse" markerWidth="8" markerHeight="8" orient="auto" {
                        path d="M0 0L8 4L0 8z" {}
                    }
                }
                circle.orbit cx=(SIZE / 2.0) cy=(SIZE / 2.0) r=(RADIUS) {}
                @for edge in &drawn { (chord(edge, ring.ring, angle(edge.accuser), angle(edge.accused))) }
                @for member in &ring.order {
                    @if let Some(summary) = summaries.get(member) {
                        @let (x, y) = place(angle(*member), RADIUS);
                        @let radius = if class(summary) == "correct" { size } else { size.max(4.5) };
                        g { title { (tooltip(summary)) } (mark(class(summary), x, y, radius)) }
                        @if has_number(*member) {
                            (numeral(*member, angle(*member), ring.order.len() <= SMALL, is_special(summary)))
                        }
                    }
                }
            }
            figcaption {
                "Ring " (ring.ring) ": " (numbers::members(ring.order.len())) " in clockwise order; "
                (numbers::plural(chords.len(), "accuser/accused pair"))
                @if chords.len() > CHORDS { ", of which " (CHORDS) " are drawn" }
            }
        }
    }
}

/// Returns the places on the ring whose members are labelled with their index, in ascending order.
fn numbered_places(ring: &Ring, summaries: &BTreeMap<usize, &MemberSummary>) -> Vec<usize> {
    let specials = summaries.values().filter(|summary| is_special(summary)).count();
    let wants_number = |member: &usize| {
        ring.order.len() <= SMALL
            || (specials <= NUMBERS
                && summaries.get(member).is_some_and(|summary| is_special(summary)))
    };

    // If two labels would overlap, only the first is drawn. The marker's tooltip still shows the
    // index.
    let count = ring.order.len().max(1) as f64;
    let min_gap = (NUMBER * count / (TAU * RADIUS)).ceil() as usize;
    let mut numbered: Vec<usize> = Vec::new();
    for (place, member) in ring.order.iter().enumerate() {
        if wants_number(member) && numbered.last().is_none_or(|last| place - last >= min_gap) {
            numbered.push(place);
        }
    }
    numbered
}

fn alt_text(ring: &Ring, chords: usize) -> String {
    format!(
        "Ring {} with {}; arrows for {}",
        ring.ring,
        numbers::members(ring.order.len()),
        numbers::plural(chords, "accusation")
    )
}

fn is_special(summary: &MemberSummary) -> bool {
    !matches!(class(summary), "correct" | "disturbed")
}

fn mark_size(members: usize) -> f64 {
    (RADIUS * TAU / members.max(1) as f64 / 3.0).clamp(0.9, 5.0)
}

fn tooltip(summary: &MemberSummary) -> String {
    let lies = summary.lies.as_ref().map_or(String::new(), |lies| format!(", {lies}"));
    format!("member {}: {}{lies}", summary.member, class(summary))
}

fn place(angle: f64, radius: f64) -> (f64, f64) {
    let tenth = |value: f64| (value * 10.0).round() / 10.0;
    (tenth(SIZE / 2.0 + radius * angle.cos()), tenth(SIZE / 2.0 + radius * angle.sin()))
}

/// Renders a member's marker. Classes differ in shape as well as colour.
fn mark(class: &str, x: f64, y: f64, r: f64) -> Markup {
    html! {
        @match class {
            "liar" => rect.dot.liar x=(x - r) y=(y - r) width=(2.0 * r) height=(2.0 * r) {},
            "crashed" => path.dot.crashed d=(format!("M{} {}l{} {}m0 {}l{} {}", x - r, y - r, 2.0 * r, 2.0 * r, -2.0 * r, -2.0 * r, 2.0 * r)) {},
            "left" => path.dot.left d=(format!("M{} {}h{}", x - r, y, 2.0 * r)) {},
            "absent" => circle.dot.absent cx=(x) cy=(y) r=(r) {},
            "disturbed" => circle.dot.disturbed cx=(x) cy=(y) r=(r * 0.8) {},
            _ => circle.dot.correct cx=(x) cy=(y) r=(r) {},
        }
    }
}

/// Renders a member's index label: upright if there is space, otherwise along the radius.
fn numeral(member: usize, angle: f64, is_upright: bool, is_special: bool) -> Markup {
    if is_upright {
        let (x, y) = place(angle, RADIUS + 17.0);
        return html! {
            text.numeral.special[is_special] x=(x) y=(y) text-anchor="middle" dominant-baseline="central" { (member) }
        };
    }

    let (x, y) = place(angle, RADIUS + 12.0);
    let degrees = (angle.to_degrees() * 10.0).round() / 10.0;
    let is_left = angle.cos() < -1e-9;
    let (turned, anchor) = if is_left { (degrees + 180.0, "end") } else { (degrees, "start") };
    html! {
        text.numeral.special[is_special] x=(x) y=(y) text-anchor=(anchor) dominant-baseline="central" transform={ "rotate(" (turned) " " (x) " " (y) ")" } {
            (member)
        }
    }
}

fn chord(edge: &Edge, ring: u8, from: f64, to: f64) -> Markup {
    let (x1, y1) = place(from, RADIUS - 7.0);
    let (x2, y2) = place(to, RADIUS - 7.0);

    // A chord between neighbours bends less towards the centre.
    let apart = ((from - to) / 2.0).sin().abs();
    let bend = 0.05 + 0.55 * apart;
    let towards_centre = |middle: f64| middle + (SIZE / 2.0 - middle) * bend;
    let cx = towards_centre((x1 + x2) / 2.0);
    let cy = towards_centre((y1 + y2) / 2.0);

    let class = if edge.downs > 0 { "fatal" } else { "answered" };
    html! {
        path.chord.(class) d=(format!("M{x1} {y1}Q{cx:.1} {cy:.1} {x2} {y2}")) marker-end={ "url(#tip" (ring) ")" } {
            title { "member " (edge.accuser) " accused member " (edge.accused) ", " (numbers::plural(edge.count as usize, "time")) }
        }
    }
}
