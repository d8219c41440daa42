//! Time-series plots of calls, view sizes, view errors and traffic.

use super::{
    scale::{Scale, nice},
    time, words,
};
use crate::{
    numbers,
    run::{CallLatency, Operation},
    trace::{
        Sample, Trace,
        playback::{Playback, ViewLog},
    },
};
use maud::{Html, html};
use std::{collections::BTreeSet, fmt::Write as _};

/// Height of a plot.
const PLOT: f64 = 90.0;
/// Space above a plot, for its title and the ticks of the plot above it.
const GAP: f64 = 56.0;

/// Plots the events, the calls, the view sizes, the wrong pairs and the traffic on one time axis.
pub(super) fn charts(trace: &Trace) -> Html {
    let samples = &trace.samples;
    let operations = Vec::from_iter(words::operations(trace).map(|(operation, _)| operation));

    let chart = time::chart(trace.header.until_s, &alt_text(trace), |time| {
        let (lanes, height) = time::lanes(trace, time);
        let top = |plot: usize| height + 34.0 + plot as f64 * (PLOT + GAP);
        let first = 2 * operations.len();

        let content = html! {
            (lanes)
            @for plot in 0..first + 3 { (time::axis(time, top(plot), top(plot) + PLOT)) }
            @for (index, operation) in operations.iter().enumerate() {
                (outcomes(samples, *operation, time, top(2 * index)))
                (latency(samples, *operation, time, top(2 * index + 1)))
            }
            (views(samples, time, top(first)))
            (wrong_pairs(samples, time, top(first + 1)))
            (traffic(samples, time, top(first + 2)))
        };
        (content, top(first + 2) + PLOT)
    });

    html! {
        svg.definitions aria-hidden="true" {
            pattern #hatching width="5" height="5" patternUnits="userSpaceOnUse" patternTransform="rotate(45)" {
                rect width="3.5" height="5" {}
            }
        }
        (chart)
        p.legend {
            (key("mean", "mean")) (key("spread", "smallest to largest view")) (key("expected", "expected view"))
            (key("wrong", "wrong pairs"))
            @if samples.iter().any(|sample| sample.excused > 0) { (key("excused", "excused by a fault")) }
            (key("most", "highest traffic of a member"))
        }
        p.soft { "A pair of members is wrong if the first sees the second as live although it has stopped, or as not live although it is running." }
    }
}

/// Plots the size of each recorded view.
pub(super) fn recorded_views(playback: &Playback) -> Html {
    let top = 30.0;
    let scale = Scale {
        from: 0.0,
        to: nice(playback.names.len().max(4) as f64),
        start: top + 2.0 * PLOT,
        end: top,
    };

    time::chart(
        playback.until_ms as f64 / 1e3,
        "The size of each recorded view over time",
        |time| {
            let content = html! {
                (time::axis(time, top, scale.start))
                (time::values(scale, time, "live members in each recorded view", time::label))
                @for view in &playback.views {
                    @let end = view.until_ms.map_or(time.to, |until_ms| until_ms as f64 / 1e3);
                    path.mean d=(steps(&view_sizes(view), Scale { to: end, end: time.at(end), ..time }, scale)) {
                        title { (playback.names[view.observer]) }
                    }
                }
            };
            (content, scale.start)
        },
    )
}

fn view_sizes(view: &ViewLog) -> Points {
    let mut live = BTreeSet::from([view.observer]);
    let mut points = vec![(view.from_ms as f64 / 1e3, 1.0)];
    for entry in &view.entries {
        if entry.state.is_live() {
            live.insert(entry.member);
        } else {
            live.remove(&entry.member);
        }
        points.push((entry.at_ms as f64 / 1e3, live.len() as f64));
    }
    points
}

/// Plots the failures per second on top of the successes.
fn outcomes(samples: &[Sample], operation: Operation, time: Scale, top: f64) -> Html {
    let succeeded = rates(samples, |sample| sample.rates(operation).succeeded);
    let all =
        rates(samples, |sample| sample.rates(operation).succeeded + sample.rates(operation).failed);
    let most = all.iter().map(|(_, rate)| *rate).fold(1.0, f64::max);
    let scale = Scale { from: 0.0, to: most * 1.1, start: top + PLOT, end: top };

    let name = format!("{}s per second: succeeded, failed (hatched)", operation.noun());
    html! {
        (time::values(scale, time, &name, time::label))
        path.spread d=(area(&rates(samples, |_| 0.0), &succeeded, time, scale)) {}
        path.wrong d=(area(&succeeded, &all, time, scale)) {}
    }
}

fn latency(samples: &[Sample], operation: Operation, time: Scale, top: f64) -> Html {
    let latencies = || samples.iter().filter_map(|sample| sample.rates(operation).latency);
    let most = latencies().map(|latency| latency.p99_ms).fold(1.0, f64::max);
    let least = latencies().map(|latency| latency.p50_ms).fold(most, f64::min);
    let scale = log_scale(least, most, top + PLOT, top);

    // The line has a gap wherever nothing has succeeded.
    let line = |value: fn(CallLatency) -> f64| {
        let mut path = String::new();
        let mut from_s = 0.0;
        let mut command = 'M';
        for sample in samples {
            let latency = sample.rates(operation).latency;
            if let Some(y) = latency.map(|latency| scale.at(value(latency).max(1.0).log10())) {
                path += &format!("{command}{} {y}H{}", time.at(from_s), time.at(sample.at_s));
            }
            command = if latency.is_some() { 'L' } else { 'M' };
            from_s = sample.at_s;
        }
        path
    };

    let name = format!("{} latency (log scale): p50, p99 (dotted)", operation.noun());
    html! {
        (time::values(scale, time, &name, |power| numbers::millis(10_f64.powf(power))))
        path.most d=(line(|latency| latency.p99_ms)) {}
        path.mean d=(line(|latency| latency.p50_ms)) {}
    }
}

