//! Time-series plots of view sizes, view errors and traffic.

use super::{
    scale::{Scale, nice},
    time::{self, Lanes, WIDTH},
};
use crate::{
    numbers,
    trace::{Sample, Trace},
};
use maud::{Markup, html};
use std::fmt::Write as _;

/// Height of a plot.
const PLOT: f64 = 190.0;
/// Height of the plot of wrong pairs.
const SMALL: f64 = 120.0;
/// Space above a plot for its title.
const NAME: f64 = 30.0;

/// Plots view sizes and the number of (observer, subject) pairs for which the view is wrong.
pub(super) fn convergence(trace: &Trace) -> Markup {
    let lanes = Lanes::new(trace);
    let time = time::scale(trace);
    let top = 24.0 + lanes.height() + NAME;
    let middle = top + PLOT;
    let below = middle + 50.0 + NAME;
    let bottom = below + SMALL;

    let samples = &trace.samples;
    let end = samples.last().map_or(0.0, |sample| sample.at_s);
    let views = view_scale(samples, middle, top);
    let most = samples.iter().map(|sample| sample.wrong).max().unwrap_or(0);
    let wrong = Scale { from: 0.0, to: nice(most.max(1) as f64), start: bottom, end: below };

    let has_adversary = trace.bands.iter().any(|band| band.kind == "lie");
    let faults = || trace.bands.iter().filter(|band| band.kind != "lie");
    let has_ongoing = faults().any(|band| band.until_s != Some(band.from_s));
    let has_instantaneous = faults().any(|band| band.until_s == Some(band.from_s));

    let low = levels(samples, |sample| sample.view.min.into());
    let high = levels(samples, |sample| sample.view.max.into());
    let axis_note = if views.from > 0.0 {
        format!(" (axis starts at {:.0})", views.from)
    } else {
        String::new()
    };

    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (bottom + 42.0) } role="img" aria-label=(alt_text(trace, most)) {
            (lanes.draw(20.0, &[(top, middle), (below, bottom)]))
            (time::axis(time, top, middle))
            (time::values(views, time, &format!("live members in a correct view{axis_note}"), time::label))
            path.spread d=(area(&low, &high, end, time, views)) {}
            path.mean d=(steps(&levels(samples, |sample| sample.view.mean), end, time, views)) {}
            path.expected d=(steps(&levels(samples, |sample| sample.expected.max.into()), end, time, views)) {}
            @if samples.iter().any(|sample| sample.expected.min != sample.expected.max) {
                path.expected d=(steps(&levels(samples, |sample| sample.expected.min.into()), end, time, views)) {}
            }

            (time::axis(time, below, bottom))
            (time::name(time, bottom, "virtual time, seconds"))
            (time::values(wrong, time, "wrong pairs: live in the view but not in reality, or vice versa", time::label))
            @if most == 0 {
                text.nothing x=(WIDTH / 2.0) y=((below + bottom) / 2.0 + 5.0) text-anchor="middle" {
                    "no correct view was ever wrong"
                }
            } @else {
                path.wrong d=(area(&levels(samples, |_| 0.0), &levels(samples, |sample| sample.wrong as f64), end, time, wrong)) {}
            }
        }
        p.legend {
            (key("mean", "mean view")) (key("spread", "smallest to largest view")) (key("expected", "expected view"))
            @if has_adversary { (key("lie band", "adversary active")) }
            @if has_ongoing { (key("fault band", "ongoing disturbance")) }
            @if has_instantaneous { (key("mark", "instantaneous event")) }
        }
        @if lanes.hidden > 0 {
            p.soft { (numbers::plural(lanes.hidden, "event")) " omitted for lack of space." }
        }
    }
}

fn alt_text(trace: &Trace, most: u64) -> String {
    let view = trace.outcome.view;
    format!(
        "Live members in views over time. Final size {} to {}, expected {}. Peak of {} wrong pairs.",
        view.min,
        view.max,
        view.expected,
        numbers::count(most)
    )
}

/// Returns a scale that starts at 0 if view sizes vary widely, and otherwise covers only their
/// range.
fn view_scale(samples: &[Sample], bottom: f64, top: f64) -> Scale {
    let low =
        samples.iter().map(|sample| sample.view.min.min(sample.expected.min)).min().unwrap_or(0);
    let high =
        samples.iter().map(|sample| sample.view.max.max(sample.expected.max)).max().unwrap_or(1);
    let low = f64::from(low);
    let high = f64::from(high.max(1));

    let margin = nice((high * 0.03).max(1.0));
    let from = if low < high * 0.6 { 0.0 } else { ((low - margin) / margin).floor() * margin };
    Scale { from: from.max(0.0), to: high + margin, start: bottom, end: top }
}

