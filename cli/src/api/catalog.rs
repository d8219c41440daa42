//! The snapshot that answers all service lookups, and the rule for when it may.

use crate::http::{ApiError, server::Connection};
use ifrit_tokio::{Catalog, Completeness, Instance, MemberId, ServiceWatch};
use std::{collections::BTreeSet, time::Duration};
use tokio::{
    sync::watch,
    time::{Instant, timeout, timeout_at},
};

/// Default duration of a blocking query, as in Consul.
const WAIT_DEFAULT: Duration = Duration::from_secs(300);
/// Maximum duration of a blocking query, which frees the connections of vanished clients.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Duration of a query with a higher index than this agent's. Each agent has its own, so a client behind a
/// load balancer would otherwise spin.
const WAIT_FOREIGN: Duration = Duration::from_secs(1);

/// Returns the instances of `service`, or of all services, that match `filter`.
pub(crate) fn select<'a>(
    catalog: &'a Catalog,
    service: Option<&str>,
    filter: impl Fn(&Instance) -> bool,
) -> Vec<&'a Instance> {
    match service {
        Some(name) => catalog.select(name, filter).collect(),
        None => catalog.names().flat_map(|name| catalog.select(name, &filter)).collect(),
    }
}

/// A handle to the latest catalog.
#[derive(Clone)]
pub(crate) struct Snapshots(watch::Receiver<Catalog>);

/// The sending end of [`Snapshots`].
pub(crate) struct Feed(watch::Sender<Catalog>);

impl Feed {
    /// Publishes every catalog until the member stops. The first waits for the instances of the previous
    /// run's `providers`, which may be restarting too: one `patience` to start, and one to rejoin.
    pub(crate) async fn run(
        self,
        mut watch: ServiceWatch,
        mut providers: BTreeSet<MemberId>,
        patience: Duration,
    ) {
        let mut deadline = None;
        while let Some(mut catalog) = watch.next().await {
            while !providers.is_empty() && catalog.completeness() != Completeness::Incomplete {
                catalog.all().for_each(|instance| _ = providers.remove(&instance.member));
                if providers.is_empty() {
                    break;
                }
                let deadline = *deadline.get_or_insert_with(|| Instant::now() + patience * 2);
                match timeout_at(deadline, watch.next()).await {
                    Ok(Some(next)) => catalog = next,
                    _ => providers.clear(),
                }
            }
            let (completeness, is_mass_expiry) = (catalog.completeness(), catalog.is_mass_expiry());
            let previous = self.0.send_replace(catalog);
            match (previous.is_mass_expiry(), is_mass_expiry) {
                (false, true) => tracing::warn!(
                    "most peers have expired, so lookups fail: check the CA and the token issuer"
                ),
                (true, false) => tracing::info!("lookups no longer fail because of expired peers"),
                _ => {}
            }
            match (previous.completeness(), completeness) {
                (Completeness::CutOff, Completeness::CutOff) => {}
                (_, Completeness::CutOff) => {
                    tracing::warn!(
                        "{completeness}: lookups without a passing instance list those that last passed"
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

    pub(crate) fn subscribe(&self) -> watch::Receiver<Catalog> {
        self.0.clone()
    }

    /// Returns the catalog for a lookup of `service`, or of all services, and the index of the
    /// result. While that index equals `known`, waits for up to `wait`, or until the connection is evicted.
    pub(crate) async fn lookup(
        &self,
        service: Option<&str>,
        known: Option<u64>,
        wait: Option<Duration>,
        connection: &Connection,
    ) -> Result<(Catalog, u64), ApiError> {
        let index = |catalog: &Catalog| {
            service.map_or_else(|| catalog.version(), |name| catalog.version_of(name))
        };
        let current = index(&self.latest());
        if known >= Some(current) {
            let mut receiver = self.subscribe();
            let has_changed = |catalog: &Catalog| {
                index(catalog) != current || catalog.completeness() == Completeness::Incomplete
            };
            let limit = if known == Some(current) { WAIT_MAX } else { WAIT_FOREIGN };
            // After the timeout, the response repeats the current state.
            tokio::select! {
                _ = timeout(wait.unwrap_or(WAIT_DEFAULT).min(limit), receiver.wait_for(has_changed)) => {}
                () = connection.evicted() => {}
            }
        }
        let catalog = self.latest();
        // Clients keep their routes after an error, but drop them after an empty list.
        if catalog.completeness() == Completeness::Incomplete {
            return Err(ApiError::unavailable(format!(
                "{}, so instances may be missing: retry, and keep using the last result",
                catalog.completeness()
            )));
        }
        let index = index(&catalog);
        Ok((catalog, index))
    }
}
