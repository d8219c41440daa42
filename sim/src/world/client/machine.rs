//! The state that a client's tasks share with the world: time, timers and sockets.

use super::dns::NameServer;
use crate::{
    rng::Rng,
    world::{
        loads::{Call, Departure},
        pki::WALL_START,
        steps::StepLog,
    },
};
use ifrit_ca::{HttpApi, internals::Acceptor};
use ifrit_core::{MemberId, Mono, Notification, Now, Wall};
use ifrit_driver::{driver::ReadBuffer, internals::NodeSlot};
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    net::{IpAddr, SocketAddr},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    task::Waker,
    time::{Duration, Instant, SystemTime},
};
use tokio::runtime::RuntimeMetrics;

/// Port assigned when a member binds to port 0.
const DEFAULT_PORT: u16 = 7000;

/// A panicking task does not leave this state inconsistent, and tests may allow such panics.
pub(in crate::world) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What all clients of a world share.
#[derive(Debug)]
pub(crate) struct Shared {
    /// The instant that corresponds to `Mono::ORIGIN`.
    origin: Instant,
    now: AtomicU64,
    woken: Mutex<Woken>,
    /// The runtimes that run a user's tasks, by member.
    runtimes: Mutex<BTreeMap<usize, (Weak<Machine>, RuntimeMetrics)>>,
    /// Milliseconds for which all machines have been switched off. Only the wall clocks show them.
    slept_ms: AtomicU64,
    pub(in crate::world) ca: Mutex<CaRoute>,
    pub(in crate::world) dns: Mutex<NameServer>,
}

/// What lies between the members and the CA.
#[derive(Debug, Default)]
pub(in crate::world) struct CaRoute {
    /// Dangles while the CA is stopped.
    pub(in crate::world) service: Weak<CaService>,
    /// Offset of the CA's wall clock.
    pub(in crate::world) ahead_ms: i64,
    /// The members that are cut off from the CA.
    pub(in crate::world) cut: BTreeSet<usize>,
    /// The members that a partition has separated from the rest, and so from the CA.
    pub(in crate::world) partitioned: BTreeSet<usize>,
    /// Whether requests take effect, but their responses are lost.
    pub(in crate::world) loses_responses: bool,
    /// The machines that the CA may probe.
    pub(in crate::world) machines: BTreeMap<IpAddr, Weak<Machine>>,
}

impl CaRoute {
    pub(super) fn is_cut(&self, member: usize) -> bool {
        self.cut.contains(&member) || self.partitioned.contains(&member)
    }
}

/// The CA's process, from one start to its exit.
#[derive(Debug)]
pub(in crate::world) struct CaService {
    pub(in crate::world) api: HttpApi,
    pub(in crate::world) tls: Acceptor,
    pub(in crate::world) started_at: Mono,
}

impl CaService {
    pub(in crate::world) fn now(&self, shared: &Shared) -> Now {
        Now { mono: Mono::ORIGIN + shared.now().since(self.started_at), wall: shared.ca_wall() }
    }
}

#[derive(Debug, Default)]
struct Woken {
    /// The members whose tasks were woken by somebody else.
    members: Vec<usize>,
    /// Is woken when the next member is added.
    watcher: Option<Waker>,
}

impl Shared {
    pub(in crate::world) fn new(origin: Instant) -> Self {
        Self {
            origin,
            now: AtomicU64::new(0),
            woken: Mutex::default(),
            runtimes: Mutex::default(),
            slept_ms: AtomicU64::new(0),
            ca: Mutex::default(),
            dns: Mutex::default(),
        }
    }

    /// Returns the true wall-clock time.
    pub(in crate::world) fn wall(&self) -> Wall {
        WALL_START + self.slept() + self.now().since(Mono::ORIGIN)
    }

    pub(crate) fn ca_wall(&self) -> Wall {
        Wall::from_unix_millis(
            self.wall().as_unix_millis().saturating_add_signed(lock(&self.ca).ahead_ms),
        )
    }

    pub(in crate::world) fn slept(&self) -> Duration {
        Duration::from_millis(self.slept_ms.load(Relaxed))
    }

    pub(in crate::world) fn sleep(&self, span: Duration) {
        self.slept_ms.fetch_add(span.as_millis() as u64, Relaxed);
    }

