//! The core alone, over a transport of its own: four members in four threads, linked by pipes in memory. One
//! is killed, and the others see it down. Then it restarts, and they see it up again.
//! `cargo run -p ifrit-node --example core_only`
//!
//! A transport must know which member a link leads to, pass on that peer's certificate, keep each lane in
//! order, and report when a link ends (`ifrit_core` has the contract). Here `Post` does all this. It
//! writes the sender on every letter, so nobody can use another member's name. Over a network, TLS ensures
//! that.
#![expect(clippy::disallowed_methods, reason = "this is the edge: here clocks are read, to be handed in")]

use ifrit_node::{
    ifrit_core::{
        Action, Config, Event, Lane, MemberId, Mono, NetworkId, Notification, Now, Persist, PersistedState,
        Protocol, RecoveryPolicy, Refused, RngSeed, Seeds, Wall,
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

enum Letter {
    Up(Vec<u8>),
    Seed(u16),
    Dialing,
    Down,
    Datagram(Vec<u8>),
    Frame(Lane, Vec<u8>),
    Kill,
}

/// The sender and the letter.
type Mail = (MemberId, Letter);

/// The transport: the running members, and which of them are linked.
#[derive(Default)]
struct Post {
    boxes: HashMap<MemberId, (Sender<Mail>, Vec<u8>)>,
    links: BTreeSet<(MemberId, MemberId)>,
}

fn pair(a: MemberId, b: MemberId) -> (MemberId, MemberId) {
    (a.min(b), a.max(b))
}

impl Post {
    fn put(&self, from: MemberId, to: MemberId, letter: Letter) {
        if let Some((mailbox, _)) = self.boxes.get(&to) {
            let _ = mailbox.send((from, letter)); // fails if the member has just ended
        }
    }

    /// Sends a letter if the two are linked.
    fn send(&self, from: MemberId, to: MemberId, letter: Letter) {
        if self.links.contains(&pair(from, to)) {
            self.put(from, to, letter);
        }
    }

    /// Gives each end the other's certificate, unless they are linked already.
    fn dial(&mut self, from: MemberId, to: MemberId) {
        self.put(to, from, Letter::Dialing);
        let (Some(mine), Some(theirs)) = (self.boxes.get(&from), self.boxes.get(&to)) else {
            return self.put(to, from, Letter::Down);
        };
        let (mine, theirs) = (mine.1.clone(), theirs.1.clone());
        if self.links.insert(pair(from, to)) {
            self.put(to, from, Letter::Up(theirs));
            self.put(from, to, Letter::Up(mine));
        }
    }

    fn hang_up(&mut self, from: MemberId, to: MemberId) {
        if self.links.remove(&pair(from, to)) {
            self.put(from, to, Letter::Down);
        }
    }

    fn gone(&mut self, who: MemberId) {
        self.boxes.remove(&who);
        let linked: Vec<_> = self.links.iter().filter(|(a, b)| *a == who || *b == who).copied().collect();
        linked.into_iter().for_each(|(a, b)| self.hang_up(who, if a == who { b } else { a }));
    }
}

fn locked(post: &Mutex<Post>) -> MutexGuard<'_, Post> {
    post.lock().expect("nobody panics with the post in hand")
}

/// The loop of one member. It ends when the member is killed, and returns what was on its disk.
struct Runner {
    member: Protocol,
    me: MemberId,
    post: Arc<Mutex<Post>>,
    mailbox: Receiver<Mail>,
    /// Letters that the core cannot accept yet (backpressure). None may be lost, and all must stay in order.
    kept: VecDeque<Mail>,
    seeds: Vec<MemberId>,
    disk: PersistedState,
    told: Sender<(MemberId, Notification)>,
    clock: Instant,
}

fn now(clock: Instant) -> Now {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    Now { mono: Mono(0) + clock.elapsed(), wall: Wall(since.map_or(0, |since| since.as_millis() as u64)) }
}

impl Runner {
    fn run(mut self) -> PersistedState {
        loop {
            let until = self.drain();
            let wait = until.map_or(Duration::from_secs(1), |until| until.since(now(self.clock).mono));
            let wait = if self.kept.is_empty() { wait } else { Duration::from_millis(5) };
            match self.mailbox.recv_timeout(wait) {
                Ok((_, Letter::Kill)) | Err(RecvTimeoutError::Disconnected) => break,
                Ok(letter) => self.kept.push_back(letter),
                Err(RecvTimeoutError::Timeout) => _ = self.member.handle(now(self.clock), Event::Wake),
            }
            while let Some(letter) = self.kept.pop_front() {
                if self.take(&letter) == Err(Refused::Backpressure) {
                    self.kept.push_front(letter);
                    break;
                }
            }
        }
        locked(&self.post).gone(self.me);
        self.disk
    }

    fn take(&mut self, (from, letter): &Mail) -> Result<(), Refused> {
        let (now, from) = (now(self.clock), *from);
        match letter {
            Letter::Up(certificate) => self.member.handle(now, Event::LinkUp { member: from, certificate }),
            Letter::Seed(seed) => self.member.handle(now, Event::SeedUp { seed: *seed, member: from }),
            Letter::Dialing => self.member.handle(now, Event::Dialing { member: from }),
            Letter::Down => self.member.handle(now, Event::LinkDown { member: from }),
            Letter::Datagram(bytes) => self.member.handle(now, Event::Datagram { from, bytes }),
            Letter::Frame(lane, bytes) => self.member.handle(now, Event::Frame { from, lane: *lane, bytes }),
            Letter::Kill => Ok(()),
        }
    }

    /// Handles all actions. Returns when the core wants to wake.
    fn drain(&mut self) -> Option<Mono> {
        let mut answers: Vec<Event<'static>> = Vec::new();
        loop {
            let mut post = locked(&self.post);
            match self.member.poll_action() {
                Action::Datagram { to, bytes, .. } => {
                    post.send(self.me, to, Letter::Datagram(bytes.to_vec()))
                }
                Action::Frame { to, lane, bytes } => {
                    post.send(self.me, to, Letter::Frame(lane, bytes.to_vec()));
                    answers.push(Event::Written { member: to, lane, bytes: bytes.len() as u32 });
                }
                Action::Dial { member, .. } => post.dial(self.me, member),
                Action::DialSeed { seed } => match self.seeds.get(usize::from(seed)).copied() {
                    Some(id) if post.boxes.contains_key(&id) => {
                        post.dial(self.me, id);
                        post.put(id, self.me, Letter::Seed(seed));
                    }
                    _ => answers.push(Event::SeedDown { seed }),
                },
                Action::Disconnect { member, .. } => post.hang_up(self.me, member),
                Action::Persist { seq, what } => {
                    match what {
                        Persist::EpochCeiling(ceiling) => self.disk.epoch_ceiling = ceiling,
                        Persist::Records => {
                            self.disk.records.clear();
                            self.member.view().snapshot(&mut self.disk.records);
                        }
                    }
                    answers.push(Event::Persisted { seq }); // after it is on disk (R15)
                }
                Action::Notify(notice) => _ = self.told.send((self.me, notice)),
                Action::Wait { until, .. } if answers.is_empty() => return until,
                Action::Wait { .. } => {
                    for answer in answers.drain(..) {
                        self.member.handle(now(self.clock), answer).expect("none of these is ever refused");
                    }
                }
            }
        }
    }
}

/// Starts a member, or restarts it with what was on its disk.
fn start(
    identity: &Identity,
    disk: PersistedState,
    seeds: Vec<MemberId>,
    post: &Arc<Mutex<Post>>,
    told: &Sender<(MemberId, Notification)>,
) -> Result<JoinHandle<PersistedState>, Error> {
    let (clock, me, (letters, mailbox)) = (Instant::now(), identity.id(), channel());
    let config = Config {
        root: identity.root.clone(),
        addrs: vec!["127.0.0.1:1".parse()?], // unused, but nobody dials a member without one
        tags: Vec::new(),
        seeds: Seeds::named(seeds.len() as u16),
        recovery: RecoveryPolicy::default(),
        verifier: Arc::new(RingVerifier),
    };
    let seed = RngSeed(generate_key().scalar()); // any 32 random bytes
    let member = Protocol::new(config, identity.local(), disk.clone(), seed, now(clock))?;
    locked(post).boxes.insert(me, (letters, identity.certificate.der().to_vec()));
    let (post, told) = (Arc::clone(post), told.clone());
    let kept = VecDeque::new();
    let runner = Runner { member, me, post, mailbox, kept, seeds, disk, told, clock };
    Ok(thread::spawn(|| runner.run()))
}

/// Waits until three members have reported `what`.
fn wait(
    heard: &Receiver<(MemberId, Notification)>,
    what: impl Fn(&Notification) -> Option<String>,
) -> Result<(), Error> {
    let mut by = BTreeSet::new();
    while by.len() < 3 {
        let (member, notice) = heard.recv_timeout(Duration::from_secs(60))?;
        if let Some(words) = what(&notice) {
            println!("  {member:?} sees it {words}");
            by.insert(member);
        }
    }
    Ok(())
}

fn main() -> Result<(), Error> {
    let wish = NetworkSpec { members: 8, rings: Some(3), preset: Preset::Local, ..NetworkSpec::default() };
    let (begin, hour) = (now(Instant::now()).wall, Duration::from_secs(3600));
    let ca =
        Authority::create(generate_key(), NetworkId(generate_key().scalar()), &wish, begin, begin + hour)?;
    let mut identities = Vec::new();
    for serial in 2..6 {
        let (key, id) = (generate_key(), MemberId(generate_key().scalar()));
        let certificate = ca.issue(&key.public_key(), id, begin, begin + hour, serial);
        identities.push(Identity::new(ca.root().der(), &certificate, key)?);
    }
    let first = identities[0].id();
    let (post, (told, heard)) = (Arc::new(Mutex::new(Post::default())), channel());
    let mut threads = Vec::new();
    for identity in &identities {
        let seeds = if identity.id() == first { Vec::new() } else { vec![first] };
        threads.push(start(identity, PersistedState::default(), seeds, &post, &told)?);
    }
    let victim = identities[3].id();
    let up = |notice: &Notification| match notice {
        Notification::Up { member, epoch } if *member == victim => Some(format!("up, epoch {epoch}")),
        _ => None,
    };
    let down = |notice: &Notification| match notice {
        Notification::Down { accusation: by } if by.accused == victim => {
            Some(format!("down: accused by {:?} on ring {}", by.accuser, by.ring))
        }
        _ => None,
    };
    println!("{victim:?} joins through {first:?}, as all do");
    wait(&heard, up)?;
    println!("{victim:?} is killed");
    locked(&post).put(first, victim, Letter::Kill);
    let disk = threads.remove(3).join().map_err(|_| "a member panicked")?;
    wait(&heard, down)?;
    println!("{victim:?} is started again, with what it had on disk");
    threads.push(start(&identities[3], disk, vec![first], &post, &told)?);
    wait(&heard, up)
}
