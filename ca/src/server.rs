//! The CA's HTTPS server.
//!
//! The server runs on dedicated threads, so it works with any async runtime. It uses one thread per
//! connection, and [`ConnectionLimiter`] bounds the number of connections.

use super::{
    Ca, DATABASE_FILE,
    api::HttpApi,
    error::{CaError, Reason},
    http,
    tls::Acceptor,
    tokens::Trust,
};
use crate::connections::{ConnectionLimiter, ConnectionPermit};
use futures_channel::oneshot;
use ifrit_core::{MemberId, Mono, Now, Wall, certificate::Grant, params::ClusterSpec};
use ifrit_driver::{
    enrol::protocol::CHECK_IN_PATH,
    host::{TimedStream, check_trusted},
    internals::dialable,
};
use ifrit_node::{CONTACTS_MAX, internals::LogThrottle};
use std::{
    io::{self, Read, Write},
    net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    panic::{AssertUnwindSafe, catch_unwind},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime},
};

/// Maximum number of concurrent connections. Each uses about 100 kB.
const CONNECTIONS_MAX: usize = 256;
/// Maximum number of connection threads. The thread of an evicted connection keeps running briefly.
const THREADS_MAX: usize = CONNECTIONS_MAX * 2;
/// Timeout for an entire connection, covering the handshake, one request and one response.
const CONNECTION_TIMEOUT: Duration = Duration::from_secs(20);
/// Grace period for open connections to finish when the server stops.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay after a failed `accept`, for example when file descriptors are exhausted.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Maximum time to wait for another process to release the database.
const BUSY_TIMEOUT: Duration = Duration::from_secs(5);
const BUSY_RETRY: Duration = Duration::from_millis(50);
/// Maximum number of bytes drained after rejecting a request. Closing a socket with unread data
/// would make TCP discard the response.
const UNREAD_MAX: u64 = 1024 * 1024;
/// Interval between [ticks](Ca::tick).
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// Lifetime of invites created by [`Server::invite`].
const INVITE_LIFETIME: Duration = Duration::from_secs(3600);

/// Error returned when the CA server fails to start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The directory has no usable CA.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// The server failed to bind the address.
    #[error("failed to listen on {addr}: {cause}{}", listen_advice(cause))]
    Listen {
        /// The address.
        addr: String,
        /// The underlying I/O error.
        cause: io::Error,
    },
    /// The server listens on all interfaces, but no advertised address is set.
    #[error(
        "{0} is a wildcard address: set an advertised address (HOST:PORT) at which new members can reach the CA"
    )]
    NoAddress(SocketAddr),
}

fn listen_advice(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::AddrInUse => "; free the port, or choose a different one",
        io::ErrorKind::AddrNotAvailable => "; listen on an address of this machine, or on 0.0.0.0",
        _ => "",
    }
}

/// Builder for a [`Server`].
#[derive(Clone, Debug)]
pub struct ServerBuilder {
    dir: PathBuf,
    cluster: Option<ClusterSpec>,
    listen: String,
    advertise: Option<String>,
    trust: Trust,
    contacts: usize,
}

/// Runs a CA on `listen` (`host:port`; port 0 picks a free port). If `dir` contains no CA, a new
/// cluster is created with the default [`ClusterSpec`]: 1000 members in one data centre, of which
/// up to 10 % may be Byzantine.
///
/// The directory contains the CA's key, so keep it private and back it up. See [`builder`] for more
/// options.
///
/// ```no_run
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let ca = ifrit_ca::serve("ca", "127.0.0.1:8300").await?;
/// println!("{}", ca.invite().await?); // pass this to `invite` on a member's builder
/// # Ok(()) }
/// ```
///
/// # Errors
/// Returns a [`ServeError`] if the server fails to start.
///
/// # Cancel safety
/// If cancelled, the CA's files may have been created, but no server keeps running.
pub async fn serve(dir: impl Into<PathBuf>, listen: impl ToString) -> Result<Server, ServeError> {
    builder(dir).cluster(ClusterSpec::default()).listen(listen).start().await
}

/// Returns a builder for a server that runs the CA in `dir`. By default, the server listens on a
/// free port on the loopback interface.
///
/// ```no_run
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let ca = ifrit_ca::builder("ca").listen("0.0.0.0:8300").advertise("ca.example:8300").start().await?;
/// # Ok(()) }
/// ```
pub fn builder(dir: impl Into<PathBuf>) -> ServerBuilder {
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).to_string();
    ServerBuilder {
        dir: dir.into(),
        cluster: None,
        listen,
        advertise: None,
        trust: Trust::default(),
        contacts: CONTACTS_MAX,
    }
}

impl ServerBuilder {
    /// Sets the parameters used to create a cluster if the directory contains no CA. They cannot be
    /// changed later.
    #[must_use]
    pub fn cluster(mut self, spec: ClusterSpec) -> Self {
        self.cluster = Some(spec);
        self
    }

