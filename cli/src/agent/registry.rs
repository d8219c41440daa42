//! The agent's own services: their checks, their publication and their file.
//!
//! ```text
//! ifrit.toml ─┐                    ┌─► one task per check ──outcome──┐
//! API ────────┴─► Registry ─ Entry ┤                                 │
//!                    │        ▲    └─► Services::register(health)    │
//!      services.json ◄┘       └──────────────────────────────────────┘
//! ```
//! The file is written outside the lock on the entries, so a slow disk never delays a failure.

use super::check::{self, Outcome};
use crate::{
    http::ApiError,
    settings::service::{Plan, Registration, ServiceSetting},
};
use axum::http::StatusCode;
use ifrit_core::Refused;
use ifrit_node::{limits::LogThrottle, store};
use ifrit_tokio::{Client, ClientError, Health};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    io::ErrorKind,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    sync::Mutex,
    task::{AbortHandle, spawn_blocking},
    time::{Instant, MissedTickBehavior, interval, sleep},
};
use utoipa::ToSchema;

/// File in the agent's directory that holds the registrations made through the API.
const FILE: &str = "services.json";

/// A service of this agent.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct LocalService {
    pub(crate) name: String,
    pub(crate) registration: Registration,
    /// Whether the service comes from the agent's settings. The API cannot change such a service.
    pub(crate) configured: bool,
    /// `passing`, `critical` or `maintenance`.
    #[schema(value_type = String)]
    pub(crate) health: Health,
    /// The result of the last check.
    pub(crate) output: String,
}

/// The result of a change to the agent's services.
#[derive(Clone, Copy, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Applied {
    /// Whether the change survives a restart. False if the agent's disk is full or read-only.
    pub(crate) persisted: bool,
    /// Time until the agent's budget allows it to publish its pending changes, normally 0. An
    /// instance that stops passing is always withdrawn at once.
    pub(crate) delay_ms: u64,
}

