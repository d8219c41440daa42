//! Logs events. The last line about a member or a problem always shows its current state.
//!
//! The info level covers lasting changes and the end of problems, so a stable cluster logs nothing.
//! Warnings need an operator's attention. Peers can trigger many events at will, so each
//! [`EventGroup`] has a rate limit. A change of state that exceeds it is logged later, unless a
//! newer change has replaced it.

use ifrit_core::{
    MemberId, Mono,
    internals::{RateLimit, TokenBucket},
};
use ifrit_node::{Event, Notice, Problem, ProblemKind, internals::LOG_INTERVAL};
use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    num::NonZeroU64,
};
use tracing::{debug, error, field::display, info, warn};

/// The limit for changes of one state. The burst covers a few restarts or pauses in a row.
const CHANGES: RateLimit = RateLimit::every(8, LOG_INTERVAL);
/// The limit for other events.
const REPEATS: RateLimit = RateLimit::every(1, LOG_INTERVAL);

/// A group of events that share a rate limit. Each member's state is a separate group, so that a
/// flapping Byzantine member cannot mask the events about others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum EventGroup {
    /// Whether a member is live.
    State(MemberId),
    /// Whether a problem is open.
    Problem(ProblemKind, Option<MemberId>),
    /// A kind of event that has no end.
    Occurrence(&'static str, Option<MemberId>),
}

impl EventGroup {
    /// Returns the group of an event, or `None` if it needs no limit.
    fn of(event: &Event) -> Option<Self> {
        let subject = event.member().map(|member| member.id);
        match event {
            Event::Up { member }
            | Event::Down { member, .. }
            | Event::Left { member }
            | Event::Restarted { member }
            | Event::Expired { member }
            | Event::Revoked { member } => Some(Self::State(member.id)),
            Event::Resolved { problem, .. } => Some(Self::Problem(*problem, subject)),
            Event::Notice(Notice::Flapping { .. }) => Some(Self::Occurrence(event.kind(), subject)),
            Event::Notice(Notice::Misbehaviour { .. })
            | Event::Notice(Notice::Equivocation { .. })
            | Event::Notice(Notice::ValuesEquivocation { .. })
            | Event::Notice(Notice::IdentityInUse { .. })
            | Event::Notice(Notice::CertificateRejected { .. })
            | Event::Notice(Notice::Slow { .. })
            | Event::Notice(Notice::Stalled { .. })
            | Event::Notice(Notice::AccusedMyself { .. }) => {
                Some(Self::Occurrence(event.kind(), None))
            }
            Event::Problem(problem) => Some(Self::Problem(problem.kind(), subject)),
            _ => None,
        }
    }

    fn limit(self) -> RateLimit {
        match self {
            Self::State(_) | Self::Problem(..) => CHANGES,
            Self::Occurrence(..) => REPEATS,
        }
    }
}

#[derive(Default)]
struct Throttle {
    lines: TokenBucket,
    suppressed: u64,
    /// The latest change of state, if it has not been logged.
    pending: Option<Box<Event>>,
}

/// An event that is due to be logged.
#[derive(Debug, PartialEq)]
struct Line {
    event: Event,
    /// Number of events in the same group that were omitted before it.
    suppressed: Option<NonZeroU64>,
}

/// Writes events to the log.
#[derive(Default)]
pub(super) struct EventLog {
    throttles: BTreeMap<EventGroup, Throttle>,
    /// The groups that have a pending change, by the time at which it may be logged.
    due: BTreeSet<(Mono, EventGroup)>,
    /// Time at which idle throttles are next removed.
    sweep_at: Mono,
    phase: Phase,
}

/// Progress of the join. The members that are already live are logged only at the debug level.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Joining,
    ReportingMembers,
    Joined,
}

impl EventLog {
    pub(super) fn write(&mut self, event: &Event, now: Mono) {
        match (self.phase, event) {
            (Phase::Joining, Event::Joined { .. }) => self.phase = Phase::ReportingMembers,
            (Phase::ReportingMembers, Event::Up { .. }) => {
                debug!(event = "up", "{event}");
                return;
            }
            _ => {}
        }

        if let Some(line) = self.admit(event, now) {
            line.write();
        }
    }

    /// Logs the pending changes that are due. Call this whenever the node has no more output.
    pub(super) fn flush(&mut self, now: Mono) {
        if self.phase == Phase::ReportingMembers {
            self.phase = Phase::Joined;
        }

        while let Some(line) = self.take_due(now) {
            line.write();
        }
    }

    /// Returns the time at which to call [`EventLog::flush`].
    pub(super) fn deadline(&self) -> Option<Mono> {
        self.due.first().map(|(at, _)| *at)
    }