    /// Sets the address to listen on (`host:port`). Port 0 picks a free port. Members renew their
    /// certificates at the address where they enrolled, so it should be stable.
    #[must_use]
    pub fn listen(mut self, addr: impl ToString) -> Self {
        self.listen = addr.to_string();
        self
    }

    /// Sets the address at which new members reach the server (`host:port`), if it differs from the
    /// listen address. This address is included in invites.
    #[must_use]
    pub fn advertise(mut self, addr: impl Into<String>) -> Self {
        self.advertise = Some(addr.into());
        self
    }

    /// Sets the number of contacts given to a new member, up to [`CONTACTS_MAX`].
    #[must_use]
    pub fn contacts(mut self, contacts: usize) -> Self {
        self.contacts = contacts;
        self
    }

    /// Sets the rules and keys by which workloads enrol with a platform's token.
    #[must_use]
    pub fn trust(mut self, trust: Trust) -> Self {
        self.trust = trust;
        self
    }

    /// Starts the server. If another process has the CA open, waits briefly for it to be released.
    ///
    /// # Errors
    /// Returns a [`ServeError`] if the server fails to start. Unless [`ServerBuilder::cluster`] was
    /// called, the directory must already contain a CA.
    ///
    /// # Cancel safety
    /// If cancelled, the CA's files may have been created, but no server keeps running.
    pub async fn start(self) -> Result<Server, ServeError> {
        unblock(move || self.start_blocking()).await
    }

    pub(crate) fn start_blocking(self) -> Result<Server, ServeError> {
        let Self { dir, cluster, listen, advertise, trust, contacts } = self;

        let bound =
            TcpListener::bind(&listen).and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (local_addr, listener) =
            bound.map_err(|cause| ServeError::Listen { addr: listen, cause })?;
        if local_addr.ip().is_unspecified() && advertise.is_none() {
            return Err(ServeError::NoAddress(local_addr));
        }

        let address = advertise.unwrap_or_else(|| local_addr.to_string());
        let ca = open(&dir, cluster.as_ref())?;
        ca.set_address(&address)?;

        let shared = Arc::new(Shared {
            service: HttpApi::new(Arc::new(ca)).with_contacts(contacts).with_probing(),
            address,
            origin: Instant::now(),
            tls: Acceptor::default(),
            log_throttles: Mutex::default(),
            limiter: ConnectionLimiter::new(CONNECTIONS_MAX),
            is_stopped: AtomicBool::new(false),
        });
        shared.service.ca().tick(shared.now());
        shared.service.set_trust(trust);

        let accepting = shared.clone();
        let thread = thread::spawn(move || {
            let (running, stopped) = sync_channel(0);
            thread::scope(|scope| {
                let shared = &accepting;
                scope.spawn(move || tick(shared, &stopped));
                accept(listener, shared);
                drop(running);
            });
        });
        Ok(Server { shared, local_addr, thread: Some(thread) })
    }
}

/// Opens or creates the CA. Retries while another process has it open.
fn open(dir: &Path, cluster: Option<&ClusterSpec>) -> Result<Ca, CaError> {
    check_trusted(dir, &[DATABASE_FILE])?;
    let deadline = Instant::now() + BUSY_TIMEOUT;
    loop {
        match (Ca::open(dir), cluster) {
            (Err(CaError(Reason::Busy(_))), _) if Instant::now() < deadline => {
                thread::park_timeout(BUSY_RETRY)
            }
            (Err(CaError(Reason::Missing(_))), Some(spec)) => return Ca::init(dir, spec, wall()),
            (opened, _) => return opened,
        }
    }
}

/// A running CA server. Dropping it stops the server; use [`Server::stop`] to also wait for the
/// shutdown to complete.
#[derive(Debug)]
pub struct Server {
    shared: Arc<Shared>,
    local_addr: SocketAddr,
    thread: Option<JoinHandle<()>>,
}

/// State shared by all connections.
#[derive(Debug)]
struct Shared {
    service: HttpApi,
    /// The address at which new members reach the server.
    address: String,
    origin: Instant,
    tls: Acceptor,
    /// Log throttles for accepted and rejected requests, respectively.
    log_throttles: Mutex<[LogThrottle; 2]>,
    limiter: Arc<ConnectionLimiter>,
    is_stopped: AtomicBool,
}

impl Server {
    /// Returns the address that the server is listening on, including the assigned port.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// Returns the address at which new members reach the server. This address is included in
    /// invites.
    pub fn address(&self) -> &str {
        &self.shared.address
    }

    /// Returns the underlying [`Ca`], which provides all administrative operations. Its methods
    /// block on disk I/O for a few milliseconds.
    pub fn ca(&self) -> &Arc<Ca> {
        self.shared.service.ca()
    }

