//! A line chart of a study, as a standalone SVG file.

use super::{
    scale::{Scale, nice},
    time,
};
use crate::duration::parse_duration;
use maud::{Html, html};

const WIDTH: f64 = 720.0;
const TOP: f64 = 44.0;
const BOTTOM: f64 = 340.0;
/// Height of a line of the legend.
const KEY: f64 = 20.0;
/// Ratio of the largest to the smallest value from which an axis is logarithmic.
const LOGARITHMIC: f64 = 20.0;
/// Colours after Okabe and Ito, which colour-blind readers can tell apart, each with a dash
/// pattern.
const LINES: [(&str, &str); 6] = [
    ("#0072b2", "none"),
    ("#d55e00", "8 4"),
    ("#009e73", "2 3"),
    ("#cc79a7", "10 3 2 3"),
    ("#e69f00", "4 4"),
    ("#000000", "14 4"),
];
const STYLE: &str = "text { font: 13px sans-serif; fill: #1b1f24 } .grid { stroke: #e6eaee } .axis { stroke: #525b65 }";

/// A metric plotted against the values of one parameter.
#[derive(Clone, Debug)]
pub struct Plot {
    /// Name of the parameter.
    pub parameter: String,
    /// Its values. Numbers and durations are drawn to scale, and anything else is spaced evenly.
    pub values: Vec<String>,
    /// Name of the metric.
    pub metric: String,
    /// The lines.
    pub series: Vec<Series>,
}

/// One line of a [`Plot`].
#[derive(Clone, Debug)]
pub struct Series {
    /// Its label in the legend.
    pub name: String,
    /// For each value of the parameter, the metric in each run.
    pub runs: Vec<Vec<f64>>,
}

impl Plot {
    /// Draws the mean of the runs at each value, with a bar from their minimum to their maximum.
    pub fn svg(&self) -> String {
        let (positions, is_logarithmic) = self.positions();
        let first = positions.iter().copied().fold(f64::INFINITY, f64::min);
        let last = positions.iter().copied().fold(first, f64::max);
        let margin = if last > first { (last - first) * 0.05 } else { 1.0 };
        let x = Scale { from: first - margin, to: last + margin, start: 72.0, end: WIDTH - 24.0 };

        let all = self.series.iter().flat_map(|series| series.runs.iter().flatten().copied());
        let most = all.reduce(f64::max).filter(|most| *most > 0.0).unwrap_or(1.0);
        let step = nice(most / 4.0);
        let y = Scale { from: 0.0, to: (most / step).ceil() * step, start: BOTTOM, end: TOP };

        let xs = Vec::from_iter(positions.iter().map(|position| x.at(*position)));
        let scale = if is_logarithmic { " (log scale)" } else { "" };
        let height = BOTTOM + 56.0 + self.series.len() as f64 * KEY;

        let svg = html! {
            svg xmlns="http://www.w3.org/2000/svg" viewBox={ "0 0 " (WIDTH) " " (height) } width=(WIDTH) height=(height) role="img" {
                title { (self.metric) " against " (self.parameter) }
                style { (STYLE) }
                rect width=(WIDTH) height=(height) fill="#ffffff" {}
                (time::values(y, x, &format!("{}: mean and range over the seeds", self.metric), time::label))
                line.axis x1=(x.start) x2=(x.end) y1=(BOTTOM) y2=(BOTTOM) {}
                @for (value, x) in self.values.iter().zip(&xs) {
                    line.grid x1=(x) x2=(x) y1=(TOP) y2=(BOTTOM) {}
                    text x=(x) y=(BOTTOM + 18.0) text-anchor="middle" { (value) }
                }
                (time::name(x, BOTTOM, &format!("{}{scale}", self.parameter)))
                @for (index, series) in self.series.iter().enumerate() { (series.draw(index, &xs, y)) }
            }
        };
        svg.into_string() + "\n"
    }

    /// Returns the position of each value on the axis, and whether that is its logarithm.
    fn positions(&self) -> (Vec<f64>, bool) {
        let number = |value: &String| {
            let number = value.parse().ok().filter(|number: &f64| number.is_finite());
            number.or_else(|| Some(parse_duration(value)?.as_secs_f64()))
        };
        let Some(numbers) = self.values.iter().map(number).collect::<Option<Vec<_>>>() else {
            return ((0..self.values.len()).map(|index| index as f64).collect(), false);
        };

        let least = numbers.iter().copied().fold(f64::INFINITY, f64::min);
        if least > 0.0 && numbers.iter().any(|number| *number >= least * LOGARITHMIC) {
            return (numbers.into_iter().map(f64::ln).collect(), true);
        }
        (numbers, false)
    }
}

impl Series {
    fn draw(&self, index: usize, xs: &[f64], y: Scale) -> Html {
        let (colour, dashes) = LINES[index % LINES.len()];
        let key = BOTTOM + 54.0 + index as f64 * KEY;

        let mut points =
            Vec::from_iter(xs.iter().zip(&self.runs).filter(|(_, runs)| !runs.is_empty()));
        points.sort_by(|a, b| a.0.total_cmp(b.0));
        let mean = |runs: &[f64]| y.at(runs.iter().sum::<f64>() / runs.len() as f64);
        let line = Vec::from_iter(points.iter().map(|(x, runs)| format!("{x},{}", mean(runs))));

        html! {
            g stroke=(colour) fill=(colour) stroke-width="2" {
                polyline points=(line.join(" ")) fill="none" stroke-dasharray=(dashes) {}
                @for (x, runs) in points {
                    @let [least, most] = [f64::min, f64::max].map(|pick| y.at(runs.iter().copied().fold(runs[0], pick)));
                    line x1=(x) x2=(x) y1=(least) y2=(most) stroke-width="1" {}
                    circle cx=(x) cy=(mean(runs)) r="2.5" {}
                }
                line x1="72" x2="108" y1=(key) y2=(key) stroke-dasharray=(dashes) {}
            }
            text x="116" y=(key + 4.0) { (self.name) }
        }
    }
}
