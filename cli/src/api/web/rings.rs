//! Ring diagrams showing the position of each member and the successor that it monitors.

use super::timeline::truncate;
use crate::api::model::text::short;
use ifrit::Member;
use ifrit_core::{
    MemberId,
    view::{State, View},
};
use maud::{Html, html};
use std::f64::consts::TAU;

/// Side length of a ring diagram, and the radius of its circle.
const SIZE: f64 = 344.0;
const RADIUS: f64 = 92.0;
/// Maximum number of members for which labels fit. Above this, ids appear only as tooltips.
const NAMED_MAX: usize = 24;
/// Number of characters that fit between the circle and the edge of the diagram.
const LABEL_CHARS: usize = 10;

/// Stylesheet for the diagrams. The page uses the same colour names.
pub(super) const STYLE: &str = include_str!("rings.css");

/// The members of one ring, in order.
#[derive(Clone, Debug)]
pub(super) struct Ring {
    number: u8,
    spots: Vec<Point>,
}

/// A member on a ring.
#[derive(Clone, Debug)]
struct Point {
    id: String,
    name: Option<String>,
    state: State,
    /// Whether the member accepts accusations on this ring (R4).
    enabled: bool,
}

impl Point {
    /// Returns the member's name, truncated to fit, or else its short id.
    fn label(&self) -> String {
        match &self.name {
            Some(name) => truncate(name, LABEL_CHARS),
            None => short(&self.id).to_owned(),
        }
    }

    fn is_live(&self) -> bool {
        self.state.is_live()
    }
}

impl Ring {
    pub(super) fn new(view: &View<'_>, number: u8) -> Self {
        let spot = |(id, state, enabled): (MemberId, State, bool)| Point {
            id: id.to_string(),
            name: view.member(&id).and_then(|member| Member::new(member).label()),
            state,
            enabled,
        };
        Self { number, spots: view.ring(number).map(spot).collect() }
    }

    /// Returns `(monitor, monitored)` index pairs. Each live member monitors the next live member.
    fn edges(&self) -> Vec<(usize, usize)> {
        let live: Vec<_> =
            (0..self.spots.len()).filter(|index| self.spots[*index].is_live()).collect();
        let next = live.iter().cycle().skip(1);
        let pairs = live.iter().zip(next).map(|(from, to)| (*from, *to));
        pairs.filter(|(from, to)| from != to && self.spots[*to].enabled).collect()
    }

    /// Renders the ring as SVG. `me` is the id of the local agent.
    pub(super) fn render(&self, me: &str) -> Html {
        let count = self.spots.len();
        let live = self.spots.iter().filter(|spot| spot.is_live()).count();
        let summary = format!("Ring {}: {count} members, {live} of them live", self.number);

        // The first member is at the top.
        let angle = |index: usize| TAU * index as f64 / count.max(1) as f64 - TAU / 4.0;
        let size = (RADIUS * TAU / count.max(1) as f64 / 3.0).clamp(1.0, 6.0);

        html! {
            svg.ring viewBox={ "0 0 " (SIZE) " " (SIZE) } role="img" aria-label=(summary) {
                defs {
                    marker id={ "tip" (self.number) } viewBox="0 0 8 8" refX="7" refY="4" markerWidth="6" markerHeight="6" orient="auto" {
                        path.tip d="M0 0L8 4L0 8z" {}
                    }
                }
                circle.orbit cx=(SIZE / 2.0) cy=(SIZE / 2.0) r=(RADIUS) {}
                text.title x=(SIZE / 2.0) y=(SIZE / 2.0) text-anchor="middle" dominant-baseline="central" { "ring " (self.number) }
                @for (from, to) in self.edges() { (self.arrow(angle(from), angle(to), size)) }
                @for (index, spot) in self.spots.iter().enumerate() {
                    g {
                        title {
                            (spot.id)
                            @if let Some(name) = &spot.name { " (" (name) ")" }
                            ", " (spot.state)
                            @if !spot.enabled { ", accepts no accusations on this ring" }
                        }
                        (dot(spot, at(angle(index), RADIUS), size))
                        @if count <= NAMED_MAX { (label(spot, angle(index), me == spot.id)) }
                    }
                }
            }
        }
    }

