//! The protocol core over TCP with mutual TLS, on mio. It probes over UDP, renews its certificate,
//! and leaves on Ctrl-C or `SIGTERM`. It greets every member that comes up with a message.
//!
//! ```sh
//! cargo run --example tcp_transport -- DIR IP:PORT [SEED]...
//! ```
//!
//! The member listens on IP:PORT, and keeps its state in DIR. On the first start, set `IFRIT_JOIN`
//! to an invite from `ifrit ca invite`, or create DIR with `ifrit ca issue --out DIR`. The first
//! member has no seeds. All members must run this program: it does not interoperate with the QUIC
//! of `ifrit-node`.
//!
//! This file is the event loop that [`ifrit_core::adapter`] describes.

mod ca;
mod connection;

use ca::Ca;
use connection::{Connection, link_error};
use ifrit_core::{
    Command, Config, Mono, Notification, Persist, Protocol, Refused, Seeds,
    adapter::{ConnectionId, StreamAdapter, StreamOutput},
};
use ifrit_driver::{Clock, enrol::obtain_identity, store::Store};
use ifrit_node::{Save, TlsConfigs};
use mio::{
    Events, Interest, Poll, Token,
    net::{TcpListener, TcpStream, UdpSocket},
};
use rustls::{ClientConnection, ServerConnection};
use signal_hook::consts::{SIGINT, SIGTERM};
use std::{
    collections::BTreeMap,
    io,
    net::SocketAddr,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

type Error = Box<dyn std::error::Error>;

/// Each turn of the event loop tries all sockets, so they need no distinct tokens.
const ANY: Token = Token(0);
/// Maximum number of packets, and of new connections, in one turn. A flood must not stall the
/// timers.
const BATCH_MAX: usize = 1024;
/// Longest sleep. A member without peers has no timer for hours, but the CA and signals need
/// attention.
const SLEEP_MAX: Duration = Duration::from_millis(500);

fn main() {
    // `RUST_LOG=ifrit_core=debug` shows why the member decides as it does.
    tracing_subscriber::fmt::init();

    if let Err(error) = run() {
        eprintln!("error: {error}");
        std::process::exit(1);
    }
}

fn run() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().collect();
    let [_, dir, listen, seeds @ ..] = &args[..] else {
        return Err("usage: tcp_transport DIR IP:PORT [SEED]...".into());
    };
    let listen = listen.parse().map_err(|_| "IP:PORT is not a socket address")?;
    let seeds: Result<_, _> = seeds.iter().map(|seed| seed.parse()).collect();
    let seeds = seeds.map_err(|_| "each SEED must be an IP:PORT")?;

    EventLoop::start(Path::new(dir), listen, seeds)?.run()
}

/// The core, and everything that it does not own itself: the sockets, the clock and the files.
struct EventLoop {
    adapter: StreamAdapter,
    clock: Clock,
    store: Store,
    ca: Option<Ca>,
    tls: TlsConfigs,
    /// The certificate that is on disk and in `tls`.
    certificate: Vec<u8>,
    seeds: Vec<SocketAddr>,
    poll: Poll,
    listener: TcpListener,
    udp: UdpSocket,
    connections: BTreeMap<ConnectionId, Connection>,
    is_signalled: Arc<AtomicBool>,
}

impl EventLoop {
    fn start(dir: &Path, listen: SocketAddr, seeds: Vec<SocketAddr>) -> Result<Self, Error> {
        let poll = Poll::new()?;
        let (mut udp, mut listener) = bind(listen)?;
        let addr = udp.local_addr()?;
        poll.registry().register(&mut udp, ANY, Interest::READABLE)?;
        poll.registry().register(&mut listener, ANY, Interest::READABLE)?;

        let clock = Clock::system();
        let mut store = Store::open(dir)?;
        let invite = std::env::var("IFRIT_JOIN").ok();
        obtain_identity(invite.as_deref(), &mut store, &[addr], clock.now().wall).map_err(
            |error| format!("failed to obtain an identity from DIR or IFRIT_JOIN: {error}"),
        )?;
        let saved = store.node_config(clock.now().wall)?;

        let mut config = Config::new(saved.identity.root.clone());
        config.addrs = vec![addr];
        config.seeds = Seeds::named(seeds.len().try_into()?);
        let identity = saved.identity.local();
        let protocol = Protocol::new(config, identity, saved.stored, saved.seed, clock.now())?;

        let is_signalled = Arc::new(AtomicBool::new(false));
        signal_hook::flag::register(SIGINT, is_signalled.clone())?;
        signal_hook::flag::register(SIGTERM, is_signalled.clone())?;

        println!("{} is listening on {addr}", saved.identity.id());
        Ok(Self {
            adapter: StreamAdapter::new(protocol),
            clock,
            store,
            tls: TlsConfigs::new(&saved.identity)?,
            certificate: saved.identity.certificate.der().to_vec(),
            ca: saved.ca.map(|ca| Ca::new(ca, saved.identity, addr)),
            seeds,
            poll,
            listener,
            udp,
            connections: BTreeMap::new(),
            is_signalled,
        })
    }

