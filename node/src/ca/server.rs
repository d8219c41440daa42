//! The CA's HTTPS server.
//!
//! It runs on its own threads, so it works with any async runtime. Each connection has a thread, and
//! [`ConnectionLimiter`] limits their number.

use super::{Ca, error::CaError, http, service::Service, tls::server_config};
use crate::{
    enrol::{CALL_PATH, https::TimedStream},
    limits::{
        CONTACTS_MAX,
        connections::{ConnectionLimiter, ConnectionPermit},
        log_throttle::LogThrottle,
    },
    pki::authority::Authority,
    types::addr::dialable,
};
use futures_channel::oneshot;
use ifrit_core::{MemberId, Mono, Now, Wall, params::NetworkSpec};
use rustls::{ServerConfig, ServerConnection};
use std::{
    io::{self, Read, Write},
    net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
        mpsc::{SyncSender, sync_channel},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime},
};

/// Connections at a time, about 100 kB each.
const CONNECTIONS_MAX: usize = 256;
/// Threads at a time. A connection that has lost its place still has a thread for a moment.
const THREADS_MAX: usize = CONNECTIONS_MAX * 2;
/// Time for a whole connection: handshake, one request, one response.
const CONNECTION_LIMIT: Duration = Duration::from_secs(20);
/// Time for open connections to end when the server stops.
const STOP_LIMIT: Duration = Duration::from_secs(5);
/// Wait after a failed accept, for example without free file descriptors.
const ACCEPT_RETRY: Duration = Duration::from_millis(100);
/// Another process may have the database open for a moment.
const BUSY_LIMIT: Duration = Duration::from_secs(5);
const BUSY_RETRY: Duration = Duration::from_millis(50);
/// Bytes read after a refusal. If unread ones remained, TCP would discard the answer.
const UNREAD_MAX: u64 = 1024 * 1024;
/// How long an invite of [`Server::invite`] is valid.
const INVITE_LIFETIME: Duration = Duration::from_secs(3600);

/// Why the CA's server does not start.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The directory has no usable CA.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// The server cannot listen on the address.
    #[error("cannot listen on {addr}: {source}; if another program uses this port, choose another one")]
    Listen {
        /// The address.
        addr: String,
        /// The cause.
        source: io::Error,
    },
    /// The server listens on all interfaces, and no address to advertise is set.
    #[error(
        "{0} means all interfaces: also advertise the address (HOST:PORT) at which newcomers reach the CA"
    )]
    NoAddress(SocketAddr),
}

/// Configures a [`Server`].
#[derive(Clone, Debug)]
pub struct Builder {
    dir: PathBuf,
    network: Option<NetworkSpec>,
    listen: String,
    advertise: Option<String>,
    contacts: usize,
}

/// Runs a CA on `listen` (`host:port`; port 0 takes any). If `dir` has none, it creates a network with the
/// default parameters of [`NetworkSpec`]: 1000 members, of which 10 % may lie, in one data centre.
///
/// The directory then contains the CA's key: keep it private, and back it up. [`builder`] has more options.
///
/// ```no_run
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let ca = ifrit_node::ca::serve("ca", "127.0.0.1:8300").await?;
/// println!("{}", ca.invite().await?); // for the `invite` of a member's builder
/// # Ok(()) }
/// ```
///
/// # Errors
/// [`ServeError`].
pub async fn serve(dir: impl Into<PathBuf>, listen: impl ToString) -> Result<Server, ServeError> {
    builder(dir).network(NetworkSpec::default()).listen(listen).start().await
}

/// Configures a server for the CA in `dir`. By default it listens on a free port of the loopback interface.
///
/// ```no_run
/// # async fn run() -> Result<(), Box<dyn std::error::Error>> {
/// let ca = ifrit_node::ca::builder("ca").listen("0.0.0.0:8300").advertise("ca.example:8300").start().await?;
/// # Ok(()) }
/// ```
pub fn builder(dir: impl Into<PathBuf>) -> Builder {
    let listen = SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).to_string();
    Builder { dir: dir.into(), network: None, listen, advertise: None, contacts: CONTACTS_MAX }
}

impl Builder {
    /// Creates a network with these parameters, if the directory has no CA. They cannot be changed later.
    #[must_use]
    pub fn network(mut self, wish: NetworkSpec) -> Self {
        self.network = Some(wish);
        self
    }

    /// Sets the address to listen on (`host:port`). Port 0 takes any. Members renew their certificates at the
    /// address where they enrolled, so it should stay the same.
    #[must_use]
    pub fn listen(mut self, addr: impl ToString) -> Self {
        self.listen = addr.to_string();
        self
    }

    /// Sets the address at which new members reach the server (`host:port`), if it differs from the one to
    /// listen on. Invites contain it.
    #[must_use]
    pub fn advertise(mut self, addr: impl Into<String>) -> Self {
        self.advertise = Some(addr.into());
        self
    }

    /// Sets how many contacts a new member gets, up to [`CONTACTS_MAX`].
    #[must_use]
    pub fn contacts(mut self, contacts: usize) -> Self {
        self.contacts = contacts;
        self
    }

