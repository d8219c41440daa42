//! Runs the bare core over a custom transport: four members on four threads, connected by in-memory
//! channels. One member is killed and reported down by its peers, then restarts and is reported up
//! again. Run with `cargo run -p ifrit-node --example core_only`.
//!
//! A transport must identify the peer on each link, pass on that peer's certificate, preserve the
//! order within each lane, and report when a link closes (see `ifrit_core` for the full contract).
//! Here, `Transport` does all of this. It tags every message with its sender, so members cannot
//! impersonate each other. On a real network, TLS provides that guarantee.
#![expect(
    clippy::disallowed_methods,
    reason = "the event loop reads the clocks and passes the time in"
)]

use ifrit_node::{
    ifrit_core::{
        Action, Config, Event, Lane, MemberId, Mono, NetworkId, Notification, Now, Persist,
        PersistedState, Protocol, RecoveryPolicy, Refused, RngSeed, Seeds, Wall,
        crypto::Signer,
        params::{NetworkSpec, Preset},
    },
    pki::{Authority, Identity, RingVerifier, generate_key},
};
use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::{
        Arc, Mutex, MutexGuard,
        mpsc::{Receiver, RecvTimeoutError, Sender, channel},
    },
    thread::{self, JoinHandle},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

type Error = Box<dyn std::error::Error + Send + Sync>;

enum Message {
    Up(Vec<u8>),
    Seed(u16),
    Dialing,
    Down,
    Datagram(Vec<u8>),
    Frame(Lane, Vec<u8>),
    Kill,
}

type Envelope = (MemberId, Message);

/// In-memory transport that tracks the running members and the links between them.
#[derive(Default)]
struct Transport {
    mailboxes: HashMap<MemberId, (Sender<Envelope>, Vec<u8>)>,
    links: BTreeSet<(MemberId, MemberId)>,
}

fn pair(a: MemberId, b: MemberId) -> (MemberId, MemberId) {
    (a.min(b), a.max(b))
}

impl Transport {
    fn deliver(&self, from: MemberId, to: MemberId, message: Message) {
        if let Some((mailbox, _)) = self.mailboxes.get(&to) {
            let _ = mailbox.send((from, message)); // fails if the member has just exited
        }
    }

    /// Sends a message if the two members are linked.
    fn send(&self, from: MemberId, to: MemberId, message: Message) {
        if self.links.contains(&pair(from, to)) {
            self.deliver(from, to, message);
        }
    }

    /// Opens a link and gives each side its peer's certificate, unless the members are already
    /// linked.
    fn dial(&mut self, from: MemberId, to: MemberId) {
        self.deliver(to, from, Message::Dialing);
        let (Some(mine), Some(theirs)) = (self.mailboxes.get(&from), self.mailboxes.get(&to))
        else {
            return self.deliver(to, from, Message::Down);
        };
        let (mine, theirs) = (mine.1.clone(), theirs.1.clone());
        if self.links.insert(pair(from, to)) {
            self.deliver(to, from, Message::Up(theirs));
            self.deliver(from, to, Message::Up(mine));
        }
    }

    fn disconnect(&mut self, from: MemberId, to: MemberId) {
        if self.links.remove(&pair(from, to)) {
            self.deliver(from, to, Message::Down);
        }
    }

    fn remove_member(&mut self, member: MemberId) {
        self.mailboxes.remove(&member);
        let linked: Vec<_> =
            self.links.iter().filter(|(a, b)| *a == member || *b == member).copied().collect();
        for (a, b) in linked {
            self.disconnect(member, if a == member { b } else { a });
        }
    }
}

fn locked(transport: &Mutex<Transport>) -> MutexGuard<'_, Transport> {
    transport.lock().expect("lock is not poisoned")
}

/// Event loop of a single member. Runs until the member is killed, then returns its persisted
/// state.
struct Runner {
    member: Protocol,
    me: MemberId,
    transport: Arc<Mutex<Transport>>,
    mailbox: Receiver<Envelope>,
    /// Messages that the core cannot accept yet (backpressure). They must not be dropped or
    /// reordered.
    backlog: VecDeque<Envelope>,
    seeds: Vec<MemberId>,
    disk: PersistedState,
    notify_tx: Sender<(MemberId, Notification)>,
    clock: Instant,
}

