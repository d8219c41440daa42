//! A deterministic world: members, virtual time, and the network between them.
//!
//! [`World`] routes events between otherwise independent components:
//!
//! ```text
//!   Schedule ── due event ──► World ── Input ──► Process (core, node or client)
//!      ▲                     ▲    │                  │
//!      └── later events ── Net ◄──┴───── Action ─────┘
//! ```
//!
//! An [`Interceptor`] sees and changes what a Byzantine member sends and receives.
//!
//! | file | content |
//! |---|---|
//! | `delivery`, `actions`, `adversaries` | event delivery to processes, execution of their actions, and the hooks of adversaries |
//! | `schedule`, `cpu` | event ordering, process generations and CPU time |
//! | `process`, `state_machine`, `quic`, `client`, `clients` | a member's machine and the program that runs on it |
//! | `pki`, `ca` | a stand-in that only signs certificates, or the real CA |
//! | `net` | links, handshakes, latency, loss, partitions |
//! | `interceptor` | Byzantine behaviour |
//! | `journal`, `activity`, `steps` | what the members have done |
//! | `control`, `views`, `converged` | actions and queries for tests; a world that has already converged |
//!
//! A test of the protocol can drive a world directly:
//!
//! ```
//! use ifrit_sim::{Setup, World};
//! use std::time::Duration;
//!
//! let mut world = World::converged(Setup::new(8, 1));
//! world.crash(3);
//! world.run_for(Duration::from_secs(20));
//! for survivor in (0..8).filter(|member| *member != 3) {
//!     assert_eq!(world.member(survivor).view().live(), 7);
//! }
//! ```

mod actions;
mod activity;
mod adversaries;
pub(crate) mod broadcasts;
mod ca;
mod call_error;
mod callers;
pub(crate) mod client;
mod clients;
mod control;
mod converged;
pub(crate) mod cpu;
mod delivery;
mod disk;
mod event;
pub(crate) mod greetings;
mod groups;
pub(crate) mod interceptor;
mod journal;
pub(crate) mod loads;
pub(crate) mod net;
pub(crate) mod pki;
mod process;
pub(crate) mod queue;
pub(crate) mod quic;
mod record_store;
mod schedule;
pub(crate) mod snapshot;
pub(crate) mod state_machine;
mod steps;
mod views;

pub use self::{
    ca::{AdmissionMethod, CaSetup, SimulatedCa},
    call_error::{CallErrorKind, CallFailure},
    client::Service,
    clients::Annotation,
    cpu::Cpu,
    groups::{Groups, SeedEntry},
    interceptor::{AdversaryCtx, AdversaryStats, Interceptor, Message},
    net::{Capacity, Conditions, Latency, Net},
    pki::{Credentials, Crypto, Ideal, IdealSigner, Pki},
    quic::{
        SENDING_STRATEGIES, Stack,
        tls::{TlsRng, provider},
    },
    snapshot::{
        ConditionHistory, Excuse, FailedStart, FaultKind, GroundTruth, MemberFacts, Publication,
        RemovalKind, Views, WorldSnapshot,
    },
    state_machine::{ProcessInit, Spawn, StateMachine, spawn_member},
};
pub use crate::rng::{CounterRng, Decision};
pub(crate) use activity::Activity;
pub use journal::Journal;
pub use steps::CoreStep;

use self::{
    clients::Clients,
    disk::Disk,
    event::EventKind,
    greetings::Greetings,
    loads::Loads,
    process::{Clock, IdleWakeups, Process, Program, Uptime, WakeTimer},
    record_store::RecordStore,
    schedule::Schedule,
    steps::StepLog,
};
use crate::rng::mix;
use core::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};
use ifrit_core::{
    MemberId, Mono, Notification, Now, Protocol, Wall,
    internals::{NoInterning, RecordInterner, Rings, SharedView},
    params::{ClusterParams, ClusterSpec, Params},
    records::Mask,
};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Instant,
};

/// Returns the parameters of a world that is set up in code. Its accepted risk is 10⁻³, which gives
/// fewer rings, because fewer rings favour attackers and are faster to simulate. Scenarios use the
/// CA's default of 10⁻⁶.
pub fn default_spec() -> ClusterSpec {
    let mut spec = ClusterSpec::default();
    spec.epsilon_ppm = 1_000;
    spec
}

