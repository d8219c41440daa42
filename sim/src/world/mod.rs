//! A deterministic world: members, virtual time, and the network between them.
//!
//! [`World`] passes events between parts that do not know each other:
//!
//! ```text
//!   Schedule ── due event ──► World ── Event ──► Process (the core, or a real node)
//!      ▲                     ▲    │                  │
//!      └── later events ── Net ◄──┴───── Action ─────┘      An Interceptor sees and changes what a Byzantine member sends and receives.
//! ```
//!
//! | file | content |
//! |---|---|
//! | `run` | how an event reaches a process, and what its actions do |
//! | `schedule`, `cpu` | what happens next, in which life of a process, and who has CPU time |
//! | `process`, [`state_machine`], [`quic`] | a member's machine, and what runs there |
//! | [`net`] | links, handshakes, latency, loss, partitions |
//! | [`interceptor`] | what makes a member Byzantine |
//! | `control`, `views`, `converged` | actions and queries for tests; a world that has already converged |

mod control;
mod converged;
pub(crate) mod cpu;
mod disk;
mod event;
pub(crate) mod interceptor;
pub(crate) mod net;
pub(crate) mod pki;
mod process;
pub(crate) mod queue;
pub(crate) mod quic;
mod record_store;
mod run;
mod schedule;
pub(crate) mod snapshot;
pub(crate) mod state_machine;
mod views;

pub use self::{
    cpu::Cpu,
    interceptor::{AdversaryCtx, AdversaryStats, Interceptor, Message},
    net::{Conditions, Latency, Net},
    pki::{Credentials, Crypto, Ideal, IdealSigner, Pki},
    quic::{
        SENDING_STRATEGIES, Stack,
        tls::{TlsRng, provider},
    },
    snapshot::{Excuse, GroundTruth, MemberFacts, Removal, Snapshot, Views},
    state_machine::{ProcessInit, Spawn, StateMachine, spawn_member},
};
pub use crate::rng::{CounterRng, Decision};

use self::{
    disk::Disk,
    event::EventKind,
    process::{Clock, IdleWakeups, Process, Program, Uptime, WakeTimer},
    record_store::RecordStore,
    schedule::Schedule,
};
use crate::rng::mix;
use core::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};
use ifrit_core::{
    action::Notification,
    id::MemberId,
    mask::Mask,
    member::Member,
    params::{Params, Wish},
    rings::Rings,
    shared::{NoInterning, RecordInterner, SharedView},
    time::{Mono, Now, Wall},
};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Instant,
};

/// What a world is made from.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Members at the start.
    pub members: usize,
    /// Members that can start later. They are numbered after the others.
    pub newcomers: usize,
    /// Decides everything that is random.
    pub seed: u64,
    /// What the CA fixes. It expects `members` members, unless changed.
    pub wish: Wish,
    /// How long packets take.
    pub latency: Latency,
    /// Loss of every packet, in ppm.
    pub loss_ppm: u32,
    /// How members sign.
    pub crypto: Crypto,
    /// How long a disk takes to write; `None`: it never finishes.
    pub disk: Option<Duration>,
    /// Starts the state machine of a process, with [`Stack::Core`].
    pub spawn: Spawn,
    /// Whether cores run, or real nodes.
    pub stack: Stack,
    /// Whether equal records and hash trees are kept once for all members. Only memory and time depend on it.
    pub is_sharing: bool,
}

impl Setup {
    /// `members` with the defaults: LAN preset, rings for 10 % Byzantine members, 0.5 to 5 ms one way, no
    /// loss, ideal signatures.
    pub fn new(members: usize, seed: u64) -> Self {
        let expected = u32::try_from(members).expect("at most 2³² members");
        Self {
            members,
            newcomers: 0,
            seed,
            wish: Wish { members: expected, ..Wish::default() },
            latency: Latency::Uniform(Duration::from_micros(500), Duration::from_millis(5)),
            loss_ppm: 0,
            crypto: Crypto::Ideal,
            disk: Some(Duration::from_millis(5)),
            spawn: state_machine::spawn_member,
            stack: Stack::Core,
            is_sharing: true,
        }
    }

    /// With [real nodes](quic), and so with real signatures.
    pub fn quic(mut self) -> Self {
        (self.stack, self.crypto) = (Stack::Node, Crypto::Real);
        self
    }

    /// With this many rings.
    pub fn rings(mut self, rings: u8) -> Self {
        self.wish.rings = Some(rings);
        self
    }
}