fn now(clock: Instant) -> Now {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    Now {
        mono: Mono(0) + clock.elapsed(),
        wall: Wall(since.map_or(0, |since| since.as_millis() as u64)),
    }
}

impl Runner {
    fn run(mut self) -> PersistedState {
        loop {
            let until = self.drain();
            let timeout =
                until.map_or(Duration::from_secs(1), |until| until.since(now(self.clock).mono));
            let timeout = if self.backlog.is_empty() { timeout } else { Duration::from_millis(5) };
            match self.mailbox.recv_timeout(timeout) {
                Ok((_, Message::Kill)) | Err(RecvTimeoutError::Disconnected) => break,
                Ok(message) => self.backlog.push_back(message),
                Err(RecvTimeoutError::Timeout) => {
                    _ = self.member.handle(now(self.clock), Event::Wake)
                }
            }
            while let Some(message) = self.backlog.pop_front() {
                if self.handle_message(&message) == Err(Refused::Backpressure) {
                    self.backlog.push_front(message);
                    break;
                }
            }
        }
        locked(&self.transport).remove_member(self.me);
        self.disk
    }

    fn handle_message(&mut self, (from, message): &Envelope) -> Result<(), Refused> {
        let (now, from) = (now(self.clock), *from);
        match message {
            Message::Up(certificate) => {
                self.member.handle(now, Event::LinkUp { member: from, certificate })
            }
            Message::Seed(seed) => {
                self.member.handle(now, Event::SeedUp { seed: *seed, member: from })
            }
            Message::Dialing => self.member.handle(now, Event::Dialing { member: from }),
            Message::Down => self.member.handle(now, Event::LinkDown { member: from }),
            Message::Datagram(bytes) => self.member.handle(now, Event::Datagram { from, bytes }),
            Message::Frame(lane, bytes) => {
                self.member.handle(now, Event::Frame { from, lane: *lane, bytes })
            }
            Message::Kill => Ok(()),
        }
    }

    /// Performs all pending actions and returns the time at which the core must next be woken.
    fn drain(&mut self) -> Option<Mono> {
        let mut events: Vec<Event<'static>> = Vec::new();
        loop {
            let mut transport = locked(&self.transport);
            match self.member.poll_action() {
                Action::Datagram { to, bytes, .. } => {
                    transport.send(self.me, to, Message::Datagram(bytes.to_vec()))
                }
                Action::Frame { to, lane, bytes } => {
                    transport.send(self.me, to, Message::Frame(lane, bytes.to_vec()));
                    events.push(Event::Written { member: to, lane, bytes: bytes.len() as u32 });
                }
                Action::Dial { member, .. } => transport.dial(self.me, member),
                Action::DialSeed { seed } => match self.seeds.get(usize::from(seed)).copied() {
                    Some(id) if transport.mailboxes.contains_key(&id) => {
                        transport.dial(self.me, id);
                        transport.deliver(id, self.me, Message::Seed(seed));
                    }
                    _ => events.push(Event::SeedDown { seed }),
                },
                Action::Disconnect { member, .. } => transport.disconnect(self.me, member),
                Action::Persist { seq, what } => {
                    match what {
                        Persist::EpochCeiling(ceiling) => self.disk.epoch_ceiling = ceiling,
                        Persist::Records => {
                            self.disk.records.clear();
                            self.member.view().snapshot(&mut self.disk.records);
                        }
                    }
                    events.push(Event::Persisted { seq }); // only after the write is durable (R15)
                }
                Action::Notify(notification) => _ = self.notify_tx.send((self.me, notification)),
                Action::Wait { until, .. } if events.is_empty() => return until,
                Action::Wait { .. } => {
                    for event in events.drain(..) {
                        self.member
                            .handle(now(self.clock), event)
                            .expect("these events are always accepted");
                    }
                }
            }
        }
    }
}