/// Configuration of a world.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Initial number of members.
    pub members: usize,
    /// Number of members that can start later. They are numbered after the initial members.
    pub newcomers: usize,
    /// The members through which the initial members join. If this is empty, the world chooses one
    /// for each member.
    pub contacts: Vec<SeedEntry>,
    /// The named groups of members.
    pub groups: Groups,
    /// Seed for all random decisions.
    pub seed: u64,
    /// Cluster parameters set by the CA. The expected member count defaults to `members`.
    pub spec: ClusterSpec,
    /// One-way packet latency.
    pub latency: Latency,
    /// Whether each path keeps its packets in order.
    pub is_ordered: bool,
    /// Loss rate for all packets, in ppm.
    pub loss_ppm: u32,
    /// The signature scheme used by members.
    pub crypto: Crypto,
    /// Duration of a disk write, or `None` if writes never complete.
    pub disk: Option<Duration>,
    /// Creates the state machine of a process. Only used with [`Stack::Core`].
    pub spawn: Spawn,
    /// Whether members run as bare cores, full nodes or clients.
    pub stack: Stack,
    /// Whether identical records and hash trees are shared between members. Only affects memory use
    /// and speed.
    pub is_sharing: bool,
    /// Whether bare cores can send packets without a link (R10).
    pub has_packets: bool,
    /// Whether the links of bare cores time out after a minute of silence, as QUIC's do.
    pub has_idle_timeout: bool,
    /// Whether each member advertises an address at which nothing responds, before its real one.
    pub has_silent_address: bool,
    /// Whether members audit each other and raise alarms (R15, R16), as real members always do.
    pub has_audits: bool,
    /// A lower limit on each member's inbound links than real members have.
    pub inbound_links: Option<usize>,
    /// The real CA with which [clients](Stack::Client) enrol, or `None` if they are handed their
    /// certificates.
    pub ca: Option<CaSetup>,
    /// The user's program, which [clients](Stack::Client) run instead of the scenarios' application.
    pub program: Option<Service>,
}

impl Setup {
    /// Creates a setup with the defaults: LAN preset, enough rings for 10 % Byzantine members,
    /// one-way latency of 0.5 to 5 ms that reorders packets, no loss, and ideal signatures.
    pub fn new(members: usize, seed: u64) -> Self {
        let expected = u32::try_from(members).expect("at most 2³² members");
        let mut spec = default_spec();
        spec.members = expected;

        Self {
            members,
            newcomers: 0,
            contacts: Vec::new(),
            groups: Groups::new(),
            seed,
            spec,
            latency: Latency::Uniform(Duration::from_micros(500), Duration::from_millis(5)),
            is_ordered: false,
            loss_ppm: 0,
            crypto: Crypto::Ideal,
            disk: Some(Duration::from_millis(5)),
            spawn: state_machine::spawn_member,
            stack: Stack::Core,
            is_sharing: true,
            has_packets: true,
            has_idle_timeout: true,
            has_silent_address: false,
            has_audits: true,
            inbound_links: None,
            ca: None,
            program: None,
        }
    }

    /// Uses [full nodes](Stack::Node), which implies real signatures.
    pub fn quic(mut self) -> Self {
        self.stack = Stack::Node;
        self.crypto = Crypto::Real;
        self
    }

    /// Sets the number of rings.
    pub fn rings(mut self, rings: u8) -> Self {
        self.spec.rings = Some(rings);
        self
    }

    /// Disables audits and alarms (R15, R16), which would conceal faults of the rings.
    pub fn without_audits(mut self) -> Self {
        self.has_audits = false;
        self
    }
}

/// A notification that an application received.
#[derive(Clone, Debug)]
pub struct Observation {
    /// World time at which the notification was received.
    pub at: Mono,
    /// The member whose application received the notification.
    pub observer: usize,
    /// The notification.
    pub notice: Notification,
}

/// A message from one member to another.
#[derive(Clone, Debug)]
pub struct SentMessage {
    /// World time at which the message was sent.
    pub at: Mono,
    /// The sender.
    pub from: usize,
    /// The receiver.
    pub to: usize,
    /// Whether the message is a frame rather than a datagram.
    pub frame: bool,
    /// The message payload.
    pub bytes: Vec<u8>,
}

