//! Member configuration and startup.

use super::{
    Broadcast, Broadcasts, Bytes, CALLS_MAX, Client, Context, LocalMember, MessageStream, Service,
    ValueUpdate, WeakClient,
    address::{self, AutoAddress},
    context::ClientSlot,
    error::StartError,
    service::{self, BroadcastHandler, stream_handler},
};
use crate::{
    driver::{
        Driver, DriverConfig, Runtime, Socket,
        clock::Clock,
        events::Publisher,
        handler::{HandlerSet, StreamHandler},
        renewer::CertificateRenewer,
        socket::BufferedSocket,
        tasks::in_span,
        trace::TraceWriter,
    },
    enrol::{self, enrol},
    limits::Limits,
    pki::{identity::Identity, invite::Invite},
    proto::{AppSigner, Failure, Input, Node, NodeConfig},
    store::{SavedState, Store},
    types::tags::Tags,
};
use ifrit_core::{Command, RecoveryPolicy, RngSeed, Wall};
use rustls::crypto::CryptoProvider;
use std::{
    fmt,
    future::Future,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, atomic::AtomicBool},
};
use tracing::{
    Instrument, Span,
    field::{Empty, display},
};

/// A builder for configuring and starting a member. The driver crates supply the runtime.
///
/// An [`identity`](Self::identity) or a [`data_dir`](Self::data_dir) is required; everything else
/// has a default.
#[must_use = "a builder does nothing until `start()` is called"]
pub struct Builder<R> {
    runtime: R,
    identity: Option<Identity>,
    data_dir: Option<PathBuf>,
    entry: Option<JoinMethod>,
    ca: Option<String>,
    renew: bool,
    bind: SocketAddr,
    advertise: Vec<SocketAddr>,
    seeds: Vec<String>,
    tags: Tags,
    values: ValueUpdate,
    client: ClientSlot,
    handlers: HandlerSet,
    broadcasts: Option<BroadcastHandler>,
    streams: Option<StreamHandler>,
    record: Option<PathBuf>,
    #[cfg(feature = "fault-injection")]
    minor: Option<u16>,
    limits: Limits,
    recovery: RecoveryPolicy,
}

impl<R: Runtime> Builder<R> {
    /// Creates a builder for a member that runs on `runtime` and listens on an ephemeral port on
    /// all interfaces.
    pub fn new(runtime: R) -> Self {
        Self {
            runtime,
            identity: None,
            data_dir: None,
            entry: None,
            ca: None,
            renew: true,
            bind: SocketAddr::from(([0, 0, 0, 0], 0)),
            advertise: Vec::new(),
            seeds: Vec::new(),
            tags: Tags::new(),
            values: ValueUpdate::default(),
            client: ClientSlot::default(),
            handlers: HandlerSet::default(),
            broadcasts: None,
            streams: None,
            record: None,
            #[cfg(feature = "fault-injection")]
            minor: None,
            limits: Limits::default(),
            recovery: RecoveryPolicy::default(),
        }
    }

    /// Sets the member's identity. Defaults to the identity stored in [`Builder::data_dir`].
    pub fn identity(mut self, identity: Identity) -> Self {
        self.identity = Some(identity);
        self
    }

