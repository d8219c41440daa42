//! Configures a member and starts it.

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

/// Configures a member. The driver crates add their runtime.
///
/// An [`identity`](Self::identity) or a [`data_dir`](Self::data_dir) is required; everything else has a
/// default.
#[must_use = "nothing runs before start()"]
pub struct Builder<R> {
    runtime: R,
    identity: Option<Identity>,
    data_dir: Option<PathBuf>,
    entry: Option<Entry>,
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
    /// A member on `runtime`, listening on a free port of all interfaces.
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

    /// The member's identity. Without it, the one in [`Builder::data_dir`] is used.
    pub fn identity(mut self, identity: Identity) -> Self {
        self.identity = Some(identity);
        self
    }

    /// The directory that keeps the identity, the epochs and the last view over restarts. Only one process
    /// can use it at a time.
    ///
    /// Without a directory nothing is kept: after a restart the member relies on its clock for a higher
    /// epoch, and on its seeds.
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(dir.into());
        self
    }

    /// Enrols with a CA if [`Builder::data_dir`] holds no identity yet. Otherwise the invite is ignored, so
    /// it can stay in a configuration.
    pub fn invite(mut self, invite: impl Into<String>) -> Self {
        self.entry = Some(Entry::Invite(invite.into()));
        self
    }

    /// Address of the CA (`host:port`), used for renewals. Enrolment stores it in [`Builder::data_dir`]; set
    /// it for an identity that was issued without the CA's service, or when the CA has moved. It is stored
    /// too.
    pub fn ca(mut self, addr: impl Into<String>) -> Self {
        self.ca = Some(addr.into());
        self
    }

    /// Whether the member renews its certificate by itself, after half to two thirds of its lifetime, and
    /// asks the CA regularly for revocations. On by default where the CA's address is known. Without it, see
    /// [`Client::set_certificate`].
    pub fn renew(mut self, by_itself: bool) -> Self {
        self.renew = by_itself;
        self
    }

    /// Joins a network without a CA, whose root certificate (PEM) is public: it gives **no protection**, see
    /// [`open`](crate::enrol). With a [`Builder::data_dir`] the member keeps its identity over restarts.
    pub fn open_network(mut self, root: impl Into<Vec<u8>>) -> Self {
        self.entry = Some(Entry::Open(root.into()));
        self
    }

    /// The UDP address to listen on, in place of all interfaces. Port 0 picks a free one; see [`Client::local_addr`].
    pub fn bind(mut self, addr: SocketAddr) -> Self {
        self.bind = addr;
        self
    }

    /// An address at which others reach this member, behind a NAT for example. Can be called up to
    /// [`ADDRS_MAX`](ifrit_core::limits::ADDRS_MAX) times. Port 0 stands for the port it listens on. Without it, a
    /// member that listens on all interfaces advertises the address from which this machine reaches the CA or a seed,
    /// and notices when that changes.
    pub fn advertise(mut self, addr: SocketAddr) -> Self {
        self.advertise.push(addr);
        self
    }

    /// The address (`host:port`) of a member to join through, resolved again at every attempt. Up to
    /// [`SEEDS_MAX`](ifrit_core::limits::SEEDS_MAX), in addition to those that the CA names.
    ///
    /// A new member without seeds, and without a [CA](Self::ca) to ask for some, assumes that it is the first
    /// of its network.
    pub fn seed_addr(mut self, addr: impl ToString) -> Self {
        self.seeds.push(addr.to_string());
        self
    }

    /// Name and tags together, in place of those set before.
    pub fn tags(mut self, tags: impl Into<Tags>) -> Self {
        self.tags = tags.into();
        self
    }

    /// A name for people, such as `web-1`, which every member sees: see [`Tags`].
    pub fn name(mut self, name: impl Into<String>) -> Self {
        self.tags = self.tags.name(name);
        self
    }

    /// Values that this member publishes from the start: see [`Values`](super::Values). Others have them as soon as it has
    /// joined.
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

    /// A tag that every member sees, such as `role` and `db`: see [`Tags`]. Change them with [`Client::set_tags`].
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags = self.tags.tag(key, value);
        self
    }

    /// Answers requests of other members: an async function of the sender, authenticated by its certificate,
    /// and the request's body. Each call runs in a task of its own. The caller gets a [`Failure`] if the
    /// handler panics, takes longer than [`Limits::handler_time`], or if more than [`Limits::handlers`] are
    /// running.
    ///
    /// ```
    /// use ifrit_node::client::{Builder, Bytes, Context, Failure};
    ///
    /// # fn configure<R: ifrit_node::driver::Runtime>(builder: Builder<R>) -> Builder<R> {
    /// builder.on_request(|context: Context, body: Bytes| async move {
    ///     let me = context.client()?; // ask others, look at the view
    ///     let others = me.peers().await?.len();
    ///     match &body[..] {
    ///         b"count" => Ok(others.to_string()),
    ///         _ => Err(Failure::new(400, "ask for the count")),
    ///     }
    /// })
    /// # }
    /// ```
    ///
    /// A [`Client`] stored by the function keeps the member running: use the [`Context`].
    pub fn on_request<F, Fut, Reply>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
        Reply: Into<Bytes> + 'static,
    {
        self.handlers.request = Some(service::handler(&self.client, handler));
        self
    }

    /// Answers the gossip of neighbours ([`Client::set_gossip`]): an async function of the sender and its
    /// content, run like that of [`Builder::on_request`]. Failures are not reported to the sender.
    pub fn on_gossip<F, Fut, Reply>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
        Reply: Into<Bytes> + 'static,
    {
        self.handlers.gossip = Some(service::handler(&self.client, handler));
        self
    }

    /// Receives the neighbours' replies to this member's gossip: an async function of the replying member and
    /// its reply, run like that of [`Builder::on_request`].
    pub fn on_gossip_reply<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        self.handlers.gossip_reply = Some(service::silent(&self.client, handler));
        self
    }

    /// Receives the broadcasts of all members, from the first on: an async function that is called for one
    /// after the other. If it is too slow it gets [`Broadcast::Lagged`] with the number it missed; after a
    /// panic it is called with the next one. Equivalent to a loop over [`Client::broadcasts`].
    pub fn on_broadcast<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(WeakClient, Broadcast) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        self.broadcasts = Some(BroadcastHandler::new(&self.client, handler));
        self
    }

    /// Handles the streams that other members open: an async function that runs in a task of its own for as
    /// long as it needs. When it returns, whatever is left of the stream is reset; after a panic the other
    /// side gets an error code for that. At most [`STREAMS_FROM_PEER`](crate::limits::STREAMS_FROM_PEER) run
    /// for one member.
    pub fn on_stream<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(Context, MessageStream) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        self.streams = Some(stream_handler(&self.client, handler));
        self
    }

    /// Sets all handlers at once, from a [`Service`]. It replaces handlers set before; handlers set later
    /// replace its methods.
    pub fn service(mut self, service: impl Service) -> Self {
        let (handlers, broadcasts, streams) = service::handlers(&self.client, service);
        (self.handlers, self.broadcasts, self.streams) = (handlers, Some(broadcasts), Some(streams));
        self
    }

    /// Writes every input of the core, and a digest of its outputs, to a new file, which `ifrit-sim replay`
    /// can run again (see [`ifrit_core::recorder`]). The file has mode 0600 and contains certificates,
    /// addresses and tags, but no private key. An existing file must be empty.
    ///
    /// The member never waits for the disk. If the disk is too slow or full, the trace ends there and the log
    /// says so.
    pub fn record(mut self, path: impl Into<PathBuf>) -> Self {
        self.record = Some(path.into());
        self
    }

    /// Speaks another minor version of the protocol than this build's, to test builds against each other.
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

    /// How long this member's pings must succeed before it counts as live again after it was degraded (R8).
    pub fn recovery(mut self, recovery: RecoveryPolicy) -> Self {
        self.recovery = recovery;
        self
    }

    /// Binds the socket, enrols if needed, reads the directory and starts the member, which then joins by
    /// itself: wait for [`Client::joined`].
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running, and the socket and the directory are free again.
    pub async fn start(self) -> Result<Client, StartError> {
        // At level error, so that every filter that passes a line passes the span. In JSON `name` is the span's own name.
        let label = self.tags.name.as_deref();
        let span = tracing::error_span!(parent: None, "member", id = Empty, label);
        self.start_in(&span).instrument(span.clone()).await
    }

    /// All log lines of the member, and of its handlers, are in `span`.
    async fn start_in(self, span: &Span) -> Result<Client, StartError> {
        if !self.runtime.is_running() {
            return Err(StartError::NoRuntime);
        }
        let clock = Clock::new(self.runtime.clone());
        let socket = self.runtime.bind(self.bind).map_err(|error| StartError::bind(self.bind, error))?;
        let local_addr = socket.local_addr().map_err(|error| StartError::bind(self.bind, error))?;
        let tags = self.tags.encode()?;
        let is_automatic = self.advertise.is_empty() && local_addr.ip().is_unspecified();
        let address = AutoAddress::new(is_automatic, local_addr, self.seeds.clone());
        let advertise = self.advertise;
        let origin = Origin { identity: self.identity, dir: self.data_dir, entry: self.entry, ca: self.ca };
        let (own, reader, record) = (address.clone(), clock.clone(), self.record);
        let blocking = self.runtime.spawn_blocking(in_span(move || {
            // Check this first: what follows uses up the invite.
            let create =
                |path: PathBuf| TraceWriter::create(&path).map_err(|error| StartError::record(path, error));
            let trace = record.map(create).transpose()?;
            let addrs = |ca: Option<&String>, is_enrolled| {
                own.set_ca(ca.cloned());
                let found = is_automatic.then(|| own.choose(is_enrolled));
                advertised(found.map_or(advertise, |found| vec![found]), local_addr)
            };
            Ok::<_, StartError>((origin.load(addrs, &reader)?, trace))
        }));
        let ((identity, store, loaded, addrs), trace) = blocking.await.ok_or(StartError::NoRuntime)??;

        let (id, network, signer) = (identity.id(), identity.root.params, AppSigner::new(&identity));
        span.record("id", display(id.short()));
        let delta = network.delta();
        let provider = self.runtime.crypto();
        let (stored, seed) = (loaded.stored, fresh_seed(&provider)?);
        let ca = loaded.ca.filter(|_| self.renew && !identity.root.is_open());
        let renewer = ca.map(|ca| CertificateRenewer::new(ca, identity.clone(), &seed, clock.now().mono));
        let (limits, recovery) = (self.limits, self.recovery);
        // Without a CA nobody will supply contacts later.
        let contacts = Some(loaded.contacts).filter(|known| renewer.is_some() || !known.addrs.is_empty());
        let seeds = self.seeds;
        let config = NodeConfig { identity, addrs, tags, seeds, contacts, stored, seed, limits, recovery };
        let make = if trace.is_some() { Node::recorded_with_provider } else { Node::with_provider };
        let mut node = make(config, clock.origin(), clock.now(), provider)?;
        #[cfg(feature = "fault-injection")]
        if let Some(minor) = self.minor {
            let command = Input::Command(Command::SetProtocolMinor(minor));
            node.handle(clock.now(), command).expect("a node that has done nothing yet has room");
        }
        if !self.values.0.is_empty() {
            node.handle(clock.now(), Input::Command(Command::SetValues(self.values.0)))
                .map_err(StartError::Values)?;
        }
        let (events, broadcasts) = (Publisher::new(limits), Publisher::new(limits));
        events.keep_first();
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
        let heard = broadcasts.subscribe();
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
        // Handlers may ask for it from now on.
        self.client.set(&client);
        if let Some(handler) = self.broadcasts {
            runtime.spawn(handler.run(Broadcasts(heard)).in_current_span());
        }
        if local_addr.ip().is_unspecified() {
            let following = address::follow(client.downgrade(), address, runtime.clone());
            runtime.spawn(following.in_current_span());
        }
        runtime.spawn(Driver::new(parts).run().in_current_span());
        Ok(client)
    }
}

