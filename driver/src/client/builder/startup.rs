//! Starts a member: binds its socket, loads or obtains its identity, and launches its event loop.

use super::{Builder, ErrorCallback};
#[cfg(feature = "discovery")]
use crate::service::{Health, ServiceDefinition};
use crate::{
    client::{
        Client, LocalMember,
        address::{self, AutoAddress},
        error::StartError,
    },
    clock::Clock,
    driver::{
        DRAIN_TIMEOUT, Driver, DriverConfig, Runtime, STOP_TIMEOUT, Socket,
        events::Publisher,
        registry::Registry,
        roster::SharedRoster,
        signal::signal,
        socket::BufferedSocket,
        tasks::{Spawner, in_span},
        thread::{self, Prepared},
        trace::Recording,
    },
    enrol,
    host::Host,
    internals::{CALLS_MAX, all_interfaces},
    store::{self, SavedState, Store, StoreError},
};
use futures_util::FutureExt;
use ifrit_core::{Command, RngSeed, SetValue};
use ifrit_node::{
    Node, NodeInput,
    internals::AppSigner,
    pki::{Identity, Invite, PlatformToken},
};
use rustls::crypto::CryptoProvider;
use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};
use tracing::{Instrument, Span, field::display};

/// Interval between checks of a data directory that another member of this process is releasing.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Time to wait for a port or a directory that is in use. An idle member whose last client was
/// dropped releases both much sooner.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

/// Delay before a start is repeated after a transient error.
const START_RETRY: Duration = Duration::from_secs(3);
/// Delay after a refusal by the CA. It is longer, because a refusal counts against the source
/// address's rate limit.
const REFUSAL_RETRY: Duration = Duration::from_secs(15);

impl<R: Runtime> Builder<R> {
    /// Starts the member. All log output from the member is emitted within `span`.
    pub(super) async fn launch(self, span: Span) -> Result<Client, StartError> {
        let runtime = self.runtime.clone();
        if !runtime.is_running() {
            return Err(StartError::no_runtime());
        }

        // With isolation, the member is prepared on its own thread, so that its socket and timers
        // belong to that thread's executor.
        let Some(isolation) = runtime.isolation().filter(|_| !self.is_single_runtime) else {
            let prepared = self.prepare(span, None).await?;
            runtime.spawn(prepared.event_loop.in_current_span());
            return Ok(prepared.output);
        };

        let prepare = |spawner| self.prepare(span, Some(spawner));
        thread::start(&runtime, isolation, STOP_TIMEOUT, prepare)
            .await
            .map_err(|error| StartError::system("start the member's thread", &error))?
    }

