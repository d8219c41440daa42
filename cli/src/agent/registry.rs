//! The agent's own services: their checks, their publication and their file.
//!
//! ```text
//! ifrit.toml ─┐                    ┌─► one task per check ──outcome──┐
//! API ────────┴─► Registry ─ Entry ┤                                 │
//!                    │        ▲    └─► Services::register(health)    │
//!      services.json ◄┘       └──────────────────────────────────────┘
//! ```
//! The file is written outside the lock on the entries, so a slow disk never delays a failure.

use super::{
    check::{self, Outcome},
    saved::{Own, Saved, host_time},
};
use crate::{
    http::ApiError,
    settings::service::{HealthProbe, Plan, Registration, ServiceSetting},
};
use axum::http::StatusCode;
use ifrit::{
    Client, MemberId,
    discovery::{Health, ServiceDefinition},
    error::{ClientError, Stopped},
};
use ifrit_driver::service::SERVICES_MAX;
use ifrit_node::{
    Node,
    internals::{LOG_INTERVAL, LogThrottle},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Mutex, Notify},
    task::{AbortHandle, spawn_blocking},
    time::{Instant, MissedTickBehavior, interval, sleep, timeout},
};
use utoipa::ToSchema;

/// Time for which the result of an HTTP or TCP check outlives a restart in place.
const RESULT_LIFETIME: Duration = Duration::from_secs(10);
/// Minimum interval between writes that only extend TTL deadlines.
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// Time for which a slow disk may delay the agent's exit.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// An instance of this agent.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct LocalService {
    pub(crate) name: String,
    pub(crate) registration: Registration,
    /// Whether the service comes from the agent's settings. The API cannot change such a service.
    pub(crate) configured: bool,
    /// `pending`, `passing`, `critical` or `maintenance`.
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
    Register(Box<Registration>),
    Deregister,
    Maintenance(bool),
}

struct Entry {
    own: Own,
    /// Whether the settings have moved the service to another port. The instance on the old port
    /// stays in lookups until the new one passes.
    is_obsolete: bool,
    /// Runs the check, or waits for the TTL to expire.
    task: Option<Task>,
    log: LogThrottle,
}

impl Entry {
    fn is_passing(&self) -> bool {
        self.own.is_passing() == Some(true)
    }

    /// Returns `true` if the settings have moved the service, and the old port is not passing.
    fn is_abandoned(&self) -> bool {
        self.is_obsolete && !self.is_passing()
    }

    /// Returns `true` if this is a current, passing instance of the same service as `old`.
    fn can_replace(&self, old: &Self) -> bool {
        !self.is_obsolete && self.own.name == old.own.name && self.is_passing()
    }

    /// Returns `true` if the calling task is the one that checks this instance.
    fn is_checked_by_current_task(&self) -> bool {
        self.task.as_ref().is_some_and(|task| task.0.id() == tokio::task::id())
    }
}

/// A task that is aborted on drop.
struct Task(AbortHandle);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[derive(Default)]
struct State {
    /// Oldest first.
    entries: Vec<Entry>,
    /// The names of the services in maintenance. They need not have an instance, because an
    /// application may deregister while it restarts.
    maintenance: BTreeSet<String>,
    /// The names of the services in the settings, including those that were refused.
    configured: BTreeSet<String>,
    /// Whether the agent is about to leave.
    is_withdrawn: bool,
    /// See [`Saved::providers`].
    providers: BTreeSet<MemberId>,
}

impl State {
    fn health(&self, own: &Own) -> Health {
        own.health(self.is_withdrawn || self.maintenance.contains(&own.name))
    }

    fn position(&self, is_match: impl Fn(&Own) -> bool) -> Option<usize> {
        self.entries.iter().position(|entry| is_match(&entry.own))
    }

    fn has_service(&self, name: &str) -> bool {
        self.entries.iter().any(|entry| entry.own.name == name)
    }

    /// Finds the instance `NAME:PORT`, or the only one of `NAME` that is not being replaced.
    fn find(&self, id: &str) -> Result<usize, ApiError> {
        let full_id = |index: usize| {
            let (name, port) = self.entries[index].own.key();
            format!("{name}:{port}")
        };
        let is_current = |entry: &Entry| entry.own.name == id && !entry.is_obsolete;
        let found: Vec<_> = (0..self.entries.len())
            .filter(|&index| is_current(&self.entries[index]) || full_id(index) == id)
            .collect();

        match found[..] {
            [] => Err(unknown(id)),
            [index] => Ok(index),
            [first, ..] => Err(conflict(format!(
                "{id} has several instances: add the port, as in {}",
                full_id(first)
            ))),
        }
    }

