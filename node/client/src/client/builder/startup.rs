//! Starts a member: binds its socket, loads or obtains its identity, and launches its event loop.

use super::Builder;
use crate::{
    client::{
        CALLS_MAX, Client, DRAIN_TIMEOUT, LocalMember, STOP_TIMEOUT,
        address::{self, AutoAddress},
        error::StartError,
    },
    clock::Clock,
    driver::{
        Driver, DriverConfig, Runtime, Socket,
        events::Publisher,
        registry::Registry,
        socket::BufferedSocket,
        tasks::{Spawner, in_span},
        thread::{self, Prepared},
        trace::TraceWriter,
    },
    enrol,
    store::{self, SavedState, Store, StoreError, load_identity},
};
use ifrit_core::{Command, RngSeed};
use ifrit_node::{
    Input, Node, NodeConfig,
    internals::AppSigner,
    pki::{Identity, Invite, PlatformToken},
};
use rustls::crypto::CryptoProvider;
use std::{
    io,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};
use tracing::{Instrument, Span, field::display};

/// Interval between checks of a data directory that another member of this process is releasing.
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Time to wait for a port that is in use. An idle member whose last client was dropped releases it
/// much sooner.
const PORT_RELEASE_TIMEOUT: Duration = Duration::from_secs(1);

impl<R: Runtime> Builder<R> {
    /// Starts the member. All log output from the member and its handlers is emitted within `span`.
    pub(super) async fn launch(self, span: Span) -> Result<Client, StartError> {
        let runtime = self.runtime.clone();
        if !runtime.is_running() {
            return Err(StartError::NoRuntime);
        }
        let Some(isolation) = runtime.isolation().filter(|_| !self.is_single_runtime) else {
            let prepared = self.prepare(span, None).await?;
            runtime.spawn(prepared.event_loop.in_current_span());
            return Ok(prepared.output);
        };
        let prepare = |spawner| self.prepare(span, Some(spawner));
        thread::start(&runtime, isolation, STOP_TIMEOUT, prepare)
            .await
            .map_err(StartError::Thread)?
    }

