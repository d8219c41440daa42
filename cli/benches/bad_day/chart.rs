//! Draws the calls and their latency over the day, as SVG.

use crate::history::{Call, History, Outcome, Phase, latencies, percentile};
use maud::{Html, html};
use std::{ops::RangeInclusive, time::Duration};

/// Each point covers the calls that started within this time.
const BIN: Duration = Duration::from_secs(2);

const WIDTH: f64 = 960.0;
const HEIGHT: f64 = 480.0;
const LEFT: f64 = 60.0;
const RIGHT: f64 = WIDTH - 15.0;
const PANEL_HEIGHT: f64 = 160.0;

const BLUE: &str = "#0072b2";
const ORANGE: &str = "#d55e00";
const GREY: &str = "#888888";

/// A line's label and colour, and its value for the calls of one bin.
type Series = (&'static str, &'static str, fn(&[Call]) -> f64);

/// A panel with a logarithmic axis.
struct Panel {
    title: &'static str,
    top: f64,
    /// The powers of ten that the axis shows.
    exponents: RangeInclusive<i32>,
    series: [Series; 2],
}

const PANELS: [Panel; 2] = [
    Panel {
        title: "Calls per second",
        top: 60.0,
        exponents: -1..=3,
        series: [
            ("failed, shed or missed", ORANGE, |calls| rate(calls, false)),
            ("successful", BLUE, |calls| rate(calls, true)),
        ],
    },
    Panel {
        title: "Latency of successful calls, ms",
        top: 275.0,
        exponents: 1..=4,
        series: [
            ("99th percentile", GREY, |calls| millis(calls, 99)),
            ("median", BLUE, |calls| millis(calls, 50)),
        ],
    },
];

pub(crate) fn draw(history: &History) -> String {
    let chart = Chart { history, end: history.calls.last().expect("there are calls").period.start };

    let svg = html! {
        svg xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (WIDTH) " " (HEIGHT) }
            font-family="sans-serif" font-size="13" {
            rect width="100%" height="100%" fill="white" {}
            @for (index, phase) in history.phases.iter().enumerate() { (chart.band(index, phase)) }
            @for panel in &PANELS { (chart.panel(panel)) }
            (chart.time_axis())
        }
    };
    svg.into_string() + "\n"
}

struct Chart<'a> {
    history: &'a History,
    end: Duration,
}

impl Chart<'_> {
    fn x(&self, time: Duration) -> f64 {
        (LEFT + (RIGHT - LEFT) * time.div_duration_f64(self.end)).round()
    }

    fn band(&self, index: usize, phase: &Phase) -> Html {
        let left = self.x(phase.period.start);
        let width = (self.x(phase.period.end) - left).max(2.0);
        // Neighbouring labels would overlap on one line.
        let label_y = 15 + index % 2 * 15;

        html! {
            @for panel in &PANELS {
                rect x=(left) y=(panel.top) width=(width) height=(PANEL_HEIGHT) fill="#e8e8e8" {}
            }
            text x=(left + width / 2.0) y=(label_y) text-anchor="middle" { (phase.kind.name()) }
        }
    }

    fn panel(&self, panel: &Panel) -> Html {
        let (lowest, highest) = (*panel.exponents.start(), *panel.exponents.end());
        let y = |value: f64| {
            let height = (value.log10() - f64::from(lowest)) / f64::from(highest - lowest);
            (panel.top + PANEL_HEIGHT * (1.0 - height.clamp(0.0, 1.0))).round()
        };

        html! {
            text x=(LEFT) y=(panel.top - 10.0) font-weight="bold" { (panel.title) }
            @for value in panel.exponents.clone().map(|exponent| 10_f64.powi(exponent)) {
                line x1=(LEFT) x2=(RIGHT) y1=(y(value)) y2=(y(value)) stroke="#d0d0d0" {}
                text x=(LEFT - 6.0) y=(y(value) + 4.0) text-anchor="end" { (value) }
            }
            @for (_, colour, value) in panel.series {
                path d=(self.line(value, y)) fill="none" stroke=(colour) stroke-width="2" stroke-linecap="round" {}
            }
            text x=(RIGHT) y=(panel.top - 10.0) text-anchor="end" {
                @for (label, colour, _) in panel.series.iter().rev() {
                    tspan dx="12" fill=(colour) { "— " (label) }
                }
            }
        }
    }

    /// Returns the path of a series, which has a gap wherever its value is zero.
    fn line(&self, value: fn(&[Call]) -> f64, y: impl Fn(f64) -> f64) -> String {
        let first = self.history.calls[0].period.start;
        let bins = (0..).map(|n| first + BIN * n).take_while(|start| *start + BIN <= self.end);

        let mut path = String::new();
        let mut is_drawing = false;
        for start in bins {
            let value = value(self.history.calls_started_in(&(start..start + BIN)));
            let point = format!("{},{}", self.x(start + BIN / 2), y(value));

            match (value > 0.0, is_drawing) {
                (true, true) => path += &format!("L{point}"),
                // The empty segment makes a single point visible.
                (true, false) => path += &format!("M{point}h0"),
                (false, _) => {}
            }
            is_drawing = value > 0.0;
        }
        path
    }

    fn time_axis(&self) -> Html {
        html! {
            @for minute in 0..=self.end.as_secs() / 60 {
                text x=(self.x(Duration::from_secs(minute * 60))) y=(HEIGHT - 27.0) text-anchor="middle" {
                    (minute)
                }
            }
            text x=(WIDTH / 2.0) y=(HEIGHT - 8.0) text-anchor="middle" { "minutes" }
        }
    }
}

fn rate(calls: &[Call], has_succeeded: bool) -> f64 {
    let calls = calls.iter().filter(|call| (call.outcome == Outcome::Succeeded) == has_succeeded);
    calls.count() as f64 / BIN.as_secs_f64()
}

fn millis(calls: &[Call], percent: usize) -> f64 {
    percentile(&latencies(calls), percent).unwrap_or_default().as_secs_f64() * 1e3
}
