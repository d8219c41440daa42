//! One member of the world: its credentials, its machine, and what runs there.

use super::{
    disk::Disk,
    interceptor::Adversary,
    pki::{Credentials, WALL_START},
    quic::QuicNode,
    state_machine::{StateMachine, member_of},
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{
    counters::Counters,
    member::Member,
    time::{Mono, Now, Wall},
};

#[derive(Debug)]
pub(super) struct Process {
    pub(super) credentials: Credentials,
    pub(super) addr: SocketAddr,
    /// `None` while it does not run.
    pub(super) program: Option<Program>,
    pub(super) adversary: Option<Adversary>,
    /// Whether it keeps to the protocol.
    pub(super) is_correct: bool,
    pub(super) disk: Disk,
    /// Whether it began this life with a view of an earlier one.
    pub(super) had_records: bool,
    /// The members that its disk knew then.
    pub(super) remembered: Vec<usize>,
    /// The members that it knows as seeds, by seed number.
    pub(super) seeds: Vec<usize>,
    pub(super) clock: Clock,
    pub(super) timer: WakeTimer,
    pub(super) idle_wakeups: IdleWakeups,
    pub(super) uptime: Uptime,
}

/// What runs in a process.
#[derive(Debug)]
pub(super) enum Program {
    /// The core, or a test's state machine, on simulated links.
    Core(Box<dyn StateMachine>),
    /// A whole node on virtual UDP.
    Quic(Box<QuicNode>),
}

impl Process {
    /// The core in it, if it runs one.
    pub(super) fn member(&self) -> Option<&Member> {
        match self.program.as_ref()? {
            Program::Core(machine) => member_of(&**machine),
            Program::Quic(node) => Some(node.member()),
        }
    }
}

/// When a member wants to be woken, and when the world's queue will do so.
#[derive(Debug, Default)]
pub(super) struct WakeTimer {
    due: Option<Mono>,
    /// The earliest wake-up in the queue.
    queued: Option<Mono>,
}

impl WakeTimer {
    /// Sets the deadline. Returns the moment that must be put into the queue, if none is there that is early
    /// enough.
    pub(super) fn set(&mut self, due: Option<Mono>) -> Option<Mono> {
        self.due = due;
        self.queue()
    }

    fn queue(&mut self) -> Option<Mono> {
        let due = self.due?;
        let is_earlier = self.queued.is_none_or(|queued| due < queued);
        is_earlier.then(|| *self.queued.insert(due))
    }

    /// A wake-up came out of the queue. If the deadline has moved since, returns what must be put into the
    /// queue instead.
    pub(super) fn fired(&mut self, now: Mono) -> Option<Mono> {
        // One that came while the process was paused is handled later than it was due.
        if self.queued.is_some_and(|queued| queued <= now) {
            self.queued = None;
        }
        if self.is_due(now) { None } else { self.queue() }
    }

    pub(super) fn is_due(&self, now: Mono) -> bool {
        self.due.is_some_and(|due| due <= now)
    }
}

/// Wake-ups in a row after which a member did nothing but ask for the next one at once.
#[derive(Debug, Default)]
pub(super) struct IdleWakeups {
    /// The member's counters at the last one: they show work that leads to no action.
    counters: Option<Box<Counters>>,
    row: u32,
    longest: u32,
}

impl IdleWakeups {
    /// Counts a wake-up; `counters` are given if it led to no action.
    pub(super) fn count(&mut self, counters: Option<Counters>) {
        let is_idle = counters.is_some() && self.counters.as_deref() == counters.as_ref();
        self.row = if is_idle { self.row + 1 } else { 0 };
        self.longest = self.longest.max(self.row);
        if !is_idle {
            self.counters = counters.map(Box::new);
        }
    }

    pub(super) fn longest(&self) -> u32 {
        self.longest
    }
}

/// How long a member's processes have run, pauses included.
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
        (self.earlier, self.since) = (self.total(now), None);
    }

    pub(super) fn total(&self, now: Mono) -> Duration {
        self.earlier + self.since.map_or(Duration::ZERO, |since| now.since(since))
    }
}

/// A machine's clocks relative to the world's.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    /// What its monotonic clock showed when the world began.
    pub(super) origin: Duration,
    /// How far its wall clock is ahead, in ms.
    pub(super) ahead_ms: i64,
}

impl Clock {
    /// Both clocks at a moment of world time.
    pub(super) fn at(&self, world: Mono) -> Now {
        let wall = WALL_START.0 + world.0 / 1_000_000;
        Now { mono: world + self.origin, wall: Wall(wall.saturating_add_signed(self.ahead_ms)) }
    }

    /// World time at a moment of its monotonic clock.
    pub(super) fn to_world(self, mono: Mono) -> Mono {
        if mono == Mono::NEVER { mono } else { mono - self.origin }
    }
}
