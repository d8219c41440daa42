//! Grid charts: the accusation matrix and the heat maps of view errors.

use super::{scale::Scale, time};
use crate::{
    numbers,
    trace::{Edge, HeatMap, Trace},
};
use maud::{Markup, html};
use std::fmt::Write as _;

/// Number of colour steps.
const STEPS: usize = 7;
/// Height of a heat map with many rows.
const TALL: f64 = 200.0;
/// Row height in a heat map with few rows.
const ROW: f64 = 18.0;
/// Side length of the matrix.
const SIDE: f64 = 440.0;
/// Maximum number of cells per side of the matrix.
const CELLS: usize = 100;
/// Space for the axis titles.
const MARGIN: f64 = 56.0;

/// Renders the observer and subject heat maps.
pub(super) fn heat(trace: &Trace) -> Markup {
    let has_errors = |heat: &HeatMap| heat.cells.iter().flatten().any(|cell| *cell > 0);
    html! {
        @if has_errors(&trace.observers) || has_errors(&trace.subjects) {
            (map(trace, &trace.observers, "by observer", "of its view is wrong"))
            (map(trace, &trace.subjects, "by subject", "of the observers are wrong about it"))
            p.legend {
                "fraction of wrong pairs in the row, excused or not:"
                @for step in 0..STEPS {
                    span.key { svg.swatch viewBox="0 0 26 14" aria-hidden="true" { rect class={ "h" (step) } width="26" height="14" {} } (name(step)) }
                }
            }
        } @else {
            p.calm { "No correct view was ever wrong." }
        }
    }
}

/// Returns the colour step for a per-mille value. The step bounds grow roughly geometrically.
fn step(per_mille: u16) -> usize {
    let bounds = [1, 10, 30, 100, 250, 500];
    bounds.iter().position(|bound| per_mille <= *bound).unwrap_or(STEPS - 1)
}

fn name(step: usize) -> &'static str {
    ["≤ 0.1 %", "≤ 1 %", "≤ 3 %", "≤ 10 %", "≤ 25 %", "≤ 50 %", "more"][step]
}

fn map(trace: &Trace, heat: &HeatMap, title: &str, measure: &str) -> Markup {
    let top = 30.0;
    let bottom = top + (heat.cells.len() as f64 * ROW).min(TALL);
    let members = Scale { from: 0.0, to: trace.header.members as f64, start: top, end: bottom };

    let worst = heat.cells.iter().flatten().max().copied().unwrap_or(0);
    let grouping = match heat.members_per_row {
        1 => String::new(),
        per_row => format!("; {per_row} members per row"),
    };

    let label = format!("Wrong pairs {title}. At worst {} % {measure}.", f64::from(worst) / 10.0);
    time::chart(trace, &label, |time| {
        let content = html! {
            rect.sheet x=(time.start) y=(top) width=(time.end - time.start) height=(bottom - top) {}
            (time::axis(time, top, bottom))
            @for (step, path) in paths(heat, time, members).iter().enumerate() {
                @if !path.is_empty() { path class={ "h" (step) } d=(path) {} }
            }
            @for tick in members.ticks(heat.cells.len().min(5)) {
                @if tick < members.to {
                    text.tick x=(time.start - 8.0) y=(members.at(tick) + 9.0) text-anchor="end" { (time::label(tick)) }
                }
            }
            text.axis-name x="4" y=(top - 10.0) { (title) (grouping) }
        };
        (content, bottom)
    })
}

/// Returns one SVG path per colour step, covering all its cells. Cells adjacent in time are merged
/// into one rectangle.
fn paths(heat: &HeatMap, time: Scale, members: Scale) -> [String; STEPS] {
    let mut paths: [String; STEPS] = Default::default();
    for (row, cells) in heat.cells.iter().enumerate() {
        let y = members.at((row * heat.members_per_row) as f64);
        let height = members.at(((row + 1) * heat.members_per_row) as f64) - y;

        let mut column = 0;
        while column < cells.len() {
            let step = self::step(cells[column]);
            let is_wrong = cells[column] > 0;
            let alike = |cell: &&u16| (**cell > 0) == is_wrong && self::step(**cell) == step;
            let run = cells[column..].iter().take_while(alike).count();

            if is_wrong {
                // A sample is taken at the end of each second and drawn over the following second.
                let x = time.at(column as f64 * heat.column_s + 1.0);
                let width = time.at((column + run) as f64 * heat.column_s + 1.0) - x;
                write!(paths[step], "M{x} {y}h{width:.1}v{height:.1}h{:.1}z", -width)
                    .expect("writing to a String cannot fail");
            }
            column += run;
        }
    }
    paths
}