    /// Returns `true` if the CA's probe to `addr` would be answered by the member `id`.
    pub(super) fn answers_ca(&self, id: MemberId, addr: SocketAddr) -> bool {
        let route = lock(&self.ca);
        let machine = route.machines.get(&addr.ip()).and_then(Weak::upgrade);
        machine.filter(|machine| !route.is_cut(machine.member)).is_some_and(|machine| {
            let state = lock(&machine.state);
            state.id == Some(id) && state.sockets.contains_key(&addr.port())
        })
    }

    pub(in crate::world) fn now(&self) -> Mono {
        Mono::from_nanos(self.now.load(Relaxed))
    }

    /// Sets the time that the clients' clocks show.
    pub(crate) fn set_now(&self, now: Mono) {
        self.now.store(now.as_nanos(), Relaxed);
    }

    pub(super) fn instant(&self) -> Instant {
        self.origin + self.now().since(Mono::ORIGIN)
    }

    pub(super) fn world_time(&self, at: Instant) -> Mono {
        Mono::ORIGIN + at.saturating_duration_since(self.origin)
    }

    /// Returns `true` if a member has been woken. Otherwise, `watcher` is woken when that happens.
    pub(crate) fn has_woken(&self, watcher: &Waker) -> bool {
        let mut woken = lock(&self.woken);
        woken.watcher = Some(watcher.clone());
        !woken.members.is_empty()
    }

    /// Includes a member in [`wake_runnable`](Self::wake_runnable).
    pub(super) fn watch(&self, machine: &Arc<Machine>, runtime: RuntimeMetrics) {
        lock(&self.runtimes).insert(machine.member, (Arc::downgrade(machine), runtime));
    }

    /// Wakes the members whose tasks have been spawned or woken from outside, through a runtime
    /// handle or a channel. Their hosts know nothing of that.
    pub(crate) fn wake_runnable(&self) {
        let runtimes = lock(&self.runtimes);
        let runnable = runtimes.values().filter(|(_, runtime)| runtime.global_queue_depth() > 0);
        runnable.filter_map(|(machine, _)| machine.upgrade()).for_each(|machine| machine.wake());
    }

    pub(in crate::world) fn take_woken(&self) -> Vec<usize> {
        core::mem::take(&mut lock(&self.woken).members)
    }
}

/// The machine of one generation of a member.
#[derive(Debug)]
pub(in crate::world) struct Machine {
    pub(in crate::world) member: usize,
    pub(in crate::world) has_audits: bool,
    pub(in crate::world) inbound_links: Option<usize>,
    pub(in crate::world) shared: Arc<Shared>,
    pub(in crate::world) steps: Arc<StepLog>,
    /// Whether a task is ready to run, or the tasks are running now.
    pub(in crate::world) is_woken: AtomicBool,
    pub(in crate::world) state: Mutex<MachineState>,
}

impl Machine {
    /// Asks the world to run this member's tasks.
    pub(super) fn wake(&self) {
        if self.is_woken.swap(true, Relaxed) {
            return;
        }

        let mut woken = lock(&self.shared.woken);
        woken.members.push(self.member);
        if let Some(watcher) = woken.watcher.take() {
            watcher.wake();
        }
    }

    pub(super) fn wall(&self) -> SystemTime {
        let start = WALL_START + self.shared.slept();
        let start = start.as_unix_millis().saturating_add_signed(lock(&self.state).ahead_ms);
        SystemTime::UNIX_EPOCH
            + Duration::from_millis(start)
            + self.shared.now().since(Mono::ORIGIN)
    }

    pub(super) fn output(&self, output: Output) {
        lock(&self.state).outputs.push(output);
    }
}

/// Something that a client has done, which the world carries out after the step.
#[derive(Debug)]
pub(in crate::world) enum Output {
    Bound(SocketAddr),
    Send {
        from: SocketAddr,
        to: SocketAddr,
        bytes: Vec<u8>,
    },
    Notify(Notification),
    /// The greeting with this token has an outcome.
    Greeted(u64, Result<(), String>),
    Called(Call),
    CallBegan,
    Note(String),
    /// Something has arrived on the topic of a load with this number.
    Broadcast(u8, ifrit_driver::Broadcast),
    /// A message to this member has failed, because its sender is stopping.
    MessageStopped(MemberId),
    Left(Departure),
}