    /// Renders an arrow from a monitor to the monitored member: inside the circle, or along it if
    /// the ring is crowded.
    fn arrow(&self, from: f64, to: f64, size: f64) -> Html {
        let is_crowded = self.spots.len() > NAMED_MAX;
        let radius = if is_crowded { RADIUS } else { RADIUS - 4.0 };
        let span = (to - from).rem_euclid(TAU);

        // Both ends stop short of the members' markers.
        let pad = ((size + 2.0) / RADIUS).min(span / 3.0);
        let (x1, y1) = at(from + pad, radius);
        let (x2, y2) = at(from + span - pad, radius);

        // Longer arrows bend further towards the centre.
        let bend = (span / 2.0).cos().max(-0.2) * if is_crowded { 1.0 } else { 0.92 };
        let (cx, cy) = at(from + span / 2.0, radius * bend);

        html! {
            path.watches d=(format!("M{x1} {y1}Q{cx} {cy} {x2} {y2}")) marker-end={ "url(#tip" (self.number) ")" } {}
        }
    }
}

/// Converts polar coordinates around the diagram's centre to a point, rounded to one decimal.
fn at(angle: f64, radius: f64) -> (f64, f64) {
    let tenth = |value: f64| (value * 10.0).round() / 10.0;
    (tenth(SIZE / 2.0 + radius * angle.cos()), tenth(SIZE / 2.0 + radius * angle.sin()))
}

/// Renders a member's marker. States differ in shape as well as in colour.
fn dot(spot: &Point, (x, y): (f64, f64), r: f64) -> Html {
    html! {
        @match spot.state {
            State::Live => circle.dot.live cx=(x) cy=(y) r=(r) {},
            State::Accused => circle.dot.accused cx=(x) cy=(y) r=(r) {},
            State::Left => circle.dot.left cx=(x) cy=(y) r=(r) {},
            _ => path.dot.down d=(format!("M{:.1} {:.1}l{d:.1} {d:.1}m0 -{d:.1}l-{d:.1} {d:.1}", x - r, y - r, d = 2.0 * r)) {},
        }
    }
}

fn label(spot: &Point, angle: f64, me: bool) -> Html {
    let (x, y) = at(angle, RADIUS + 12.0);
    let degrees = (angle.to_degrees() * 10.0).round() / 10.0;

    // Labels on the left half are turned around, so that they are not upside down.
    let is_left = angle.cos() < -1e-9;
    let (rotation, anchor) = if is_left { (degrees + 180.0, "end") } else { (degrees, "start") };

    html! {
        text.name.me[me] x=(x) y=(y) text-anchor=(anchor) dominant-baseline="central" transform={ "rotate(" (rotation) " " (x) " " (y) ")" } {
            (spot.label())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ring(states: &[State]) -> Ring {
        let spot = |(n, &state): (usize, &State)| Point {
            id: format!("m-{n:052}"),
            name: None,
            state,
            enabled: true,
        };
        Ring { number: 3, spots: states.iter().enumerate().map(spot).collect() }
    }

    #[test]
    fn only_live_members_monitor_and_are_monitored() {
        let mut ring = ring(&[State::Live, State::Down, State::Accused, State::Live, State::Left]);
        assert_eq!(ring.edges(), [(0, 2), (2, 3), (3, 0)]);
        ring.spots[2].enabled = false;
        assert_eq!(ring.edges(), [(2, 3), (3, 0)]);
    }

    #[test]
    fn labels_prefer_names() {
        let mut ring = ring(&[State::Live, State::Live, State::Live]);
        ring.spots[0].name = Some("db-1".into());
        ring.spots[1].name = Some("a-very-long-host-name".into());
        let labels: Vec<_> = ring.spots.iter().map(Point::label).collect();
        assert_eq!(labels, ["db-1", "a-very-lo…", short(&ring.spots[2].id)]);
    }

    #[test]
    fn single_member_ring_has_no_edges() {
        assert!(ring(&[State::Live]).edges().is_empty() && ring(&[State::Down]).edges().is_empty());
    }

    #[test]
    fn diagram_includes_every_member_and_arrow() {
        let ring = ring(&[State::Live, State::Down, State::Accused, State::Live, State::Left]);
        let text = ring.render("").into_string();
        assert_eq!(text.matches("class=\"watches\"").count(), ring.edges().len());
        assert!(
            ring.spots.iter().all(|spot| text.contains(&format!("<title>{}", spot.id))),
            "{text}"
        );
        assert!(!text.contains("NaN"), "{text}");
    }
}