/// A notification that an application received.
#[derive(Clone, Debug)]
pub struct Observation {
    /// When, in world time.
    pub at: Mono,
    /// The member of that application.
    pub observer: usize,
    /// The notification.
    pub notice: Notification,
}

/// A message from one member to another.
#[derive(Clone, Debug)]
pub struct SentMessage {
    /// When it was sent, in world time.
    pub at: Mono,
    /// The sender.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// Whether it is a frame; otherwise it is a datagram.
    pub frame: bool,
    /// Its content.
    pub bytes: Vec<u8>,
}

/// A deterministic world.
#[derive(Debug)]
pub struct World {
    setup: Setup,
    pki: Arc<Pki>,
    rng: CounterRng,
    schedule: Schedule,
    /// The network between the members.
    pub net: Net,
    processes: Vec<Process>,
    /// Looked up, never iterated over.
    by_id: HashMap<MemberId, usize>,
    by_addr: HashMap<SocketAddr, usize>,
    /// The empty view from which members start. All views share its store of records.
    empty_view: SharedView,
    /// What `Mono(0)` is for real nodes.
    quic_origin: Instant,
    /// How often each state machine has dialled each other member, seeds aside.
    dials: BTreeMap<(usize, usize), u64>,
    observations: Vec<Observation>,
    /// `None` until [`World::record_messages`].
    messages: Option<Vec<SentMessage>>,
    /// Adversaries that ended their own processes, and when.
    crashed_adversaries: Vec<(Mono, usize)>,
    digest: Digest,
    events_handled: u64,
}

/// How often conditions are checked.
const CHECK_PERIOD: Duration = Duration::from_millis(50);
/// Members that start together start within this time.
const START_SPREAD: Duration = Duration::from_millis(200);

impl World {
    /// A world in which nobody runs yet. All members but the first know the first as seed 0.
    pub fn new(setup: Setup) -> Self {
        let pki = Pki::new(&setup.wish, setup.crypto, CounterRng::new(setup.seed));
        Self::within(Arc::new(pki), setup)
    }

    /// The same with the keys and certificates of an earlier world with the same wish, signatures and seed,
    /// because making them takes longer than a short run.
    pub fn within(pki: Arc<Pki>, setup: Setup) -> Self {
        let is_ideal = setup.stack == Stack::Node && setup.crypto == Crypto::Ideal;
        assert!(!is_ideal, "real nodes check real signatures");
        let members = setup.members + setup.newcomers;
        let rng = CounterRng::new(setup.seed);
        let conditions = Conditions::new(rng, members, setup.latency, setup.loss_ppm);
        let store: Arc<dyn RecordInterner> =
            if setup.is_sharing { Arc::new(RecordStore::default()) } else { Arc::new(NoInterning) };
        let empty_view = SharedView::nobody(*pki.params(), store);
        let mut world = Self {
            setup,
            pki,
            rng,
            schedule: Schedule::new(members),
            net: Net::new(conditions, members),
            processes: Vec::new(),
            by_id: HashMap::new(),
            by_addr: HashMap::new(),
            empty_view,
            quic_origin: quic::origin(),
            dials: BTreeMap::new(),
            observations: Vec::new(),
            messages: None,
            crashed_adversaries: Vec::new(),
            digest: Digest::default(),
            events_handled: 0,
        };
        (0..members).for_each(|index| world.add_process(index));
        world
    }

    /// All members but newcomers start within 200 ms. Nobody has joined yet.
    pub fn bootstrap(setup: Setup) -> Self {
        let mut world = Self::new(setup);
        world.schedule.plan(0, Mono(0), EventKind::Start);
        for node in 1..world.setup.members {
            let bits = world.rng.bits(Decision::Start, node, 0, 0);
            let at = Mono(0) + Latency::Uniform(Duration::ZERO, START_SPREAD).draw(bits);
            world.schedule.plan(node, at, EventKind::Start);
        }
        world
    }

    fn add_process(&mut self, index: usize) {
        let credentials = self.pki.enrol(index);
        let number = u32::try_from(index).expect("at most 2²⁴ members");
        let addr = SocketAddr::from((Ipv4Addr::from(0x0a00_0000 | number), 7000));
        let origin = Duration::from_nanos(self.rng.bits(Decision::Clock, index, 0, 0) >> 20);
        self.by_id.insert(credentials.id, index);
        self.by_addr.insert(addr, index);
        self.processes.push(Process {
            credentials,
            addr,
            program: None,
            adversary: None,
            is_correct: true,
            disk: Disk::default(),
            had_records: false,
            remembered: Vec::new(),
            seeds: if index == 0 { Vec::new() } else { vec![0] },
            clock: Clock { origin, ahead_ms: 0 },
            timer: WakeTimer::default(),
            idle_wakeups: IdleWakeups::default(),
            uptime: Uptime::default(),
        });
    }