    /// Creates the member. Runs on the executor that will run its event loop.
    async fn prepare(
        self,
        span: Span,
        spawner: Option<Spawner>,
    ) -> Result<Prepared<Client>, StartError> {
        let (runtime, limits, tags) = (self.runtime, self.limits, self.tags.encode()?);
        let (events, broadcasts) = (Publisher::new(limits), Publisher::new(limits));
        let (mut registry, mut slots) = (Registry::default(), Vec::new());
        for handlers in self.handlers {
            let (list, slot) = handlers.into_parts()?;
            registry.add(&list, &broadcasts)?;
            slots.push(slot);
        }
        let reader = runtime.clone();
        let clock = Clock::new(move || (reader.now(), reader.wall(), reader.suspended()));

        let previous_port = match &self.source.dir {
            Some(dir) => wait_for_release(&runtime, dir).await.filter(|_| self.bind.port() == 0),
            None => None,
        };
        let previous =
            previous_port.and_then(|port| runtime.bind(SocketAddr::new(self.bind.ip(), port)).ok());
        let bind_error = |error| StartError::bind(self.bind, error);
        let socket = match previous {
            Some(socket) => socket,
            None => bind(&runtime, self.bind).await.map_err(bind_error)?,
        };
        let local_addr = socket.local_addr().map_err(bind_error)?;
        let new_port = Some(local_addr.port())
            .filter(|port| self.bind.port() == 0 && Some(*port) != previous_port);

        let address = AutoAddress::new(local_addr, self.advertise, self.host, self.seeds.clone());
        let (source, record, auto_address, reader) =
            (self.source, self.record, address.clone(), clock.clone());
        let renew = self.renew;
        let blocking = runtime.spawn_blocking(in_span(move || {
            // Create the trace file before enrolling, so that a failure does not waste the invite.
            let create = |path: PathBuf| TraceWriter::create(&path, limits.record_bytes).map_err(|error| StartError::record(path, error));
            if let (Some(_), Some(dir)) = (&record, &source.dir) {
                store::check_unused(dir)?; // or this would rotate the trace of a running member
            }
            let trace = record.map(create).transpose()?;
            let dir = source.dir.clone();
            let addrs = |ca: Option<&String>, is_enrolled| {
                if let Some(dir) = dir {
                    auto_address.resume(dir);
                }
                auto_address.set_ca(ca.cloned());
                advertised(auto_address.initial(is_enrolled), local_addr)
            };
            let (identity, store, loaded, addrs) = source.load(addrs, renew, &reader)?;
            if let Some(Err(error)) = store.as_ref().zip(new_port).map(|(store, port)| store.save_port(port)) {
                tracing::warn!(%error, "failed to store the port; the next run will use another one");
            }
            Ok::<_, StartError>((identity, store, loaded, addrs, trace))
        }));
        let (identity, store, mut loaded, addrs, trace) =
            blocking.await.ok_or(StartError::NoRuntime)??;
        let (id, network, signer) =
            (identity.id(), identity.root.params, AppSigner::new(&identity));
        span.record("id", display(id.short()));

        let (provider, warnings) = (runtime.crypto(), std::mem::take(&mut loaded.warnings));
        loaded.ca = loaded.ca.filter(|_| self.renew && !identity.root.is_open());
        let config = NodeConfig {
            addrs,
            tags,
            seeds: self.seeds,
            seed: fresh_seed(&provider)?,
            gossip_interval: self.gossip_interval,
            broadcast_history: self.broadcast_history,
            limits,
            ..loaded.into_config(identity)
        };
        let make = if trace.is_some() { Node::recorded_with_provider } else { Node::with_provider };
        let mut node = make(config, clock.origin(), clock.now(), provider)?;
        if !self.values.0.is_empty() {
            node.handle(clock.now(), Input::Command(Command::SetValues(self.values.0)))
                .map_err(StartError::Values)?;
        }
        for (service, health) in self.instances {
            if let Err(error) = service.publish(health, &node.view()) {
                tracing::warn!(service = service.name, %error, "not listed as defined");
            }
            if let Ok(set) = service.resume(health, &node.view()).map(Command::SetValues) {
                node.handle(clock.now(), Input::Command(set)).map_err(StartError::Values)?;
            }
        }

        events.start_backlog();
        broadcasts.start_backlog();
        let (calls, received) = async_channel::bounded(CALLS_MAX);
        let has_cancelled_calls = Arc::<AtomicBool>::default();
        let driver = Driver::new(DriverConfig {
            runtime: runtime.clone(),
            udp: BufferedSocket::new(socket),
            node,
            clock: clock.clone(),
            calls: received,
            events: events.clone(),
            broadcasts: broadcasts.clone(),
            store,
            spawner,
            registry,
            limits,
            has_cancelled_calls: has_cancelled_calls.clone(),
            trace,
        });
        let member = LocalMember {
            id,
            local_addr,
            network,
            clock,
            warnings,
            events,
            broadcasts,
            address: address.clone(),
            signer,
            has_cancelled_calls,
        };
        let client = Client::new(member, calls);
        for slot in slots {
            slot.set(&client);
        }
        if address.can_change() {
            runtime.spawn(
                address::monitor(client.downgrade(), address, runtime.clone()).in_current_span(),
            );
        }
        Ok(Prepared {
            output: client,
            results: driver.results(),
            event_loop: Box::pin(driver.run()),
        })
    }
}

async fn bind<R: Runtime>(runtime: &R, addr: SocketAddr) -> io::Result<R::Socket> {
    let deadline = runtime.now() + PORT_RELEASE_TIMEOUT;
    loop {
        match runtime.bind(addr) {
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && runtime.now() < deadline => {}
            result => return result,
        }
        runtime.sleep_until(runtime.now() + RELEASE_POLL_INTERVAL).await;
    }
}

/// Waits while another member of this process holds `dir`, because a member whose last client was
/// dropped stops in the background. Returns the port of the previous run.
async fn wait_for_release(runtime: &impl Runtime, dir: &Path) -> Option<u16> {
    let deadline = runtime.now() + DRAIN_TIMEOUT + STOP_TIMEOUT;
    loop {
        let dir = dir.to_owned();
        let check = move || (store::check_unused(&dir), store::previous_port(&dir));
        let (unused, port) = runtime.spawn_blocking(check).await?;
        let is_ours = matches!(unused, Err(StoreError::Locked { pid, .. }) if pid == Some(std::process::id()));
        if !is_ours || runtime.now() >= deadline {
            return port;
        }
        runtime.sleep_until(runtime.now() + RELEASE_POLL_INTERVAL).await;
    }
}

