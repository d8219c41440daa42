//! The snapshot that answers all service lookups, and the rule for when it may.

use super::{
    event_log::EventLog,
    model::{CatalogProblem, EventRow},
};
use crate::http::{ApiError, server::Connection};
use ifrit::{
    MemberId,
    discovery::{Catalog, Completeness, Instance, ServiceWatch},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, timeout, timeout_at},
};

/// Default duration of a blocking query, as in Consul.
const WAIT_DEFAULT: Duration = Duration::from_secs(300);
/// Maximum duration of a blocking query, which frees the connections of vanished clients.
const WAIT_MAX: Duration = Duration::from_secs(600);

/// Duration of a query with a higher index than this agent's. Each agent has its own index, so a
/// client behind a load balancer would otherwise spin.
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
pub(crate) struct Snapshots {
    latest: watch::Receiver<Catalog>,
    /// The number of lookups, by [`Interface`] and [`Answer`].
    lookups: Arc<[[AtomicU64; Answer::ALL.len()]; Interface::ALL.len()]>,
}

/// The way in which a lookup has arrived.
#[derive(Clone, Copy)]
pub(crate) enum Interface {
    /// The agent's own API or Consul's.
    Http,
    Dns,
}

impl Interface {
    const ALL: [(Self, &str); 2] = [(Self::Http, "http"), (Self::Dns, "dns")];
}

/// The result of a lookup.
#[derive(Clone, Copy)]
pub(crate) enum Answer {
    Found,
    Empty,
    Unavailable,
}

impl Answer {
    const ALL: [(Self, &str); 3] =
        [(Self::Found, "found"), (Self::Empty, "empty"), (Self::Unavailable, "unavailable")];
}

/// The sending end of [`Snapshots`].
pub(crate) struct Feed(watch::Sender<Catalog>);

impl Feed {
    /// Publishes every catalog until the member stops.
    ///
    /// `providers` are the members that had passing instances before this agent restarted. They may
    /// be restarting too, so the first usable catalog is held back until it has instances of all of
    /// them. They get one `patience` to start, and another to rejoin.
    pub(crate) async fn run(
        self,
        mut watch: ServiceWatch,
        mut providers: BTreeSet<MemberId>,
        patience: Duration,
        events: EventLog,
    ) {
        let mut deadline = None;
        let mut served = None;

        while let Some(mut catalog) = watch.next().await {
            while !providers.is_empty() && catalog.is_partly_complete() {
                for instance in catalog.all() {
                    providers.remove(&instance.member);
                }
                if providers.is_empty() {
                    break;
                }

                let deadline = *deadline.get_or_insert_with(|| Instant::now() + patience * 2);
                match timeout_at(deadline, watch.next()).await {
                    Ok(Some(next)) => catalog = next,
                    _ => providers.clear(),
                }
            }

            let previous = self.0.send_replace(catalog.clone());
            report_problems(&previous, &catalog, &events);

            // An incomplete catalog is not served, so its changes cause no events.
            if catalog.completeness() != Completeness::Incomplete
                && let Some(served) = served.replace(catalog.clone())
            {
                report_instances(&served, &catalog, &events);
            }
        }

        self.0.send_replace(Catalog::default());
    }
}

/// Logs and publishes the start and the end of each [`CatalogProblem`].
fn report_problems(old: &Catalog, new: &Catalog, events: &EventLog) {
    for problem in CatalogProblem::ALL {
        let is_open = problem.is_open(new);
        if is_open != problem.is_open(old) {
            let row = problem.event(is_open);
            let message = &row.message;
            tracing::warn!(event = %row.event, problem = row.problem.as_ref().map(display), "{message}");
            events.push(row);
        }
    }
}

/// Publishes an event for each instance that differs. Reads only the services that have changed.
fn report_instances(old: &Catalog, new: &Catalog, events: &EventLog) {
    let services: BTreeSet<&str> = old.names().chain(new.names()).collect();
    let changed = services.into_iter().filter(|name| old.version_of(name) != new.version_of(name));

    for service in changed {
        let mut before: BTreeMap<_, _> =
            old.instances(service).map(|instance| (instance.member, instance)).collect();
        for instance in new.instances(service) {
            if before.remove(&instance.member) != Some(instance) {
                events.push(EventRow::service_changed(instance, false));
            }
        }
        for instance in before.into_values() {
            events.push(EventRow::service_changed(instance, true));
        }
    }
}

impl Snapshots {
    /// Creates a handle whose catalog is incomplete until the feed runs.
    pub(crate) fn new() -> (Feed, Self) {
        let (sender, receiver) = watch::channel(Catalog::default());
        (Feed(sender), Self { latest: receiver, lookups: Arc::default() })
    }

    /// Returns the latest catalog, however complete.
    pub(crate) fn latest(&self) -> Catalog {
        self.latest.borrow().clone()
    }

    pub(crate) fn subscribe(&self) -> watch::Receiver<Catalog> {
        self.latest.clone()
    }

    pub(crate) fn count_lookup(&self, interface: Interface, answer: Answer) {
        self.lookups[interface as usize][answer as usize].fetch_add(1, Ordering::Relaxed);
    }

    /// Returns the number of lookups so far, by interface and result.
    pub(crate) fn lookup_counts(&self) -> BTreeMap<(String, &'static str), u64> {
        let mut counts = BTreeMap::new();
        for (interface, interface_name) in Interface::ALL {
            for (answer, answer_name) in Answer::ALL {
                let count = &self.lookups[interface as usize][answer as usize];
                counts.insert(
                    (interface_name.to_owned(), answer_name),
                    count.load(Ordering::Relaxed),
                );
            }
        }
        counts
    }

    /// Returns the catalog for a lookup of `service`, or of all services, and the index of the
    /// result. While that index equals `known`, waits for up to `wait`, or until the connection is
    /// evicted.
    pub(crate) async fn lookup(
        &self,
        service: Option<&str>,
        known: Option<u64>,
        wait: Option<Duration>,
        connection: &Connection,
    ) -> Result<(Catalog, u64), ApiError> {
        let index_of = |catalog: &Catalog| {
            service.map_or_else(|| catalog.version(), |name| catalog.version_of(name))
        };
        let is_incomplete = |catalog: &Catalog| {
            service.map_or_else(|| catalog.completeness(), |name| catalog.completeness_of(name))
                == Completeness::Incomplete
        };

        let current = index_of(&self.latest());
        if known.is_some_and(|known| known >= current) {
            let mut receiver = self.subscribe();
            let has_changed =
                |catalog: &Catalog| index_of(catalog) != current || is_incomplete(catalog);
            let limit = if known == Some(current) { WAIT_MAX } else { WAIT_FOREIGN };
            let wait = wait.unwrap_or(WAIT_DEFAULT).min(limit);

            // After the timeout, the response repeats the current state.
            tokio::select! {
                _ = timeout(wait, receiver.wait_for(has_changed)) => {}
                () = connection.evicted() => {}
            }
        }

        let catalog = self.latest();
        // Clients keep their routes after an error, but drop them after an empty list.
        if is_incomplete(&catalog) {
            self.count_lookup(Interface::Http, Answer::Unavailable);
            return Err(ApiError::unavailable(format!(
                "{}, so instances may be missing: retry, and keep using the last result",
                Completeness::Incomplete
            )));
        }

        let is_found = match service {
            Some(name) => catalog.passing(name).next().is_some(),
            None => catalog.all().any(Instance::is_passing),
        };
        self.count_lookup(Interface::Http, if is_found { Answer::Found } else { Answer::Empty });

        let index = index_of(&catalog);
        Ok((catalog, index))
    }
}