/// A deterministic world.
#[derive(Debug)]
pub struct World {
    setup: Setup,
    pki: Arc<Pki>,
    ca: Option<SimulatedCa>,
    /// The parameters with which the cluster was created.
    cluster: ClusterParams,
    rng: CounterRng,
    schedule: Schedule,
    /// The network between the members.
    pub net: Net,
    processes: Vec<Process>,
    /// Member indices by id. Never iterated, so the order cannot affect a run.
    by_id: HashMap<MemberId, usize>,
    by_addr: HashMap<SocketAddr, usize>,
    /// Per member that runs twice, the process of its copy.
    twins: BTreeMap<usize, usize>,
    /// The empty view from which members start. All views share its record store.
    empty_view: SharedView,
    /// The instant that corresponds to `Mono::ORIGIN` for full nodes.
    quic_origin: Instant,
    observations: Vec<Observation>,
    /// Adversaries that crashed their own processes, with the crash times.
    crashed_adversaries: Vec<(Mono, usize)>,
    /// Members that failed to start at their scheduled time.
    failed_starts: Vec<usize>,
    journal: Journal,
    pub(crate) steps: Arc<StepLog>,
    pub(crate) greetings: Greetings,
    pub(crate) loads: Loads,
    /// Contains the clients' directories, so it is dropped after the processes.
    pub(crate) clients: Clients,
}

/// Interval at which conditions are polled.
const CHECK_PERIOD: Duration = Duration::from_millis(50);
/// Window over which the start times of bootstrapping members are spread.
const START_SPREAD: Duration = Duration::from_millis(200);

impl World {
    /// Creates a world with no running members. The first member is the seed for all other members.
    pub fn new(setup: Setup) -> Self {
        let pki = Pki::new(&setup.spec, setup.crypto, CounterRng::new(setup.seed));
        Self::with_pki(Arc::new(pki), setup)
    }

    /// Like [`new`](Self::new), but reuses the keys and certificates of an earlier world with the
    /// same spec, signature scheme and seed. Generating them takes longer than a short run.
    pub fn with_pki(pki: Arc<Pki>, setup: Setup) -> Self {
        let members = setup.members + setup.newcomers;
        let mut world = Self::unenrolled(pki, setup);
        world.enrol(members);
        world
    }

    /// Creates a world that has no members until they are [enrolled](Self::enrol).
    pub(crate) fn unenrolled(pki: Arc<Pki>, setup: Setup) -> Self {
        let is_ideal_node = setup.stack != Stack::Core && setup.crypto == Crypto::Ideal;
        assert!(!is_ideal_node, "full nodes require real signatures");

        let members = setup.members + setup.newcomers;
        let rng = CounterRng::new(setup.seed);
        let mut conditions = Conditions::new(rng, members, setup.latency, setup.loss_ppm);
        conditions.is_ordered = setup.is_ordered;
        let store: Arc<dyn RecordInterner> =
            if setup.is_sharing { Arc::new(RecordStore::default()) } else { Arc::new(NoInterning) };
        let empty_view = SharedView::empty(*pki.params(), store);
        let net = Net::new(conditions, members, setup.has_idle_timeout);
        let quic_origin = quic::origin();
        let clients = Clients::new(quic_origin);

        let ca = setup.ca.clone().map(|ca| {
            assert_eq!(setup.stack, Stack::Client, "only clients can enrol with the real CA");
            SimulatedCa::new(ca, &setup.spec, Arc::clone(&clients.shared), rng)
                .unwrap_or_else(|error| panic!("failed to create the CA: {error}"))
        });
        let cluster = ca.as_ref().map_or_else(|| *pki.params(), |ca| ca.root().params);

        Self {
            setup,
            pki,
            ca,
            cluster,
            rng,
            schedule: Schedule::new(members),
            net,
            processes: Vec::new(),
            by_id: HashMap::new(),
            by_addr: HashMap::new(),
            twins: BTreeMap::new(),
            empty_view,
            quic_origin,
            observations: Vec::new(),
            crashed_adversaries: Vec::new(),
            failed_starts: Vec::new(),
            journal: Journal::default(),
            steps: Arc::default(),
            greetings: Greetings::default(),
            loads: Loads::default(),
            clients,
        }
    }