/// The method by which a new member obtains its identity.
pub(super) enum JoinMethod {
    Invite(String),
    Token(PlatformToken),
    /// The root certificate (PEM) of an open network.
    Open(Vec<u8>),
}

/// The source of a member's identity and stored state.
#[derive(Default)]
pub(super) struct StateSource {
    pub(super) identity: Option<Identity>,
    pub(super) dir: Option<PathBuf>,
    pub(super) entry: Option<JoinMethod>,
    pub(super) ca: Option<String>,
}

impl StateSource {
    /// Loads the identity and stored state. Blocks on disk I/O, and on the CA if the stored
    /// identity is unusable.
    ///
    /// `addrs` computes the addresses to advertise, given the CA's address and whether the member
    /// already has an identity.
    fn load(
        self,
        addrs: impl FnOnce(Option<&String>, bool) -> Vec<SocketAddr>,
        renew: bool,
        clock: &Clock,
    ) -> Result<(Identity, Option<Store>, SavedState, Vec<SocketAddr>), StartError> {
        let now = clock.now().wall;
        let mut store = self.dir.as_deref().map(Store::open).transpose()?;
        let invite = match &self.entry {
            Some(JoinMethod::Invite(invite)) => Some(invite.as_str()),
            _ => None,
        };
        let invite_ca =
            invite.and_then(|invite| invite.parse::<Invite>().ok()).map(|invite| invite.ca);
        if let (Some(store), Some(ca)) = (&mut store, &self.ca)
            && store.ca() != Some(ca)
            && let Err(error) = store.save_ca(ca)
        {
            tracing::warn!(%error, "failed to store the CA address; it must be specified again on the next start");
        }
        let ca = self.ca.clone().or_else(|| store.as_ref()?.ca().cloned()).or(invite_ca);
        let is_enrolled = self.identity.is_some()
            || self.dir.as_ref().is_none_or(|dir| dir.join(store::CERTIFICATE_FILE).exists());
        let addrs = addrs(ca.as_ref(), is_enrolled);
        let identity = match (self.identity, &self.entry, &mut store) {
            (Some(identity), entry, _) => {
                if entry.is_some() {
                    tracing::warn!(
                        "an identity was given, so the invite or open network is not used"
                    );
                }
                identity
            }
            (None, Some(JoinMethod::Open(root)), Some(store)) => {
                enrol::join_open_network_in(root, store)?
            }
            (None, Some(JoinMethod::Open(root)), None) => enrol::join_open_network(root)?,
            (None, _, None) => return Err(StartError::NoIdentity),
            (None, Some(JoinMethod::Token(token)), Some(store)) => {
                enrol::obtain_identity_with_token(token, store, &addrs, now)?
            }
            (None, None, Some(store)) if !renew || !is_enrolled => load_identity(store.dir())?,
            (None, _, Some(store)) => enrol::obtain_identity(invite, store, &addrs, now)?,
        };
        // Do not write anything while the clock is wrong, since a supervisor may restart this
        // process repeatedly.
        identity.check_dates(now)?;
        // The initial epoch reservation must be on disk before the member sends anything (R15).
        // Later saves run in the background.
        store.as_mut().map_or(Ok(()), |store| store.reserve(clock.now().wall))?;
        let mut loaded = store.as_mut().map(Store::load).unwrap_or_default();
        loaded.ca = loaded.ca.or(ca);
        Ok((identity, store, loaded, addrs))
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
    provider.secure_random.fill(&mut seed).map_err(|_| StartError::NoRandomness)?;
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
        let origin =
            StateSource { identity: None, dir: Some(dir.path().into()), entry: None, ca: None };
        let mut target = None;
        let detect = |ca: Option<&String>, _| {
            target = ca.cloned();
            Vec::new()
        };
        assert!(
            origin.load(detect, true, &Clock::system()).is_err(),
            "loading should fail without an identity"
        );
        assert_eq!(target.as_deref(), Some("ca.example:8300"));
    }
}