    /// Runs until `at`, which becomes the time.
    pub fn run_until(&mut self, at: Mono) {
        while let Some(event) = self.schedule.pop(at) {
            self.handle(event);
        }
        self.schedule.advance_to(at);
    }

    /// Runs until `at`, or until an application receives a notification. Returns whether it is `at` now.
    pub fn run_until_notified(&mut self, at: Mono) -> bool {
        while self.observations.is_empty() {
            let Some(event) = self.schedule.pop(at) else {
                self.schedule.advance_to(at);
                return true;
            };
            self.handle(event);
        }
        false
    }

    /// Runs for `span`.
    pub fn run_for(&mut self, span: Duration) {
        self.run_until(self.now() + span);
    }

    /// Runs until `condition` is true, at most for `limit`. Returns how long that took, if it became true.
    /// Checks the condition every 50 ms.
    pub fn run_until_condition(
        &mut self,
        limit: Duration,
        mut condition: impl FnMut(&Self) -> bool,
    ) -> Option<Duration> {
        let start = self.now();
        loop {
            if condition(self) {
                return Some(self.now().since(start));
            }
            if self.now().since(start) >= limit {
                return None;
            }
            self.run_for(CHECK_PERIOD);
        }
    }

    /// World time.
    pub fn now(&self) -> Mono {
        self.schedule.now()
    }

    /// The world's wall clock, by which certificates are issued.
    pub fn wall(&self) -> Wall {
        Clock::default().at(self.now()).wall
    }

    /// The clocks of a member.
    pub fn clocks(&self, index: usize) -> Now {
        self.processes[index].clock.at(self.now())
    }

    /// How many members there are, running or not.
    pub fn len(&self) -> usize {
        self.processes.len()
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.processes.is_empty()
    }

    /// The id of a member.
    pub fn id(&self, index: usize) -> MemberId {
        self.processes[index].credentials.id
    }

    /// The number of a member.
    ///
    /// # Panics
    /// If no member has this id.
    pub fn index(&self, id: &MemberId) -> usize {
        self.by_id[id]
    }

    /// The number of a member, if there is one with this id.
    pub fn find(&self, id: &MemberId) -> Option<usize> {
        self.by_id.get(id).copied()
    }

    /// The certificate of a member, DER.
    pub fn certificate(&self, index: usize) -> &[u8] {
        &self.processes[index].credentials.certificate
    }

    /// The secret scalar of a member's key, for tests that sign in its name.
    pub fn scalar(&self, index: usize) -> [u8; 32] {
        self.processes[index].credentials.scalar
    }

    /// Keys, certificates and parameters of the network.
    pub fn pki(&self) -> &Pki {
        &self.pki
    }

    /// Periods and bounds of the network.
    pub fn params(&self) -> Params {
        Params::derive(self.pki.params())
    }

    /// The random decisions of this world.
    pub(crate) fn rng(&self) -> CounterRng {
        self.rng
    }

    /// All members in the order of `ring`, running or not.
    pub fn ring(&self, ring: u8) -> Vec<usize> {
        let params = self.pki.params();
        let rings = Rings::new(params.id, params.rings);
        let mut order: Vec<_> = (0..self.len()).collect();
        order.sort_by_cached_key(|node| (rings.position(ring, &self.id(*node)), self.id(*node)));
        order
    }

    /// The member `steps` after `of` on `ring`, or before it if negative.
    ///
    /// # Panics
    /// If there is no such member.
    pub fn along(&self, ring: u8, of: usize, steps: isize) -> usize {
        let order = self.ring(ring);
        let place = order.iter().position(|node| *node == of).expect("everybody is on every ring");
        order[(place as isize + steps).rem_euclid(order.len() as isize) as usize]
    }

    /// The core of a running member.
    ///
    /// # Panics
    /// If it does not run, or runs a test's state machine.
    pub fn member(&self, index: usize) -> &Member {
        self.running_member(index).expect("a running, real member")
    }

    /// The core of a member, alone or in a real node, if it runs.
    pub fn running_member(&self, index: usize) -> Option<&Member> {
        self.processes[index].member()
    }

    /// What runs in a process, with [`Stack::Core`].
    pub fn state_machine(&self, index: usize) -> Option<&dyn StateMachine> {
        match self.processes[index].program.as_ref()? {
            Program::Core(machine) => Some(&**machine),
            Program::Quic(_) => None,
        }
    }