    /// The event loop: passes in what has arrived, performs the outputs, and sleeps.
    fn run(mut self) -> Result<(), Error> {
        let mut events = Events::with_capacity(64);
        loop {
            let is_flooded = self.receive_packets() | self.accept()?;
            for id in Vec::from_iter(self.connections.keys().copied()) {
                self.serve(id);
            }
            self.poll_ca();

            // A new certificate comes from the CA or, after a restore from a backup, from a peer.
            if self.adapter.view().own_certificate().der() != self.certificate {
                self.update_identity()?;
                println!("{} has renewed its certificate", self.adapter.view().me());
            }

            if self.is_signalled.swap(false, Ordering::Relaxed) {
                self.adapter.command(self.clock.now(), Command::Leave)?;
            }

            self.adapter.wake();
            let deadline = self.perform_outputs()?;
            if self.adapter.has_left() {
                break;
            }

            // A signal ends the sleep with an error. Waking early is harmless.
            if !is_flooded {
                let timeout = deadline.map_or(SLEEP_MAX, |at| self.clock.until(at).min(SLEEP_MAX));
                _ = self.poll.poll(&mut events, Some(timeout));
            }
        }

        if let Some(ca) = self.ca {
            ca.leave(self.clock.now().wall)?;
        }
        Ok(())
    }

    /// Performs all pending outputs. Returns the next deadline.
    fn perform_outputs(&mut self) -> Result<Option<Mono>, Error> {
        loop {
            match self.adapter.poll(self.clock.now()) {
                StreamOutput::Connect { id, addr } => self.connect(id, addr)?,
                StreamOutput::ConnectSeed { id, seed } => {
                    self.connect(id, self.seeds[usize::from(seed)])?;
                }
                StreamOutput::Write { id, bytes } => {
                    if let Some(connection) = self.connections.get_mut(&id)
                        && let Err(error) = connection.write(&bytes, &mut self.adapter)
                    {
                        self.on_error(id, &error);
                    }
                }
                StreamOutput::Close { id } => _ = self.connections.remove(&id),

                // A failed send is like packet loss, which the core tolerates.
                StreamOutput::Packet { to, bytes, .. } => _ = self.udp.send_to(&bytes, to),

                // If the disk can stall, write on another thread.
                StreamOutput::Persist { seq, what } => {
                    self.persist(what)?;
                    self.adapter.on_persisted(seq);
                }
                StreamOutput::Notify(notification) => self.on_notification(notification)?,
                StreamOutput::Wait { until } => return Ok(until),
            }
        }
    }

    /// The application: greets each member that comes up, and prints what happens.
    fn on_notification(&mut self, notification: Notification) -> Result<(), Error> {
        match notification {
            Notification::Up { member, .. } => {
                println!("{member} is up");
                if let Err(refused) = self.adapter.send(self.clock.now(), member, 0, b"hello") {
                    println!("cannot greet {member}: {refused}");
                }
            }
            Notification::Message { from, bytes } => {
                println!("{from} says {}", bytes.escape_ascii())
            }

            Notification::RootRotated { .. } | Notification::TimingChanged => {
                self.update_identity()?
            }
            Notification::Revoked { member } if member == self.adapter.view().me() => {
                println!("{member} has been revoked");
                return Err("this member must enrol again, in a new directory".into());
            }
            other => println!("{other}"),
        }
        Ok(())
    }

    /// Passes received packets to the adapter. Returns `true` if there may be more.
    fn receive_packets(&mut self) -> bool {
        let mut buffer = [0; 2048];
        for _ in 0..BATCH_MAX {
            let Ok((len, from)) = self.udp.recv_from(&mut buffer) else { return false };
            self.adapter.on_packet(self.clock.now(), from, None, &buffer[..len]);
        }
        true
    }