impl<R> fmt::Debug for Builder<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut f = f.debug_struct("Builder");
        f.field("data_dir", &self.data_dir).field("bind", &self.bind).field("advertise", &self.advertise);
        f.field("seeds", &self.seeds).finish_non_exhaustive()
    }
}

/// How a new member gets its identity.
enum Entry {
    Invite(String),
    /// The root certificate (PEM) of an open network.
    Open(Vec<u8>),
}

/// The source of the identity, and the stored state.
struct Origin {
    identity: Option<Identity>,
    dir: Option<PathBuf>,
    entry: Option<Entry>,
    ca: Option<String>,
}

impl Origin {
    /// Blocks on the disk, and on the CA if an invite is to be used. `addrs` gives the addresses to advertise, from the CA's and whether
    /// the member has an identity already.
    fn load(
        self,
        addrs: impl FnOnce(Option<&String>, bool) -> Vec<SocketAddr>,
        clock: &Clock,
    ) -> Result<(Identity, Option<Store>, SavedState, Vec<SocketAddr>), StartError> {
        let now = clock.now().wall;
        let Some(dir) = self.dir else {
            let identity = match (self.identity, self.entry) {
                (Some(identity), _) => identity,
                (None, Some(Entry::Open(root))) => enrol::join_open_network(&root)?,
                (None, _) => return Err(StartError::NoIdentity),
            };
            identity.check_dates(now)?;
            let addrs = addrs(self.ca.as_ref(), true);
            return Ok((identity, None, SavedState { ca: self.ca, ..SavedState::default() }, addrs));
        };
        let mut store = Store::open(&dir)?;
        let known = match self.identity {
            Some(identity) => Some(identity),
            None => store.identity()?,
        };
        let invited = match &self.entry {
            Some(Entry::Invite(invite)) => invite.parse::<Invite>().ok().map(|invite| invite.ca),
            _ => None,
        };
        let ca = self.ca.clone().or_else(|| store.ca().cloned()).or(invited);
        let addrs = addrs(ca.as_ref(), known.is_some());
        let identity = match known {
            Some(identity) => identity,
            None => enrolled(&mut store, self.entry, &addrs, now)?,
        };
        // Write nothing while the clock is wrong: a supervisor restarts this process again and again.
        identity.check_dates(now)?;
        // Later saves run beside the loop. The first epochs must be on disk before the member sends anything
        // (R15).
        store.reserve(clock.now().wall)?;
        let mut loaded = store.load();
        if let Some(ca) = self.ca.filter(|ca| loaded.ca.as_ref() != Some(ca)) {
            if let Err(error) = store.save_ca(&ca) {
                tracing::warn!(%error, "cannot store the CA's address: the next run needs it again");
            }
            loaded.ca = Some(ca);
        }
        Ok((identity, Some(store), loaded, addrs))
    }
}

