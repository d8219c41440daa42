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
    saved::{Own, Saved},
};
use crate::{
    http::ApiError,
    settings::service::{Plan, Probe, Registration, ServiceSetting},
};
use axum::http::StatusCode;
use ifrit_core::Refused;
use ifrit_node::{
    SERVICES_MAX,
    internals::{LOG_INTERVAL, LogThrottle},
};
use ifrit_tokio::{Client, ClientError, Health, MemberId, ServiceDefinition};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, SystemTime},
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
    /// Whether the settings have moved the service to another port. This one stays until that passes.
    is_obsolete: bool,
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

#[derive(Default)]
struct State {
    /// Oldest first.
    entries: Vec<Entry>,
    /// The names of the services in maintenance. An application may deregister while it restarts, so they
    /// need not have an instance.
    maintenance: BTreeSet<String>,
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

    /// Finds the instance `NAME:PORT`, or the only one of `NAME` that is not being replaced.
    fn find(&self, id: &str) -> Result<usize, ApiError> {
        let full_id = |at: usize| {
            let (name, port) = self.entries[at].own.key();
            format!("{name}:{port}")
        };
        let is_current = |entry: &Entry| entry.own.name == id && !entry.is_obsolete;
        let found = (0..self.entries.len())
            .filter(|at| is_current(&self.entries[*at]) || full_id(*at) == id);
        match found.collect::<Vec<_>>()[..] {
            [] => Err(unknown(id)),
            [at] => Ok(at),
            [at, ..] => Err(conflict(format!(
                "{id} has several instances: add the port, as in {}",
                full_id(at)
            ))),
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
    /// Resumes the saved instances, and then applies the settings as in a reload. A service that fails is logged: its
    /// address or role may arrive later, and the others must be offered meanwhile.
    pub(crate) async fn start(
        client: Client,
        dir: &Path,
        saved: Saved,
        configured: &[ServiceSetting],
    ) -> Arc<Self> {
        let (dir, instances, changed) = (dir.to_owned(), saved.instances.clone(), Notify::new());
        let state =
            Mutex::new(State { maintenance: saved.maintenance.clone(), ..State::default() });
        let saved = Mutex::new(saved);
        let registry = Arc::new(Self {
            client,
            dir,
            state,
            saved,
            is_unsaved: AtomicBool::new(false),
            changed,
            checks: Default::default(),
        });
        for own in instances {
            let name = own.name.clone();
            if let Err(error) = registry.insert(&mut *registry.state.lock().await, own).await {
                tracing::error!("failed to restore the service {name}: {error}");
            }
        }
        // Targets are not validated, because names may not resolve yet. The checks report such errors.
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
            invalid.extend(self.validate(registration).await.err().map(|error| (name, error)));
        }
        self.configure(configured, invalid).await
    }

    /// Fails if the check targets another host. May wait for DNS, so the state must not be locked.
    async fn validate(&self, registration: &Registration) -> Result<(), ApiError> {
        let Ok(Some(Plan::Probe(probe))) = registration.plan() else { return Ok(()) };
        let valid = check::validate(&probe, &self.client).await;
        valid.map_err(|error| ApiError::bad_request(format!("{error:#}")))
    }

    async fn configure(
        self: &Arc<Self>,
        configured: &[ServiceSetting],
        mut invalid: BTreeMap<&String, ApiError>,
    ) -> Result<(), ApiError> {
        let names: BTreeSet<_> = configured.iter().map(|service| &service.name).collect();
        let mut state = self.state.lock().await;
        while let Some(at) = state.position(|own| own.is_configured && !names.contains(&own.name)) {
            let name = state.entries[at].own.name.clone();
            state.maintenance.remove(&name);
            self.remove(&mut state, at).await?;
        }
        let mut result = Ok(());
        for ServiceSetting { name, registration } in configured {
            let key = (&**name, registration.port);
            if state.position(|own| own.key() == key && !own.is_configured).is_some() {
                tracing::warn!("the settings replace the API's registration of the service {name}");
            }
            let own = Own::new(name.clone(), registration.clone(), true);
            let inserted = match invalid.remove(name) {
                Some(error) => Err(error),
                None => self.insert(&mut state, own).await,
            };
            match inserted {
                Ok(_) => {}
                // The CA can grant the role at any time, and withdrawing one must not stop the agent.
                Err(error) if error.status == StatusCode::FORBIDDEN => {
                    tracing::error!("not offering the service {name} yet: {error}");
                    continue;
                }
                Err(error) => {
                    result = Err(ApiError::new(error.status, format!("service {name}: {error}")));
                    continue;
                }
            }
            for entry in
                state.entries.iter_mut().filter(|it| it.own.is_configured && it.own.name == *name)
            {
                entry.is_obsolete = entry.own.key() != key;
            }
        }
        // Such a port could otherwise pass later, and be listed as the newest.
        while let Some(at) =
            state.entries.iter().position(|it| it.is_obsolete && it.own.is_passing() != Some(true))
        {
            self.remove(&mut state, at).await?;
        }
        self.changed.notify_one();
        result
    }

    pub(crate) async fn list(&self) -> Vec<LocalService> {
        let state = self.state.lock().await;
        let row = |Entry { own, .. }: &Entry| LocalService {
            name: own.name.clone(),
            registration: own.registration.clone(),
            configured: own.is_configured,
            health: state.health(own),
            output: own.outcome.as_ref().map_or("no result yet", |it| &it.output).to_owned(),
        };
        state.entries.iter().map(row).collect()
    }

    pub(crate) fn check_counts(&self) -> CheckCounts {
        self.checks().clone()
    }

    fn checks(&self) -> std::sync::MutexGuard<'_, CheckCounts> {
        self.checks.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
    }