fn views(samples: &[Sample], time: Scale, top: f64) -> Html {
    let scale = view_scale(samples, top + PLOT, top);
    let line = |value: fn(&Sample) -> f64| steps(&levels(samples, value), time, scale);
    let low = levels(samples, |sample| sample.view.min.into());
    let high = levels(samples, |sample| sample.view.max.into());
    let floor = levels(samples, |_| scale.from);
    let excused = levels(samples, |sample| if sample.excused > 0 { scale.to } else { scale.from });

    html! {
        path.excused.shade d=(area(&floor, &excused, time, scale)) {}
        (time::values(scale, time, "live members per view", time::label))
        path.spread d=(area(&low, &high, time, scale)) {}
        path.mean d=(line(|sample| sample.view.mean)) {}
        path.expected d=(line(|sample| sample.expected.into())) {}
    }
}

fn all_wrong(sample: &Sample) -> f64 {
    sample.wrong as f64 + sample.excused as f64
}

fn wrong_pairs(samples: &[Sample], time: Scale, top: f64) -> Html {
    let most = samples.iter().map(all_wrong).fold(0.0, f64::max);
    let scale = Scale { from: 0.0, to: nice(most.max(4.0)), start: top + PLOT, end: top };
    let wrong = levels(samples, |sample| sample.wrong as f64);

    html! {
        (time::values(scale, time, "wrong pairs", time::label))
        path.excused d=(area(&wrong, &levels(samples, all_wrong), time, scale)) {}
        path.wrong d=(area(&levels(samples, |_| 0.0), &wrong, time, scale)) {}
        @if most == 0.0 {
            text.nothing x=(time.at(time.to / 2.0)) y=(top + PLOT / 2.0) text-anchor="middle" { "none" }
        }
    }
}

fn alt_text(trace: &Trace) -> String {
    let most = trace.samples.iter().map(all_wrong).fold(0.0, f64::max) as u64;
    let view = trace.outcome.view;
    format!(
        "Events, views and traffic over time. Final size {} to {}, expected {}. Peak of {} wrong pairs.",
        view.min,
        view.max,
        view.expected,
        numbers::count(most)
    )
}

/// Returns a scale that starts at 0 if view sizes vary widely, and otherwise covers only their
/// range.
fn view_scale(samples: &[Sample], bottom: f64, top: f64) -> Scale {
    let low = samples.iter().map(|sample| sample.view.min.min(sample.expected)).min().unwrap_or(0);
    let high = samples.iter().map(|sample| sample.view.max.max(sample.expected)).max().unwrap_or(1);
    let low = f64::from(low);
    let high = f64::from(high.max(1));

    let margin = nice((high * 0.03).max(1.0));
    let from = if low < high * 0.6 { 0.0 } else { ((low - margin) / margin).floor() * margin };
    Scale { from: from.max(0.0), to: high + margin, start: bottom, end: top }
}

fn traffic(samples: &[Sample], time: Scale, top: f64) -> Html {
    let rates_of = |field: fn(&Sample) -> f64| samples.iter().map(field).filter(|rate| *rate > 0.0);
    let most = rates_of(|sample| sample.bytes.max).fold(10.0, f64::max);
    let least = rates_of(|sample| sample.bytes.mean).fold(most, f64::min);
    let scale = log_scale(least, most, top + PLOT, top);
    let at = |bytes: f64| bytes.max(1.0).log10();

    html! {
        (time::values(scale, time, "sent per member and second (log scale)", |power| numbers::bytes(10_f64.powf(power))))
        path.most d=(steps(&rates(samples, |sample| at(sample.bytes.max)), time, scale)) {}
        path.mean d=(steps(&rates(samples, |sample| at(sample.bytes.mean)), time, scale)) {}
    }
}

/// Returns a logarithmic scale, because traffic during a disturbance can be a thousand times the
/// idle rate.
fn log_scale(least: f64, most: f64, bottom: f64, top: f64) -> Scale {
    let from = least.max(1.0).log10().floor();
    let to = most.max(10.0).log10().ceil();
    Scale { from, to: to.max(from + 1.0), start: bottom, end: top }
}

/// Renders a legend entry: a swatch and its label.
fn key(class: &str, meaning: &str) -> Html {
    let is_area = matches!(class, "spread" | "wrong" | "excused");
    html! {
        span.key {
            svg.swatch viewBox="0 0 26 14" aria-hidden="true" {
                @if is_area {
                    rect class=(class) x="1" y="1" width="24" height="12" rx="2" {}
                } @else {
                    path class=(class) d="M1 7H25" {}
                }
            }
            (meaning)
        }
    }
}

/// A step function: ascending times, each with the value from that time onwards.
type Points = Vec<(f64, f64)>;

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

/// Returns the SVG path of a step line that extends to the end of the run.
fn steps(points: &[(f64, f64)], time: Scale, scale: Scale) -> String {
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

    path + &format!("H{}", time.end)
}

/// Returns the SVG path of the area between two step lines.
fn area(low: &[(f64, f64)], high: &[(f64, f64)], time: Scale, scale: Scale) -> String {
    let mut path = steps(high, time, scale);
    for (at, value) in low.iter().rev() {
        write!(path, "V{}H{}", scale.at(*value), time.at(*at))
            .expect("writing to a String cannot fail");
    }
    if !path.is_empty() {
        path.push('Z');
    }
    path
}
