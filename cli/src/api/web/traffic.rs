//! Traffic chart for the last half hour.

use crate::output::bytes;
use ifrit::Client;
use ifrit_core::Mono;
use maud::{Html, html};
use std::{
    collections::VecDeque,
    sync::{Mutex, PoisonError},
    time::Duration,
};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
/// Maximum number of samples, covering half an hour.
const SAMPLES_MAX: usize = 360;
/// Dimensions and margins of the chart.
const WIDTH: f64 = 560.0;
const HEIGHT: f64 = 220.0;
const LEFT: f64 = 78.0;
const BOTTOM: f64 = 30.0;
const TOP: f64 = 22.0;

/// Cumulative bytes sent and received at a point in time.
#[derive(Clone, Copy, Debug)]
struct Sample {
    at: Mono,
    sent: u64,
    received: u64,
}

/// Recent samples, oldest first.
#[derive(Clone, Debug, Default)]
pub(super) struct Log(VecDeque<Sample>);

impl Log {
    fn push(&mut self, sample: Sample) {
        self.0.push_back(sample);
        if self.0.len() > SAMPLES_MAX {
            self.0.pop_front();
        }
    }
}

/// Records samples until the member stops.
pub(super) async fn record(log: &Mutex<Log>, client: Client) {
    while let Some(sample) = sample(&client).await {
        log.lock().unwrap_or_else(PoisonError::into_inner).push(sample);
        tokio::time::sleep(SAMPLE_INTERVAL).await;
    }
}

async fn sample(client: &Client) -> Option<Sample> {
    let counters = client.diagnostics().query(ifrit_node::Node::counters).await.ok()?;
    Some(Sample {
        at: client.diagnostics().now().mono,
        sent: counters.transport.bytes_out,
        received: counters.transport.bytes_in,
    })
}

/// Returns `(age in seconds, bytes per second)` for each pair of consecutive samples.
fn rates(log: &Log, counter: impl Fn(&Sample) -> u64) -> Vec<(f64, f64)> {
    let Some(last) = log.0.back() else { return Vec::new() };
    let pairs = log.0.iter().zip(log.0.iter().skip(1));

    let rate = |(earlier, later): (&Sample, &Sample)| {
        let span = later.at.since(earlier.at).as_secs_f64();
        let ago = last.at.since(later.at).as_secs_f64();
        (span > 0.0).then(|| (ago, counter(later).saturating_sub(counter(earlier)) as f64 / span))
    };
    pairs.filter_map(rate).collect()
}

/// Renders the chart of sent and received traffic.
pub(super) fn render(log: &Log) -> Html {
    let sent = rates(log, |sample| sample.sent);
    let received = rates(log, |sample| sample.received);
    if sent.len() < 2 {
        return html! { p.calm { "The chart will appear in " (SAMPLE_INTERVAL.as_secs() * 3) " seconds." } };
    }

    let peak = sent.iter().chain(&received).map(|(_, rate)| *rate).fold(1.0, f64::max);
    let top = ceiling(peak);
    let span = sent.first().map_or(1.0, |(ago, _)| *ago).max(1.0);

    let x = |ago: f64| LEFT + (WIDTH - LEFT - 10.0) * (1.0 - ago / span);
    let y = |rate: f64| TOP + (HEIGHT - TOP - BOTTOM) * (1.0 - rate / top);
    let line = |rates: &[(f64, f64)]| {
        let points: Vec<_> =
            rates.iter().map(|(ago, rate)| format!("{:.1},{:.1}", x(*ago), y(*rate))).collect();
        points.join(" ")
    };

    let summary =
        format!("UDP payload: up to {peak:.0} bytes per second in the last {}", span_text(span));
    html! {
        svg viewBox={ "0 0 " (WIDTH) " " (HEIGHT) } role="img" aria-label=(summary) {
            @for part in [0.0, 0.5, 1.0] {
                line.grid x1=(LEFT) y1=(y(top * part)) x2=(WIDTH - 10.0) y2=(y(top * part)) {}
                text.tick x=(LEFT - 8.0) y=(y(top * part)) text-anchor="end" dominant-baseline="central" { (per_second(top * part)) }
            }
            text.tick x=(LEFT) y=(HEIGHT - 8.0) { (span_text(span)) " ago" }
            text.tick x=(WIDTH - 10.0) y=(HEIGHT - 8.0) text-anchor="end" { "now" }
            polyline.sent points=(line(&sent)) {}
            polyline.received points=(line(&received)) {}
        }
        p.legend {
            span.key { svg.swatch viewBox="0 0 26 14" aria-hidden="true" { path.sent d="M0 7h26" {} } "sent" }
            span.key { svg.swatch viewBox="0 0 26 14" aria-hidden="true" { path.received d="M0 7h26" {} } "received" }
        }
    }
}

/// Rounds up to the nearest value in the sequence 1, 2, 5, 10, 20, …
fn ceiling(peak: f64) -> f64 {
    let mut step = 1.0;
    loop {
        for factor in [1.0, 2.0, 5.0] {
            if step * factor >= peak {
                return step * factor;
            }
        }
        step *= 10.0;
    }
}

fn per_second(rate: f64) -> String {
    bytes(rate) + "/s"
}

fn span_text(seconds: f64) -> String {
    if seconds < 120.0 { format!("{seconds:.0} s") } else { format!("{:.0} min", seconds / 60.0) }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Creates a log with one sample every five seconds.
    pub(in crate::api::web) fn log(count: usize) -> Log {
        let sample = |n: usize| Sample {
            at: Mono::ORIGIN + SAMPLE_INTERVAL * n as u32,
            sent: (n * n * 100) as u64,
            received: (n * 5_000) as u64,
        };
        Log((0..count).map(sample).collect())
    }

    #[test]
    fn rates_are_computed_from_consecutive_samples() {
        assert_eq!(rates(&log(3), |sample| sample.received), [(5.0, 1_000.0), (0.0, 1_000.0)]);
        assert_eq!(rates(&log(1), |sample| sample.sent), []);
        let text = render(&log(100)).into_string();
        assert!(text.contains("<polyline") && !text.contains("NaN"), "{text}");
        assert!(render(&log(0)).into_string().contains("15 seconds"));
    }

    #[test]
    fn axis_maximum_is_rounded_up() {
        for (peak, top) in [(1.0, 1.0), (3.0, 5.0), (10.0, 10.0), (11.0, 20.0), (640.0, 1_000.0)] {
            assert_eq!(ceiling(peak), top);
        }
    }
}