    fn count_check(&self, service: &str, is_passing: bool) {
        let mut checks = self.checks();
        for (result, is_match) in [("passed", is_passing), ("failed", !is_passing)] {
            *checks.entry((service.to_owned(), result)).or_default() += u64::from(is_match);
        }
    }

    /// Applies and saves a change. `id` is a name, or to deregister also `NAME:PORT`. Not cancel safe.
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
            Change::Maintenance(is_on) => {
                if state.position(|own| own.name == id).is_none()
                    && !state.maintenance.contains(&id)
                {
                    return Err(unknown(&id));
                }
                let before = state.maintenance.clone();
                state.maintenance.remove(&id);
                state.maintenance.extend(is_on.then_some(id));
                let published = self.publish_all(&state).await;
                if published.is_err() {
                    // Some instances may have changed.
                    state.maintenance = before;
                    self.publish_all(&state).await?;
                }
                published?
            }
            Change::Register(registration) => {
                self.register(&mut state, Own::new(id, *registration, false)).await?
            }
            Change::Deregister => {
                let at = state.find(&id)?;
                check_mutable(&state.entries[at].own)?;
                self.remove(&mut state, at).await?
            }
        };
        drop(state);
        Ok(Applied { persisted: self.save().await, delay_ms: delay.as_millis() as u64 })
    }

    async fn register(self: &Arc<Self>, state: &mut State, new: Own) -> Result<Duration, ApiError> {
        for known in state.entries.iter().map(|it| &it.own).filter(|it| it.name == new.name) {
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
        let at = state.find(&id)?;
        let Entry { own, task, .. } = &mut state.entries[at];
        let Ok(Some(Plan::Ttl(ttl))) = own.registration.plan() else {
            return Err(conflict(format!(
                r#"{id} has no TTL check: register it with "check": {{"ttl": "10s"}}"#
            )));
        };
        own.valid_until = Some(SystemTime::now() + ttl);
        *task = is_passing.then(|| self.spawn(Plan::Ttl(ttl), own));
        let has_changed = own.is_passing() != Some(is_passing);
        self.count_check(&own.name, is_passing);
        self.record(&mut state, at, Outcome { is_passing, output }).await?;
        drop(state);
        // A crash must not undo a failure. A later deadline alone can wait.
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

    /// Stops the checks and saves the TTL deadlines. For a restart in place, also saves the other results
    /// and the [`Saved::providers`].
    pub(crate) async fn close(&self, restart: Option<BTreeSet<MemberId>>) {
        let mut state = self.state.lock().await;
        let valid_until = restart.as_ref().map(|_| SystemTime::now() + RESULT_LIFETIME);
        for Entry { own, task, .. } in &mut state.entries {
            (*task, own.valid_until) = (None, own.valid_until.or(valid_until));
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
        let at = state.position(|known| known.key() == own.key());
        let known = at.map(|at| &state.entries[at].own);
        let is_repeated = known.is_some_and(|known| known.registration == own.registration);
        if let Some(known) = known {
            (own.outcome, own.valid_until) = (known.outcome.clone(), known.valid_until);
        }
        own.valid_until = match plan {
            Some(Plan::Ttl(ttl)) => {
                own.valid_until.into_iter().chain([SystemTime::now() + ttl]).min()
            }
            _ => None,
        };
        if plan.is_none() {
            own.outcome = Some(Outcome { is_passing: true, output: "no check".into() });
        }
        let delay = self.publish(&own, state.health(&own)).await?;
        let task = match at {
            Some(at) if is_repeated => state.entries[at].task.take(),
            _ => plan.map(|plan| self.spawn(plan, &own)),
        };
        let entry = Entry { own, is_obsolete: false, task, log: LogThrottle::default() };
        match at {
            Some(at) => state.entries[at] = entry,
            None => state.entries.push(entry),
        }
        // Processes that crash never deregister, so keep a slot free for their next successor.
        let is_superseded = |(at, old): &(usize, &Entry)| {
            old.own.is_passing() == Some(false)
                && state.entries[at + 1..].iter().any(|new| new.own.name == old.own.name)
        };
        if state.entries.len() >= SERVICES_MAX
            && let Some((at, _)) = state.entries.iter().enumerate().find(is_superseded)
        {
            self.remove(state, at).await?;
        }
        Ok(delay)
    }

    async fn remove(&self, state: &mut State, at: usize) -> Result<Duration, ApiError> {
        let Own { name, registration, .. } = state.entries.remove(at).own;
        if state.position(|own| own.name == name).is_none() {
            self.checks().retain(|(service, _), _| *service != name);
        }

        Ok(self.client.services().deregister(name, registration.port).await?.delay)
    }

    fn spawn(self: &Arc<Self>, plan: Plan, own: &Own) -> Task {
        let (registry, service) = (self.clone(), own.definition());
        let remaining = own.valid_until.and_then(|at| at.duration_since(SystemTime::now()).ok());
        let task = async move {
            match plan {
                Plan::Probe(probe) => registry.probe(&probe, &service).await,
                Plan::Ttl(ttl) => {
                    sleep(remaining.unwrap_or_default()).await;
                    registry
                        .on_checked(Outcome::failed(format!("no report within {ttl:?}")), true)
                        .await;
                }
            }
        };
        Task(tokio::spawn(task).abort_handle())
    }

    async fn probe(&self, probe: &Probe, service: &ServiceDefinition) {
        let (mut ticks, mut failures) = (interval(probe.interval), 0u8);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            let (outcome, is_refused) = check::run(probe, service, &self.client).await;
            failures = if outcome.is_passing { 0 } else { failures.saturating_add(1) };
            self.on_checked(outcome, is_refused || failures >= probe.failures).await;
        }
    }

    /// Records the current task's outcome. Only a conclusive failure affects a passing instance.
    async fn on_checked(&self, mut outcome: Outcome, is_conclusive: bool) {
        let mut state = self.state.lock().await;
        // A task that was replaced while it was running may still get here.
        let is_own = |entry: &Entry| {
            entry.task.as_ref().is_some_and(|task| task.0.id() == tokio::task::id())
        };
        let Some(at) = state.entries.iter().position(is_own) else { return };
        self.count_check(&state.entries[at].own.name, outcome.is_passing);

        outcome.is_passing |= !is_conclusive && state.entries[at].own.is_passing() == Some(true);
        if let Err(error) = self.record(&mut state, at, outcome).await
            && error.status != StatusCode::SERVICE_UNAVAILABLE
            && state.entries[at].log.check(Instant::now().into_std()).is_some()
        {
            tracing::error!(
                "failed to publish the health of {}: {error}",
                state.entries[at].own.name
            );
        }
    }

    async fn record(&self, state: &mut State, at: usize, outcome: Outcome) -> Result<(), ApiError> {
        let own = Own { outcome: Some(outcome.clone()), ..state.entries[at].own.clone() };
        if own.is_passing() != state.entries[at].own.is_passing() {
            // A failure keeps the previous outcome, so that the next check publishes again.
            self.publish(&own, state.health(&own)).await?;
            self.changed.notify_one();

            // Every change is logged, so that the last line is true. Only local settings decide their rate.
            let ((service, port), output) = (own.key(), outcome.output);
            match outcome.is_passing {
                true => tracing::info!(service, port, ?output, "check passed"),
                false => tracing::warn!(service, port, ?output, "check failed"),
            }
        }
        state.entries[at].own = own;
        Ok(())
    }

    /// Publishes the oldest instance first, so that readers never fall back on it during a withdrawal.
    async fn publish_all(&self, state: &State) -> Result<Duration, ApiError> {
        let mut result = Ok(Duration::ZERO);
        for Entry { own, .. } in &state.entries {
            result = result.and(self.publish(own, state.health(own)).await);
        }
        result
    }

    async fn publish(&self, own: &Own, health: Health) -> Result<Duration, ApiError> {
        match self.client.services().register(&own.definition(), health).await {
            Ok(scheduled) => Ok(scheduled.delay),
            Err(ClientError::Refused(Refused::TooLarge { limit })) => Err(ApiError::bad_request(
                format!("this agent's services and values would exceed {limit} bytes: remove some"),
            )),
            Err(error) => Err(error.into()),
        }
    }

    /// Saves the results, and removes obsolete instances once their successors are published. Ends with
    /// the member.
    async fn maintain(self: Arc<Self>) -> Result<(), ApiError> {
        loop {
            self.changed.notified().await;
            let mut state = self.state.lock().await;
            let is_replaced = |old: &Entry| {
                let is_successor = |new: &Entry| {
                    !new.is_obsolete
                        && new.own.name == old.own.name
                        && new.own.is_passing() == Some(true)
                };
                old.is_obsolete
                    && (old.own.is_passing() != Some(true)
                        || state.entries.iter().any(is_successor))
            };
            if let Some(at) = state.entries.iter().position(is_replaced) {
                if self.client.query(|node| node.view().values_delay()).await?.is_zero() {
                    self.remove(&mut state, at).await?;
                }
                self.changed.notify_one();
            }
            drop(state);
            let is_saved = self.save().await;
            sleep(if is_saved { SAVE_INTERVAL } else { LOG_INTERVAL }).await;
        }
    }

    /// Writes the file if it has changed. Returns `false` after logging a failure.
    async fn save(&self) -> bool {
        let (mut saved, state) = (self.saved.lock().await, self.state.lock().await);
        let own = |Entry { own, .. }: &Entry| Own {
            outcome: own.valid_until.and_then(|_| own.outcome.clone()),
            ..own.clone()
        };
        let new = Saved {
            instances: state.entries.iter().map(own).collect(),
            maintenance: state.maintenance.clone(),
            providers: state.providers.clone(),
            ..Saved::default()
        };
        drop(state);
        if new == *saved {
            self.on_saved();
            return true;
        }
        let (dir, contents) = (self.dir.clone(), new.clone());
        let result = spawn_blocking(move || contents.write(&dir))
            .await
            .unwrap_or_else(|error| Err(error.into()));
        match &result {
            Ok(()) => {
                *saved = new;
                self.on_saved();
            }
            Err(error) => {
                self.is_unsaved.store(true, Ordering::Relaxed);
                tracing::warn!("failed to save the services in {}: {error}", self.dir.display());
                // This makes `maintain` try again.
                self.changed.notify_one();
            }
        }
        result.is_ok()
    }

    fn on_saved(&self) {
        if self.is_unsaved.swap(false, Ordering::Relaxed) {
            tracing::warn!("the services are saved after earlier failures");
        }
    }
}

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