    /// The members that it knows as seeds.
    pub fn seeds(&self, index: usize) -> &[usize] {
        &self.processes[index].seeds
    }

    /// Whether it had a view on its disk when it started.
    pub fn had_records(&self, index: usize) -> bool {
        self.processes[index].had_records
    }

    /// All members that a member knew when it started: its seeds, and those on its disk.
    pub fn contacts(&self, index: usize) -> impl Iterator<Item = usize> {
        let process = &self.processes[index];
        process.seeds.iter().chain(&process.remembered).copied()
    }

    /// The rings on which a running member can be accused.
    pub fn own_mask(&self, index: usize) -> Option<Mask> {
        let member = self.running_member(index)?;
        member.view().member(&self.id(index)).map(|own| own.mask)
    }

    /// The members to which a member has a link.
    pub fn linked(&self, index: usize) -> Vec<usize> {
        match (self.setup.stack, self.running_member(index)) {
            (Stack::Node, Some(member)) => member.view().links().map(|id| self.index(id)).collect(),
            _ => self.net.peers(index).collect(),
        }
    }

    /// How often each member has dialled each other, seeds aside.
    pub(crate) fn all_dials(&self) -> &BTreeMap<(usize, usize), u64> {
        &self.dials
    }

    /// How often a member has dialled another, seeds aside.
    pub fn dials(&self, dialer: usize, peer: usize) -> u64 {
        self.dials.get(&(dialer, peer)).copied().unwrap_or(0)
    }

    /// All notifications of all applications, in order.
    pub fn observations(&self) -> &[Observation] {
        &self.observations
    }

    /// The notifications since this moment.
    pub fn observations_since(&self, since: Mono) -> &[Observation] {
        let first = self.observations.partition_point(|seen| seen.at < since);
        &self.observations[first..]
    }

    /// Takes the notifications since the last call, so that the world need not keep them.
    pub fn take_observations(&mut self) -> Vec<Observation> {
        core::mem::take(&mut self.observations)
    }

    /// Keeps all messages between cores from now on. For small worlds and short runs.
    pub fn record_messages(&mut self) {
        self.messages.get_or_insert_default();
    }

    /// The messages since this moment, if [`World::record_messages`] was called before.
    pub fn messages_since(&self, since: Mono) -> &[SentMessage] {
        let messages = self.messages.as_deref().unwrap_or_default();
        &messages[messages.partition_point(|message| message.at < since)..]
    }

    /// A running digest of all actions of all members: equal runs have equal digests.
    pub fn digest(&self) -> u64 {
        self.digest.0
    }

    /// How many events members have handled.
    pub fn events_handled(&self) -> u64 {
        self.events_handled
    }

    /// Bytes that a member has sent, with the headers of UDP, IP and QUIC.
    pub fn sent(&self, index: usize) -> u64 {
        self.net.sent(index)
    }

    /// How long a member's processes have run, pauses included.
    pub fn uptime(&self, index: usize) -> Duration {
        self.processes[index].uptime.total(self.now())
    }

    /// The CPU time that a member has used since [`World::limit_cpu`].
    pub fn cpu_time(&self, index: usize) -> Duration {
        self.schedule.cpu_time(index)
    }

    /// The most wake-ups in a row after which a member did nothing but ask for the next one at once.
    pub fn idle_wakeups(&self, index: usize) -> u32 {
        self.processes[index].idle_wakeups.longest()
    }

    /// The size of the certificates and notes of all running members together.
    pub fn records_bytes(&self) -> u64 {
        let size = |node: usize| {
            let member = self.running_member(node);
            let note = member.map_or(0, |member| member.view().note(&self.id(node)).map_or(0, <[u8]>::len));
            (self.certificate(node).len() + note) as u64
        };
        self.running().into_iter().map(size).sum()
    }
}

/// A running digest of everything that members do.
#[derive(Clone, Copy, Debug, Default)]
struct Digest(u64);

impl Digest {
    fn add(&mut self, words: &[u64], bytes: &[u8]) {
        let mut state = words.iter().fold(self.0, |state, word| mix(state ^ word));
        let mut chunks = bytes.chunks_exact(8);
        for chunk in chunks.by_ref() {
            state = mix(state ^ u64::from_le_bytes(chunk.try_into().expect("8 bytes")));
        }
        let mut last = [0; 8];
        last[..chunks.remainder().len()].copy_from_slice(chunks.remainder());
        self.0 = mix(state ^ u64::from_le_bytes(last) ^ (bytes.len() as u64) << 56);
    }
}
