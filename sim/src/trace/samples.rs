//! The samples of a trace.

use super::{CallRates, Sample, Spread, bins::Merge};
use crate::run::{CallCounter, Rates, round};

/// Maximum number of samples in a trace.
pub(super) const SAMPLES_MAX: usize = 600;

impl Merge for Sample {
    fn merge(&mut self, later: &Self, own_s: u64, later_s: u64) {
        let own_s = own_s as f64;
        let later_s = later_s as f64;
        let mean = |a: f64, b: f64| (a * own_s + b * later_s) / (own_s + later_s);
        let spread = |a: Spread, b: Spread| Spread {
            min: a.min.min(b.min),
            mean: mean(a.mean, b.mean),
            max: a.max.max(b.max),
        };
        let calls = |a: CallRates, b: CallRates| CallRates {
            succeeded: mean(a.succeeded, b.succeeded),
            failed: mean(a.failed, b.failed),
            latency: a
                .latency
                .into_iter()
                .chain(b.latency)
                .max_by(|a, b| a.p99_ms.total_cmp(&b.p99_ms)),
        };

        self.at_s = later.at_s;
        self.calls = calls(self.calls, later.calls);
        self.messages = calls(self.messages, later.messages);
        self.view = spread(self.view, later.view);
        self.expected = self.expected.max(later.expected);
        self.wrong = self.wrong.max(later.wrong);
        self.excused = self.excused.max(later.excused);
        self.bytes = Rates {
            mean: mean(self.bytes.mean, later.bytes.mean),
            p99: self.bytes.p99.max(later.bytes.p99),
            max: self.bytes.max.max(later.bytes.max),
        };
        self.digest.clone_from(&later.digest);
    }
}

/// Returns the minimum, mean and maximum of `counts`, or all zeros if it is empty.
pub(super) fn spread(counts: &[u32]) -> Spread {
    let (Some(min), Some(max)) = (counts.iter().min(), counts.iter().max()) else {
        return Spread::default();
    };
    let sum: u64 = counts.iter().map(|count| u64::from(*count)).sum();
    Spread { min: *min, mean: round(sum as f64 / counts.len() as f64), max: *max }
}

/// Computes the rates of the calls that have ended in `seconds`.
pub(super) fn calls(mut counter: CallCounter, seconds: f64) -> CallRates {
    CallRates {
        succeeded: round(counter.succeeded() as f64 / seconds),
        failed: round(counter.failed() as f64 / seconds),
        latency: counter.latency(),
    }
}

/// Computes send rates from the bytes that each member sent in `seconds`.
pub(super) fn bytes(mut sent: Vec<u64>, seconds: f64) -> Rates {
    let Some(last) = sent.len().checked_sub(1) else { return Rates::default() };
    let sum: u64 = sent.iter().sum();
    let mean = round(sum as f64 / sent.len() as f64 / seconds);

    let rank = (sent.len() * 99).div_ceil(100) - 1;
    let p99 = *sent.select_nth_unstable(rank).1;
    let max = *sent.select_nth_unstable(last).1;
    Rates { mean, p99: round(p99 as f64 / seconds), max: round(max as f64 / seconds) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::bins::Bins;

    fn sample(second: u64) -> Sample {
        let value = second as u32;
        Sample {
            at_s: second as f64,
            view: Spread { min: value, mean: f64::from(value), max: value },
            expected: 9,
            wrong: second % 7,
            excused: 0,
            calls: CallRates::default(),
            messages: CallRates::default(),
            bytes: Rates { mean: second as f64, p99: second as f64, max: second as f64 },
            digest: format!("{second}"),
        }
    }

    #[test]
    fn long_run_is_downsampled_without_losing_peaks() {
        for seconds in [1, 599, 600, 601, 602, 1200, 1201, 5000, 100_000] {
            let mut samples = Bins::new(SAMPLES_MAX);
            for second in 1..=seconds {
                samples.push(sample(second));
            }
            let (kept, every) = samples.finish();
            assert!(kept.len() <= SAMPLES_MAX && kept.len() as u64 * every >= seconds, "{seconds}");
            assert_eq!(
                kept.len() as u64,
                seconds.div_ceil(every),
                "{seconds}: samples cover the whole run"
            );
            let last = kept.last().unwrap();
            assert_eq!(
                (last.at_s, last.digest.as_str()),
                (seconds as f64, seconds.to_string().as_str())
            );
            let mut before = 0;
            for (at, sample) in kept.iter().enumerate() {
                let end = ((at as u64 + 1) * every).min(seconds);
                assert_eq!(sample.at_s, end as f64, "{seconds}: sample {at} of {every} s");
                assert_eq!((sample.view.min, sample.view.max), (before as u32 + 1, end as u32));
                let mean = (before + 1 + end) as f64 / 2.0;
                assert!(
                    (sample.view.mean - mean).abs() < 1e-6,
                    "{seconds}: {} {mean}",
                    sample.view.mean
                );
                before = end;
            }
        }
    }

    #[test]
    fn traffic_is_summarised_as_mean_p99_and_max() {
        let rates = bytes((1..=200).rev().collect(), 1.0);
        assert_eq!((rates.mean, rates.p99, rates.max), (100.5, 198.0, 200.0));
        assert_eq!(bytes(vec![14], 2.0), Rates { mean: 7.0, p99: 7.0, max: 7.0 });
        assert_eq!(bytes(Vec::new(), 1.0), Rates::default());
    }
}