    /// Returns the number of requests so far, by path and status.
    pub fn requests(&self) -> super::api::RequestCounts {
        self.shared.service.requests()
    }

    /// Returns `true` if the database can be read, and has had no fault in the last 30 s. Blocks on
    /// disk I/O, and once a minute for as long as it takes to verify the whole file.
    pub fn is_healthy(&self) -> bool {
        self.shared.guarded(|| self.ca().is_healthy()).unwrap_or(false)
    }

    /// Replaces the [rules and keys](ServerBuilder::trust), for example when an issuer rotates its
    /// keys.
    pub fn set_trust(&self, trust: Trust) {
        self.shared.service.set_trust(trust);
    }

    /// Creates a single-use invite that is valid for one hour. Pass it to `invite` on a member's
    /// builder, and keep it secret.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the invite cannot be created.
    ///
    /// # Cancel safety
    /// If cancelled, an invite may be created whose secret nobody knows.
    pub async fn invite(&self) -> Result<String, CaError> {
        self.invite_many(1, INVITE_LIFETIME).await
    }

    /// Creates an invite for up to `uses` new members, which expires after `lifetime`.
    ///
    /// # Errors
    /// Returns a [`CaError`] if the invite cannot be created.
    ///
    /// # Cancel safety
    /// If cancelled, an invite may be created whose secret nobody knows.
    pub async fn invite_many(&self, uses: u32, lifetime: Duration) -> Result<String, CaError> {
        self.invite_with(uses, lifetime, Grant::default()).await
    }

    /// Like [`Server::invite_many`], but the certificates attest a name and roles, or are
    /// ephemeral.
    ///
    /// ```no_run
    /// # async fn run(ca: ifrit_ca::Server) -> Result<(), ifrit_ca::CaError> {
    /// let grant = ifrit_ca::Grant::default().with_role("web").ephemeral();
    /// let invite = ca.invite_with(100, std::time::Duration::from_secs(3600), grant).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns a [`CaError`] if the grant is invalid, or has a name that is in use or would be
    /// shared.
    ///
    /// # Cancel safety
    /// If cancelled, an invite may be created whose secret nobody knows.
    pub async fn invite_with(
        &self,
        uses: u32,
        lifetime: Duration,
        grant: Grant,
    ) -> Result<String, CaError> {
        let shared = self.shared.clone();
        let create = move || {
            shared.service.ca().invite_with(&shared.address, uses, lifetime, &grant, wall())
        };
        let invite = unblock(create).await?;
        Ok(invite.to_string())
    }

    /// Permanently revokes a member and returns the new revocation list. Members fetch the list
    /// within a minute. To distribute it immediately, pass it to `set_revocations` on any member.
    ///
    /// # Errors
    /// Returns [`NotFound`](crate::CaErrorKind::NotFound) if the member is unknown, or another
    /// [`CaError`] if the revocation fails.
    ///
    /// # Cancel safety
    /// If cancelled, the member may still be revoked. It is safe to repeat.
    pub async fn revoke(&self, member: MemberId) -> Result<Vec<u8>, CaError> {
        let ca = self.ca().clone();
        let list = unblock(move || ca.revoke(&member, "", wall())).await?;
        Ok(list.signed().bytes().to_vec())
    }

    /// Stops the server. Waits for open connections to finish, then releases the address and the
    /// directory.
    ///
    /// # Cancel safety
    /// If cancelled, the server stops in the background.
    pub async fn stop(mut self) {
        unblock(move || {
            let Some(thread) = self.thread.take() else { return };
            while !thread.is_finished() && self.signal_stop().is_err() {
                thread::park_timeout(ACCEPT_RETRY);
            }
            // The thread has exited even if it panicked.
            let _ = thread.join();
        })
        .await;
    }

    /// Signals [`accept`] to return. Wakes it with a new connection, because std cannot interrupt a
    /// blocking `accept`.
    fn signal_stop(&self) -> io::Result<()> {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        TcpStream::connect_timeout(&dialable(self.local_addr), ACCEPT_RETRY).map(drop)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.thread.is_some()
            && let Err(error) = self.signal_stop()
        {
            tracing::debug!(%error, "failed to wake the CA server; it will stop on the next connection");
        }
    }
}

impl Shared {
    fn now(&self) -> Now {
        Now { mono: Mono::default() + self.origin.elapsed(), wall: wall() }
    }

    /// Runs an operation on the database, which panics on some kinds of damage. The file is then
    /// verified before it is used again, and the CA is unhealthy meanwhile.
    fn guarded<T>(&self, operation: impl FnOnce() -> T) -> Option<T> {
        catch_unwind(AssertUnwindSafe(operation))
            .inspect_err(|_| self.service.ca().abandon_storage())
            .ok()
    }