#[derive(Debug)]
pub(in crate::world) struct MachineState {
    ip: IpAddr,
    /// The member's id, which is unknown until it has started if it enrols with the CA.
    pub(super) id: Option<MemberId>,
    /// Offset of the wall clock.
    pub(super) ahead_ms: i64,
    /// Determines the order in which tasks run.
    pub(super) order: Rng,
    /// Last time at which one of Ifrit's tasks ran.
    pub(super) active_at: Mono,
    /// The slot of a node that has just been created, and the time of that.
    pub(super) new_slot: Option<(NodeSlot, Mono)>,
    pub(super) outputs: Vec<Output>,
    sockets: BTreeMap<u16, Inbox>,
    timers: BTreeMap<TimerKey, Waker>,
    next_timer: u64,
}

/// A timer's deadline, and a number that makes it unique.
pub(super) type TimerKey = (Mono, u64);

/// Receive queue of a socket.
#[derive(Debug, Default)]
struct Inbox {
    packets: VecDeque<(SocketAddr, Vec<u8>)>,
    reader: Option<Waker>,
    /// Whether the socket is readable once, even without a packet.
    is_interrupted: bool,
}

impl Inbox {
    fn wake_reader(&mut self) {
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl MachineState {
    pub(in crate::world) fn new(
        ip: IpAddr,
        id: Option<MemberId>,
        ahead_ms: i64,
        order: Rng,
        now: Mono,
    ) -> Self {
        Self {
            ip,
            id,
            ahead_ms,
            order,
            active_at: now,
            new_slot: None,
            outputs: Vec::new(),
            sockets: BTreeMap::new(),
            timers: BTreeMap::new(),
            next_timer: 0,
        }
    }
}

/// Timers.
impl MachineState {
    pub(super) fn new_timer(&mut self, at: Mono) -> TimerKey {
        self.next_timer += 1;
        (at, self.next_timer)
    }

    pub(super) fn set_timer(&mut self, key: TimerKey, waker: &Waker) {
        self.timers.insert(key, waker.clone());
    }

    pub(super) fn cancel_timer(&mut self, key: TimerKey) {
        self.timers.remove(&key);
    }

    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.timers.first_key_value().map(|((at, _), _)| *at)
    }

    pub(super) fn fire_timers(&mut self, now: Mono) {
        while let Some(timer) = self.timers.first_entry()
            && timer.key().0 <= now
        {
            timer.remove().wake();
        }
    }
}

/// Sockets.
impl MachineState {
    /// Binds a socket, ignoring the requested interface.
    pub(super) fn bind(&mut self, requested: SocketAddr) -> io::Result<SocketAddr> {
        let port = if requested.port() == 0 { DEFAULT_PORT } else { requested.port() };
        if self.sockets.contains_key(&port) {
            return Err(io::ErrorKind::AddrInUse.into());
        }

        let addr = SocketAddr::new(self.ip, port);
        self.sockets.insert(port, Inbox::default());
        self.outputs.push(Output::Bound(addr));
        Ok(addr)
    }

    pub(super) fn close(&mut self, port: u16) {
        self.sockets.remove(&port);
    }

    pub(super) fn has_sockets(&self) -> bool {
        !self.sockets.is_empty()
    }

    /// Queues a packet, unless no socket is bound to its port.
    pub(super) fn receive(&mut self, from: SocketAddr, port: u16, bytes: &[u8]) {
        if let Some(inbox) = self.sockets.get_mut(&port) {
            inbox.packets.push_back((from, bytes.to_vec()));
            inbox.wake_reader();
        }
    }

    /// Makes the event loop take a turn.
    pub(super) fn interrupt(&mut self) {
        for inbox in self.sockets.values_mut() {
            inbox.is_interrupted = true;
            inbox.wake_reader();
        }
    }

    /// Returns `true` if a socket should be read. Otherwise, `reader` is woken when it should.
    pub(super) fn is_readable(&mut self, port: u16, reader: &Waker) -> bool {
        let Some(inbox) = self.sockets.get_mut(&port) else { return false };

        let is_readable = core::mem::take(&mut inbox.is_interrupted) || !inbox.packets.is_empty();
        if !is_readable {
            inbox.reader = Some(reader.clone());
        }
        is_readable
    }

    pub(super) fn read(&mut self, port: u16, into: &mut ReadBuffer) -> io::Result<()> {
        let inbox = self.sockets.get_mut(&port).ok_or(io::ErrorKind::NotConnected)?;

        while let Some((from, bytes)) = inbox.packets.pop_front() {
            if !into.push(from, Some(self.ip), &bytes) {
                return Ok(());
            }
        }
        Err(io::ErrorKind::WouldBlock.into())
    }
}