    /// Creates the member. Runs on the executor that will run its event loop.
    async fn prepare(
        self,
        span: Span,
        spawner: Option<Spawner>,
    ) -> Result<Prepared<Client>, StartError> {
        let runtime = self.runtime;
        let limits = self.limits;
        let tags = self.tags.encode().map_err(StartError::config)?;

        let events = Publisher::new(limits);
        let broadcasts = Publisher::new(limits);
        let mut registry = Registry::default();
        let mut slots = Vec::new();
        for handlers in self.handlers {
            let (list, slot) = handlers.into_parts().map_err(StartError::config)?;
            registry.add(&list, &broadcasts).map_err(StartError::config)?;
            slots.push(slot);
        }

        let time = runtime.clone();
        let clock = Clock::new(move || (time.now(), time.wall(), time.suspended()));

        let plan = Plan {
            source: self.source,
            bind: self.bind.unwrap_or_else(|| (all_interfaces(&*runtime.host()), 0).into()),
            advertise: self.advertise,
            host_name: self.host,
            seeds: self.seeds.clone(),
            record: self.record,
            record_bytes: limits.record_bytes,
            renew: self.renew,
        };
        // Without the box, the compiler cannot prove that a start is `Send`
        // (rust-lang/rust#100013).
        let resources = plan.wait_for_resources(&runtime, &clock, self.on_transient_error).boxed();
        let Resources { socket, local_addr, address, loaded, trace } = resources.await?;
        let Loaded { identity, store, mut state, addrs, seed } = loaded;

        let id = identity.id();
        let cluster = identity.root.params;
        let signer = AppSigner::new(&identity);
        span.record("id", display(id.short()));

        let provider = runtime.host().crypto();
        let warnings = std::mem::take(&mut state.warnings);
        state.ca = state.ca.filter(|_| self.renew && !identity.root.is_open());
        let mut config = state.into_config(identity);
        config.addrs = addrs;
        config.tags = tags;
        config.seeds = self.seeds;
        config.seed = seed;
        config.gossip_interval = self.gossip_interval;
        config.broadcast_history = self.broadcast_history;
        config.is_draining = self.is_draining;
        config.drains_when_lossy = self.drains_when_lossy;
        config.limits = limits.of_node();
        config.batches_packets = true;
        config.verifier = runtime.host().verifier();

        let new_node =
            if trace.is_some() { Node::recorded_with_provider } else { Node::with_provider };
        let now = clock.now();
        let mut node = new_node(config, clock.origin(), now, provider).map_err(StartError::node)?;
        let trace = trace.map(|mut trace| {
            trace.begin(&node, now);
            trace
        });
        let node_slot = runtime.inspect(&mut node);
        publish_values(&mut node, &clock, self.values.0)?;
        #[cfg(feature = "discovery")]
        offer_instances(&mut node, &clock, self.instances)?;

        events.start_backlog();
        broadcasts.start_backlog();

        let (calls, received) = async_channel::bounded(CALLS_MAX);
        let (on_stopping, stopping) = signal();
        let (on_closed, closed) = signal();
        let roster = SharedRoster::new(&node.view());
        let driver = Driver::new(DriverConfig {
            runtime: runtime.clone(),
            udp: BufferedSocket::new(socket),
            node,
            node_slot,
            clock: clock.clone(),
            calls: received,
            roster: roster.clone(),
            events: events.clone(),
            broadcasts: broadcasts.clone(),
            store,
            spawner,
            registry,
            limits,
            trace,
            stopping: on_stopping,
            is_announced: self.is_announced,
        });

        let member = LocalMember {
            id,
            local_addr,
            cluster,
            clock,
            warnings,
            roster,
            events,
            broadcasts,
            address: address.clone(),
            signer,
            results: driver.results(),
            stopping,
            closed,
            is_announced: self.is_announced.into(),
        };
        let client = Client::new(member, calls);
        for slot in slots {
            slot.set(&client);
        }

        if address.can_change() {
            let monitor = address::monitor(client.downgrade(), address, runtime.clone());
            runtime.spawn(monitor.in_current_span());
        }

        Ok(Prepared {
            output: client,
            results: driver.results(),
            event_loop: Box::pin(driver.run(on_closed)),
        })
    }
}

/// The settings for the part of a start that depends on the environment, and may be repeated.
#[derive(Clone)]
struct Plan {
    source: StateSource,
    bind: SocketAddr,
    advertise: Vec<SocketAddr>,
    host_name: Option<String>,
    seeds: Vec<String>,
    record: Option<PathBuf>,
    record_bytes: u64,
    renew: bool,
}

/// What a member needs from its machine and its CA.
struct Resources<S> {
    socket: S,
    local_addr: SocketAddr,
    address: AutoAddress,
    loaded: Loaded,
    trace: Option<Recording>,
}

impl Plan {
    /// Acquires the resources. If `on_error` is set, retries after each transient error.
    async fn wait_for_resources<R: Runtime>(
        self,
        runtime: &R,
        clock: &Clock,
        mut on_error: Option<ErrorCallback>,
    ) -> Result<Resources<R::Socket>, StartError> {
        loop {
            let error = match self.clone().acquire(runtime, clock).await {
                Ok(resources) => return Ok(resources),
                Err(error) => error,
            };

            match &mut on_error {
                Some(on_error) if error.is_transient() => on_error(&error),
                _ => return Err(error),
            }
            let is_refusal = matches!(&error, StartError::Enrol(error) if error.is_refusal());
            runtime.sleep(if is_refusal { REFUSAL_RETRY } else { START_RETRY }).await;
        }
    }

