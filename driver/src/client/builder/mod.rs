//! Member configuration and startup.

mod startup;

use self::startup::{JoinMethod, StateSource};
use super::{Client, Handlers, error::StartError, handler_state::Registrable, values::ValueUpdate};
use crate::driver::{Runtime, limits::Limits};
#[cfg(feature = "discovery")]
use crate::service::{Health, ServiceDefinition};
use ifrit_node::{Tags, pki::Identity};
use std::{fmt, net::SocketAddr, path::PathBuf, time::Duration};
use tracing::{Instrument, field::Empty};

/// Configures and starts a member. Create a builder with `ifrit::builder()` or
/// `ifrit_smol::builder()`.
///
/// A member needs an *identity*: a private key, and a certificate from the cluster's certificate
/// authority (CA). Usually you set a [`data_dir`](Self::data_dir) and an [`invite`](Self::invite).
/// On its first start, the member *enrols*: it uses the invite to obtain a certificate from the CA.
/// It stores the identity in the directory, and loads it from there on later starts.
///
/// ```
/// # use ifrit_driver::{Builder, Runtime};
/// # async fn example(builder: Builder<impl Runtime>, invite: String) -> Result<(), Box<dyn std::error::Error>> {
/// let me = builder.data_dir("state").invite(invite).tag("role", "db").start().await?;
/// me.joined().await?;
/// # Ok(()) }
/// ```
///
/// If you already have an identity, pass it to [`identity`](Self::identity). For a cluster without
/// a CA, use [`open_cluster`](Self::open_cluster). All other settings have defaults.
#[must_use = "a builder does nothing until `start()` is called"]
pub struct Builder<R> {
    runtime: R,
    is_single_runtime: bool,
    is_announced: bool,
    source: StateSource,
    renew: bool,
    bind: Option<SocketAddr>,
    advertise: Vec<SocketAddr>,
    host: Option<String>,
    seeds: Vec<String>,
    tags: Tags,
    values: ValueUpdate,
    #[cfg(feature = "discovery")]
    instances: Vec<(ServiceDefinition, Health)>,
    handlers: Vec<Handlers>,
    gossip_interval: Option<Duration>,
    broadcast_history: bool,
    is_draining: bool,
    drains_when_lossy: bool,
    record: Option<PathBuf>,
    limits: Limits,
    on_transient_error: Option<ErrorCallback>,
}

type ErrorCallback = Box<dyn FnMut(&StartError) + Send>;

impl<R: Runtime> Builder<R> {
    /// Creates a builder for a member that runs on `runtime` and listens on an ephemeral port on
    /// all interfaces.
    pub fn new(runtime: R) -> Self {
        Self {
            runtime,
            is_single_runtime: false,
            is_announced: true,
            source: StateSource::default(),
            host: None,
            renew: true,
            bind: None,
            advertise: Vec::new(),
            seeds: Vec::new(),
            tags: Tags::new(),
            values: ValueUpdate::default(),
            #[cfg(feature = "discovery")]
            instances: Vec::new(),
            handlers: Vec::new(),
            gossip_interval: None,
            broadcast_history: false,
            is_draining: false,
            drains_when_lossy: true,
            record: None,
            limits: Limits::default(),
            on_transient_error: None,
        }
    }

    /// Returns the runtime. Code that is generic over the runtime can use it to spawn tasks and to
    /// sleep.
    ///
    /// ```
    /// # use {ifrit_driver::{*, error::*}, std::time::Duration};
    /// async fn serve<R: Runtime>(builder: Builder<R>) -> Result<Client, StartError> {
    ///     let runtime = builder.runtime();
    ///     let me = builder.start().await?;
    ///     let (timer, client) = (runtime.clone(), me.clone());
    ///     runtime.spawn(async move {
    ///         while client.broadcast("tick").await.is_ok() {
    ///             timer.sleep(Duration::from_secs(1)).await;
    ///         }
    ///     });
    ///     Ok(me)
    /// }
    /// ```
    pub fn runtime(&self) -> R {
        self.runtime.clone()
    }

    /// Sets the member's identity. Defaults to the identity stored in [`Builder::data_dir`].
    pub fn identity(mut self, identity: Identity) -> Self {
        self.source.identity = Some(identity);
        self
    }