    /// Enrols members until there are `count`, which must not exceed the setup's number.
    pub(crate) fn enrol(&mut self, count: usize) {
        for index in self.len()..count {
            self.add_process(index);
        }
        self.publish_names();
    }

    /// Creates a world in which all members except newcomers start within 200 ms. No member has
    /// joined yet.
    pub fn bootstrap(setup: Setup) -> Self {
        let mut world = Self::new(setup);
        if let Some(ca) = &mut world.ca {
            for node in 0..world.setup.members {
                ca.admit(node, None).expect("a new CA creates any valid invite");
            }
        }

        world.schedule.enqueue(0, Mono::ORIGIN, EventKind::Start);
        for node in 1..world.setup.members {
            let bits = world.rng.bits(Decision::Start, node, 0, 0);
            let at = Mono::ORIGIN + Latency::Uniform(Duration::ZERO, START_SPREAD).sample(bits);
            world.schedule.enqueue(node, at, EventKind::Start);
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
            id: credentials.id,
            credentials,
            addr,
            program: None,
            service: None,
            start_error: None,
            adversary: None,
            is_correct: true,
            disk: Disk::default(),
            had_records: false,
            remembered: Vec::new(),
            seeds: Vec::new(),
            seed_names: Vec::new(),
            clock: Clock::new(origin),
            timer: WakeTimer::default(),
            idle_wakeups: IdleWakeups::default(),
            uptime: Uptime::default(),
            past: Activity::default(),
            paused_until: Mono::ORIGIN,
            packets_sent: 0,
        });

