//! This member's metrics, for a registry of the program.

use super::{Client, Stopped, WeakClient};
use crate::{driver::inbox::Call, metrics::MetricsSample, proto::Node};
use futures_channel::oneshot;
use ifrit_core::Mono;
use prometheus_client::{collector::Collector, encoding::DescriptorEncoder};
use std::{
    fmt,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

/// Time between two samples for collectors: a scrape cannot wait for the loop, which may run on the same thread.
const SAMPLE_EVERY: Duration = Duration::from_secs(1);
/// The loop takes samples for so long after a scrape: longer than the time between two scrapes.
const SAMPLED_FOR: Duration = Duration::from_secs(600);

impl Client {
    /// This member's metrics for a registry of `prometheus-client`, with the names of `ifrit agent`. They are about a second old, and end
    /// with the member. A scrape never waits for the member. Needs the feature `metrics`.
    ///
    /// Nothing is measured while nobody scrapes for ten minutes. The next scrape then gives the last metrics from before. To have the
    /// present ones at any time, use [`Client::sample`], which is a collector too.
    ///
    /// Register several members of one process in
    /// [sub-registries with a label](prometheus_client::registry::Registry::sub_registry_with_label).
    ///
    /// ```
    /// use ifrit_node::client::{Client, Stopped};
    /// use prometheus_client::{encoding::text::encode, registry::Registry};
    ///
    /// async fn observed(me: &Client) -> Result<Registry, Stopped> {
    ///     let mut registry = Registry::default();
    ///     registry.register_collector(me.metrics().await?);
    ///     Ok(registry)
    /// }
    ///
    /// /// The answer to `GET /metrics`.
    /// fn scrape(registry: &Registry) -> String {
    ///     let mut text = String::new();
    ///     encode(&mut text, registry).expect("a String has room");
    ///     text
    /// }
    /// # assert_eq!(scrape(&Registry::default()), "# EOF\n");
    /// ```
    pub async fn metrics(&self) -> Result<Box<dyn Collector>, Stopped> {
        let latest = Latest { sample: Arc::new(self.sample().await?), is_scraped: true };
        let latest = Arc::new(Mutex::new(latest));
        let (call, sampling) = take_samples(&latest);
        self.call(call).await?;
        Ok(Box::new(Scraped { client: self.downgrade(), latest, sampling: Mutex::new(sampling) }))
    }

    /// All numbers of this member at this moment. O(members). Needs the feature `metrics`.
    pub async fn sample(&self) -> Result<MetricsSample, Stopped> {
        let now = self.now().mono;
        self.query(move |node| MetricsSample::of(node, now)).await
    }
}

/// What scrapes and the loop share.
#[derive(Debug)]
struct Latest {
    sample: Arc<MetricsSample>,
    /// Whether somebody has scraped since the last sample.
    is_scraped: bool,
}

#[derive(Debug)]
struct Scraped {
    client: WeakClient,
    latest: Arc<Mutex<Latest>>,
    /// Pending while the loop takes samples. When this is dropped, it takes no more.
    sampling: Mutex<oneshot::Receiver<()>>,
}

/// Makes the loop take samples, until nobody has scraped for [`SAMPLED_FOR`].
fn take_samples(latest: &Arc<Mutex<Latest>>) -> (Call, oneshot::Receiver<()>) {
    let (done, sampling) = oneshot::channel();
    let (latest, mut schedule) = (latest.clone(), Schedule::default());
    let condition = move |now, node: &Node| {
        let step = schedule.poll(now, || std::mem::take(&mut lock(&latest).is_scraped));
        if step == Step::Sample {
            let sample = Arc::new(MetricsSample::of(node, now));
            lock(&latest).sample = sample;
        }
        step == Step::End
    };
    (Call::WaitFor(Box::new(condition), SAMPLE_EVERY, done), sampling)
}

/// When the loop takes samples.
#[derive(Debug, Default)]
struct Schedule {
    due: Mono,
    until: Mono,
}

#[derive(Debug, PartialEq, Eq)]
enum Step {
    Wait,
    Sample,
    End,
}

impl Schedule {
    /// Called every [`SAMPLE_EVERY`], and after each notification.
    fn poll(&mut self, now: Mono, is_scraped: impl FnOnce() -> bool) -> Step {
        if now < self.due {
            return Step::Wait;
        }
        self.due = now + SAMPLE_EVERY / 2;
        if is_scraped() {
            self.until = now + SAMPLED_FOR;
        }
        if now < self.until { Step::Sample } else { Step::End }
    }
}

/// A poisoned lock is fine: each value is replaced as a whole.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Collector for Scraped {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let Some(client) = self.client.upgrade().ok().filter(|client| !client.calls.is_closed()) else {
            return Ok(());
        };
        let sample = {
            let mut latest = lock(&self.latest);
            latest.is_scraped = true;
            latest.sample.clone()
        };
        let mut sampling = lock(&self.sampling);
        if sampling.try_recv() != Ok(None) {
            let (call, again) = take_samples(&self.latest);
            // If the queue is full, the next scrape tries again.
            if client.calls.try_send(call).is_ok() {
                *sampling = again;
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
    fn samples_are_taken_only_while_somebody_scrapes() {
        let mut schedule = Schedule::default();
        let mut poll =
            |s: u64| schedule.poll(Mono(0) + Duration::from_secs(s), || s <= 300 && s.is_multiple_of(15));
        assert!((0..900).all(|s| poll(s) == Step::Sample));
        assert_eq!(poll(900), Step::End);
    }
}