    /// Sets the directory in which the identity, the epochs and the last view are persisted across
    /// restarts. Only one process can use it at a time.
    ///
    /// Without a data directory nothing is persisted: after a restart, the member relies on its
    /// clock to pick a higher epoch and on its seeds to rejoin.
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(dir.into());
        self
    }

    /// Sets the invite used to enrol with a CA if [`Builder::data_dir`] does not contain an
    /// identity yet. Otherwise the invite is ignored, so it is safe to leave it in the
    /// configuration.
    pub fn invite(mut self, invite: impl Into<String>) -> Self {
        self.entry = Some(JoinMethod::Invite(invite.into()));
        self
    }

    /// Sets the address of the CA (`host:port`), which is used for renewals and stored in
    /// [`Builder::data_dir`].
    ///
    /// Enrolment stores the address automatically. Set it explicitly if the identity was not issued
    /// through the CA service, or if the CA has moved.
    pub fn ca(mut self, addr: impl Into<String>) -> Self {
        self.ca = Some(addr.into());
        self
    }

    /// Sets whether the member automatically renews its certificate (after half to two thirds of
    /// its lifetime) and polls the CA for revocations. Enabled by default if the CA's address is
    /// known. To renew manually, see [`Client::set_certificate`].
    pub fn renew(mut self, enabled: bool) -> Self {
        self.renew = enabled;
        self
    }

    /// Joins a network that has no CA and whose root certificate (PEM) is public. Such a network
    /// offers **no protection**; see [`create_open_network`](crate::enrol::create_open_network).
    /// With a [`Builder::data_dir`], the member keeps its identity across restarts.
    pub fn open_network(mut self, root: impl Into<Vec<u8>>) -> Self {
        self.entry = Some(JoinMethod::Open(root.into()));
        self
    }

    /// Sets the UDP address to listen on. Defaults to all interfaces. Port 0 picks a free port; see
    /// [`Client::local_addr`].
    pub fn bind(mut self, addr: SocketAddr) -> Self {
        self.bind = addr;
        self
    }

    /// Adds an address at which peers can reach this member, for example through a NAT. Can be
    /// called up to [`ADDRS_MAX`](ifrit_core::limits::ADDRS_MAX) times. Port 0 is replaced with the
    /// listening port.
    ///
    /// By default, a member that listens on all interfaces advertises the local address that routes
    /// to the CA or a seed, and updates it when it changes.
    pub fn advertise(mut self, addr: SocketAddr) -> Self {
        self.advertise.push(addr);
        self
    }

    /// Adds the address (`host:port`) of a member to join through. It is resolved again on every
    /// attempt. Up to [`SEEDS_MAX`](ifrit_core::limits::SEEDS_MAX) seeds can be added, in addition
    /// to those supplied by the CA.
    ///
    /// A new member with neither seeds nor a [CA](Self::ca) assumes that it is the first member of
    /// its network.
    pub fn seed_addr(mut self, addr: impl ToString) -> Self {
        self.seeds.push(addr.to_string());
        self
    }

    /// Sets the name and tags, replacing any that were set previously.
    pub fn tags(mut self, tags: impl Into<Tags>) -> Self {
        self.tags = tags.into();
        self
    }

    /// Sets a human-readable name, such as `web-1`, that is visible to all members. See [`Tags`].
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.tags = self.tags.name(name);
        self
    }

    /// Sets the initial values that this member publishes. Peers receive them as soon as the member
    /// has joined. See [`Values`](super::Values).
    ///
    /// ```
    /// # fn configure<R: ifrit_node::driver::Runtime>(builder: ifrit_node::client::Builder<R>) -> ifrit_node::client::Builder<R> {
    /// builder.values(|own| own.set("web/port", "8080"))
    /// # }
    /// ```
    pub fn values(mut self, change: impl FnOnce(&mut ValueUpdate)) -> Self {
        change(&mut self.values);
        self
    }

    /// Adds a tag, such as `role=db`, that is visible to all members. See [`Tags`]. Use
    /// [`Client::set_tags`] to change tags later.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags = self.tags.tag(key, value);
        self
    }

    /// Sets the handler for requests from other members.
    ///
    /// The handler receives the sender, authenticated by its certificate, and the request body.
    /// Each call runs in its own task. The caller receives a [`Failure`] if the handler panics or
    /// exceeds [`Limits::handler_timeout`], or if more than [`Limits::handlers`] handlers are
    /// running.
    ///
    /// ```
    /// use ifrit_node::client::{Builder, Bytes, Context, Failure};
    ///
    /// # fn configure<R: ifrit_node::driver::Runtime>(builder: Builder<R>) -> Builder<R> {
    /// builder.on_request(|context: Context, body: Bytes| async move {
    ///     let me = context.client()?; // for sending requests or inspecting the view
    ///     let others = me.peers().await?.len();
    ///     match &body[..] {
    ///         b"count" => Ok(others.to_string()),
    ///         _ => Err(Failure::new(400, "unknown request")),
    ///     }
    /// })
    /// # }
    /// ```
    ///
    /// A [`Client`] captured by the handler keeps the member running, so use the [`Context`]
    /// instead.
    pub fn on_request<F, Fut, Reply>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
        Reply: Into<Bytes> + 'static,
    {
        self.handlers.request = Some(service::handler(&self.client, handler));
        self
    }

    /// Sets the handler for gossip from neighbours (see [`Client::set_gossip`]). The handler
    /// receives the sender and the gossip content, and runs like the [`Builder::on_request`]
    /// handler. Failures are not reported to the sender.
    pub fn on_gossip<F, Fut, Reply>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
        Reply: Into<Bytes> + 'static,
    {
        self.handlers.gossip = Some(service::handler(&self.client, handler));
        self
    }

    /// Sets the handler for neighbours' replies to this member's gossip. The handler receives the
    /// replying member and its reply, and runs like the [`Builder::on_request`] handler.
    pub fn on_gossip_reply<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        self.handlers.gossip_reply = Some(service::one_way_handler(&self.client, handler));
        self
    }

    /// Sets the handler for broadcasts from all members.
    ///
    /// The handler is called sequentially for every broadcast received since startup. If it falls
    /// behind, it receives [`Broadcast::Lagged`] with the number of missed broadcasts. After a
    /// panic, processing continues with the next broadcast. Equivalent to looping over
    /// [`Client::broadcasts`].
    pub fn on_broadcast<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(WeakClient, Broadcast) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        self.broadcasts = Some(BroadcastHandler::new(&self.client, handler));
        self
    }

    /// Sets the handler for streams opened by other members.
    ///
    /// Each call runs in its own task, with no time limit. When the handler returns, any unfinished
    /// part of the stream is reset; if it panics, the peer receives a dedicated error code. At most
    /// [`STREAMS_FROM_PEER`](crate::limits::STREAMS_FROM_PEER) handlers run concurrently per peer.
    pub fn on_stream<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(Context, MessageStream) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        self.streams = Some(stream_handler(&self.client, handler));
        self
    }

    /// Sets all handlers from a [`Service`], replacing any that were set previously. Handlers set
    /// afterwards override the corresponding methods.
    pub fn service(mut self, service: impl Service) -> Self {
        let (handlers, broadcasts, streams) = service::handlers(&self.client, service);
        self.handlers = handlers;
        self.broadcasts = Some(broadcasts);
        self.streams = Some(streams);
        self
    }

    /// Records every input to the core, and a digest of its outputs, in a new trace file for
    /// `ifrit-sim replay` (see [`ifrit_core::recorder`]). The file has mode 0600 and contains
    /// certificates, addresses and tags, but no private key. If the file already exists, it must be
    /// empty.
    ///
    /// Recording never blocks the member. If the disk is too slow or full, the trace is truncated
    /// and a message is logged.
    pub fn record(mut self, path: impl Into<PathBuf>) -> Self {
        self.record = Some(path.into());
        self
    }

    /// Overrides the protocol minor version, for testing compatibility between builds.
    #[cfg(feature = "fault-injection")]
    pub fn set_protocol_minor(mut self, minor: u16) -> Self {
        self.minor = Some(minor);
        self
    }

    /// Replaces the default limits on queues, handlers and connections.
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Sets how long a degraded member's pings must succeed before it is considered live again
    /// (R8).
    pub fn recovery(mut self, recovery: RecoveryPolicy) -> Self {
        self.recovery = recovery;
        self
    }

    /// Binds the socket, enrols if necessary, loads the data directory and starts the member.
    ///
    /// The member joins the network in the background; use [`Client::joined`] to wait for it.
    ///
    /// # Errors
    /// See [`StartError`]. On failure, nothing is left running, and the socket and the data
    /// directory are released.
    pub async fn start(self) -> Result<Client, StartError> {
        // Use the error level so that the span is enabled whenever any of its events is. The field
        // is called `label` because JSON output uses `name` for the span name.
        let label = self.tags.name.as_deref();
        let span = tracing::error_span!(parent: None, "member", id = Empty, label);
        self.start_in(&span).instrument(span.clone()).await
    }

    /// Starts the member. All log output from the member and its handlers is emitted within `span`.
    async fn start_in(self, span: &Span) -> Result<Client, StartError> {
        if !self.runtime.is_running() {
            return Err(StartError::NoRuntime);
        }
        let clock = Clock::new(self.runtime.clone());
        let socket =
            self.runtime.bind(self.bind).map_err(|error| StartError::bind(self.bind, error))?;
        let local_addr = socket.local_addr().map_err(|error| StartError::bind(self.bind, error))?;
        let tags = self.tags.encode()?;
        let is_automatic = self.advertise.is_empty() && local_addr.ip().is_unspecified();
        let address = AutoAddress::new(is_automatic, local_addr, self.seeds.clone());
        let advertise = self.advertise;
        let origin = StateSource {
            identity: self.identity,
            dir: self.data_dir,
            entry: self.entry,
            ca: self.ca,
        };
        let (auto_address, reader, record) = (address.clone(), clock.clone(), self.record);
        let blocking = self.runtime.spawn_blocking(in_span(move || {
            // Create the trace file first, so that a failure does not waste the invite.
            let create = |path: PathBuf| {
                TraceWriter::create(&path).map_err(|error| StartError::record(path, error))
            };
            let trace = record.map(create).transpose()?;
            let addrs = |ca: Option<&String>, is_enrolled| {
                auto_address.set_ca(ca.cloned());
                let found = is_automatic.then(|| auto_address.detect(is_enrolled));
                advertised(found.map_or(advertise, |found| vec![found]), local_addr)
            };
            Ok::<_, StartError>((origin.load(addrs, &reader)?, trace))
        }));
        let ((identity, store, loaded, addrs), trace) =
            blocking.await.ok_or(StartError::NoRuntime)??;

        let (id, network, signer) =
            (identity.id(), identity.root.params, AppSigner::new(&identity));
        span.record("id", display(id.short()));
        let delta = network.delta();
        let provider = self.runtime.crypto();
        let (stored, seed) = (loaded.stored, fresh_seed(&provider)?);
        let ca = if self.renew && !identity.root.is_open() { loaded.ca } else { None };
        let renewer =
            ca.map(|ca| CertificateRenewer::new(ca, identity.clone(), &seed, clock.now().mono));
        let (limits, recovery) = (self.limits, self.recovery);
        // Without a CA, no contacts will be supplied later.
        let contacts =
            Some(loaded.contacts).filter(|known| renewer.is_some() || !known.addrs.is_empty());
        let seeds = self.seeds;
        let config =
            NodeConfig { identity, addrs, tags, seeds, contacts, stored, seed, limits, recovery };
        let make = if trace.is_some() { Node::recorded_with_provider } else { Node::with_provider };
        let mut node = make(config, clock.origin(), clock.now(), provider)?;
        #[cfg(feature = "fault-injection")]
        if let Some(minor) = self.minor {
            let command = Input::Command(Command::SetProtocolMinor(minor));
            node.handle(clock.now(), command).expect("a new node has spare capacity");
        }
        if !self.values.0.is_empty() {
            node.handle(clock.now(), Input::Command(Command::SetValues(self.values.0)))
                .map_err(StartError::Values)?;
        }
        let (events, broadcasts) = (Publisher::new(limits), Publisher::new(limits));
        events.reserve_first();
        let (calls, received) = async_channel::bounded(CALLS_MAX);
        let has_cancelled_calls = Arc::<AtomicBool>::default();
        let (runtime, handlers, streams) = (self.runtime, self.handlers, self.streams);
        let parts = DriverConfig {
            runtime: runtime.clone(),
            udp: BufferedSocket::new(socket),
            node,
            clock: clock.clone(),
            calls: received,
            events: events.clone(),
            broadcasts: broadcasts.clone(),
            store,
            renewer,
            handlers,
            limits,
            streams,
            has_cancelled_calls: has_cancelled_calls.clone(),
            trace,
            delta,
        };
        let subscription = broadcasts.subscribe();
        let warnings = loaded.warnings;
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
        // Make the client available to handlers.
        self.client.set(&client);
        if let Some(handler) = self.broadcasts {
            runtime.spawn(handler.run(Broadcasts(subscription)).in_current_span());
        }
        if local_addr.ip().is_unspecified() {
            let monitor_task = address::monitor(client.downgrade(), address, runtime.clone());
            runtime.spawn(monitor_task.in_current_span());
        }
        runtime.spawn(Driver::new(parts).run().in_current_span());
        Ok(client)
    }
}

