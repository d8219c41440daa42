//! The snapshot that answers all service lookups, and the rule for when it may.

use crate::http::ApiError;
use ifrit_tokio::{Catalog, Completeness, Instance, ServiceWatch};
use std::time::Duration;
use tokio::{sync::watch, time::timeout};

/// Default duration of a blocking query, as in Consul.
const WAIT_DEFAULT: Duration = Duration::from_secs(300);
/// Maximum duration of a blocking query, which frees the connections of vanished clients.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// A handle to the latest catalog.
#[derive(Clone)]
pub(crate) struct Snapshots(watch::Receiver<Catalog>);

/// The sending end of [`Snapshots`].
pub(crate) struct Feed(watch::Sender<Catalog>);

impl Feed {
    /// Publishes every catalog until the member stops.
    pub(crate) async fn run(self, mut watch: ServiceWatch) {
        while let Some(catalog) = watch.next().await {
            let (completeness, previous) = (catalog.completeness(), self.0.send_replace(catalog));
            match (previous.completeness(), completeness) {
                (Completeness::CutOff, Completeness::CutOff) => {}
                (_, Completeness::CutOff) => {
                    tracing::warn!(
                        "{completeness}: lookups that find no passing instance now fail"
                    );
                }
                (Completeness::CutOff, _) => tracing::info!("this member is no longer cut off"),
                _ => {}
            }
        }
        self.0.send_replace(Catalog::default());
    }
}

impl Snapshots {
    /// Creates a handle whose catalog is incomplete until the feed runs.
    pub(crate) fn new() -> (Feed, Self) {
        let (sender, receiver) = watch::channel(Catalog::default());
        (Feed(sender), Self(receiver))
    }

    /// Returns the latest catalog, however complete.
    pub(crate) fn latest(&self) -> Catalog {
        self.0.borrow().clone()
    }

    /// Returns the catalog for a lookup of `service`, or of all services, and the index of the
    /// result. While that index equals `known`, waits for up to `wait`. `filter` is the caller's
    /// selection of instances.
    pub(crate) async fn lookup(
        &self,
        service: Option<&str>,
        filter: impl Fn(&Instance) -> bool,
        known: Option<u64>,
        wait: Option<Duration>,
    ) -> Result<(Catalog, u64), ApiError> {
        let index = |catalog: &Catalog| {
            service.map_or_else(|| catalog.version(), |name| catalog.version_of(name))
        };
        if known.is_some() {
            let mut receiver = self.0.clone();
            let has_changed = |catalog: &Catalog| {
                Some(index(catalog)) != known || !can_answer(catalog, service, &filter)
            };
            // After the timeout, the response repeats the current state.
            _ = timeout(wait.unwrap_or(WAIT_DEFAULT).min(WAIT_MAX), receiver.wait_for(has_changed))
                .await;
        }
        let catalog = self.latest();
        if !can_answer(&catalog, service, &filter) {
            return Err(ApiError::unavailable(format!(
                "{}, so instances may be missing: retry, and keep using the last result",
                catalog.completeness()
            )));
        }
        let index = index(&catalog);
        Ok((catalog, index))
    }
}

/// Returns `true` if a lookup may be answered. Clients keep their routes after an error, but drop
/// them after an empty list, so an absence must be certain.
pub(crate) fn can_answer(
    catalog: &Catalog,
    service: Option<&str>,
    filter: impl Fn(&Instance) -> bool,
) -> bool {
    let has_passing = || match service {
        Some(name) => catalog.passing(name).any(&filter),
        None => catalog.all().any(|instance| instance.is_passing() && filter(instance)),
    };
    match catalog.completeness() {
        Completeness::Complete => true,
        Completeness::CutOff => has_passing(),
        Completeness::Incomplete => false,
    }
}
