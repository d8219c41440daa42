//! The protocol core over TCP with mutual TLS, using only this crate, rustls and mio.
//!
//! `tls DIR IP:PORT [SEED]...` loads the identity that `ifrit ca issue --out DIR` has created, and
//! greets every member that comes up with a message. Peers must be able to reach IP, so it cannot
//! be `0.0.0.0`. Its seeds must run this program too: the transport differs from the QUIC of
//! `ifrit-node`, so the two do not interoperate.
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
    Action, Config, Input, MemberId, Notification, Now, Persist, PersistedState, Protocol, Refused,
    RngSeed, Seeds,
};
use link::{Link, Origin};
use mio::{
    Events, Interest, Poll, Token,
    net::{TcpListener, TcpStream},
};
use std::{
    collections::BTreeMap,
    error::Error,
    fs,
    io::{self, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
    time::{Duration, Instant, SystemTime},
};

/// Maximum number of incomplete handshakes. Further incoming connections are dropped.
const HANDSHAKES_MAX: usize = 64;
/// Time limit for a handshake. It is also the window in which two links count as simultaneous.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Delay before retrying input that the core has rejected, and between checks of slow handshakes.
const RETRY: Duration = Duration::from_millis(5);

struct Member {
    protocol: Protocol,
    origin: Instant,
    dir: PathBuf,
    seeds: Vec<SocketAddr>,
    tls: tls::Tls,
    poll: Poll,
    handshakes: Vec<Link>,
    links: BTreeMap<MemberId, Link>,
}

fn main() -> Result<(), Box<dyn Error>> {
    let args: Vec<String> = std::env::args().collect();
    let [_, dir, listen, seeds @ ..] = &args[..] else {
        return Err("usage: tls DIR IP:PORT [SEED]...".into());
    };
    let (dir, poll) = (PathBuf::from(dir), Poll::new()?);
    let seeds: Vec<SocketAddr> = seeds.iter().map(|seed| seed.parse()).collect::<Result<_, _>>()?;
    let mut listener = TcpListener::bind(listen.parse()?)?;
    poll.registry().register(&mut listener, Token(0), Interest::READABLE)?;

    let (tls, root, identity) = tls::load(&dir)?;
    let addrs = vec![listener.local_addr()?];
    let config = Config {
        addrs,
        // Without UDP, members are probed over links, so a slow handshake can look like a crash.
        has_packets: false,
        seeds: Seeds::named(seeds.len().try_into()?),
        ..Config::new(root)
    };
    let ceiling = fs::read(dir.join("core-epoch")).ok().and_then(|bytes| bytes.try_into().ok());
    let stored = PersistedState {
        epoch_ceiling: ceiling.map_or(0, u64::from_be_bytes),
        records: fs::read(dir.join("core-view")).unwrap_or_default(),
    };
    let origin = Instant::now();
    let now = Now::from_std(origin, origin, SystemTime::now());
    let protocol = Protocol::new(config, identity, stored, RngSeed(tls.random()?), now)?;
    println!("{} is listening on {}", protocol.view().me(), listener.local_addr()?);

    let (handshakes, links) = (Vec::new(), BTreeMap::new());
    let mut member = Member { protocol, origin, dir, seeds, tls, poll, handshakes, links };
    let mut events = Events::with_capacity(64);
    loop {
        while let Ok((tcp, _)) = listener.accept() {
            if member.handshakes.len() < HANDSHAKES_MAX {
                member.open(Ok(tcp), Origin::Accepted)?;
            }
        }
        member.advance_handshakes()?;
        // Read before firing timers, so that a pong that has arrived is not counted as missed.
        let has_backlog = member.receive()?;
        member.handle(Input::Wake)?;
        let mut timeout = member.perform_actions()?;
        if has_backlog || !member.handshakes.is_empty() {
            timeout = timeout.min(RETRY);
        }
        // Waking early, for example after a signal, is harmless.
        let _ = member.poll.poll(&mut events, Some(timeout));
    }
}

impl Member {
    fn now(&self) -> Now {
        Now::from_std(self.origin, Instant::now(), SystemTime::now())
    }

    fn handle(&mut self, event: Input<'_>) -> Result<(), Refused> {
        self.protocol.handle(self.now(), event)
    }

    /// Performs all pending actions. Returns the time until the next deadline.
    fn perform_actions(&mut self) -> Result<Duration, Box<dyn Error>> {
        loop {
            match self.protocol.poll_action() {
                Action::Datagram { to, token, bytes } => {
                    if !self.links.get_mut(&to).is_some_and(|link| link.send_datagram(&bytes)) {
                        self.handle(Input::SendFailed { token })?;
                    }
                }
                Action::Packet { .. } => unreachable!("`has_packets` is false"),
                Action::Frame { to, lane, bytes } => {
                    if let Some(link) = self.links.get_mut(&to) {
                        link.send_frame(lane, &bytes);
                    }
                }
                Action::Dial { member, addr, .. } => {
                    self.handle(Input::Dialing { member })?;
                    self.open(TcpStream::connect(addr), Origin::Member(member))?;
                }
                Action::DialSeed { seed } => {
                    self.open(
                        TcpStream::connect(self.seeds[usize::from(seed)]),
                        Origin::Seed(seed),
                    )?;
                }
                Action::Disconnect { member, .. } => {
                    // Earlier frames may say why, for example that the peer is revoked.
                    let _ = self.links.remove(&member).map(|mut link| link.flush());
                    self.handshakes.retain(|link| link.origin != Origin::Member(member));
                }
                Action::Persist { seq, what } => {
                    let (mut name, mut bytes) = ("core-view", Vec::new());
                    match what {
                        Persist::EpochCeiling(ceiling) => {
                            (name, bytes) = ("core-epoch", ceiling.to_be_bytes().into())
                        }
                        Persist::Records => self.protocol.view().snapshot(&mut bytes),
                    }
                    save(&self.dir, name, &bytes)?;
                    self.handle(Input::Persisted { seq })?;
                }
                Action::Notify(notification) => self.on_notification(notification),
                Action::Wait { until, .. } => {
                    if !self.flush()? {
                        return Ok(
                            until.map_or(Duration::MAX, |until| until.since(self.now().mono))
                        );
                    }
                }
            }
        }
    }

    /// The application.
    fn on_notification(&mut self, notification: Notification) {
        match notification {
            Notification::Up { member, .. } => {
                println!("{member} is up");
                if let Err(refused) =
                    self.handle(Input::Send { to: member, token: 0, bytes: b"hello" })
                {
                    println!("failed to greet {member}: {refused}");
                }
            }
            // Otherwise members with a certificate from the new root could not connect.
            Notification::RootRotated { .. } => self.tls.set_root(self.protocol.view().root()),
            Notification::Message { from, bytes } => {
                println!("{from} says {}", bytes.escape_ascii())
            }
            Notification::Unreported(advice) => println!("bug in this event loop: {advice}"),
            other => match other.liveness() {
                Some((member, _)) => println!("{member} is down"),
                None => println!("{other:?}"),
            },
        }
    }

    fn open(&mut self, tcp: io::Result<TcpStream>, origin: Origin) -> Result<(), Refused> {
        match tcp.and_then(|tcp| Link::new(tcp, origin, &self.tls, self.poll.registry())) {
            Ok(link) => self.handshakes.push(link),
            Err(_) => self.on_handshake_failed(origin)?,
        }
        Ok(())
    }

    fn on_handshake_failed(&mut self, origin: Origin) -> Result<(), Refused> {
        match origin {
            // If the peer's own dial has succeeded, this one no longer matters.
            Origin::Member(member) if !self.links.contains_key(&member) => {
                self.handle(Input::LinkDown { member })
            }
            Origin::Seed(seed) => self.handle(Input::SeedDown { seed }),
            Origin::Member(_) | Origin::Accepted => Ok(()),
        }
    }

    fn advance_handshakes(&mut self) -> Result<(), Box<dyn Error>> {
        for mut link in std::mem::take(&mut self.handshakes) {
            match link.handshake() {
                Ok(Some(certificate)) => self.on_authenticated(link, &certificate)?,
                Ok(None) if link.age() < HANDSHAKE_TIMEOUT => self.handshakes.push(link),
                Ok(None) | Err(_) => self.on_handshake_failed(link.origin)?,
            }
        }
        Ok(())
    }

    fn on_authenticated(&mut self, link: Link, certificate: &[u8]) -> Result<(), Box<dyn Error>> {
        let (me, member, origin) =
            (self.protocol.view().me(), self.tls.id_of(certificate)?, link.origin);
        if member == me || matches!(origin, Origin::Member(dialled) if dialled != member) {
            return Ok(self.on_handshake_failed(origin)?);
        }
        // If both sides dial at once, both keep the link that the lower id has dialled. An older
        // link is replaced, because the peer would not dial if that link still worked.
        let is_winner = |link: &Link| (link.origin == Origin::Accepted) == (member < me);
        if !self
            .links
            .get(&member)
            .is_some_and(|old| is_winner(old) && old.age() < HANDSHAKE_TIMEOUT)
        {
            self.perform_actions()?; // they refer to the old link
            self.links.insert(member, link);
            self.handle(Input::LinkUp { member, certificate })?;
        }
        if let Origin::Seed(seed) = origin {
            self.handle(Input::SeedUp { seed, member })?;
        }
        Ok(())
    }

    /// Passes received packets to the core. Returns `true` if some must be retried.
    fn receive(&mut self) -> Result<bool, Box<dyn Error>> {
        let mut has_backlog = false;
        for member in self.links.keys().copied().collect::<Vec<_>>() {
            let (now, protocol) = (self.now(), &mut self.protocol);
            let deliver = |event: Input<'_>| protocol.handle(now, event).is_ok();
            match self.links.get_mut(&member).map(|link| link.receive(member, deliver)) {
                Some(Ok(is_drained)) => has_backlog |= !is_drained,
                Some(Err(_)) => self.on_link_lost(member)?,
                None => {}
            }
            self.perform_actions()?;
        }
        Ok(has_backlog)
    }

    /// Writes to all sockets. Returns `true` if that has produced events for the core.
    fn flush(&mut self) -> Result<bool, Refused> {
        let results: Vec<_> = self.links.iter_mut().map(|(id, link)| (*id, link.flush())).collect();
        let mut has_events = false;
        for (member, result) in results {
            has_events |= !result.as_ref().is_ok_and(Vec::is_empty);
            let Ok(written) = result else {
                self.on_link_lost(member)?;
                continue;
            };
            for (lane, bytes) in written {
                self.handle(Input::Written { member, lane, bytes })?;
            }
        }
        Ok(has_events)
    }

    fn on_link_lost(&mut self, member: MemberId) -> Result<(), Refused> {
        self.links.remove(&member);
        self.handle(Input::LinkDown { member })
    }
}

/// Replaces a file atomically and durably.
fn save(dir: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let mut file = fs::File::create(dir.join("core-new"))?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(dir.join("core-new"), dir.join(name))?;
    if cfg!(unix) { fs::File::open(dir)?.sync_all() } else { Ok(()) }
}