impl<R> fmt::Debug for Builder<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut f = f.debug_struct("Builder");
        f.field("data_dir", &self.data_dir)
            .field("bind", &self.bind)
            .field("advertise", &self.advertise);
        f.field("seeds", &self.seeds).finish_non_exhaustive()
    }
}

/// The method by which a new member obtains its identity.
enum JoinMethod {
    Invite(String),
    /// The root certificate (PEM) of an open network.
    Open(Vec<u8>),
}

/// The source of a member's identity and stored state.
struct StateSource {
    identity: Option<Identity>,
    dir: Option<PathBuf>,
    entry: Option<JoinMethod>,
    ca: Option<String>,
}

impl StateSource {
    /// Loads the identity and stored state. Blocks on disk I/O, and on the CA when redeeming an
    /// invite.
    ///
    /// `addrs` computes the addresses to advertise, given the CA's address and whether the member
    /// already has an identity.
    fn load(
        self,
        addrs: impl FnOnce(Option<&String>, bool) -> Vec<SocketAddr>,
        clock: &Clock,
    ) -> Result<(Identity, Option<Store>, SavedState, Vec<SocketAddr>), StartError> {
        let now = clock.now().wall;
        let Some(dir) = self.dir else {
            let identity = match (self.identity, self.entry) {
                (Some(identity), _) => identity,
                (None, Some(JoinMethod::Open(root))) => enrol::join_open_network(&root)?,
                (None, _) => return Err(StartError::NoIdentity),
            };
            identity.check_dates(now)?;
            let addrs = addrs(self.ca.as_ref(), true);
            return Ok((
                identity,
                None,
                SavedState { ca: self.ca, ..SavedState::default() },
                addrs,
            ));
        };
        let mut store = Store::open(&dir)?;
        let known = match self.identity {
            Some(identity) => Some(identity),
            None => store.identity()?,
        };
        let invite_ca = match &self.entry {
            Some(JoinMethod::Invite(invite)) => {
                invite.parse::<Invite>().ok().map(|invite| invite.ca)
            }
            _ => None,
        };
        let ca = self.ca.clone().or_else(|| store.ca().cloned()).or(invite_ca);
        let addrs = addrs(ca.as_ref(), known.is_some());
        let identity = match known {
            Some(identity) => identity,
            None => obtain_identity(&mut store, self.entry, &addrs, now)?,
        };
        // Do not write anything while the clock is wrong, since a supervisor may restart this
        // process repeatedly.
        identity.check_dates(now)?;
        // The initial epoch reservation must be on disk before the member sends anything (R15).
        // Later saves run in the background.
        store.reserve(clock.now().wall)?;
        let mut loaded = store.load();
        if let Some(ca) = self.ca.filter(|ca| loaded.ca.as_ref() != Some(ca)) {
            if let Err(error) = store.save_ca(&ca) {
                tracing::warn!(%error, "failed to store the CA address; it must be specified again on the next start");
            }
            loaded.ca = Some(ca);
        }
        Ok((identity, Some(store), loaded, addrs))
    }
}

fn obtain_identity(
    store: &mut Store,
    entry: Option<JoinMethod>,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, StartError> {
    match entry {
        Some(JoinMethod::Invite(invite)) => Ok(enrol(&invite, store, addrs, now)?),
        Some(JoinMethod::Open(root)) => Ok(enrol::join_open_network_in(&root, store)?),
        // The resulting error names the missing file and explains how to fix the problem.
        None => Ok(Identity::load(store.dir())?),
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
            origin.load(detect, &Clock::new(crate::driver::testing::ImmediateRuntime)).is_err(),
            "loading should fail without an identity"
        );
        assert_eq!(target.as_deref(), Some("ca.example:8300"));
    }
}
