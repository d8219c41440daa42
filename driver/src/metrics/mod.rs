//! Member metrics for Prometheus and other monitoring systems. `ifrit agent` exports the same set.
//!
//! `Diagnostics::metrics` returns a collector to add to your registry.
//! If you run your own event loop, register a [`MetricsSample`], which is also a collector. Other
//! tools can read its [`values`](MetricsSample::values).

mod list;
mod sample;

pub use self::{
    list::{METRICS, Metric},
    sample::{MetricsSample, ServiceStats},
};
/// The version of `prometheus-client` that the collectors are compatible with.
pub use prometheus_client;

use self::list::Value;
use prometheus_client::{
    collector::Collector,
    encoding::{DescriptorEncoder, MetricEncoder, NoLabelSet},
    metrics::MetricType,
    registry::Unit,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// A single value of a metric.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct MetricValue {
    /// Full Prometheus name of the metric.
    pub name: String,
    /// Label values by label name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub labels: BTreeMap<String, String>,
    /// The value.
    pub value: f64,
}

impl Collector for MetricsSample {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for metric in METRICS {
            let unit = match metric.unit {
                "bytes" => Some(Unit::Bytes),
                "seconds" => Some(Unit::Seconds),
                _ => None,
            };

            let stem = metric.stem();
            let mut family =
                encoder.encode_descriptor(&stem, metric.help, unit.as_ref(), metric.kind)?;

            for point in (metric.read)(self) {
                if point.labels.is_empty() {
                    write(&mut family, metric.kind, &point.value)?;
                } else {
                    let labels: Vec<_> = metric.labels.split(',').zip(point.labels).collect();
                    write(&mut family.encode_family(&labels)?, metric.kind, &point.value)?;
                }
            }
        }
        Ok(())
    }
}

fn write(encoder: &mut MetricEncoder<'_>, kind: MetricType, value: &Value) -> fmt::Result {
    match (kind, value) {
        (MetricType::Counter, Value::Count(value)) => {
            encoder.encode_counter::<NoLabelSet, _, u64>(value, None)
        }
        (_, Value::Count(value)) => encoder.encode_gauge(&(*value as f64)),
        (_, Value::Number(value)) => encoder.encode_gauge(value),
        (_, Value::Histogram { sum, buckets }) => {
            let count = buckets.iter().map(|(_, count)| count).sum();
            encoder.encode_histogram::<NoLabelSet>(*sum, count, buckets, None)
        }
    }
}

impl MetricsSample {
    /// Returns the values of all metrics. A histogram yields one value per bucket, plus its sum and
    /// count.
    pub fn values(&self) -> Vec<MetricValue> {
        let mut values = Vec::new();
        for metric in METRICS {
            let name = metric.name();
            for point in (metric.read)(self) {
                let names = metric.labels.split(',').map(str::to_owned);
                let labels: BTreeMap<_, _> = names.zip(point.labels).collect();

                let mut add = |suffix: &str, labels: &BTreeMap<String, String>, value: f64| {
                    values.push(MetricValue {
                        name: format!("{name}{suffix}"),
                        labels: labels.clone(),
                        value,
                    });
                };

                match point.value {
                    Value::Count(value) => add("", &labels, value as f64),
                    Value::Number(value) => add("", &labels, value),
                    Value::Histogram { sum, buckets } => {
                        let mut cumulative = 0;
                        for (bound, count) in buckets {
                            cumulative += count;
                            add("_bucket", &bucket_labels(bound), cumulative as f64);
                        }
                        add("_sum", &labels, sum);
                        add("_count", &labels, cumulative as f64);
                    }
                }
            }
        }
        values
    }
}

/// Returns the labels of the histogram bucket with the upper bound `bound`.
fn bucket_labels(bound: f64) -> BTreeMap<String, String> {
    let bound = if bound.is_finite() { bound.to_string() } else { "+Inf".to_owned() };
    BTreeMap::from([("le".to_owned(), bound)])
}