/// A change that is requested through the API.
#[derive(Debug)]
pub(crate) enum Change {
    Register(Registration),
    Deregister,
    Maintenance(bool),
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Saved {
    services: BTreeMap<String, Registration>,
    maintenance: BTreeSet<String>,
}

struct Entry {
    registration: Registration,
    is_configured: bool,
    is_in_maintenance: bool,
    outcome: Outcome,
    /// Runs the check, or waits for the TTL to expire.
    task: Option<Task>,
    log: LogThrottle,
}

/// A task that is aborted on drop.
struct Task(AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Entry {
    fn health(&self) -> Health {
        match (self.is_in_maintenance, self.outcome.is_passing) {
            (true, _) => Health::Maintenance,
            (false, true) => Health::Passing,
            (false, false) => Health::Critical,
        }
    }
}

type Entries = BTreeMap<String, Entry>;

pub(crate) struct Registry {
    client: Client,
    file: PathBuf,
    entries: Mutex<Entries>,
    /// Orders the writes of the file.
    saving: Mutex<()>,
}

impl Registry {
    /// Registers the configured services and those saved in `dir`. Only the former can fail.
    pub(crate) async fn start(
        client: Client,
        dir: &Path,
        configured: &[ServiceSetting],
    ) -> Result<Arc<Self>, ApiError> {
        let (file, entries, saving) = (dir.join(FILE), Mutex::default(), Mutex::default());
        let Saved { services, maintenance } = load(&file);
        let registry = Arc::new(Self { client, file, entries, saving });
        registry.replace_configured(configured, &maintenance).await?;
        let mut entries = registry.entries.lock().await;
        for (name, registration) in services {
            if entries.contains_key(&name) {
                continue;
            }
            let flags = (false, maintenance.contains(&name));
            if let Err(error) = registry.insert(&mut entries, &name, registration, flags).await {
                tracing::error!("failed to restore the service {name}: {error}");
            }
        }
        drop(entries);
        Ok(registry)
    }

    /// Replaces the services that come from the settings. A service that fails keeps its previous
    /// registration, and does not affect the others.
    pub(crate) async fn configure(
        self: &Arc<Self>,
        configured: &[ServiceSetting],
    ) -> Result<(), ApiError> {
        let result = self.replace_configured(configured, &BTreeSet::new()).await;
        if self.file.exists() {
            self.save().await;
        }
        result
    }

    async fn replace_configured(
        self: &Arc<Self>,
        configured: &[ServiceSetting],
        maintenance: &BTreeSet<String>,
    ) -> Result<(), ApiError> {
        let mut names = BTreeSet::new();
        if let Some(twice) = configured.iter().find(|service| !names.insert(&service.name)) {
            return Err(ApiError::bad_request(format!(
                "service {} is defined twice: an agent offers one instance of each service",
                twice.name
            )));
        }
        let mut entries = self.entries.lock().await;
        let removed =
            entries.iter().filter(|(name, entry)| entry.is_configured && !names.contains(name));
        for name in removed.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            entries.remove(&name);
            self.client.services().deregister(name).await?;
        }
        let mut result = Ok(());
        for ServiceSetting { name, registration } in configured {
            if entries.get(name).is_some_and(|entry| !entry.is_configured) {
                tracing::warn!("the settings replace the API's registration of the service {name}");
            }
            let flags = (true, maintenance.contains(name));
            let insert = async {
                self.check_target(registration).await?;
                self.insert(&mut entries, name, registration.clone(), flags).await
            };
            if let Err(error) = insert.await {
                result = Err(ApiError::new(error.status, format!("service {name}: {error}")));
            }
        }
        result
    }

    pub(crate) async fn list(&self) -> Vec<LocalService> {
        let row = |(name, entry): (&String, &Entry)| LocalService {
            name: name.clone(),
            registration: entry.registration.clone(),
            configured: entry.is_configured,
            health: entry.health(),
            output: entry.outcome.output.clone(),
        };
        self.entries.lock().await.iter().map(row).collect()
    }

    /// Applies and saves a change. Not cancel safe.
    pub(crate) async fn apply(
        self: Arc<Self>,
        name: String,
        change: Change,
    ) -> Result<Applied, ApiError> {
        let mut entries = self.entries.lock().await;
        let delay = match (change, entries.get_mut(&name)) {
            (Change::Maintenance(is_on), Some(entry)) => {
                let was_on = std::mem::replace(&mut entry.is_in_maintenance, is_on);
                let published = self.publish(&name, entry).await;
                published.inspect_err(|_| entry.is_in_maintenance = was_on)?
            }
            (_, Some(entry)) if entry.is_configured => {
                return Err(ApiError::new(
                    StatusCode::CONFLICT,
                    format!(
                        "{name} is defined in the agent's settings: change the file and send SIGHUP, or restart with another --service"
                    ),
                ));
            }
            (Change::Register(registration), _) => {
                self.check_target(&registration).await?;
                self.insert(&mut entries, &name, registration, (false, false)).await?
            }
            (Change::Deregister, Some(_)) => {
                entries.remove(&name);
                self.client.services().deregister(name).await?.delay
            }
            (_, None) => return Err(unknown(&name)),
        };
        drop(entries);
        Ok(Applied { persisted: self.save().await, delay_ms: delay.as_millis() as u64 })
    }

    /// Records the application's report for a TTL check. Not cancel safe.
    pub(crate) async fn report(
        self: Arc<Self>,
        name: String,
        is_passing: bool,
        output: String,
    ) -> Result<(), ApiError> {
        let mut entries = self.entries.lock().await;
        let entry = entries.get_mut(&name).ok_or_else(|| unknown(&name))?;
        let Ok(Some(Plan::Ttl(ttl))) = entry.registration.plan() else {
            return Err(ApiError::new(
                StatusCode::CONFLICT,
                format!(r#"{name} has no TTL check: register it with "check": {{"ttl": "10s"}}"#),
            ));
        };
        entry.task = is_passing.then(|| {
            let (registry, name) = (self.clone(), name.clone());
            let expiry = async move {
                sleep(ttl).await;
                registry
                    .on_checked(&name, Outcome::failed(format!("no report within {ttl:?}")))
                    .await;
            };
            Task(tokio::spawn(expiry).abort_handle())
        });
        self.record(&name, entry, Outcome { is_passing, output }).await
    }

    /// Rejects a check that targets another host. A restored check is kept regardless, and fails.
    async fn check_target(&self, registration: &Registration) -> Result<(), ApiError> {
        if let Ok(Some(Plan::Probe(probe))) = registration.plan() {
            check::target(&probe, &self.client).await.map_err(ApiError::bad_request)?;
        }
        Ok(())
    }

    /// Adds or replaces a service. Repeating a registration keeps its health.
    async fn insert(
        self: &Arc<Self>,
        entries: &mut Entries,
        name: &str,
        registration: Registration,
        (is_configured, is_in_maintenance): (bool, bool),
    ) -> Result<Duration, ApiError> {
        let plan = registration.plan().map_err(ApiError::bad_request)?;
        let known = entries.get(name);
        let is_same_check = |known: &&Entry| {
            (known.registration.port, &known.registration.check)
                == (registration.port, &registration.check)
        };
        let same = known.filter(is_same_check);
        let outcome = match (same, &plan) {
            (Some(known), _) => known.outcome.clone(),
            (None, None) => Outcome { is_passing: true, output: "no check".into() },
            (None, Some(Plan::Ttl(_))) => Outcome::failed("no report yet"),
            (None, Some(Plan::Probe(_))) => Outcome::failed("not checked yet"),
        };
        let keeps_check = same.is_some();
        let is_in_maintenance = known.map_or(is_in_maintenance, |known| known.is_in_maintenance);
        let log = LogThrottle::default();
        let mut entry =
            Entry { registration, is_configured, is_in_maintenance, outcome, task: None, log };
        let delay = self.publish(name, &entry).await?;
        if keeps_check {
            entry.task = entries.get_mut(name).and_then(|known| known.task.take());
        } else if let Some(Plan::Probe(probe)) = plan {
            let (registry, name) = (self.clone(), name.to_owned());
            let checks = async move {
                let mut ticks = interval(probe.interval);
                ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
                loop {
                    ticks.tick().await;
                    registry.on_checked(&name, check::run(&probe, &registry.client).await).await;
                }
            };
            entry.task = Some(Task(tokio::spawn(checks).abort_handle()));
        }
        entries.insert(name.to_owned(), entry);
        Ok(delay)
    }

    async fn on_checked(&self, name: &str, outcome: Outcome) {
        if let Some(entry) = self.entries.lock().await.get_mut(name)
            // A task that was replaced while it was running may still get here.
            && entry.task.as_ref().is_some_and(|task| task.0.id() == tokio::task::id())
            && let Err(error) = self.record(name, entry, outcome).await
            && error.status != StatusCode::SERVICE_UNAVAILABLE
            && entry.log.check(Instant::now().into_std()).is_some()
        {
            tracing::error!("failed to publish the health of {name}: {error}");
        }
    }

    async fn record(
        &self,
        name: &str,
        entry: &mut Entry,
        outcome: Outcome,
    ) -> Result<(), ApiError> {
        let previous = std::mem::replace(&mut entry.outcome, outcome);
        if previous.is_passing == entry.outcome.is_passing {
            return Ok(());
        }
        // Restore the previous outcome on failure, so that the next check publishes again.
        self.publish(name, entry).await.inspect_err(|_| entry.outcome = previous)?;
        if let Some(suppressed) = entry.log.check(Instant::now().into_std()) {
            let output = &entry.outcome.output;
            match entry.outcome.is_passing {
                true => tracing::info!(service = name, ?output, suppressed, "check passed"),
                false => tracing::warn!(service = name, ?output, suppressed, "check failed"),
            }
        }
        Ok(())
    }

    async fn publish(&self, name: &str, entry: &Entry) -> Result<Duration, ApiError> {
        let definition = entry.registration.definition(name);
        match self.client.services().register(&definition, entry.health()).await {
            Ok(scheduled) => Ok(scheduled.delay),
            Err(ClientError::Refused(Refused::TooLarge { limit })) => Err(ApiError::bad_request(
                format!("this agent's services and values would exceed {limit} bytes: remove some"),
            )),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes the file. Returns `false` after logging a failure.
    async fn save(&self) -> bool {
        let _saving = self.saving.lock().await;
        let mut saved = Saved::default();
        for (name, entry) in self.entries.lock().await.iter() {
            saved
                .services
                .extend((!entry.is_configured).then(|| (name.clone(), entry.registration.clone())));
            saved.maintenance.extend(entry.is_in_maintenance.then(|| name.clone()));
        }
        let file = self.file.clone();
        let write = move || store::write_atomic(&file, &serde_json::to_vec_pretty(&saved)?);
        let result = spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into()));
        result
            .inspect_err(|error| tracing::warn!("failed to save {}: {error}", self.file.display()))
            .is_ok()
    }
}

fn load(file: &Path) -> Saved {
    match store::read_regular(file).and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)) {
        Ok(saved) => saved,
        Err(error) if error.kind() == ErrorKind::NotFound => Saved::default(),
        Err(error) => {
            let kept = store::set_aside(file).unwrap_or_else(|_| file.to_owned());
            tracing::error!(
                "failed to restore services from {}: {error}; register them again",
                kept.display()
            );
            Saved::default()
        }
    }
}

fn unknown(name: &str) -> ApiError {
    ApiError::not_found(format!("this agent has no service {name:?}: use the agent that offers it"))
}