pub(super) fn traffic(trace: &Trace) -> Markup {
    let lanes = Lanes::new(trace);
    let time = time::scale(trace);
    let top = 24.0 + lanes.height() + NAME;
    let bottom = top + PLOT;

    let samples = &trace.samples;
    let end = samples.last().map_or(0.0, |sample| sample.at_s);
    let rates_of = |field: fn(&Sample) -> f64| samples.iter().map(field).filter(|rate| *rate > 0.0);
    let most = rates_of(|sample| sample.bytes.max).fold(10.0, f64::max);
    let least = rates_of(|sample| sample.bytes.mean).fold(most, f64::min);
    let scale = log_scale(least, most, bottom, top);
    let at = |bytes: f64| bytes.max(1.0).log10();

    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (bottom + 42.0) } role="img" aria-label="Bytes sent per second per correct member, over time" {
            (lanes.draw(20.0, &[(top, bottom)]))
            (time::axis(time, top, bottom))
            (time::name(time, bottom, "virtual time, seconds"))
            (time::values(scale, time, "bytes sent per second per correct member, including headers (log scale)", |power| numbers::bytes(10_f64.powf(power))))
            path.most d=(steps(&rates(samples, |sample| at(sample.bytes.max)), end, time, scale)) {}
            path.p99 d=(steps(&rates(samples, |sample| at(sample.bytes.p99)), end, time, scale)) {}
            path.mean d=(steps(&rates(samples, |sample| at(sample.bytes.mean)), end, time, scale)) {}
        }
        p.legend { (key("mean", "mean")) (key("p99", "99th percentile")) (key("most", "maximum")) }
    }
}

/// Returns a logarithmic scale, because traffic during a disturbance can be a thousand times the
/// idle rate.
pub(super) fn log_scale(least: f64, most: f64, bottom: f64, top: f64) -> Scale {
    let from = least.max(1.0).log10().floor();
    let to = most.max(10.0).log10().ceil();
    Scale { from, to: to.max(from + 1.0), start: bottom, end: top }
}

/// Renders a legend entry: a swatch and its label.
pub(super) fn key(class: &str, meaning: &str) -> Markup {
    let is_area = class == "spread" || class.ends_with("band");
    html! {
        span.key {
            svg.swatch viewBox="0 0 26 14" aria-hidden="true" {
                @if is_area {
                    rect class=(class) x="1" y="1" width="24" height="12" rx="2" {}
                } @else if class == "mark" {
                    path.fault.mark d="M8 1h10l-5 12z" {}
                } @else {
                    path class=(class) d="M1 7H25" {}
                }
            }
            (meaning)
        }
    }
}

/// A step function: ascending times, each with the value from that time onwards.
pub(super) type Points = Vec<(f64, f64)>;

/// Returns points whose values apply from each sample until the next.
fn levels(samples: &[Sample], value: impl Fn(&Sample) -> f64) -> Points {
    let mut points: Points = samples.iter().map(|sample| (sample.at_s, value(sample))).collect();
    if let Some((at, _)) = points.first_mut() {
        *at = 0.0;
    }
    points
}

/// Returns points whose values apply to the interval before each sample.
fn rates(samples: &[Sample], value: impl Fn(&Sample) -> f64) -> Points {
    let begins = [0.0].into_iter().chain(samples.iter().map(|sample| sample.at_s));
    begins.zip(samples).map(|(begin, sample)| (begin, value(sample))).collect()
}

/// Returns the SVG path of a step line that extends to `end`.
pub(super) fn steps(points: &[(f64, f64)], end: f64, time: Scale, scale: Scale) -> String {
    let Some((at, value)) = points.first() else { return String::new() };
    let mut path = format!("M{} {}", time.at(*at), scale.at(*value));
    let mut drawn = scale.at(*value);

    for (at, value) in &points[1..] {
        let y = scale.at(*value);
        if y != drawn {
            write!(path, "H{}V{y}", time.at(*at)).expect("writing to a String cannot fail");
            drawn = y;
        }
    }

    path + &format!("H{}", time.at(end))
}

/// Returns the SVG path of the area between two step lines.
pub(super) fn area(
    low: &[(f64, f64)],
    high: &[(f64, f64)],
    end: f64,
    time: Scale,
    scale: Scale,
) -> String {
    let mut path = steps(high, end, time, scale);
    for (at, value) in low.iter().rev() {
        write!(path, "V{}H{}", scale.at(*value), time.at(*at))
            .expect("writing to a String cannot fail");
    }
    if !path.is_empty() {
        path.push('Z');
    }
    path
}