    /// Sets the directory in which the member keeps its state across restarts. Only one process can
    /// use the directory at a time.
    ///
    /// The state consists of the member's identity, its last view of the cluster, and its *epoch*.
    /// The epoch is like an incarnation number in SWIM, and must increase across restarts.
    ///
    /// Without a data directory, nothing is persisted. After a restart, the member then relies on
    /// its clock to pick a higher epoch, and on its [seeds](Self::seed_addr) to rejoin.
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.source.dir = Some(dir.into());
        self
    }

    /// Sets the invite with which the member obtains a certificate from the CA. `ifrit ca invite`
    /// creates invites. An empty string is ignored.
    ///
    /// The member uses the invite only if [`Builder::data_dir`] holds no usable identity, or if the
    /// CA refuses to renew the certificate. It is safe to leave the invite in the configuration,
    /// because a revoked member never uses it. See
    /// [`obtain_identity`](crate::enrol::obtain_identity) for the details.
    pub fn invite(mut self, invite: impl Into<String>) -> Self {
        let invite = invite.into();
        if !invite.is_empty() {
            self.source.join_method = Some(JoinMethod::Invite(invite));
        }
        self
    }

    /// Enrols and renews with a token from the platform, such as a Kubernetes service account
    /// token, instead of an invite.
    ///
    /// Requires [`Builder::data_dir`]. See
    /// [`obtain_identity_with_token`](crate::enrol::obtain_identity_with_token) for the details.
    pub fn token(mut self, token: ifrit_node::pki::PlatformToken) -> Self {
        self.source.ca = Some(token.ca.clone());
        self.source.join_method = Some(JoinMethod::Token(token));
        self
    }

    /// Sets the address of the CA (`host:port`), which is used for renewals and stored in
    /// [`Builder::data_dir`].
    ///
    /// Enrolment stores the address automatically. Set it explicitly if the identity was not issued
    /// through the CA service, or if the CA has moved.
    pub fn ca(mut self, addr: impl Into<String>) -> Self {
        self.source.ca = Some(addr.into());
        self
    }

    /// Sets whether the member renews its certificate, and polls the CA for revocations. Enabled by
    /// default if the CA's address is known.
    ///
    /// The member renews its certificate after half to two thirds of the certificate's lifetime. To
    /// renew manually, see [`Client::set_certificate`].
    pub fn renew(mut self, enabled: bool) -> Self {
        self.renew = enabled;
        self
    }

    /// Joins an *open cluster*, which needs only a shared secret instead of a CA, but has **none of
    /// the guarantees against attackers.**
    ///
    /// The `secret` comes from `ifrit ca init --open`, or from
    /// [`create_open_cluster`](crate::enrol::create_open_cluster) in the crate `ifrit-driver`.
    /// Anyone who has it can add members. With a [`Builder::data_dir`], the member keeps its
    /// identity across restarts.
    pub fn open_cluster(mut self, secret: impl Into<Vec<u8>>) -> Self {
        self.source.join_method = Some(JoinMethod::Open(secret.into()));
        self
    }

    /// Sets the UDP address to listen on. Defaults to `0.0.0.0:0`, or to `[::]:0` on a host without
    /// a default route for IPv4.
    ///
    /// Port 0 picks a free port; see [`Client::local_addr`]. With a [`Builder::data_dir`], the
    /// member first tries the port that it had before its restart, so that peers find it at the
    /// address that they remember.
    pub fn bind(mut self, addr: SocketAddr) -> Self {
        self.bind = Some(addr);
        self
    }

    /// Adds an address at which peers can reach this member, for example through a NAT. Can be
    /// called up to [`ADDRS_MAX`](ifrit_core::ADDRS_MAX) times. Port 0 is replaced with the
    /// listening port.
    ///
    /// By default, a member that listens on all interfaces advertises the local address that routes
    /// to the CA or to a seed. If that address changes, the member advertises the new address.
    pub fn advertise(mut self, addr: SocketAddr) -> Self {
        self.advertise.push(addr);
        self
    }

    /// Advertises the addresses of a host name, given as `host` or `host:port`, in addition to
    /// those from [`Builder::advertise`]. The port defaults to the listening port.
    ///
    /// This member resolves the name itself, at startup and every 30 s, and publishes the
    /// addresses. Its peers never query DNS. While the name does not resolve, the member logs a
    /// warning and keeps its current addresses.
    pub fn advertise_host(mut self, host: impl Into<String>) -> Self {
        self.host = Some(host.into());
        self
    }

    /// Adds a *seed*: the address (`host:port`) of a member to join through.
    ///
    /// A host name is resolved again on every attempt. You can add up to
    /// [`SEEDS_MAX`](ifrit_core::SEEDS_MAX) seeds. The member uses them in addition to the
    /// addresses that the CA supplies.
    ///
    /// A new member with neither seeds nor a [CA](Self::ca) assumes that it is the first member of
    /// its cluster.
    pub fn seed_addr(mut self, addr: impl ToString) -> Self {
        self.seeds.push(addr.to_string());
        self
    }

    /// Sets the name and tags, replacing any that were set previously.
    pub fn tags(mut self, tags: impl Into<Tags>) -> Self {
        self.tags = tags.into();
        self
    }

    /// Declares a name, such as `web-1`, which all members see as `declared_name`.
    ///
    /// A member can declare any name, so a declared name proves nothing, unlike the name in a
    /// certificate. See [`Tags`].
    pub fn declared_name(mut self, name: impl Into<String>) -> Self {
        self.tags = self.tags.declared_name(name);
        self
    }

    /// Sets the initial values that this member publishes. Peers receive them as soon as the member
    /// has joined. See [`Values`](super::values::Values).
    ///
    /// ```
    /// # fn configure<R: ifrit_driver::driver::Runtime>(builder: ifrit_driver::Builder<R>) -> ifrit_driver::Builder<R> {
    /// builder.values(|own| own.set("web/port", "8080"))
    /// # }
    /// ```
    pub fn values(mut self, change: impl FnOnce(&mut ValueUpdate)) -> Self {
        change(&mut self.values);
        self
    }

    /// Offers a service instance from the start, as part of the first values that the member
    /// publishes.
    ///
    /// Use this method to keep an instance discoverable across a quick restart. The restart must
    /// take less than the cluster's *patience*, which is the longest pause that a member can take
    /// without being reported down.
    ///
    /// If [`Services::register`](super::discovery::Services::register) would reject the instance,
    /// the member logs a warning. If the only reason is that the member lacks a role or an address,
    /// the instance is published anyway. Other members then accept the instance once the member has
    /// that role or address.
    #[cfg(feature = "discovery")]
    pub fn offer(mut self, service: ServiceDefinition, health: Health) -> Self {
        self.instances.push((service, health));
        self
    }

    /// Adds a tag, such as `role=db`, that is visible to all members. See [`Tags`]. Use
    /// [`Client::set_tags`] to change tags later.
    pub fn tag(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.tags = self.tags.tag(key, value);
        self
    }

    /// Adds handlers, which are in place before the member accepts any traffic. Starting fails if
    /// two handlers have the same kind and topic. To add handlers later, use [`Client::register`].
    pub fn handlers(mut self, handlers: Handlers<impl Registrable>) -> Self {
        self.handlers.push(handlers.into_state());
        self
    }

    /// Sets whether the member also receives the broadcasts that were sent up to ten minutes before
    /// its first start.
    ///
    /// Disabled by default, because the member would otherwise act on outdated commands, such as a
    /// broadcast `flush`.
    pub fn broadcast_history(mut self, enabled: bool) -> Self {
        self.broadcast_history = enabled;
        self
    }

    /// Sets whether the member starts as draining, so that it owns no keys until you call
    /// [`Client::set_draining`], unless all members are draining. Disabled by default.
    pub fn draining(mut self, is_draining: bool) -> Self {
        self.is_draining = is_draining;
        self
    }

    /// Sets whether the member [drains](Client::set_draining) itself while the paths to all of its
    /// peers lose most packets. It then reports
    /// [`Problem::SelfDrained`](crate::Problem::SelfDrained). Enabled by default.
    pub fn drain_when_lossy(mut self, enabled: bool) -> Self {
        self.drains_when_lossy = enabled;
        self
    }

    /// Sets the interval between rounds of the application's [gossip](Client::set_gossip). The
    /// interval does not affect the membership protocol.
    ///
    /// The minimum is 10 ms. The default is the cluster's *gossip time*, which is the time allowed
    /// for gossip to reach all members (0.9 s on a LAN).
    pub fn gossip_interval(mut self, interval: Duration) -> Self {
        self.gossip_interval = Some(interval);
        self
    }

    /// Sets whether the member's event loop runs on the caller's runtime. Disabled by default.
    ///
    /// **By default, the event loop has its own thread**, and only handlers run on the caller's
    /// runtime. The member stays live however busy or blocked the application is. If its handlers
    /// cannot start, it reports [`Problem::RuntimeBlocked`](super::Problem::RuntimeBlocked).
    ///
    /// Three things can still stall an event loop that has its own thread. The member reports a
    /// stall as [`Notice::Stalled`](super::Notice::Stalled).
    ///
    /// - A CPU quota on the whole process.
    /// - A slow closure that runs on the event loop; see
    ///   [`Diagnostics::query`](crate::client::diagnostics::Diagnostics::query) and
    ///   [`Diagnostics::wait_for`](crate::client::diagnostics::Diagnostics::wait_for).
    /// - A `tracing` subscriber that blocks.
    ///
    /// Enable this option for tests with paused time, or to run many members in one process. Any
    /// task that blocks the runtime then also stalls the member. Peers report the member down if
    /// the stall is longer than the cluster's *patience*, which is the longest pause that they
    /// tolerate.
    pub fn single_runtime(mut self, enabled: bool) -> Self {
        self.is_single_runtime = enabled;
        self
    }

    /// Records a trace file, with which `ifrit-sim replay` can reproduce the member's behaviour.
    ///
    /// The trace holds every input to the protocol core, and a digest of the core's outputs; see
    /// [`ifrit_core::recorder`].
    ///
    /// **Keep the file secret.** It contains certificates, addresses, tags, values and **the
    /// payloads of one-way messages**, but no private key. An attacker who can read the file while
    /// it is being written can hide another member's crash from this member. The file is created
    /// with mode 0600.
    ///
    /// Each start of the member begins a new file. Earlier traces are renamed to `PATH.1`, `PATH.2`
    /// and so on. A replay needs a trace from its beginning, so a trace ends when it fills three
    /// eighths of [`Limits::record_bytes`]. The member's events are therefore also written to
    /// `PATH.timeline`, which drops its oldest part instead, and which later versions can read.
    ///
    /// Recording never blocks the member. If the disk is too slow or full, the trace is truncated,
    /// the timeline has a gap, and a message is logged.
    pub fn record(mut self, path: impl Into<PathBuf>) -> Self {
        self.record = Some(path.into());
        self
    }

    /// Replaces the default limits on requests, handlers, queues and recordings.
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Makes [`Builder::start`] retry after a [transient](StartError::is_transient) error, such as
    /// an unreachable CA, a wrong clock or a full disk. By default, `start` returns the first
    /// error.
    ///
    /// With this option, `start` tries again every few seconds, without a limit. It calls
    /// `on_error` after each transient error.
    ///
    /// ```
    /// # fn configure<R: ifrit_driver::Runtime>(builder: ifrit_driver::Builder<R>) -> ifrit_driver::Builder<R> {
    /// builder.retry_start(|error| eprintln!("waiting to start: {error}"))
    /// # }
    /// ```
    pub fn retry_start(mut self, on_error: impl FnMut(&StartError) + Send + 'static) -> Self {
        self.on_transient_error = Some(Box::new(on_error));
        self
    }

    /// Binds the socket, enrols if necessary, loads the data directory and starts the member.
    ///
    /// The member joins the cluster in the background; use [`Client::joined`] to wait for it.
    ///
    /// # Errors
    /// See [`StartError`]. On failure, nothing is left running, and the socket and the data
    /// directory are released.
    ///
    /// # Cancel safety
    /// If this method is cancelled, the member may still enrol in the background, and then releases
    /// its data directory. The next start with that directory waits until the directory is
    /// released.
    pub async fn start(self) -> Result<Client, StartError> {
        // Use the error level so that the span is enabled whenever any of its events is. The field
        // is called `label` because JSON output uses `name` for the span name.
        let label = self.tags.declared_name.as_deref();
        let span = tracing::error_span!(parent: None, "member", id = Empty, label);
        self.launch(span.clone()).instrument(span).await
    }

    /// Like [`Builder::start`], but the member neither sends nor receives anything until you call
    /// [`Client::announce`].
    ///
    /// Use this method if you need the [`Client`] in order to create your handlers. Register the
    /// handlers before you announce the member, so that no peer finds the member without them.
    ///
    /// Before the announcement, requests and streams fail with `UnknownMember`, and messages and
    /// broadcasts wait for it. [`Client::leave`] only stops the member, because no peer knows that it has
    /// started.
    ///
    /// ```
    /// # use ifrit_driver::{Builder, Handlers, Runtime};
    /// # async fn example(builder: Builder<impl Runtime>) -> Result<(), Box<dyn std::error::Error>> {
    /// let me = builder.start_unannounced().await?;
    /// let id = me.id();
    /// let handlers = Handlers::new().on_request(move |_, _| async move { Ok(id.to_string()) });
    /// me.register(handlers.concurrency(64)).await?;
    /// me.announce().await?;
    /// me.joined().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Same as [`Builder::start`].
    ///
    /// # Cancel safety
    /// Same as [`Builder::start`].
    pub async fn start_unannounced(self) -> Result<Client, StartError> {
        Self { is_announced: false, ..self }.start().await
    }
}

impl<R> fmt::Debug for Builder<R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("data_dir", &self.source.dir)
            .field("bind", &self.bind)
            .field("advertise", &self.advertise)
            .field("seeds", &self.seeds)
            .finish_non_exhaustive()
    }
}