    /// Locks the directory, binds the socket and obtains the identity. Holds nothing after an
    /// error.
    async fn acquire<R: Runtime>(
        self,
        runtime: &R,
        clock: &Clock,
    ) -> Result<Resources<R::Socket>, StartError> {
        let Self { source, bind, advertise, host_name, seeds, record, record_bytes, renew } = self;
        let (store, previous_port) = match &source.dir {
            Some(dir) => {
                open_when_free(runtime, dir).await.map(|(store, port)| (Some(store), port))?
            }
            None => (None, None),
        };
        let BoundSocket { socket, local_addr, new_port } =
            bind_socket(runtime, bind, previous_port).await?;
        let address = AutoAddress::new(runtime.host(), local_addr, advertise, host_name, seeds);

        let load = {
            let address = address.clone();
            let clock = clock.clone();
            let host = runtime.host();

            move || {
                // Create the trace before enrolling, so that a failure does not waste the invite.
                let dir = source.dir.clone();
                let trace = create_trace(record, record_bytes)?;

                let find_addrs = |ca: Option<&String>, is_enrolled| {
                    if let Some(dir) = dir {
                        address.resume(dir);
                    }
                    address.set_ca(ca.cloned());
                    advertised(address.initial(is_enrolled), local_addr)
                };
                let loaded = source.load(&*host, store, find_addrs, renew, &clock)?;

                if let (Some(store), Some(port)) = (&loaded.store, new_port) {
                    save_port(store, port);
                }
                Ok::<_, StartError>((loaded, trace))
            }
        };

        let (loaded, trace) =
            runtime.spawn_blocking(in_span(load)).await.ok_or_else(StartError::no_runtime)??;
        Ok(Resources { socket, local_addr, address, loaded, trace })
    }
}

fn publish_values(node: &mut Node, clock: &Clock, values: Vec<SetValue>) -> Result<(), StartError> {
    if values.is_empty() {
        return Ok(());
    }
    node.handle(clock.now(), NodeInput::Command(Command::SetValues(values)))
        .map_err(|error| StartError::config(format!("invalid initial values: {error}")))
}

#[cfg(feature = "discovery")]
fn offer_instances(
    node: &mut Node,
    clock: &Clock,
    instances: Vec<(ServiceDefinition, Health)>,
) -> Result<(), StartError> {
    for (service, health) in instances {
        // `publish` serves only as a check. `resume` also accepts a missing role or address.
        if let Err(error) = service.publish(health, &node.view()) {
            tracing::warn!(service = service.name, %error, "other members will not accept this instance as it is defined");
        }
        if let Ok(changes) = service.resume(health, &node.view()) {
            publish_values(node, clock, changes)?;
        }
    }
    Ok(())
}

/// Creates the trace file at `path`, if the member is recorded. Blocks on disk I/O.
fn create_trace(path: Option<PathBuf>, limit: u64) -> Result<Option<Recording>, StartError> {
    let Some(path) = path else { return Ok(None) };

    let trace =
        Recording::create(&path, limit).map_err(|error| StartError::record(&path, &error))?;
    Ok(Some(trace))
}

/// Saves an automatically chosen port for the next start. A failure is only logged.
fn save_port(store: &Store, port: u16) {
    if let Err(error) = store.save_port(port) {
        tracing::warn!(%error, "failed to store the port; the next start will use another port");
    }
}

struct BoundSocket<S> {
    socket: S,
    local_addr: SocketAddr,
    /// The port, if it was chosen automatically and differs from the port before the restart.
    new_port: Option<u16>,
}

/// Binds the member's socket. For port 0, it first tries the port that the member had before its
/// restart.
async fn bind_socket<R: Runtime>(
    runtime: &R,
    addr: SocketAddr,
    previous_port: Option<u16>,
) -> Result<BoundSocket<R::Socket>, StartError> {
    let is_any_port = addr.port() == 0;
    let previous_port = previous_port.filter(|_| is_any_port);

    let bind_error = |error| StartError::bind(addr, error);
    let rebound =
        previous_port.and_then(|port| runtime.bind(SocketAddr::new(addr.ip(), port)).ok());
    let socket = match rebound {
        Some(socket) => socket,
        None => bind_when_free(runtime, addr).await.map_err(bind_error)?,
    };

    let local_addr = socket.local_addr().map_err(bind_error)?;
    let is_new_port = is_any_port && previous_port != Some(local_addr.port());
    Ok(BoundSocket { socket, local_addr, new_port: is_new_port.then_some(local_addr.port()) })
}