    /// Accepts waiting connections. Returns `true` if there may be more.
    fn accept(&mut self) -> Result<bool, Error> {
        for _ in 0..BATCH_MAX {
            let Ok((tcp, from)) = self.listener.accept() else { return Ok(false) };

            let id = self.adapter.accept(self.clock.now(), from.ip());
            let tls = ServerConnection::new(self.tls.server(self.clock.now().wall))?;
            self.open(id, Ok(tcp), tls.into());
        }
        Ok(true)
    }

    fn connect(&mut self, id: ConnectionId, addr: SocketAddr) -> Result<(), Error> {
        let config = self.tls.client(self.clock.now().wall);
        let tls = ClientConnection::new(config, TlsConfigs::server_name())?;
        self.open(id, TcpStream::connect(addr), tls.into());
        Ok(())
    }

    fn open(&mut self, id: ConnectionId, tcp: io::Result<TcpStream>, tls: rustls::Connection) {
        let registered = tcp.and_then(|mut tcp| {
            tcp.set_nodelay(true)?;
            self.poll.registry().register(
                &mut tcp,
                ANY,
                Interest::READABLE | Interest::WRITABLE,
            )?;
            Ok(tcp)
        });

        match registered {
            Ok(tcp) => _ = self.connections.insert(id, Connection::new(id, tcp, tls)),
            Err(error) => self.on_error(id, &error),
        }
    }

    /// Reads and writes as much on a connection as its socket and the adapter allow.
    fn serve(&mut self, id: ConnectionId) {
        let Self { adapter, clock, tls, connections, .. } = self;
        let Some(connection) = connections.get_mut(&id) else { return };

        let result = connection.handshake().and_then(|certificate| {
            if let Some(certificate) = certificate {
                // The peer's certificate may be from a root that this member has not heard of yet.
                // If the core rejects that root, it rejects the peer too.
                if let Some(root) = tls.learned_root() {
                    _ = adapter.command(clock.now(), Command::SetRoot(root.bundle()));
                }
                adapter.on_authenticated(id, &certificate);
            }

            connection.receive(adapter)?;
            connection.flush(adapter)
        });

        if let Err(error) = result {
            self.on_error(id, &error);
        }
    }

    fn on_error(&mut self, id: ConnectionId, error: &io::Error) {
        self.connections.remove(&id);
        self.adapter.on_closed(id, link_error(error));
    }

    fn poll_ca(&mut self) {
        let Some(ca) = &mut self.ca else { return };

        for command in ca.poll(&self.adapter.view(), self.clock.now()) {
            let is_root = matches!(command, Command::SetRoot(_));

            match self.adapter.command(self.clock.now(), command) {
                Ok(()) | Err(Refused::Left) => {}
                // The CA also sends the roots that this member knows already.
                Err(Refused::WrongCertificate) if is_root => {}
                Err(refused) => eprintln!("the CA's response was rejected: {refused}"),
            }
        }
    }

    /// Saves the current root and certificate, and uses them for new connections.
    fn update_identity(&mut self) -> Result<(), Error> {
        let view = self.adapter.view();
        self.store.save(&Save::Root(view.root().bundle()))?;
        self.certificate = view.own_certificate().der().to_vec();
        self.store.save(&Save::Certificate(self.certificate.clone()))?;
        Ok(self.tls.update(&view)?)
    }

    fn persist(&mut self, state: Persist) -> Result<(), Error> {
        let save = match state {
            Persist::EpochCeiling(ceiling) => Save::EpochCeiling(ceiling),
            Persist::Records => {
                let mut snapshot = Vec::new();
                self.adapter.view().snapshot(&mut snapshot);
                Save::Records(snapshot)
            }
        };
        Ok(self.store.save(&save)?)
    }
}

/// Binds the same port for UDP and TCP.
fn bind(listen: SocketAddr) -> Result<(UdpSocket, TcpListener), Error> {
    // For port 0, the system chooses a port that is free for UDP, but may be in use for TCP.
    let mut retries = if listen.port() == 0 { 16 } else { 0 };
    loop {
        let udp = UdpSocket::bind(listen)?;
        match TcpListener::bind(udp.local_addr()?) {
            Ok(listener) => return Ok((udp, listener)),
            Err(error) if error.kind() == io::ErrorKind::AddrInUse && retries > 0 => retries -= 1,
            Err(error) => return Err(error.into()),
        }
    }
}