    /// Logs a request. Successful check-ins are routine and only logged at debug level. Anyone can
    /// trigger rejections, and members can renew repeatedly, so both kinds of message are
    /// rate-limited. The audit log records every granted request.
    fn log(&self, from: IpAddr, response: &super::api::Response, is_check_in: bool) {
        let status = response.status;
        let is_rejected = status != 200;
        let body = if is_rejected { serde_json::from_slice(&response.body).ok() } else { None };
        let why = body.as_ref().and_then(|body: &serde_json::Value| body["error"].as_str());

        let mut log_throttles = self.log_throttles.lock().unwrap_or_else(PoisonError::into_inner);
        let suppressed = if is_check_in && !is_rejected {
            None
        } else {
            log_throttles[usize::from(is_rejected)].check(Instant::now())
        };

        match suppressed {
            Some(suppressed) => tracing::info!(%from, status, why, suppressed, "request"),
            None => tracing::debug!(%from, status, why, "request"),
        }
    }
}

/// Returns the current system time, for use with the methods of [`Ca`].
pub fn wall() -> Wall {
    Wall::default() + SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// Runs `work` on a new thread. It runs to completion even if the future is dropped.
async fn unblock<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (done, result) = oneshot::channel();
    thread::spawn(move || done.send(work()));
    result.await.expect("blocking task does not panic")
}

/// Passes the time to the CA until the sender of `stopped` is dropped.
fn tick(shared: &Shared, stopped: &Receiver<()>) {
    while stopped.recv_timeout(TICK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
        shared.guarded(|| {
            shared.service.ca().tick(shared.now());
            // This finds and logs faults even if nobody asks.
            shared.service.ca().is_healthy()
        });
    }
}

/// Accepts connections until the server is stopped, then waits for their threads to exit.
fn accept(listener: TcpListener, shared: &Arc<Shared>) {
    // Each connection thread holds a sender until it exits.
    let (alive, ended) = sync_channel::<()>(0);
    loop {
        let accepted = listener.accept();
        if shared.is_stopped.load(Ordering::Relaxed) {
            break;
        }

        let spawned =
            accepted.and_then(|(stream, from)| spawn(stream, from.ip(), shared, alive.clone()));
        if let Err(error) = spawned {
            tracing::debug!(%error, "failed to accept a connection");
            thread::park_timeout(ACCEPT_RETRY);
        }
    }

    drop(listener);
    shared.limiter.drain(STOP_TIMEOUT);
    drop(alive);
    // Nothing is ever sent, so this blocks until all threads have dropped their senders.
    let _ = ended.recv();
}

/// Serves a connection on a new thread, if the connection limit allows it.
fn spawn(
    stream: TcpStream,
    from: IpAddr,
    shared: &Arc<Shared>,
    alive: SyncSender<()>,
) -> io::Result<()> {
    // Each thread holds one reference to `shared`.
    if Arc::strong_count(shared) > THREADS_MAX {
        return Ok(());
    }

    let stream = Arc::new(stream);
    let shared = shared.clone();
    let closing = stream.clone();
    let close = move || _ = closing.shutdown(Shutdown::Both);
    let Some(permit) = shared.limiter.admit(from, close) else { return Ok(()) };

    let serve = move || {
        let _alive = alive;
        // `shared` is dropped before `alive`, so that the database can be closed once all threads
        // have exited.
        let shared = shared;
        if let Some(Err(error)) =
            shared.guarded(|| handle_connection(&stream, from, &permit, &shared))
        {
            tracing::debug!(%from, %error, "connection failed");
        }
    };
    thread::Builder::new().spawn(serve).map(drop)
}

fn handle_connection(
    stream: &Arc<TcpStream>,
    from: IpAddr,
    permit: &ConnectionPermit,
    shared: &Shared,
) -> io::Result<()> {
    let mut socket = TimedStream::new(stream.clone(), CONNECTION_TIMEOUT);
    let mut tls = shared.tls.accept(shared.service.ca(), wall())?;
    let mut tls = rustls::Stream::new(&mut tls, &mut socket);

    let (is_check_in, response) = match http::read_request(&mut tls)? {
        Ok(request) => {
            let Some(_work) = permit.mark_busy() else { return Ok(()) };
            let response = shared.service.handle(
                shared.now(),
                from,
                &request.method,
                &request.path,
                &request.body,
            );
            (request.path == CHECK_IN_PATH, response)
        }
        Err(response) => (false, response),
    };
    shared.log(from, &response, is_check_in);

    http::write_response(&mut tls, &response)?;
    tls.conn.send_close_notify();
    tls.flush()?;
    stream.shutdown(Shutdown::Write)?;

    // Closing the socket with unread data would make TCP discard the response.
    io::copy(&mut socket.take(UNREAD_MAX), &mut io::sink())?;
    Ok(())
}