/// Renders the accuser/accused matrix and a table of the most frequent pairs.
pub(super) fn accusations(trace: &Trace) -> Markup {
    if trace.edges.is_empty() {
        return html! { p.calm { "No accusations." } };
    }
    html! {
        p.soft { "Applications are notified only of the first accusation against a note, so further ones are not shown." }
        div.pair { figure { (matrix(trace)) } (list(&trace.edges)) }
    }
}

fn matrix(trace: &Trace) -> Markup {
    let members = trace.header.members.max(1);
    let per_cell = members.div_ceil(CELLS);
    let cells = members.div_ceil(per_cell);
    let pitch = SIDE / cells as f64;
    let at = |member: usize| ((MARGIN + (member / per_cell) as f64 * pitch) * 10.0).round() / 10.0;
    let place = Scale { from: 0.0, to: members as f64, start: MARGIN, end: MARGIN + SIDE };

    // Draw the least significant edges first, so that the most significant stays visible in a
    // shared cell.
    let mut drawn: Vec<_> = trace.edges.iter().collect();
    drawn.sort_by_key(|edge| (edge.downs > 0, edge.count));
    let class = |edge: &Edge| if edge.downs > 0 { "fatal" } else { "answered" };
    let cell = pitch.max(3.0);

    html! {
        svg viewBox={ "0 0 " (MARGIN + SIDE + 12.0) " " (MARGIN + SIDE + 12.0) } role="img" aria-label={ "Matrix of " (numbers::plural(trace.edges.len(), "accuser/accused pair")) } {
            rect.sheet x=(MARGIN) y=(MARGIN) width=(SIDE) height=(SIDE) {}
            @for tick in place.ticks(5) {
                @if tick < place.to {
                    text.tick x=(place.at(tick)) y=(MARGIN - 8.0) { (time::label(tick)) }
                    text.tick x=(MARGIN - 8.0) y=(place.at(tick) + 9.0) text-anchor="end" { (time::label(tick)) }
                    line.grid x1=(place.at(tick)) x2=(place.at(tick)) y1=(MARGIN) y2=(MARGIN + SIDE) {}
                    line.grid x1=(MARGIN) x2=(MARGIN + SIDE) y1=(place.at(tick)) y2=(place.at(tick)) {}
                }
            }
            text.axis-name x=(MARGIN) y="18" { "accused member →" }
            text.axis-name x="5" y=(MARGIN) transform={ "rotate(90 5 " (MARGIN) ")" } { "accusing member →" }
            @for edge in drawn {
                rect.pair-cell.(class(edge)) x=(at(edge.accused)) y=(at(edge.accuser)) width=(format!("{cell:.1}")) height=(format!("{cell:.1}")) {
                    title { (edge.accuser) " accused " (edge.accused) ": " (edge.count) ", rebutted " (edge.rebutted) ", declared down by " (edge.downs) }
                }
            }
        }
        figcaption {
            "One mark per pair: "
            span.key { svg.swatch viewBox="0 0 26 14" aria-hidden="true" { rect.pair-cell.answered x="7" y="1" width="12" height="12" {} } "no removal" }
            span.key { svg.swatch viewBox="0 0 26 14" aria-hidden="true" { rect.pair-cell.fatal x="7" y="1" width="12" height="12" {} } "led to a removal" }
            @if per_cell > 1 { " Each cell covers " (per_cell) " × " (per_cell) " members." }
        }
    }
}

fn list(edges: &[Edge]) -> Markup {
    const SHOWN: usize = 14;
    html! {
        div.scroll {
            table {
                caption {
                    @if edges.len() > SHOWN { "Top " (SHOWN) " of " (numbers::plural(edges.len(), "pair")) }
                    @else { "All pairs" }
                }
                thead { tr {
                    th.n scope="col" { "accuser" }
                    th.n scope="col" { "accused" }
                    th.n scope="col" { "count" }
                    th.n scope="col" { "rebutted" }
                    th.n scope="col" { "removed by" }
                    th.n scope="col" { "first – last" }
                } }
                tbody {
                    @for edge in edges.iter().take(SHOWN) {
                        tr {
                            td.n { (edge.accuser) }
                            td.n { (edge.accused) }
                            td.n { (numbers::count(edge.count.into())) }
                            td.n { (numbers::count(edge.rebutted.into())) }
                            td.n { @if edge.downs == 0 { "none" } @else { (numbers::count(edge.downs.into())) } }
                            td.n { (numbers::time_range(edge.first_s.into(), edge.last_s.into())) }
                        }
                    }
                }
            }
        }
    }
}
