//! Member configuration and startup.

mod startup;

use self::startup::{JoinMethod, StateSource};
use super::{Client, Handlers, error::StartError, values::ValueUpdate};
use crate::driver::{Runtime, limits::Limits};
#[cfg(feature = "discovery")]
use crate::service::{Health, ServiceDefinition};
use ifrit_node::{Tags, pki::Identity};
use std::{fmt, net::SocketAddr, path::PathBuf, time::Duration};
use tracing::{Instrument, field::Empty};

/// A builder for configuring and starting a member. The driver crates supply the runtime.
///
/// An [`identity`](Self::identity) or a [`data_dir`](Self::data_dir) is required; everything else
/// has a default.
#[must_use = "a builder does nothing until `start()` is called"]
pub struct Builder<R> {
    runtime: R,
    is_single_runtime: bool,
    is_announced: bool,
    source: StateSource,
    renew: bool,
    bind: SocketAddr,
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
            bind: SocketAddr::from(([0, 0, 0, 0], 0)),
            advertise: Vec::new(),
            seeds: Vec::new(),
            tags: Tags::new(),
            values: ValueUpdate::default(),
            #[cfg(feature = "discovery")]
            instances: Vec::new(),
            handlers: Vec::new(),
            gossip_interval: None,
            broadcast_history: false,
            record: None,
            limits: Limits::default(),
            on_transient_error: None,
        }
    }

    /// Returns the runtime, on which code that is generic over it can spawn tasks and sleep.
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

    /// Sets the directory in which the identity, the epochs and the last view are persisted across
    /// restarts. Only one process can use it at a time.
    ///
    /// Without a data directory nothing is persisted: after a restart, the member relies on its
    /// clock to pick a higher epoch and on its seeds to rejoin.
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.source.dir = Some(dir.into());
        self
    }

    /// Sets the invite with which to enrol if [`Builder::data_dir`] holds no usable identity, or if
    /// the CA no longer renews the certificate. It is safe to leave it in the configuration: a
    /// revoked member never uses it. See [`obtain_identity`](crate::enrol::obtain_identity).
    pub fn invite(mut self, invite: impl Into<String>) -> Self {
        self.source.join_method = Some(JoinMethod::Invite(invite.into()));
        self
    }

    /// Enrols and renews with a platform's token instead of an invite. Requires [`Builder::data_dir`]. See
    /// [`obtain_identity_with_token`](crate::enrol::obtain_identity_with_token).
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
        self.source.join_method = Some(JoinMethod::Open(root.into()));
        self
    }

    /// Sets the UDP address to listen on. Defaults to all interfaces. Port 0 picks a free port; see
    /// [`Client::local_addr`]. With a [`Builder::data_dir`], the previous run's port is tried
    /// first, so that peers find the member at the address they remember.
    pub fn bind(mut self, addr: SocketAddr) -> Self {
        self.bind = addr;
        self
    }

    /// Adds an address at which peers can reach this member, for example through a NAT. Can be
    /// called up to [`ADDRS_MAX`](ifrit_core::ADDRS_MAX) times. Port 0 is replaced with the
    /// listening port.
    ///
    /// By default, a member that listens on all interfaces advertises the local address that routes
    /// to the CA or a seed, and updates it when it changes.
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

    /// Adds the address (`host:port`) of a member to join through. It is resolved again on every
    /// attempt. Up to [`SEEDS_MAX`](ifrit_core::SEEDS_MAX) seeds can be added, in addition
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

    /// Declares a name, such as `web-1`, which all members see as `declared_name`. See [`Tags`].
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

    /// Offers a service instance with the member's first values. If the member restarts within the patience, the
    /// instance then stays listed throughout.
    ///
    /// An instance that [`Services::register`](super::discovery::Services::register) would reject causes a warning. If
    /// it only lacks a role or an address, it is published anyway, and listed once the member has that.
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
    pub fn handlers(mut self, handlers: Handlers) -> Self {
        self.handlers.push(handlers);
        self
    }

    /// Sets whether the member also receives the broadcasts of up to ten minutes before its first start.
    /// Disabled by default, because an old command, such as `flush`, would take effect again.
    pub fn broadcast_history(mut self, enabled: bool) -> Self {
        self.broadcast_history = enabled;
        self
    }

    /// Sets the interval between rounds of [gossip](Client::set_gossip). Defaults to the network's
    /// Δ (0.9 s on a LAN), and is at least
    /// 10 ms. It does not affect the
    /// membership protocol.
    pub fn gossip_interval(mut self, interval: Duration) -> Self {
        self.gossip_interval = Some(interval);
        self
    }

    /// Sets whether the member's event loop runs on the caller's runtime. Disabled by default.
    ///
    /// **By default the loop has its own thread**, and only handlers run on the caller's runtime.
    /// The member then stays live however busy or blocked the application is, so "live" says
    /// nothing about a hung application: check that with a request. The loop can still be stalled
    /// by a CPU quota on the whole process, by closures that run on it ([`Client::query`],
    /// [`Client::wait_for`], [`Client::among`]), and by a `tracing` subscriber that blocks. A stall
    /// is reported as [`Notice::Stalled`](super::Notice::Stalled).
    ///
    /// Enable this option for tests with paused time, or to run many members in one process. A task
    /// that blocks the runtime for longer than the network's patience then takes the member down.
    pub fn single_runtime(mut self, enabled: bool) -> Self {
        self.is_single_runtime = enabled;
        self
    }

    /// Records every input to the core, and a digest of its outputs, in a trace file for `ifrit-sim
    /// replay` (see [`ifrit_core::recorder`]). The file has mode 0600 and contains certificates,
    /// addresses, tags, values and **the payloads of one-way messages**, but no private key.
    ///
    /// **Keep the file secret.** Whoever can follow it as it grows can hide a crash from this member,
    /// and whoever has a copy can join an open network.
    ///
    /// Each run has its own file. The traces of earlier runs are renamed to `PATH.1`, `PATH.2` and
    /// so on, and the oldest are deleted to stay within [`Limits::record_bytes`]. A replay needs
    /// the start of its run, so a recording that fills half of that limit stops.
    ///
    /// Recording never blocks the member. If the disk is too slow or full, the trace is truncated
    /// and a message is logged.
    pub fn record(mut self, path: impl Into<PathBuf>) -> Self {
        self.record = Some(path.into());
        self
    }

    /// Replaces the default limits on requests, handlers, queues and recordings.
    pub fn limits(mut self, limits: Limits) -> Self {
        self.limits = limits;
        self
    }

    /// Makes [`Builder::start`] wait for the end of a [transient](StartError::is_transient) error, such as an
    /// unreachable CA, a wrong clock or a full disk. It tries again every few seconds without a limit, and calls
    /// `on_error` after each failure. By default, the first error is returned.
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
    /// The member joins the network in the background; use [`Client::joined`] to wait for it.
    ///
    /// # Errors
    /// See [`StartError`]. On failure, nothing is left running, and the socket and the data
    /// directory are released.
    ///
    /// # Cancel safety
    /// If cancelled, the member may still enrol, and then releases its directory. The next start waits for that.
    pub async fn start(self) -> Result<Client, StartError> {
        // Use the error level so that the span is enabled whenever any of its events is. The field
        // is called `label` because JSON output uses `name` for the span name.
        let label = self.tags.declared_name.as_deref();
        let span = tracing::error_span!(parent: None, "member", id = Empty, label);
        self.launch(span.clone()).instrument(span).await
    }

    /// Like [`Builder::start`], but the member neither sends nor receives anything until [`Client::announce`].
    /// Use this if your handlers need the [`Client`], so that no peer finds the member without them.
    ///
    /// Until then, requests and streams fail with `UnknownMember`, and messages and broadcasts wait. [`Client::leave`]
    /// only stops the member, because nobody knows of this run.
    ///
    /// ```
    /// # use ifrit_driver::{Builder, Handlers, Runtime};
    /// # async fn example(builder: Builder<impl Runtime>) -> Result<(), Box<dyn std::error::Error>> {
    /// let me = builder.start_unannounced().await?;
    /// let id = me.id();
    /// me.register(Handlers::new().on_request(move |_, _| async move { Ok(id.to_string()) })).await?;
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