    /// Returns the line for an event, unless it exceeds the limit of its group.
    fn admit(&mut self, event: &Event, now: Mono) -> Option<Line> {
        // Throttles outlive their member, because an expired member may return at once.
        if self.sweep_at <= now {
            self.sweep_at = now + LOG_INTERVAL;
            self.throttles.retain(|_, throttle| !throttle.is_idle(now));
        }

        let Some(group) = EventGroup::of(event) else {
            return Some(Line { event: event.clone(), suppressed: None });
        };

        let throttle = self.throttles.entry(group).or_default();
        if throttle.pending.is_none() && throttle.lines.try_take(group.limit(), now) {
            return Some(throttle.line(event.clone()));
        }

        if matches!(group, EventGroup::Occurrence(..)) {
            throttle.suppressed += 1;
            return None;
        }

        // Defer the latest change of state, so that the log ends with the current state.
        let superseded = throttle.pending.replace(Box::new(event.clone()));
        if superseded.is_some() {
            throttle.suppressed += 1;
        } else {
            self.due.insert((throttle.lines.ready_at(1, group.limit()), group));
        }
        None
    }

    /// Takes the next pending change, if it is due.
    fn take_due(&mut self, now: Mono) -> Option<Line> {
        if self.deadline()? > now {
            return None;
        }
        let (_, group) = self.due.pop_first()?;

        let throttle = self.throttles.get_mut(&group)?;
        let event = throttle.pending.take()?;
        throttle.lines.take(1, group.limit(), now);
        Some(throttle.line(*event))
    }
}

impl Throttle {
    fn line(&mut self, event: Event) -> Line {
        Line { event, suppressed: NonZeroU64::new(mem::take(&mut self.suppressed)) }
    }

    /// Returns `true` if the throttle has been unused for long enough to be dropped, along with its
    /// count of suppressed events.
    fn is_idle(&self, now: Mono) -> bool {
        self.pending.is_none() && self.lines.is_full(now - LOG_INTERVAL)
    }
}

impl Line {
    fn write(&self) {
        let Self { event, suppressed } = self;
        let kind = display(event.kind());
        match event {
            Event::Updated { .. }
            | Event::ValuesChanged { .. }
            | Event::Accused { .. }
            | Event::Rebutted { .. }
            | Event::Cleared { .. } => debug!(event = kind, suppressed, "{event}"),
            Event::Joined { .. }
            | Event::Notice(Notice::TimingChanged { .. })
            | Event::Up { .. }
            | Event::Restarted { .. }
            | Event::Left { .. }
            | Event::Down { .. }
            | Event::Expired { .. }
            | Event::Notice(Notice::AccusedMyself { .. }) => {
                info!(event = kind, suppressed, "{event}")
            }
            // Logged as a warning, so that any filter that showed the problem also shows its end.
            Event::Resolved { problem, .. } => {
                warn!(event = kind, problem = display(problem.as_str()), suppressed, "{event}");
            }
            Event::Problem(Problem::SaveFailed { .. })
            | Event::Problem(Problem::RenewalFailed { expires_in_ms: 0, .. }) => {
                error!(event = kind, suppressed, "{event}");
            }
            _ => warn!(event = kind, suppressed, "{event}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ifrit_core::view::State;
    use ifrit_node::Member;
    use std::time::Duration;

    const START: Mono = Mono::from_nanos(1_000_000_000_000);

    fn member(n: u8) -> Member {
        Member::placeholder(MemberId([n; 32]), State::Left)
    }

    #[test]
    fn attacker_cannot_flood_log_or_mask_other_members() {
        let mut log = EventLog::default();
        let flood = [Event::Left { member: member(1) }, Event::Expired { member: member(1) }];

        let logged = flood.iter().cycle().take(100).filter_map(|event| log.admit(event, START));
        assert_eq!(logged.count() as u64, CHANGES.burst);
        assert!(log.admit(&Event::Left { member: member(2) }, START).is_some());

        let later = START + Duration::from_secs(3600);
        log.flush(START + LOG_INTERVAL);
        log.write(&Event::Lagged { missed: 1 }, later);
        assert!(log.throttles.is_empty(), "idle throttles should be removed");
    }

    #[test]
    fn last_line_is_the_current_state() {
        let resolved = Event::Resolved { problem: ProblemKind::NoLink, member: Some(member(1)) };
        let pairs = [
            [Event::Left { member: member(1) }, Event::Up { member: member(1) }],
            [
                Event::Problem(Problem::NoLink {
                    member: member(1),
                    reason: ifrit_core::LinkError::TimedOut,
                }),
                resolved,
            ],
        ];

        for (pair, count) in pairs.iter().flat_map(|pair| [(pair, 19), (pair, 20)]) {
            let mut log = EventLog::default();
            for event in pair.iter().cycle().take(count) {
                log.admit(event, START);
            }

            let due = log.deadline().expect("a change is pending");
            assert_eq!(log.take_due(due - Duration::from_millis(1)), None);
            let event = pair[(count - 1) % 2].clone();
            let suppressed = NonZeroU64::new(count as u64 - CHANGES.burst - 1);
            assert_eq!(log.take_due(due), Some(Line { event, suppressed }));
            assert_eq!(log.deadline(), None);
        }
    }
}