/// Starts a member, or restarts it from its persisted state.
fn start(
    identity: &Identity,
    disk: PersistedState,
    seeds: Vec<MemberId>,
    transport: &Arc<Mutex<Transport>>,
    notify_tx: &Sender<(MemberId, Notification)>,
) -> Result<JoinHandle<PersistedState>, Error> {
    let (clock, me, (sender, mailbox)) = (Instant::now(), identity.id(), channel());
    let config = Config {
        root: identity.root.clone(),
        addrs: vec!["127.0.0.1:1".parse()?], // unused, but members without an address are never dialled
        tags: Vec::new(),
        seeds: Seeds::named(seeds.len() as u16),
        recovery: RecoveryPolicy::default(),
        verifier: Arc::new(RingVerifier),
    };
    let seed = RngSeed(generate_key().scalar()); // any 32 random bytes
    let member = Protocol::new(config, identity.local(), disk.clone(), seed, now(clock))?;
    locked(transport).mailboxes.insert(me, (sender, identity.certificate.der().to_vec()));
    let (transport, notify_tx) = (Arc::clone(transport), notify_tx.clone());
    let backlog = VecDeque::new();
    let runner = Runner { member, me, transport, mailbox, backlog, seeds, disk, notify_tx, clock };
    Ok(thread::spawn(|| runner.run()))
}

/// Waits until three members have each reported a notification for which `describe` returns `Some`.
fn wait_for_reports(
    notify_rx: &Receiver<(MemberId, Notification)>,
    describe: impl Fn(&Notification) -> Option<String>,
) -> Result<(), Error> {
    let mut reporters = BTreeSet::new();
    while reporters.len() < 3 {
        let (member, notification) = notify_rx.recv_timeout(Duration::from_secs(60))?;
        if let Some(state) = describe(&notification) {
            println!("  {member:?} reports it {state}");
            reporters.insert(member);
        }
    }
    Ok(())
}

fn main() -> Result<(), Error> {
    let spec =
        NetworkSpec { members: 8, rings: Some(3), preset: Preset::Local, ..NetworkSpec::default() };
    let (begin, hour) = (now(Instant::now()).wall, Duration::from_secs(3600));
    let ca = Authority::create(
        generate_key(),
        NetworkId(generate_key().scalar()),
        &spec,
        begin,
        begin + hour,
    )?;
    let mut identities = Vec::new();
    for serial in 2..6 {
        let (key, id) = (generate_key(), MemberId(generate_key().scalar()));
        let certificate = ca.issue(&key.public_key(), id, begin, begin + hour, serial);
        identities.push(Identity::new(ca.root().der(), &certificate, key)?);
    }
    let first = identities[0].id();
    let (transport, (notify_tx, notify_rx)) =
        (Arc::new(Mutex::new(Transport::default())), channel());
    let mut threads = Vec::new();
    for identity in &identities {
        let seeds = if identity.id() == first { Vec::new() } else { vec![first] };
        threads.push(start(identity, PersistedState::default(), seeds, &transport, &notify_tx)?);
    }
    let victim = identities[3].id();
    let up = |notification: &Notification| match notification {
        Notification::Up { member, epoch } if *member == victim => {
            Some(format!("up, epoch {epoch}"))
        }
        _ => None,
    };
    let down = |notification: &Notification| match notification {
        Notification::Down { accusation: by } if by.accused == victim => {
            Some(format!("down: accused by {:?} on ring {}", by.accuser, by.ring))
        }
        _ => None,
    };
    println!("{victim:?} joins through {first:?}, like every other member");
    wait_for_reports(&notify_rx, up)?;
    println!("{victim:?} is killed");
    locked(&transport).deliver(first, victim, Message::Kill);
    let disk = threads.remove(3).join().map_err(|_| "a member panicked")?;
    wait_for_reports(&notify_rx, down)?;
    println!("{victim:?} restarts from its persisted state");
    threads.push(start(&identities[3], disk, vec![first], &transport, &notify_tx)?);
    wait_for_reports(&notify_rx, up)
}
