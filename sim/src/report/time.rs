//! The time axis shared by all plots, and the events above it.

use super::{
    rows::{Row, rows},
    scale::Scale,
};
use crate::{numbers, trace::Trace};
use maud::{Html, html};

/// The widths at which every chart with a time axis is drawn, by CSS class. The style sheet shows
/// the one that fits the screen.
const WIDTHS: [(&str, f64); 2] = [("wide", 1200.0), ("narrow", 380.0)];
/// X coordinate at which the time axis starts. The value axis labels are to its left.
const LEFT: f64 = 64.0;
const RIGHT: f64 = 18.0;
/// Height of a row of events: its label, and its marks below that.
const LANE: f64 = 30.0;
/// Approximate width of a label character.
const CHARACTER: f64 = 6.9;
/// Minimum distance between two ticks of the time axis.
const TICK_GAP: f64 = 80.0;

/// Renders a chart at each width. `draw` returns its content, and the bottom of its last plot.
pub(super) fn chart(until_s: f64, label: &str, draw: impl Fn(Scale) -> (Html, f64)) -> Html {
    html! {
        figure {
            @for (class, width) in WIDTHS {
                @let time = Scale { from: 0.0, to: until_s, start: LEFT, end: width - RIGHT };
                @let (content, bottom) = draw(time);
                svg.(class) viewBox={ "0 0 " (width) " " (bottom + 42.0) } role="img" aria-label=(label) data-start=(time.start) data-end=(time.end) {
                    (content)
                    (name(time, bottom, "seconds"))
                    line.cursor.scripted hidden x1=(time.start) x2=(time.start) y1="0" y2=(bottom) {}
                }
            }
        }
    }
}

/// Renders the time axis and vertical grid lines for a plot that spans `top` to `bottom`.
pub(super) fn axis(time: Scale, top: f64, bottom: f64) -> Html {
    html! {
        @for tick in time.ticks(((time.end - time.start) / TICK_GAP) as usize) {
            @let x = time.at(tick);
            line.grid x1=(x) x2=(x) y1=(top) y2=(bottom) {}
            text.tick x=(x) y=(bottom + 18.0) text-anchor="middle" { (label(tick)) }
        }
        line.axis x1=(time.start) x2=(time.end) y1=(bottom) y2=(bottom) {}
    }
}

/// Renders the title of the time axis, below the last plot.
pub(super) fn name(time: Scale, bottom: f64, name: &str) -> Html {
    html! { text.axis-name x=(time.end) y=(bottom + 36.0) text-anchor="end" { (name) } }
}

/// Renders the value axis on the left, with horizontal grid lines.
pub(super) fn values(scale: Scale, time: Scale, name: &str, label: impl Fn(f64) -> String) -> Html {
    html! {
        @for tick in scale.ticks(4) {
            @let y = scale.at(tick);
            line.grid x1=(time.start) x2=(time.end) y1=(y) y2=(y) {}
            text.tick x=(time.start - 8.0) y=(y + 4.0) text-anchor="end" { (label(tick)) }
        }
        text.axis-name x="4" y=(scale.end - 10.0) { (name) }
    }
}

pub(super) fn label(value: f64) -> String {
    if value == value.round() {
        numbers::count(value as u64)
    } else {
        ((value * 1e6).round() / 1e6).to_string()
    }
}

/// Draws one lane per row of events. Returns the lanes and their height.
pub(super) fn lanes(trace: &Trace, time: Scale) -> (Html, f64) {
    let rows = rows(trace);
    let lanes = html! {
        @for (index, row) in rows.iter().enumerate() { (lane(row, time, index as f64 * LANE)) }
    };
    (lanes, rows.len() as f64 * LANE)
}

fn lane(row: &Row<'_>, time: Scale, top: f64) -> Html {
    let class = if row.is_adversary() {
        "lie"
    } else if row.bands[0].is_workload() {
        "work"
    } else {
        "fault"
    };

    let mut label = format!("{}: {}", row.when(), row.label);
    let room = (time.end / CHARACTER) as usize;
    if label.chars().count() > room {
        label = label.chars().take(room - 1).chain(['…']).collect();
    }
    // The label starts at the first event, unless it would then end beyond the chart.
    let label_at =
        time.at(row.from_s).min(time.end - label.chars().count() as f64 * CHARACTER).round();

    html! {
        text.band-label x=(label_at) y=(top + 14.0) { (label) }
        line.grid x1=(time.start) x2=(time.end) y1=(top + 23.0) y2=(top + 23.0) {}
        @for band in &row.bands {
            @let from = time.at(band.from_s);
            @let width = (time.at(band.until_s.unwrap_or(time.to)) - from).max(3.0);
            rect.(class).band x=(from) y=(top + 19.0) width=(format!("{width:.1}")) height="8" {
                title { (numbers::seconds(band.from_s)) ": " (band.label) }
            }
        }
    }
}