        let mut contacts = self.setup.contacts.clone();
        if contacts.is_empty() {
            contacts.push(SeedEntry::Member(0));
        }
        self.set_contacts(index, &contacts);
    }

    /// Returns `false` if the setup has turned audits off.
    pub fn has_audits(&self) -> bool {
        self.setup.has_audits
    }

    /// Handles all events up to `at`, and advances the clock to `at`.
    pub fn run_until(&mut self, at: Mono) {
        while let Some(event) = self.schedule.pop(at) {
            self.handle(event);
        }
        self.advance_to(at);
    }

    fn advance_to(&mut self, at: Mono) {
        self.schedule.advance_to(at);
        self.net.conditions.advance(self.now());
        self.clients.shared.set_now(self.now());
        self.steps.set_now(self.now());
    }

    /// Returns the time of the next event, if there is one.
    pub(crate) fn next_event(&self) -> Option<Mono> {
        self.schedule.next_at()
    }

    /// Runs until `at`, or until an application receives a notification or the outcome of a call.
    /// Returns `true` if `at` was reached.
    pub fn run_until_notified(&mut self, at: Mono) -> bool {
        let calls = self.loads.calls.len();
        while self.observations.is_empty() && self.loads.calls.len() == calls {
            let Some(event) = self.schedule.pop(at) else {
                self.advance_to(at);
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

    /// Runs until `condition` holds, polling it every 50 ms. Returns the elapsed time, or `None` if
    /// `limit` is reached first.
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

    /// Returns the current world time.
    pub fn now(&self) -> Mono {
        self.schedule.now()
    }

    /// Returns the world's wall-clock time, which is used to issue certificates.
    pub fn wall(&self) -> Wall {
        Clock::default().at(self.now()).wall + self.clients.shared.slept()
    }

    /// Returns a member's clocks.
    pub fn clocks(&self, index: usize) -> Now {
        self.processes[index].clock.of_member(self.now())
    }

    /// Returns the clocks of a member's adversary. Unlike a client's, they survive a restart.
    pub(crate) fn adversary_clocks(&self, index: usize) -> Now {
        self.processes[index].clock.at(self.now())
    }

    /// Returns the number of members, whether running or not.
    pub fn len(&self) -> usize {
        self.processes.len()
    }

    /// Returns `true` if the world has no members.
    pub fn is_empty(&self) -> bool {
        self.processes.is_empty()
    }

    /// Returns a member's id. A twin keeps the id of the newcomer that it replaces, which no member
    /// ever sees, so that ids are unique.
    pub fn id(&self, index: usize) -> MemberId {
        self.processes[index].id
    }

    /// Returns the id that a process proves to its peers.
    pub(crate) fn identity(&self, index: usize) -> MemberId {
        self.processes[index].credentials.id
    }

    /// Returns the index of the member with the given id.
    ///
    /// # Panics
    /// Panics if no member has this id.
    pub fn index(&self, id: &MemberId) -> usize {
        self.by_id[id]
    }

    /// Returns the index of the member with the given id, if there is one.
    pub fn find(&self, id: &MemberId) -> Option<usize> {
        self.by_id.get(id).copied()
    }

    pub(crate) fn twin_of(&self, member: usize) -> Option<usize> {
        self.twins.get(&member).copied()
    }

    /// Returns the process that `node` knows as `id`. Of two twins, that is the one it is linked
    /// to.
    fn find_peer(&self, node: usize, id: &MemberId) -> Option<usize> {
        let member = self.find(id)?;
        let twin = self.twin_of(member);
        Some(twin.filter(|twin| self.net.is_linked(node, *twin)).unwrap_or(member))
    }

    /// Returns a member's DER-encoded certificate.
    pub fn certificate(&self, index: usize) -> &[u8] {
        &self.processes[index].credentials.certificate
    }

    /// Returns the secret scalar of a member's key, for tests that sign on its behalf.
    pub fn scalar(&self, index: usize) -> [u8; 32] {
        self.processes[index].credentials.scalar
    }

    /// Returns `true` if the members' transport can send packets without a link.
    pub fn has_packets(&self) -> bool {
        self.setup.has_packets
    }

    /// Returns the protocol stack that the members run.
    pub fn stack(&self) -> Stack {
        self.setup.stack
    }

    pub(crate) fn seed(&self) -> u64 {
        self.setup.seed
    }

    /// Returns `true` if a scenario's members run the user's program.
    pub(crate) fn has_program(&self) -> bool {
        self.setup.program.is_some()
    }

    /// Returns the spec from which the CA has created the cluster.
    pub(crate) fn spec(&self) -> &ClusterSpec {
        &self.setup.spec
    }

    /// Returns the cluster's keys, certificates and parameters.
    pub fn pki(&self) -> &Pki {
        &self.pki
    }

    /// Returns the cluster's timing parameters and limits.
    pub fn params(&self) -> Params {
        Params::derive(&self.cluster)
    }

    /// Returns the real CA, if the world has one.
    pub fn ca(&self) -> Option<&SimulatedCa> {
        self.ca.as_ref()
    }

    /// Like [`World::ca`], but mutable, so that you can run commands and inject faults.
    pub fn ca_mut(&mut self) -> Option<&mut SimulatedCa> {
        self.ca.as_mut()
    }

    /// Returns the world's source of random decisions.
    pub(crate) fn rng(&self) -> CounterRng {
        self.rng
    }

    /// Returns all members in the order of `ring`, whether running or not.
    pub fn ring(&self, ring: u8) -> Vec<usize> {
        let params = self.cluster;
        let rings = Rings::new(params.id, params.rings);
        let mut order: Vec<_> = (0..self.len()).collect();
        order.sort_by_cached_key(|node| (rings.position(ring, &self.id(*node)), self.id(*node)));
        order
    }

    /// Returns the member `steps` positions after `of` on `ring`, or before it if `steps` is
    /// negative.
    ///
    /// # Panics
    /// Panics if there is no such member.
    pub fn along(&self, ring: u8, of: usize, steps: isize) -> usize {
        let order = self.ring(ring);
        let position =
            order.iter().position(|node| *node == of).expect("every member is on every ring");
        order[(position as isize + steps).rem_euclid(order.len() as isize) as usize]
    }

    /// Returns the core of a running member.
    ///
    /// # Panics
    /// Panics if the member is not running, or runs a test state machine.
    pub fn member(&self, index: usize) -> &Protocol {
        self.running_member(index).expect("member is running a real core")
    }

    /// Returns a member's core, whether bare or inside a full node, or `None` if it is not running.
    pub fn running_member(&self, index: usize) -> Option<&Protocol> {
        self.processes[index].member()
    }

    /// Returns the state machine of a process that runs with [`Stack::Core`].
    pub fn state_machine(&self, index: usize) -> Option<&dyn StateMachine> {
        match self.processes[index].program.as_ref()? {
            Program::Core(machine) => Some(&**machine),
            Program::Quic(_) | Program::Client(_) => None,
        }
    }

    /// Returns a member's seeds.
    pub fn seeds(&self, index: usize) -> &[usize] {
        &self.processes[index].seeds
    }

    /// Returns `true` if the member had a persisted view when it started.
    pub fn had_records(&self, index: usize) -> bool {
        self.processes[index].had_records
    }

    /// Returns the peers that a member knew at startup: its seeds and the members on its disk.
    pub fn contacts(&self, index: usize) -> impl Iterator<Item = usize> {
        let process = &self.processes[index];
        process.seeds.iter().chain(&process.remembered).copied()
    }

    /// Returns the ring mask of a running member: the rings on which it can be accused.
    pub fn own_mask(&self, index: usize) -> Option<Mask> {
        let member = self.running_member(index)?;
        member.view().member(&self.id(index)).map(|own| own.mask)
    }

    /// Returns the peers to which a member has a link.
    pub fn linked(&self, index: usize) -> Vec<usize> {
        match self.processes[index].node() {
            Some(node) => node.view().links().filter_map(|id| self.find(id)).collect(),
            None => self.net.peers(index).collect(),
        }
    }

    /// Returns the notifications received by all applications, in chronological order.
    pub fn observations(&self) -> &[Observation] {
        &self.observations
    }

    /// Returns the notifications received at or after `since`.
    pub fn observations_since(&self, since: Mono) -> &[Observation] {
        let first = self.observations.partition_point(|seen| seen.at < since);
        &self.observations[first..]
    }

    /// Removes and returns the notifications received since the last call, so that they do not
    /// accumulate.
    pub fn take_observations(&mut self) -> Vec<Observation> {
        core::mem::take(&mut self.observations)
    }

    /// Starts recording all messages between cores. Intended for small worlds and short runs.
    pub fn record_messages(&mut self) {
        self.journal.record_messages();
    }

    /// Returns a running digest of all member actions. Identical runs have the same digest.
    pub fn digest(&self) -> u64 {
        self.journal.digest()
    }

    /// Returns the counts and records of the members' actions.
    pub fn journal(&self) -> &Journal {
        &self.journal
    }

    /// Returns the number of bytes that a member has sent, including UDP, IP and QUIC headers.
    pub fn sent(&self, index: usize) -> u64 {
        self.net.sent(index)
    }

    /// Returns what a member has done in all its generations.
    pub(crate) fn activity(&self, index: usize) -> Activity {
        self.processes[index].activity()
    }

    /// Returns a member's total uptime, including pauses.
    pub fn uptime(&self, index: usize) -> Duration {
        self.processes[index].uptime.total(self.now())
    }

    /// Returns the last time at which a member's socket overflowed.
    pub(crate) fn overflowed_at(&self, index: usize) -> Option<Mono> {
        self.schedule.overflowed_at(index)
    }

    /// Returns the last time at which a running member's socket overflowed, or a packet had waited
    /// for its CPU for longer than the max round-trip time. An overflow during a pause does not
    /// count.
    pub fn overloaded_at(&self, index: usize) -> Option<Mono> {
        self.schedule.overloaded_at(index)
    }

    /// Returns the CPU time that a member has used since [`World::limit_cpu`] was called.
    pub fn cpu_time(&self, index: usize) -> Duration {
        self.schedule.cpu_time(index)
    }

    /// Returns the longest streak of wake-ups in which a member did nothing but request another
    /// immediate wake-up.
    pub fn idle_wakeups(&self, index: usize) -> u32 {
        self.processes[index].idle_wakeups.longest()
    }

    /// Returns the total size of the certificates and notes of all running members.
    pub fn records_bytes(&self) -> u64 {
        let size = |node: usize| {
            let member = self.running_member(node);
            let note_len = member
                .map_or(0, |member| member.view().note(&self.id(node)).map_or(0, <[u8]>::len));
            (self.certificate(node).len() + note_len) as u64
        };
        self.running().into_iter().map(size).sum()
    }
}