    /// Starts the server. If another process has the CA open, it waits a moment.
    ///
    /// # Errors
    /// [`ServeError`]. Without [`Builder::network`], the directory must have a CA.
    pub async fn start(self) -> Result<Server, ServeError> {
        unblock(move || self.start_blocking()).await
    }

    pub(crate) fn start_blocking(self) -> Result<Server, ServeError> {
        let Self { dir, network, listen, advertise, contacts } = self;
        let bound = TcpListener::bind(&listen).and_then(|listener| Ok((listener.local_addr()?, listener)));
        let (local_addr, listener) = bound.map_err(|source| ServeError::Listen { addr: listen, source })?;
        if local_addr.ip().is_unspecified() && advertise.is_none() {
            return Err(ServeError::NoAddress(local_addr));
        }
        let address = advertise.unwrap_or_else(|| local_addr.to_string());
        let ca = open(&dir, network.as_ref())?;
        ca.set_address(&address)?;
        let shared = Arc::new(Shared {
            service: Service::new(Arc::new(ca)).telling(contacts).probing(),
            address,
            origin: Instant::now(),
            tls: Mutex::default(),
            gates: Mutex::default(),
            places: ConnectionLimiter::new(CONNECTIONS_MAX),
            is_stopped: AtomicBool::new(false),
        });
        let accepting = shared.clone();
        let thread = thread::spawn(move || accept(listener, &accepting));
        Ok(Server { shared, local_addr, thread: Some(thread) })
    }
}

/// Opens the CA, or creates one. Waits while another process has it open.
fn open(dir: &Path, network: Option<&NetworkSpec>) -> Result<Ca, CaError> {
    let until = Instant::now() + BUSY_LIMIT;
    loop {
        match (Ca::open(dir), network) {
            (Err(CaError::Busy(_)), _) if Instant::now() < until => thread::park_timeout(BUSY_RETRY),
            (Err(CaError::Missing(_)), Some(wish)) => return Ca::init(dir, wish, wall()),
            (opened, _) => return opened,
        }
    }
}

/// A running CA. Dropping it stops the server; [`Server::stop`] also waits for the end.
#[derive(Debug)]
pub struct Server {
    shared: Arc<Shared>,
    local_addr: SocketAddr,
    thread: Option<JoinHandle<()>>,
}

/// The state that all connections share.
#[derive(Debug)]
struct Shared {
    service: Service,
    /// The address at which new members reach the server.
    address: String,
    origin: Instant,
    /// The TLS configuration, and the signer that it was created for.
    tls: Mutex<Option<(Arc<Authority>, Arc<ServerConfig>)>>,
    /// Limit what is logged: one for granted requests, one for refused ones.
    gates: Mutex<[LogThrottle; 2]>,
    places: Arc<ConnectionLimiter>,
    is_stopped: AtomicBool,
}

impl Server {
    /// The address on which the server listens, with the actual port.
    pub fn local_addr(&self) -> SocketAddr {
        self.local_addr
    }

    /// The address at which new members reach the server. Invites contain it.
    pub fn address(&self) -> &str {
        &self.shared.address
    }

    /// The CA itself, with all functions for operators. They block for a few ms while they access the disk.
    pub fn ca(&self) -> &Arc<Ca> {
        self.shared.service.ca()
    }

    /// Creates an invite for one new member, valid for an hour. Pass it to `invite` of a member's builder.
    /// Keep it secret.
    ///
    /// # Errors
    /// [`CaError`].
    pub async fn invite(&self) -> Result<String, CaError> {
        self.invite_many(1, INVITE_LIFETIME).await
    }

    /// Creates an invite for up to `uses` new members, which expires after `lifetime`.
    ///
    /// # Errors
    /// [`CaError`].
    pub async fn invite_many(&self, uses: u32, lifetime: Duration) -> Result<String, CaError> {
        let shared = self.shared.clone();
        let invite =
            unblock(move || shared.service.ca().invite(&shared.address, uses, lifetime, wall())).await?;
        Ok(invite.to_string())
    }

    /// Revokes a member permanently, and returns the new revocation list. Each member fetches the list within
    /// a minute. To inform all members at once, pass it to `set_revocations` of one of them.
    ///
    /// # Errors
    /// [`CaError::NoMember`] if the CA does not know the member, or another [`CaError`].
    pub async fn revoke(&self, member: MemberId) -> Result<Vec<u8>, CaError> {
        let ca = self.ca().clone();
        let list = unblock(move || ca.revoke(&member, "", wall())).await?;
        Ok(list.signed().bytes().to_vec())
    }

    /// Stops the server: waits for open connections, then releases the address and the directory.
    pub async fn stop(mut self) {
        unblock(move || {
            let Some(thread) = self.thread.take() else { return };
            while !thread.is_finished() && self.end().is_err() {
                thread::park_timeout(ACCEPT_RETRY);
            }
            // A panic has ended it, too.
            let _ = thread.join();
        })
        .await;
    }