/// Binds `addr`, waiting up to [`RELEASE_TIMEOUT`] while it is in use.
async fn bind_when_free<R: Runtime>(runtime: &R, addr: SocketAddr) -> io::Result<R::Socket> {
    let deadline = runtime.now() + RELEASE_TIMEOUT;
    loop {
        match runtime.bind(addr) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && runtime.now() < deadline => {}
            result => return result,
        }
        runtime.sleep_until(runtime.now() + RELEASE_POLL_INTERVAL).await;
    }
}

/// Opens and locks a data directory. Also returns the port that the member had before its restart.
///
/// Waits while another member of this process holds the lock. A member stops in the background if
/// its last client was dropped or its start was cancelled. Such a member may not have written its
/// process id yet, so this function also waits briefly for any other holder.
async fn open_when_free(
    runtime: &impl Runtime,
    dir: &Path,
) -> Result<(Store, Option<u16>), StartError> {
    let began = runtime.now();
    loop {
        let dir = dir.to_owned();
        let host = runtime.host();
        let open =
            move || Ok((Store::open_on(host.clone(), &dir)?, store::previous_port(&host, &dir)));
        let result =
            runtime.spawn_blocking(in_span(open)).await.ok_or_else(StartError::no_runtime)?;

        let timeout = match result {
            Err(StoreError::Locked { pid, .. }) if pid == Some(std::process::id()) => {
                DRAIN_TIMEOUT + STOP_TIMEOUT
            }
            Err(StoreError::Locked { .. }) => RELEASE_TIMEOUT,
            _ => Duration::ZERO,
        };
        if runtime.now() >= began + timeout {
            return Ok(result?);
        }
        runtime.sleep_until(runtime.now() + RELEASE_POLL_INTERVAL).await;
    }
}

/// The method by which a new member obtains its identity.
#[derive(Clone)]
pub(super) enum JoinMethod {
    Invite(String),
    Token(PlatformToken),
    /// The secret of an open cluster.
    Open(Vec<u8>),
}

/// The source of a member's identity and stored state.
#[derive(Clone, Default)]
pub(super) struct StateSource {
    pub(super) identity: Option<Identity>,
    pub(super) dir: Option<PathBuf>,
    pub(super) join_method: Option<JoinMethod>,
    pub(super) ca: Option<String>,
}

/// What a member starts from.
struct Loaded {
    identity: Identity,
    store: Option<Store>,
    state: SavedState,
    /// The addresses to advertise.
    addrs: Vec<SocketAddr>,
    seed: RngSeed,
}