    /// Finds the oldest failed instance whose service also has a newer instance.
    fn find_superseded(&self) -> Option<usize> {
        self.entries.iter().enumerate().position(|(index, old)| {
            let newer = &self.entries[index + 1..];
            old.own.is_passing() == Some(false)
                && newer.iter().any(|new| new.own.name == old.own.name)
        })
    }

    /// Finds an obsolete instance that is not passing, or whose successor is.
    fn find_replaced(&self) -> Option<usize> {
        self.entries.iter().position(|old| {
            old.is_obsolete
                && (!old.is_passing() || self.entries.iter().any(|new| new.can_replace(old)))
        })
    }

    /// Marks the configured instances of a service as obsolete, except the one on `port`.
    fn mark_obsolete(&mut self, name: &str, port: u16) {
        for entry in &mut self.entries {
            if entry.own.is_configured && entry.own.name == name {
                entry.is_obsolete = entry.own.registration.port != port;
            }
        }
    }

    /// Returns the contents of the file. An outcome is included only if the agent may use it after
    /// a restart.
    fn to_saved(&self) -> Saved {
        let instance = |Entry { own, .. }: &Entry| Own {
            outcome: own.valid_until.and_then(|_| own.outcome.clone()),
            ..own.clone()
        };
        Saved {
            instances: self.entries.iter().map(instance).collect(),
            maintenance: self.maintenance.clone(),
            providers: self.providers.clone(),
            ..Saved::default()
        }
    }
}

pub(crate) struct Registry {
    client: Client,
    dir: PathBuf,
    state: Mutex<State>,
    /// The contents of the file. The lock orders its writes.
    saved: Mutex<Saved>,
    /// Whether the last write of that file has failed.
    is_unsaved: AtomicBool,
    /// Wakes [`Registry::maintain`].
    changed: Notify,
    /// The number of check results so far, by service and result.
    checks: std::sync::Mutex<CheckCounts>,
}