    /// Makes [`accept`] return. Only a new connection can wake it, because std has no other way.
    fn end(&self) -> io::Result<()> {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        TcpStream::connect_timeout(&dialable(self.local_addr), ACCEPT_RETRY).map(drop)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        if self.thread.is_some()
            && let Err(error) = self.end()
        {
            tracing::debug!(%error, "the CA stops with the next connection");
        }
    }
}

impl Shared {
    /// The TLS configuration for the CA's current root, which the operator may have replaced.
    fn tls(&self) -> Result<Arc<ServerConfig>, rustls::Error> {
        let authority = self.service.ca().authority();
        let mut tls = self.tls.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((of, config)) = &*tls
            && Arc::ptr_eq(of, &authority)
        {
            return Ok(config.clone());
        }
        let config = Arc::new(server_config(&authority)?);
        *tls = Some((authority, config.clone()));
        Ok(config)
    }

    fn now(&self) -> Now {
        Now { mono: Mono::default() + self.origin.elapsed(), wall: wall() }
    }

    /// Logs a request. Regular calls of members are not interesting. Strangers can cause refused requests at
    /// will, and members can renew again and again, so both kinds are rate limited. The CA's own log contains
    /// every granted request.
    fn log(&self, from: IpAddr, answer: &super::service::Answer, is_call: bool) {
        let (status, is_refused) = (answer.status, answer.status != 200);
        let body = if is_refused { serde_json::from_slice(&answer.body).ok() } else { None };
        let why = body.as_ref().and_then(|body: &serde_json::Value| body["error"].as_str());
        let mut gates = self.gates.lock().unwrap_or_else(PoisonError::into_inner);
        let suppressed =
            if is_call && !is_refused { None } else { gates[usize::from(is_refused)].pass(Instant::now()) };
        match suppressed {
            Some(suppressed) => tracing::info!(%from, status, why, suppressed, "request"),
            None => tracing::debug!(%from, status, why, "request"),
        }
    }
}

/// This machine's clock, for the functions of [`Ca`].
pub fn wall() -> Wall {
    Wall::default() + SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default()
}

/// Runs `work` on a new thread. It runs to its end even if the future is dropped.
async fn unblock<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (done, result) = oneshot::channel();
    thread::spawn(move || done.send(work()));
    result.await.expect("the work does not panic")
}

fn accept(listener: TcpListener, shared: &Arc<Shared>) {
    // Each thread has a sender until it ends.
    let (alive, ended) = sync_channel::<()>(0);
    loop {
        let accepted = listener.accept();
        if shared.is_stopped.load(Ordering::Relaxed) {
            break;
        }
        if let Err(error) =
            accepted.and_then(|(stream, from)| spawn(stream, from.ip(), shared, alive.clone()))
        {
            tracing::debug!(%error, "cannot accept a connection");
            thread::park_timeout(ACCEPT_RETRY);
        }
    }
    drop(listener);
    shared.places.end(STOP_LIMIT);
    drop(alive);
    // An error says that all have ended: nobody sends anything.
    let _ = ended.recv();
}

/// Serves a connection on a new thread, if there is a free place.
fn spawn(stream: TcpStream, from: IpAddr, shared: &Arc<Shared>, alive: SyncSender<()>) -> io::Result<()> {
    // Each thread has one.
    if Arc::strong_count(shared) > THREADS_MAX {
        return Ok(());
    }
    let (stream, shared) = (Arc::new(stream), shared.clone());
    let closing = stream.clone();
    let close = move || _ = closing.shutdown(Shutdown::Both);
    let Some(place) = shared.places.admit(from, close) else { return Ok(()) };
    let serve = move || {
        let _alive = alive;
        // Dropped before `alive`: when all threads have ended, the database is closed.
        let shared = shared;
        if let Err(error) = converse(&stream, from, &place, &shared) {
            tracing::debug!(%from, %error, "connection");
        }
    };
    thread::Builder::new().spawn(serve).map(drop)
}

/// Answers one request.
fn converse(
    stream: &Arc<TcpStream>,
    from: IpAddr,
    place: &ConnectionPermit,
    shared: &Shared,
) -> io::Result<()> {
    let mut socket = TimedStream::new(stream.clone(), CONNECTION_LIMIT);
    let mut tls = shared.tls().and_then(ServerConnection::new).map_err(io::Error::other)?;
    let mut tls = rustls::Stream::new(&mut tls, &mut socket);
    let (is_call, answer) = match http::read(&mut tls)? {
        Ok(request) => {
            let Some(_work) = place.work() else { return Ok(()) };
            let answer =
                shared.service.handle(shared.now(), from, &request.method, &request.path, &request.body);
            (request.path == CALL_PATH, answer)
        }
        Err(answer) => (false, answer),
    };
    shared.log(from, &answer, is_call);
    http::write(&mut tls, &answer)?;
    tls.conn.send_close_notify();
    tls.flush()?;
    stream.shutdown(Shutdown::Write)?;
    io::copy(&mut socket.take(UNREAD_MAX), &mut io::sink()).map(drop)
}