/// A new identity for the directory.
fn enrolled(
    store: &mut Store,
    entry: Option<Entry>,
    addrs: &[SocketAddr],
    now: Wall,
) -> Result<Identity, StartError> {
    match entry {
        Some(Entry::Invite(invite)) => Ok(enrol(&invite, store, addrs, now)?),
        Some(Entry::Open(root)) => Ok(enrol::join_open_network_in(&root, store)?),
        // This error names the missing file and the remedy.
        None => Ok(Identity::load(store.dir())?),
    }
}

/// The addresses to advertise: those configured, or the one the socket is bound to.
fn advertised(said: Vec<SocketAddr>, local: SocketAddr) -> Vec<SocketAddr> {
    let mut addrs = if said.is_empty() { vec![local] } else { said };
    for addr in addrs.iter_mut().filter(|addr| addr.port() == 0) {
        addr.set_port(local.port());
    }
    addrs
}

/// The only source of randomness in a member's behaviour. Not used for secrets.
fn fresh_seed(provider: &CryptoProvider) -> Result<RngSeed, StartError> {
    let mut seed = [0; 32];
    provider.secure_random.fill(&mut seed).map_err(|_| StartError::NoRandomness)?;
    Ok(RngSeed(seed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn port_0_stands_for_the_port_of_the_socket() {
        let addr = |text: &str| text.parse::<SocketAddr>().expect("an address");
        assert_eq!(advertised(vec![addr("10.0.0.1:0")], addr("0.0.0.0:7000")), [addr("10.0.0.1:7000")]);
        assert_eq!(advertised(vec![], addr("10.0.0.1:5")), [addr("10.0.0.1:5")]);
    }

    #[test]
    fn a_member_finds_its_address_towards_the_ca_that_its_directory_remembers() {
        let dir = tempfile::tempdir().expect("a directory");
        Store::open(dir.path()).and_then(|mut store| store.save_ca("ca.example:8300")).expect("writable");
        let origin = Origin { identity: None, dir: Some(dir.path().into()), entry: None, ca: None };
        let mut towards = None;
        let look = |ca: Option<&String>, _| {
            towards = ca.cloned();
            Vec::new()
        };
        assert!(
            origin.load(look, &Clock::new(crate::driver::testing::AtOnce)).is_err(),
            "it has no identity yet"
        );
        assert_eq!(towards.as_deref(), Some("ca.example:8300"));
    }
}