type CheckCounts = BTreeMap<(String, &'static str), u64>;

impl Registry {
    /// Resumes the saved instances, and then applies the settings as in a reload.
    ///
    /// A service that fails is only logged: its address or role may arrive later, and the others
    /// must be offered meanwhile.
    pub(crate) async fn start(
        client: Client,
        dir: &Path,
        saved: Saved,
        configured: &[ServiceSetting],
    ) -> Arc<Self> {
        let instances = saved.instances.clone();
        let state = State { maintenance: saved.maintenance.clone(), ..State::default() };
        let registry = Arc::new(Self {
            client,
            dir: dir.to_owned(),
            state: Mutex::new(state),
            saved: Mutex::new(saved),
            is_unsaved: AtomicBool::new(false),
            changed: Notify::new(),
            checks: Default::default(),
        });

        for own in instances {
            let name = own.name.clone();
            let mut state = registry.state.lock().await;
            if let Err(error) = registry.insert(&mut state, own).await {
                tracing::error!("failed to restore the service {name}: {error}");
            }
        }

        // Targets are not validated, because names may not resolve yet. The checks report such
        // errors.
        if let Err(error) = registry.configure(configured, BTreeMap::new()).await {
            tracing::error!("not offering every service yet: {error}");
        }

        tokio::spawn(registry.clone().maintain());
        registry
    }

    /// Replaces the instances that come from the settings. A service that fails keeps its previous
    /// registration, and does not affect the others.
    pub(crate) async fn reload(
        self: &Arc<Self>,
        configured: &[ServiceSetting],
    ) -> Result<(), ApiError> {
        let mut invalid = BTreeMap::new();
        for ServiceSetting { name, registration } in configured {
            if let Err(error) = self.validate(registration).await {
                invalid.insert(name, error);
            }
        }

        self.configure(configured, invalid).await
    }

    /// Fails if the check targets another host. May wait for DNS, so the state must not be locked.
    async fn validate(&self, registration: &Registration) -> Result<(), ApiError> {
        let Ok(Some(Plan::Probe(probe))) = registration.plan() else { return Ok(()) };
        check::validate(&probe, &self.client)
            .await
            .map_err(|error| ApiError::bad_request(format!("{error:#}")))
    }

    /// Applies the settings. The services in `invalid` fail with the given error. If several
    /// services fail, returns the last error.
    async fn configure(
        self: &Arc<Self>,
        configured: &[ServiceSetting],
        mut invalid: BTreeMap<&String, ApiError>,
    ) -> Result<(), ApiError> {
        let mut state = self.state.lock().await;
        state.configured = configured.iter().map(|service| service.name.clone()).collect();
        self.remove_unconfigured(&mut state).await?;

        let mut result = Ok(());
        for ServiceSetting { name, registration } in configured {
            let own = Own::new(name.clone(), registration.clone(), true);
            if state.position(|known| known.key() == own.key() && !known.is_configured).is_some() {
                tracing::warn!("the settings replace the API's registration of the service {name}");
            }

            let inserted = match invalid.remove(name) {
                Some(error) => Err(error),
                None => self.insert(&mut state, own).await,
            };
            match inserted {
                Ok(_) => state.mark_obsolete(name, registration.port),
                // The CA can grant the role at any time, and its loss must not stop the agent.
                Err(error) if error.status == StatusCode::FORBIDDEN => {
                    tracing::error!("not offering the service {name} yet: {error}");
                }
                Err(error) => {
                    result = Err(ApiError::new(error.status, format!("service {name}: {error}")));
                }
            }
        }

        // An abandoned port could otherwise pass later, and lookups would return it as the newest
        // instance.
        while let Some(index) = state.entries.iter().position(Entry::is_abandoned) {
            self.remove(&mut state, index).await?;
        }

        self.changed.notify_one();
        result
    }

    /// Removes the services that came from the settings, but are no longer in them.
    async fn remove_unconfigured(&self, state: &mut State) -> Result<(), ApiError> {
        while let Some(index) =
            state.position(|own| own.is_configured && !state.configured.contains(&own.name))
        {
            let name = state.entries[index].own.name.clone();
            state.maintenance.remove(&name);
            self.remove(state, index).await?;
        }
        Ok(())
    }

    pub(crate) async fn list(&self) -> Vec<LocalService> {
        let state = self.state.lock().await;
        let row = |Entry { own, .. }: &Entry| LocalService {
            name: own.name.clone(),
            registration: own.registration.clone(),
            configured: own.is_configured,
            health: state.health(own),
            output: own
                .outcome
                .as_ref()
                .map_or("no result yet", |outcome| &outcome.output)
                .to_owned(),
        };
        state.entries.iter().map(row).collect()
    }

    /// Returns the names of the services that no member lists, because this agent lacks their role.
    pub(crate) async fn without_role(&self) -> Result<BTreeSet<String>, Stopped> {
        let state = self.state.lock().await;
        let mut names = state.configured.clone();
        names.extend(state.entries.iter().map(|entry| entry.own.name.clone()));
        drop(state);

        let retain_refused = move |node: &Node| {
            names.retain(|name| ServiceDefinition::check_role(name, &node.view()).is_err());
            names
        };
        self.client.diagnostics().query(retain_refused).await
    }

    pub(crate) fn check_counts(&self) -> CheckCounts {
        self.checks().clone()
    }

    fn checks(&self) -> std::sync::MutexGuard<'_, CheckCounts> {
        self.checks.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    fn count_check(&self, service: &str, is_passing: bool) {
        // Both counters are created at once, so that the metrics report the other one as zero.
        let mut checks = self.checks();
        for (result, is_match) in [("passed", is_passing), ("failed", !is_passing)] {
            *checks.entry((service.to_owned(), result)).or_default() += u64::from(is_match);
        }
    }

    /// Applies and saves a change. Not cancel safe.
    ///
    /// `id` is the name of a service. [`Change::Deregister`] also accepts `NAME:PORT`.
    pub(crate) async fn apply(
        self: Arc<Self>,
        id: String,
        change: Change,
    ) -> Result<Applied, ApiError> {
        if let Change::Register(registration) = &change {
            self.validate(registration).await?;
        }

        let mut state = self.state.lock().await;
        let delay = match change {
            Change::Maintenance(is_on) => self.set_maintenance(&mut state, id, is_on).await?,
            Change::Register(registration) => {
                self.register(&mut state, Own::new(id, *registration, false)).await?
            }
            Change::Deregister => {
                let index = state.find(&id)?;
                check_mutable(&state.entries[index].own)?;
                self.remove(&mut state, index).await?
            }
        };
        drop(state);

        let persisted = self.save().await;
        Ok(Applied { persisted, delay_ms: delay.as_millis() as u64 })
    }

    /// Starts or ends the maintenance of a service. Undoes the change if it cannot be published.
    async fn set_maintenance(
        &self,
        state: &mut State,
        name: String,
        is_on: bool,
    ) -> Result<Duration, ApiError> {
        if !state.has_service(&name) && !state.maintenance.contains(&name) {
            return Err(unknown(&name));
        }

        let before = state.maintenance.clone();
        if is_on {
            state.maintenance.insert(name);
        } else {
            state.maintenance.remove(&name);
        }

        let published = self.publish_all(state).await;
        if published.is_err() {
            // Some instances may already have been published with the new health.
            state.maintenance = before;
            self.publish_all(state).await?;
        }
        published
    }

    async fn register(self: &Arc<Self>, state: &mut State, new: Own) -> Result<Duration, ApiError> {
        for known in state.entries.iter().map(|entry| &entry.own).filter(|own| own.name == new.name)
        {
            check_mutable(known)?;
            if known.key() == new.key() && known.definition().ips != new.definition().ips {
                return Err(conflict(
                    "this port is registered with another address: deregister it first, or use another port",
                ));
            }
        }

        self.insert(state, new).await
    }

    /// Records the application's report for a TTL check. Not cancel safe.
    pub(crate) async fn report(
        self: Arc<Self>,
        id: String,
        is_passing: bool,
        output: String,
    ) -> Result<(), ApiError> {
        let mut state = self.state.lock().await;
        let index = state.find(&id)?;
        let Entry { own, task, .. } = &mut state.entries[index];
        let Ok(Some(Plan::Ttl(ttl))) = own.registration.plan() else {
            return Err(conflict(format!(
                r#"{id} has no TTL check: register it with "check": {{"ttl": "10s"}}"#
            )));
        };

        // `spawn` reads the new deadline. Replacing the task cancels the previous expiry.
        own.valid_until = Some(host_time() + ttl);
        *task = is_passing.then(|| self.spawn(Plan::Ttl(ttl), own));

        let has_changed = own.is_passing() != Some(is_passing);
        self.count_check(&own.name, is_passing);
        self.record(&mut state, index, Outcome { is_passing, output }).await?;
        drop(state);

        // A new result is saved at once, because a crash must not undo a failure. If only the
        // deadline has moved, `maintain` saves it later.
        if has_changed {
            self.save().await;
        }
        self.changed.notify_one();
        Ok(())
    }

    /// Takes all instances out of lookups until the agent stops. Returns `true` if there are any.
    pub(crate) async fn withdraw(&self) -> bool {
        let mut state = self.state.lock().await;
        state.is_withdrawn = true;
        if let Err(error) = self.publish_all(&state).await {
            tracing::error!("failed to withdraw the instances: {error}");
        }
        !state.entries.is_empty()
    }

    /// Stops the checks and saves the TTL deadlines. For a restart in place, also saves the other
    /// results and the [`Saved::providers`].
    pub(crate) async fn close(&self, restart: Option<BTreeSet<MemberId>>) {
        let mut state = self.state.lock().await;
        let valid_until = restart.as_ref().map(|_| host_time() + RESULT_LIFETIME);
        for Entry { own, task, .. } in &mut state.entries {
            *task = None;
            own.valid_until = own.valid_until.or(valid_until);
        }
        state.providers = restart.unwrap_or_default();
        drop(state);

        if timeout(CLOSE_TIMEOUT, self.save()).await.is_err() {
            tracing::warn!("timed out saving the services");
        }
    }

    /// Adds or replaces an instance. It keeps its health until its check has another result.
    async fn insert(
        self: &Arc<Self>,
        state: &mut State,
        mut own: Own,
    ) -> Result<Duration, ApiError> {
        let plan = own.registration.plan().map_err(ApiError::bad_request)?;
        let index = state.position(|known| known.key() == own.key());
        let known = index.map(|index| &state.entries[index].own);
        let is_repeated = known.is_some_and(|known| known.registration == own.registration);

        if let Some(known) = known {
            own.outcome = known.outcome.clone();
            own.valid_until = known.valid_until;
        }
        own.valid_until = match plan {
            // Registering again may shorten the TTL, but only a report extends it.
            Some(Plan::Ttl(ttl)) => {
                let latest = host_time() + ttl;
                Some(own.valid_until.map_or(latest, |deadline| deadline.min(latest)))
            }
            _ => None,
        };
        if plan.is_none() {
            own.outcome = Some(Outcome { is_passing: true, output: "no check".into() });
        }

        // Publish first, so that a refusal leaves the entries unchanged.
        let delay = self.publish(&own, state.health(&own)).await?;

        let task = match index {
            Some(index) if is_repeated => state.entries[index].task.take(),
            _ => plan.map(|plan| self.spawn(plan, &own)),
        };
        let entry = Entry { own, is_obsolete: false, task, log: LogThrottle::default() };
        match index {
            Some(index) => state.entries[index] = entry,
            None => state.entries.push(entry),
        }

        // Processes that crash never deregister, so keep a slot free for their next successor.
        if state.entries.len() >= SERVICES_MAX
            && let Some(superseded) = state.find_superseded()
        {
            self.remove(state, superseded).await?;
        }
        Ok(delay)
    }

    async fn remove(&self, state: &mut State, index: usize) -> Result<Duration, ApiError> {
        let Own { name, registration, .. } = state.entries.remove(index).own;
        if !state.has_service(&name) {
            self.checks().retain(|(service, _), _| *service != name);
        }

        Ok(self.client.services().deregister(name, registration.port).await?.delay)
    }

    /// Starts the task that runs an instance's check, or waits for its TTL to expire.
    fn spawn(self: &Arc<Self>, plan: Plan, own: &Own) -> Task {
        let registry = self.clone();
        let service = own.definition();
        let remaining = own.valid_until.and_then(|deadline| deadline.checked_sub(host_time()));

        let task = async move {
            match plan {
                Plan::Probe(probe) => registry.probe(&probe, &service).await,
                Plan::Ttl(ttl) => {
                    sleep(remaining.unwrap_or_default()).await;
                    let outcome = Outcome::failed(format!("no report within {ttl:?}"));
                    registry.on_checked(outcome, true).await;
                }
            }
        };
        Task(tokio::spawn(task).abort_handle())
    }

    async fn probe(&self, probe: &HealthProbe, service: &ServiceDefinition) {
        let mut ticks = interval(probe.interval);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut failures = 0u8;

        loop {
            ticks.tick().await;
            let (outcome, is_refused) = check::run(probe, service, &self.client).await;

            failures = if outcome.is_passing { 0 } else { failures.saturating_add(1) };
            let is_conclusive = is_refused || failures >= probe.failures;
            self.on_checked(outcome, is_conclusive).await;
        }
    }

    /// Records the current task's outcome. Only a conclusive failure affects a passing instance.
    async fn on_checked(&self, mut outcome: Outcome, is_conclusive: bool) {
        let mut state = self.state.lock().await;
        // A task that was replaced while it was running may still get here.
        let Some(index) = state.entries.iter().position(Entry::is_checked_by_current_task) else {
            return;
        };
        self.count_check(&state.entries[index].own.name, outcome.is_passing);

        if !is_conclusive && state.entries[index].is_passing() {
            outcome.is_passing = true;
        }

        let Err(error) = self.record(&mut state, index, outcome).await else { return };
        let is_stopping = error.status == StatusCode::SERVICE_UNAVAILABLE;
        let Entry { own, log, .. } = &mut state.entries[index];
        if !is_stopping && log.check(Instant::now().into_std()).is_some() {
            tracing::error!("failed to publish the health of {}: {error}", own.name);
        }
    }

    /// Stores an outcome, and publishes the instance's health if the result has changed.
    async fn record(
        &self,
        state: &mut State,
        index: usize,
        outcome: Outcome,
    ) -> Result<(), ApiError> {
        let own = Own { outcome: Some(outcome.clone()), ..state.entries[index].own.clone() };

        if own.is_passing() != state.entries[index].own.is_passing() {
            // If this fails, the previous outcome stays, so that the next check publishes again.
            self.publish(&own, state.health(&own)).await?;
            self.changed.notify_one();

            // Every change is logged, so that the last line is true. This needs no throttle,
            // because only local settings determine the rate.
            let (service, port) = own.key();
            let output = outcome.output;
            if outcome.is_passing {
                tracing::info!(service, port, ?output, "check passed");
            } else {
                tracing::warn!(service, port, ?output, "check failed");
            }
        }

        state.entries[index].own = own;
        Ok(())
    }

    /// Publishes every instance, even after an error. Returns the first error or the last delay.
    ///
    /// The oldest goes first, so that readers never fall back on it during a withdrawal.
    async fn publish_all(&self, state: &State) -> Result<Duration, ApiError> {
        let mut result = Ok(Duration::ZERO);
        for Entry { own, .. } in &state.entries {
            let published = self.publish(own, state.health(own)).await;
            result = result.and(published);
        }
        result
    }

    async fn publish(&self, own: &Own, health: Health) -> Result<Duration, ApiError> {
        match self.client.services().register(&own.definition(), health).await {
            Ok(scheduled) => Ok(scheduled.delay),
            Err(error @ ClientError::TooLarge { .. }) => Err(ApiError::bad_request(format!(
                "{error}: remove some of this agent's services or values"
            ))),
            Err(error) => Err(error.into()),
        }
    }

    /// Saves the results, and removes obsolete instances once their successors are published. Ends
    /// with the member.
    async fn maintain(self: Arc<Self>) -> Result<(), ApiError> {
        loop {
            self.changed.notified().await;

            let mut state = self.state.lock().await;
            if let Some(index) = state.find_replaced() {
                let delay =
                    self.client.diagnostics().query(|node| node.view().values_delay()).await?;
                if delay.is_zero() {
                    self.remove(&mut state, index).await?;
                }
                // Run again, to retry this instance or to find the next one.
                self.changed.notify_one();
            }
            drop(state);

            let is_saved = self.save().await;
            sleep(if is_saved { SAVE_INTERVAL } else { LOG_INTERVAL }).await;
        }
    }

    /// Writes the file if it has changed. Returns `false` after logging a failure.
    ///
    /// Locks the state, so the caller must have released it.
    async fn save(&self) -> bool {
        // The file is locked first, so that an older state never overwrites a newer one.
        let mut saved = self.saved.lock().await;
        let new = self.state.lock().await.to_saved();
        if new == *saved {
            self.on_saved();
            return true;
        }

        let dir = self.dir.clone();
        let contents = new.clone();
        let result = spawn_blocking(move || contents.write(&dir))
            .await
            .unwrap_or_else(|error| Err(error.into()));

        if let Err(error) = result {
            self.is_unsaved.store(true, Ordering::Relaxed);
            tracing::warn!("failed to save the services in {}: {error}", self.dir.display());

            // A restart must not undo a failure.
            let state = self.state.lock().await;
            let still_passes = |key| {
                state.entries.iter().any(|entry| entry.own.key() == key && entry.is_passing())
            };
            let is_outdated = !saved.passing().all(still_passes);
            drop(state);
            if is_outdated && let Err(error) = saved.discard_results(&self.dir).await {
                tracing::warn!("failed to discard the saved results of health checks: {error}");
            }

            // This makes `maintain` try again.
            self.changed.notify_one();
            return false;
        }

        *saved = new;
        self.on_saved();
        true
    }

    fn on_saved(&self) {
        if self.is_unsaved.swap(false, Ordering::Relaxed) {
            tracing::warn!("the services are saved after earlier failures");
        }
    }
}

/// Fails if the instance comes from the settings, which the API cannot change.
fn check_mutable(Own { name, is_configured, .. }: &Own) -> Result<(), ApiError> {
    if *is_configured {
        return Err(conflict(format!(
            "{name} is defined in the agent's settings: change the file and send SIGHUP, or restart with another --service"
        )));
    }
    Ok(())
}

fn conflict(message: impl std::fmt::Display) -> ApiError {
    ApiError::new(StatusCode::CONFLICT, message)
}

fn unknown(name: &str) -> ApiError {
    ApiError::not_found(format!("this agent has no service {name:?}: use the agent that offers it"))
}
