//! The protocol core over TCP with mutual TLS, using only this crate, rustls and mio.
//!
//! ```sh
//! cargo run --example tls -- DIR IP:PORT [SEED]...
//! ```
//!
//! The member loads the identity that `ifrit ca issue --out DIR` has created, and greets every
//! member that comes up with a message. Peers must be able to reach IP, so it cannot be `0.0.0.0`.
//! The seeds must run this program too: the transport differs from the QUIC of `ifrit-node`, so the
//! two do not interoperate.
//!
//! This file is the event loop, `link.rs` the transport, and `tls.rs` the authentication. The crate
//! documentation states the contract that they implement.
#![expect(
    clippy::disallowed_types,
    reason = "the event loop reads the clocks and passes the time in"
)]

mod link;
mod tls;

use ifrit_core::{
    Action, Config, Input, MemberId, Mono, Notification, Now, Persist, PersistedState, Protocol,
    Refused, RngSeed, Seeds,
};
use link::{Link, Origin, WrittenFrame};
use mio::{
    Events, Interest, Poll, Token,
    net::{TcpListener, TcpStream},
};
use std::{
    collections::BTreeMap,
    fs,
    io::{self, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

type Error = Box<dyn std::error::Error>;

/// Maximum number of incomplete handshakes. Further incoming connections are dropped.
const HANDSHAKES_MAX: usize = 64;
/// Time limit for a handshake. It is also the window in which two links count as simultaneous.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before retrying input that the core has rejected, and between checks of slow handshakes.
const RETRY: Duration = Duration::from_millis(5);

/// The files in which the core's state is saved.
const EPOCH_FILE: &str = "core-epoch";
const VIEW_FILE: &str = "core-view";

fn main() -> Result<(), Error> {
    let args: Vec<String> = std::env::args().collect();
    let [_, dir, listen, seeds @ ..] = &args[..] else {
        return Err("usage: tls DIR IP:PORT [SEED]...".into());
    };
    let seeds: Vec<SocketAddr> = seeds.iter().map(|seed| seed.parse()).collect::<Result<_, _>>()?;

    Host::start(PathBuf::from(dir), listen.parse()?, seeds)?.run()
}

/// The core, and everything that it does not own itself: the sockets, the clock and the files.
struct Host {
    protocol: Protocol,
    /// The instant at which the core's monotonic time is zero.
    started: Instant,
    dir: PathBuf,
    seeds: Vec<SocketAddr>,
    tls: tls::Tls,
    poll: Poll,
    listener: TcpListener,
    /// The links whose peer is not authenticated yet.
    handshakes: Vec<Link>,
    links: BTreeMap<MemberId, Link>,
}

impl Host {
    fn start(dir: PathBuf, listen: SocketAddr, seeds: Vec<SocketAddr>) -> Result<Self, Error> {
        // Each turn of the event loop tries all sockets, so they need no distinct tokens.
        let poll = Poll::new()?;
        let mut listener = TcpListener::bind(listen)?;
        poll.registry().register(&mut listener, Token(0), Interest::READABLE)?;

        let (tls, root, identity) = tls::load(&dir)?;
        let addr = listener.local_addr()?;
        let config = Config {
            addrs: vec![addr],
            // Without UDP, probes use the links, so a slow handshake can look like a crash.
            has_packets: false,
            seeds: Seeds::named(seeds.len().try_into()?),
            ..Config::new(root)
        };
        let stored = load_state(&dir)?;

        let started = Instant::now();
        let now = Now::from_std(started, started, SystemTime::now());
        let protocol = Protocol::new(config, identity, stored, RngSeed(tls.random()?), now)?;
        println!("{} is listening on {addr}", protocol.view().me());

        let handshakes = Vec::new();
        let links = BTreeMap::new();
        Ok(Self { protocol, started, dir, seeds, tls, poll, listener, handshakes, links })
    }

    /// The event loop: feeds the core, performs its actions, and sleeps until there is more to do.
    fn run(&mut self) -> Result<(), Error> {
        let mut events = Events::with_capacity(64);
        loop {
            self.accept()?;
            self.advance_handshakes()?;

            // Read before firing timers, so that a pong that has arrived is not counted as missed.
            let has_backlog = self.receive()?;
            self.handle(Input::Wake)?;

            let mut timeout = self.perform_actions()?;
            if has_backlog || !self.handshakes.is_empty() {
                timeout = timeout.min(RETRY);
            }

            // Waking early, for example after a signal, is harmless.
            _ = self.poll.poll(&mut events, Some(timeout));
        }
    }

    /// Performs all pending actions. Returns the time until the next deadline.
    fn perform_actions(&mut self) -> Result<Duration, Error> {
        loop {
            match self.protocol.poll_action() {
                Action::Packet { .. } => unreachable!("`has_packets` is false"),
                Action::Datagram { to, bytes } => {
                    _ = self.links.get_mut(&to).map(|link| link.send_datagram(&bytes))
                }
                Action::Frame { to, lane, bytes } => {
                    if let Some(link) = self.links.get_mut(&to) {
                        link.send_frame(lane, &bytes);
                    }
                }

                Action::Dial { member, addr, .. } => {
                    self.open(TcpStream::connect(addr), Origin::Member(member))?;
                }
                Action::DialSeed { seed } => {
                    let addr = self.seeds[usize::from(seed)];
                    self.open(TcpStream::connect(addr), Origin::Seed(seed))?;
                }
                Action::Disconnect { member, .. } => self.disconnect(member),

                Action::Persist { seq, what } => {
                    self.persist(what)?;
                    self.handle(Input::Persisted { seq })?;
                }
                Action::Notify(notification) => self.on_notification(notification),

                // If flushing feeds the core new inputs, there may be new actions too.
                Action::Wait { until, .. } => {
                    let has_fed_core = self.flush()?;
                    if !has_fed_core {
                        return Ok(self.time_until(until));
                    }
                }
            }
        }
    }

    /// The application: greets each member that comes up, and prints what happens.
    fn on_notification(&mut self, notification: Notification) {
        match notification {
            Notification::Up { member, .. } => {
                println!("{member} is up");
                let greeting = Input::Send { to: member, token: 0, bytes: b"hello" };
                if let Err(refused) = self.handle(greeting) {
                    println!("failed to greet {member}: {refused}");
                }
            }
            Notification::Message { from, bytes } => {
                println!("{from} says {}", bytes.escape_ascii());
            }

            // Otherwise members with a certificate from the new root could not connect.
            Notification::RootRotated { .. } => self.tls.set_root(self.protocol.view().root()),
            Notification::Unreported(advice) => println!("bug in this event loop: {advice}"),

            other => match other.liveness() {
                Some((member, _)) => println!("{member} is down"),
                None => println!("{other:?}"),
            },
        }
    }

    /// Accepts all waiting connections.
    fn accept(&mut self) -> Result<(), Refused> {
        while let Ok((tcp, _)) = self.listener.accept() {
            if self.handshakes.len() < HANDSHAKES_MAX {
                self.open(Ok(tcp), Origin::Accepted)?;
            }
        }
        Ok(())
    }

    /// Starts the handshake on a new connection.
    fn open(&mut self, tcp: io::Result<TcpStream>, origin: Origin) -> Result<(), Refused> {
        match tcp.and_then(|tcp| Link::new(tcp, origin, &self.tls, self.poll.registry())) {
            Ok(link) => self.handshakes.push(link),
            Err(_) => self.on_handshake_failed(origin)?,
        }
        Ok(())
    }

    fn advance_handshakes(&mut self) -> Result<(), Error> {
        for mut link in std::mem::take(&mut self.handshakes) {
            match link.handshake() {
                Ok(Some(certificate)) => self.on_authenticated(link, &certificate)?,
                Ok(None) if link.age() < HANDSHAKE_TIMEOUT => self.handshakes.push(link),
                Ok(None) | Err(_) => self.on_handshake_failed(link.origin)?,
            }
        }
        Ok(())
    }

    fn on_handshake_failed(&mut self, origin: Origin) -> Result<(), Refused> {
        match origin {
            Origin::Seed(seed) => self.handle(Input::SeedDown { seed }),
            Origin::Member(_) | Origin::Accepted => Ok(()),
        }
    }

    fn on_authenticated(&mut self, link: Link, certificate: &[u8]) -> Result<(), Error> {
        let member = self.tls.id_of(certificate)?;
        let origin = link.origin;

        // TLS accepts any member of the network, so check who has responded.
        let is_me = member == self.protocol.view().me();
        let is_wrong_member = matches!(origin, Origin::Member(dialled) if dialled != member);
        if is_me || is_wrong_member {
            self.on_handshake_failed(origin)?;
            return Ok(());
        }

        if !self.keeps_current_link(member) {
            // The pending actions refer to the old link.
            self.perform_actions()?;
            self.links.insert(member, link);
            self.handle(Input::LinkUp { member, certificate })?;
        }

        if let Origin::Seed(seed) = origin {
            self.handle(Input::SeedUp { seed, member })?;
        }
        Ok(())
    }

    /// Returns `true` if the current link to `peer` takes precedence over a new one.
    ///
    /// If both sides dial at once, both keep the link that the lower id has dialled. An older link
    /// is replaced, because the peer would not dial if that link still worked.
    fn keeps_current_link(&self, peer: MemberId) -> bool {
        let Some(link) = self.links.get(&peer) else { return false };

        let peer_has_dialled = link.origin == Origin::Accepted;
        let peer_is_lower = peer < self.protocol.view().me();
        let is_dialled_by_lower = peer_has_dialled == peer_is_lower;
        is_dialled_by_lower && link.age() < HANDSHAKE_TIMEOUT
    }

    /// Closes the link to `member`, and cancels any dial.
    fn disconnect(&mut self, member: MemberId) {
        if let Some(mut link) = self.links.remove(&member) {
            // Earlier frames may say why, for example that the peer is revoked.
            _ = link.flush();
        }
        self.handshakes.retain(|link| link.origin != Origin::Member(member));
    }

    fn on_link_lost(&mut self, member: MemberId) -> Result<(), Refused> {
        self.links.remove(&member);
        self.handle(Input::LinkDown { member })
    }

    /// Passes received packets to the core. Returns `true` if some must be retried.
    fn receive(&mut self) -> Result<bool, Error> {
        let members: Vec<MemberId> = self.links.keys().copied().collect();

        let mut has_backlog = false;
        for member in members {
            has_backlog |= self.receive_from(member)?;
            self.perform_actions()?;
        }
        Ok(has_backlog)
    }

    /// Like [`Host::receive`], for one link.
    fn receive_from(&mut self, member: MemberId) -> Result<bool, Refused> {
        let now = self.now();
        // An action may have closed the link in the meantime.
        let Some(link) = self.links.get_mut(&member) else { return Ok(false) };

        let deliver = |input: Input<'_>| self.protocol.handle(now, input).is_ok();
        let Ok(is_drained) = link.receive(member, deliver) else {
            self.on_link_lost(member)?;
            return Ok(false);
        };
        Ok(!is_drained)
    }

    /// Writes to all sockets. Returns `true` if that has fed the core any input.
    fn flush(&mut self) -> Result<bool, Refused> {
        let results: Vec<_> = self.links.iter_mut().map(|(id, link)| (*id, link.flush())).collect();

        let mut has_fed_core = false;
        for (member, result) in results {
            let Ok(frames) = result else {
                self.on_link_lost(member)?;
                has_fed_core = true;
                continue;
            };

            for WrittenFrame { lane, len } in frames {
                self.handle(Input::Written { member, lane, bytes: len })?;
                has_fed_core = true;
            }
        }
        Ok(has_fed_core)
    }

    fn persist(&self, state: Persist) -> io::Result<()> {
        match state {
            Persist::EpochCeiling(ceiling) => save(&self.dir, EPOCH_FILE, &ceiling.to_be_bytes()),
            Persist::Records => {
                let mut snapshot = Vec::new();
                self.protocol.view().snapshot(&mut snapshot);
                save(&self.dir, VIEW_FILE, &snapshot)
            }
        }
    }

    fn handle(&mut self, input: Input<'_>) -> Result<(), Refused> {
        self.protocol.handle(self.now(), input)
    }

    fn now(&self) -> Now {
        Now::from_std(self.started, Instant::now(), SystemTime::now())
    }

    fn time_until(&self, deadline: Option<Mono>) -> Duration {
        deadline.map_or(Duration::MAX, |deadline| deadline.since(self.now().mono))
    }
}

/// Loads what [`Host::persist`] has saved. On the first start, the files are missing.
fn load_state(dir: &Path) -> Result<PersistedState, Error> {
    // A lost epoch must not pass for a first start, or the member could sign an epoch twice.
    let epoch_ceiling = match fs::read(dir.join(EPOCH_FILE)) {
        Ok(bytes) => u64::from_be_bytes(bytes.try_into().map_err(|_| "core-epoch is damaged")?),
        Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
        Err(error) => return Err(error.into()),
    };

    // The saved view is only a cache.
    let records = fs::read(dir.join(VIEW_FILE)).unwrap_or_default();
    Ok(PersistedState { epoch_ceiling, records })
}

/// Replaces a file atomically and durably.
fn save(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let temporary = dir.join("core-new");
    let mut file = fs::File::create(&temporary)?;
    file.write_all(bytes)?;
    file.sync_all()?;

    // On Unix, the new name is durable only once the directory has been synced.
    fs::rename(&temporary, dir.join(name))?;
    if cfg!(unix) {
        fs::File::open(dir)?.sync_all()?;
    }
    Ok(())
}
