//! Exposes the member's metrics to the application's Prometheus registry.

pub use crate::metrics::{
    METRICS, Metric, MetricValue, MetricsSample, ServiceStats, prometheus_client,
};

use super::{Stopped, WeakClient, diagnostics::Diagnostics};
use crate::driver::inbox::Call;
use futures_channel::oneshot;
use ifrit_core::Mono;
use ifrit_node::Node;
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};
use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// Sampling interval for collectors. A scrape cannot wait for the event loop, which may run on the
/// same thread.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// Time without a scrape after which sampling stops. Must exceed the scrape interval.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

impl Diagnostics<'_> {
    /// Returns a collector for a `prometheus-client` registry that exports this member's metrics
    /// under the same names as `ifrit agent`. Requires the `metrics` feature.
    ///
    /// A scrape never waits for the member: it returns metrics that are about a second old, or
    /// nothing once the member has stopped. Sampling pauses after ten minutes without a scrape, and
    /// the next scrape then returns the last sample taken. To get current metrics at any time, use
    /// [`Diagnostics::sample`], whose result is also a collector.
    ///
    /// To register several members in one process, use [labelled
    /// sub-registries](prometheus_client::registry::Registry::sub_registry_with_label).
    ///
    /// ```
    /// use ifrit_driver::{Client, error::Stopped};
    /// use prometheus_client::{encoding::text::encode, registry::Registry};
    ///
    /// async fn build_registry(me: &Client) -> Result<Registry, Stopped> {
    ///     let mut registry = Registry::default();
    ///     registry.register_collector(me.diagnostics().metrics().await?);
    ///     Ok(registry)
    /// }
    ///
    /// /// Returns the response body for `GET /metrics`.
    /// fn scrape(registry: &Registry) -> String {
    ///     let mut text = String::new();
    ///     encode(&mut text, registry).expect("writing to a String cannot fail");
    ///     text
    /// }
    /// # assert_eq!(scrape(&Registry::default()), "# EOF\n");
    /// ```
    pub async fn metrics(self) -> Result<Box<dyn Collector>, Stopped> {
        let latest = Latest { sample: Arc::new(self.sample().await?), is_scraped: true };
        let latest = Arc::new(Mutex::new(latest));

        let (call, sampling) = take_samples(&latest);
        self.0.call(call).await?;

        Ok(Box::new(MemberCollector {
            client: self.0.downgrade(),
            latest,
            sampling: Mutex::new(sampling),
        }))
    }

    /// Returns a snapshot of all of this member's metrics. Runs in O(members). Requires the
    /// `metrics` feature.
    pub async fn sample(self) -> Result<MetricsSample, Stopped> {
        let now = self.now().mono;
        self.query(move |node| MetricsSample::of(node, now)).await
    }
}

/// State shared between the collector and the event loop.
#[derive(Debug)]
struct Latest {
    sample: Arc<MetricsSample>,
    /// Whether a scrape has occurred since the last sample.
    is_scraped: bool,
}

#[derive(Debug)]
struct MemberCollector {
    client: WeakClient,
    latest: Arc<Mutex<Latest>>,
    /// Pending while the event loop is sampling. Dropping the receiver stops sampling.
    sampling: Mutex<oneshot::Receiver<()>>,
}

/// Returns a call that makes the event loop take samples until there has been no scrape for
/// [`IDLE_TIMEOUT`].
fn take_samples(latest: &Arc<Mutex<Latest>>) -> (Call, oneshot::Receiver<()>) {
    let latest = latest.clone();
    let mut schedule = Schedule::default();

    let condition = move |now, node: &Node| {
        let step = schedule.poll(now, || std::mem::take(&mut lock(&latest).is_scraped));
        if step == Step::Sample {
            let sample = Arc::new(MetricsSample::of(node, now));
            lock(&latest).sample = sample;
        }
        step == Step::End
    };

    let (done, sampling) = oneshot::channel();
    (Call::WaitFor(Box::new(condition), SAMPLE_INTERVAL, done), sampling)
}

/// The sampling schedule of the event loop.
#[derive(Debug, Default)]
struct Schedule {
    /// The earliest time for the next sample.
    due: Mono,
    /// The time at which sampling ends, unless there is another scrape.
    until: Mono,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Wait,
    Sample,
    End,
}

impl Schedule {
    /// Returns the next step. Called every [`SAMPLE_INTERVAL`] and after each notification.
    fn poll(&mut self, now: Mono, is_scraped: impl FnOnce() -> bool) -> Step {
        if now < self.due {
            return Step::Wait;
        }

        self.due = now + SAMPLE_INTERVAL / 2;
        if is_scraped() {
            self.until = now + IDLE_TIMEOUT;
        }
        if now < self.until { Step::Sample } else { Step::End }
    }
}

/// Locks `mutex`, ignoring poisoning. This is safe because each value is replaced as a whole.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Collector for MemberCollector {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Ok(client) = self.client.upgrade() else { return Ok(()) };
        if client.calls.is_closed() {
            return Ok(());
        }

        let sample = {
            let mut latest = lock(&self.latest);
            latest.is_scraped = true;
            latest.sample.clone()
        };

        let mut sampling = lock(&self.sampling);
        let is_sampling = sampling.try_recv() == Ok(None);
        if !is_sampling {
            let (call, restarted) = take_samples(&self.latest);
            // If the queue is full, the next scrape tries again.
            if client.calls.try_send(call).is_ok() {
                *sampling = restarted;
            }
        }
        drop(sampling);

        sample.encode(encoder)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sampling_stops_when_scrapes_stop() {
        let mut schedule = Schedule::default();
        let mut poll = |s: u64| {
            schedule
                .poll(Mono::ORIGIN + Duration::from_secs(s), || s <= 300 && s.is_multiple_of(15))
        };
        assert!((0..900).all(|s| poll(s) == Step::Sample));
        assert_eq!(poll(900), Step::End);
    }
}
