//! A simulated member: its credentials, its host, and the program it runs.

use super::{
    Activity,
    client::{ClientProcess, Service},
    disk::Disk,
    interceptor::Adversary,
    pki::{Credentials, WALL_START},
    quic::QuicNode,
    state_machine::{StateMachine, member_of},
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{MemberId, Mono, Now, Protocol, Wall, view::Counters};
use ifrit_node::Node;

#[derive(Debug)]
pub(super) struct Process {
    pub(super) id: MemberId,
    pub(super) credentials: Credentials,
    pub(super) addr: SocketAddr,
    /// `None` while the process is stopped.
    pub(super) program: Option<Program>,
    /// What a client runs instead of the scenarios' application.
    pub(super) service: Option<Service>,
    /// Why the last client failed to start, if it did.
    pub(super) start_error: Option<String>,
    pub(super) adversary: Option<Adversary>,
    /// Whether the member follows the protocol.
    pub(super) is_correct: bool,
    pub(super) disk: Disk,
    /// Whether this generation started with a view persisted by an earlier one.
    pub(super) had_records: bool,
    /// Members stored on disk when this generation started.
    pub(super) remembered: Vec<usize>,
    /// The configured seeds, indexed by seed number.
    pub(super) seeds: Vec<usize>,
    /// The groups whose DNS names are further seeds.
    pub(super) seed_names: Vec<String>,
    pub(super) clock: Clock,
    pub(super) timer: WakeTimer,
    pub(super) idle_wakeups: IdleWakeups,
    pub(super) uptime: Uptime,
    /// What earlier generations have done.
    pub(super) past: Activity,
    /// End time of the latest pause.
    pub(super) paused_until: Mono,
    /// Number of packets that all generations have sent without a per-link counter.
    pub(super) packets_sent: u64,
}

/// The program that a process runs.
#[derive(Debug)]
pub(super) enum Program {
    /// The core, or a test state machine, on simulated links.
    Core(Box<dyn StateMachine>),
    /// A full node on virtual UDP.
    Quic(Box<QuicNode>),
    /// A client on virtual UDP.
    Client(Box<ClientProcess>),
}

impl Process {
    /// Returns the process's core, if it is running one.
    pub(super) fn member(&self) -> Option<&Protocol> {
        match self.program.as_ref()? {
            Program::Core(machine) => member_of(&**machine),
            Program::Quic(_) | Program::Client(_) => self.node().map(Node::protocol),
        }
    }

    /// Returns what all generations have done.
    pub(super) fn activity(&self) -> Activity {
        let last_seen = || match self.program.as_ref()? {
            Program::Client(client) => Some(client.counters),
            Program::Core(_) | Program::Quic(_) => None,
        };

        let mut activity = self.past.clone();
        if let Some(counters) = self.member().map(Protocol::counters).or_else(last_seen) {
            activity.add(&counters);
        }
        activity
    }

    /// Calls `act` on the process's node, if it is running one.
    pub(super) fn with_node<T>(&mut self, act: impl FnOnce(&mut Node) -> T) -> Option<T> {
        match self.program.as_mut()? {
            Program::Core(_) => None,
            Program::Quic(quic) => Some(quic.with(act)),
            Program::Client(client) => client.with(act),
        }
    }

    /// Returns the process's node, if it is running one.
    pub(super) fn node(&self) -> Option<&Node> {
        match self.program.as_ref()? {
            Program::Core(_) => None,
            Program::Quic(quic) => Some(quic.node()),
            Program::Client(client) => client.node(),
        }
    }
}

/// A member's wake-up deadline, and the corresponding entry in the world's event queue.
#[derive(Debug, Default)]
pub(super) struct WakeTimer {
    due: Option<Mono>,
    /// Time of the earliest queued wake-up.
    queued: Option<Mono>,
}

impl WakeTimer {
    /// Sets the deadline. Returns the time to enqueue, unless an early enough wake-up is already
    /// queued.
    pub(super) fn set(&mut self, due: Option<Mono>) -> Option<Mono> {
        self.due = due;
        self.queue()
    }

    fn queue(&mut self) -> Option<Mono> {
        let due = self.due?;
        if self.queued.is_some_and(|queued| queued <= due) {
            return None;
        }

        self.queued = Some(due);
        Some(due)
    }

    /// Handles a dequeued wake-up. If the deadline has moved in the meantime, returns the time to
    /// enqueue instead.
    pub(super) fn fired(&mut self, now: Mono) -> Option<Mono> {
        // A wake-up that expired while the process was paused is handled late.
        if self.queued.is_some_and(|queued| queued <= now) {
            self.queued = None;
        }
        if self.is_due(now) { None } else { self.queue() }
    }

    pub(super) fn is_due(&self, now: Mono) -> bool {
        self.due.is_some_and(|due| due <= now)
    }
}

/// Counts consecutive wake-ups in which a member did nothing but request another immediate wake-up.
#[derive(Debug, Default)]
pub(super) struct IdleWakeups {
    /// The member's progress at the previous wake-up.
    progress: Option<Box<Progress>>,
    streak: u32,
    longest: u32,
}

/// The traces of work that produces no action.
#[derive(Debug, PartialEq)]
pub(super) struct Progress {
    counters: Counters,
    /// A timeout changes only this number (R5).
    skippable: usize,
}

impl Progress {
    pub(super) fn of(member: &Protocol) -> Self {
        Self { counters: member.counters(), skippable: member.view().skippable() }
    }
}

impl IdleWakeups {
    /// Records a wake-up. `progress` is `Some` if the wake-up produced no action.
    pub(super) fn count(&mut self, progress: Option<Progress>) {
        let is_idle = progress.is_some() && self.progress.as_deref() == progress.as_ref();
        self.streak = if is_idle { self.streak + 1 } else { 0 };
        self.longest = self.longest.max(self.streak);
        if !is_idle {
            self.progress = progress.map(Box::new);
        }
    }

    pub(super) fn longest(&self) -> u32 {
        self.longest
    }
}

/// Total running time of a member's processes, including pauses.
#[derive(Debug, Default)]
pub(super) struct Uptime {
    since: Option<Mono>,
    earlier: Duration,
}

impl Uptime {
    pub(super) fn start(&mut self, now: Mono) {
        self.since = Some(now);
    }

    pub(super) fn stop(&mut self, now: Mono) {
        self.earlier = self.total(now);
        self.since = None;
    }

    pub(super) fn total(&self, now: Mono) -> Duration {
        self.earlier + self.since.map_or(Duration::ZERO, |since| now.since(since))
    }
}

/// A host's clocks, relative to world time.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    /// Reading of the monotonic clock at the start of the simulation.
    pub(super) origin: Duration,
    /// Offset of the wall clock, in ms.
    pub(super) ahead_ms: i64,
    /// Time for which the machine has been switched off outside world time.
    pub(super) slept: Duration,
    /// Reading of the monotonic clock from which the member counts. Only a client has one.
    zero: Duration,
}

impl Clock {
    pub(super) fn new(origin: Duration) -> Self {
        Self { origin, ..Self::default() }
    }

    /// Makes the member count from the world time `at`.
    pub(super) fn boot(&mut self, at: Mono) {
        self.zero = at.since(Mono::ORIGIN) + self.origin;
    }

    /// Returns the clock readings that the member uses at the given world time.
    pub(super) fn of_member(&self, world: Mono) -> Now {
        let now = self.at(world);
        Now { mono: now.mono - self.zero, ..now }
    }

    /// Returns both clock readings at the given world time.
    pub(super) fn at(&self, world: Mono) -> Now {
        let wall = (WALL_START + self.slept).as_unix_millis() + world.as_nanos() / 1_000_000;
        Now {
            mono: world + self.origin,
            wall: Wall::from_unix_millis(wall.saturating_add_signed(self.ahead_ms)),
        }
    }

    /// Converts a reading of the monotonic clock to world time.
    pub(super) fn to_world(self, mono: Mono) -> Mono {
        if mono == Mono::NEVER { mono } else { mono - self.origin }
    }
}