impl StateSource {
    /// Loads the identity and stored state. Blocks on disk I/O, and on the CA if the stored
    /// identity is unusable.
    ///
    /// `find_addrs` computes the addresses to advertise, given the CA's address and whether the
    /// member already has an identity.
    fn load(
        self,
        host: &dyn Host,
        mut store: Option<Store>,
        find_addrs: impl FnOnce(Option<&String>, bool) -> Vec<SocketAddr>,
        renew: bool,
        clock: &Clock,
    ) -> Result<Loaded, StartError> {
        let now = clock.now().wall;
        let invite = match &self.join_method {
            Some(JoinMethod::Invite(invite)) => Some(invite.as_str()),
            _ => None,
        };

        if let (Some(store), Some(ca)) = (&mut store, &self.ca)
            && store.ca() != Some(ca)
            && let Err(error) = store.save_ca(ca)
        {
            tracing::warn!(%error, "failed to store the CA address; it must be specified again on the next start");
        }

        let invite_ca =
            invite.and_then(|invite| invite.parse::<Invite>().ok()).map(|invite| invite.ca);
        let ca = self.ca.clone().or_else(|| store.as_ref()?.ca().cloned()).or(invite_ca);
        let is_enrolled = self.identity.is_some()
            || store.as_ref().is_none_or(|store| store.files().is_enrolled());
        let addrs = find_addrs(ca.as_ref(), is_enrolled);

        let identity = match (self.identity, &self.join_method, &mut store) {
            (Some(identity), join_method, _) => {
                if join_method.is_some() {
                    tracing::warn!(
                        "an identity was given, so the invite or open cluster is not used"
                    );
                }
                identity
            }
            (None, Some(JoinMethod::Open(secret)), Some(store)) => {
                enrol::join_open_cluster_in(secret, store).map_err(StartError::open)?
            }
            (None, Some(JoinMethod::Open(secret)), None) => {
                enrol::identity_for_key(secret, host.generate_key()).map_err(StartError::open)?
            }
            (None, _, None) => {
                return Err(StartError::config(
                    "no identity: call identity(..), data_dir(..) with invite(..) for the first start, or open_cluster(..)",
                ));
            }
            (None, Some(JoinMethod::Token(token)), Some(store)) => {
                enrol::obtain_identity_with_token(token, store, &addrs, now)?
            }
            (None, None, Some(store)) if !renew || !is_enrolled => store.files().load()?,
            (None, _, Some(store)) => enrol::obtain_identity(invite, store, &addrs, now)?,
        };

        // Do not write anything while the clock is wrong, since a supervisor may restart this
        // process repeatedly.
        identity.check_dates(now)?;

        // The first reservation of epochs must be on disk before the member sends anything, so that
        // epochs never repeat (R19). Later saves run in the background.
        if let Some(store) = &mut store {
            store.reserve(clock.now().wall)?;
        }

        let mut state = store.as_mut().map(Store::load).unwrap_or_default();
        state.ca = state.ca.or(ca);

        // The provider's first random number can be slow, so it must not be drawn on an executor.
        let seed = fresh_seed(&host.crypto())?;
        Ok(Loaded { identity, store, state, addrs, seed })
    }
}

/// Returns the addresses to advertise: the configured addresses if any, otherwise the socket's
/// local address.
fn advertised(configured: Vec<SocketAddr>, local: SocketAddr) -> Vec<SocketAddr> {
    let mut addrs = if configured.is_empty() { vec![local] } else { configured };
    for addr in addrs.iter_mut().filter(|addr| addr.port() == 0) {
        addr.set_port(local.port());
    }
    addrs
}

/// Generates the RNG seed, the only source of randomness in a member's behaviour. Not used for
/// secrets.
fn fresh_seed(provider: &CryptoProvider) -> Result<RngSeed, StartError> {
    let mut seed = [0; 32];
    provider.secure_random.fill(&mut seed).map_err(|_| {
        StartError::System(io::Error::other("failed to get random bytes from the operating system"))
    })?;
    Ok(RngSeed(seed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_zero_is_replaced_with_socket_port() {
        let addr = |text: &str| text.parse::<SocketAddr>().expect("valid address");
        assert_eq!(
            advertised(vec![addr("10.0.0.1:0")], addr("0.0.0.0:7000")),
            [addr("10.0.0.1:7000")]
        );
        assert_eq!(advertised(vec![], addr("10.0.0.1:5")), [addr("10.0.0.1:5")]);
    }

    #[test]
    fn address_detection_uses_stored_ca_address() {
        let dir = tempfile::tempdir().expect("temp dir is created");
        Store::open(dir.path())
            .and_then(|mut store| store.save_ca("ca.example:8300"))
            .expect("CA address is saved");
        let origin = StateSource {
            identity: None,
            dir: Some(dir.path().into()),
            join_method: None,
            ca: None,
        };
        let mut target = None;
        let detect = |ca: Option<&String>, _| {
            target = ca.cloned();
            Vec::new()
        };
        assert!(
            origin
                .load(
                    &crate::host::System,
                    Store::open(dir.path()).ok(),
                    detect,
                    true,
                    &Clock::system()
                )
                .is_err(),
            "loading should fail without an identity"
        );
        assert_eq!(target.as_deref(), Some("ca.example:8300"));
    }
}
