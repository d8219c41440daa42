//! Every reason for which a member wakes up.
//!
//! Each component keeps its own deadlines, next to the state that they concern. [`Timer`] names
//! them, and the earliest deadline goes into [`Action::Wait`].

use super::Protocol;
use crate::{
    Mono,
    api::action::{Action, WaitReason},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Timer {
    /// When to close the links after leaving.
    Leave,
    /// When the vote on the local clock ends (R20).
    ClockVote,
    /// When to sign the next note.
    OwnNote,
    /// When a liveness check, an audit or an alarm has its next step (R11, R15, R16).
    Liveness,
    /// When to start the next periodic audit (R15).
    Audit,
    /// When to sign the next batch of answers (R10).
    Answers,
    /// When a keep-alive sends a ping, or fails (R35).
    KeepAlive,
    /// When an accused member becomes skippable (R5).
    Rebuttal,
    /// When to ping a monitored member, or when a ping times out (R1).
    Ping,
    /// When to dial the ring neighbours that have no link (R1).
    NeighbourDial,
    /// When to announce changed records (R7).
    Announce,
    /// When a request for records times out (R7).
    Request,
    /// When the rate limit allows a deferred note (R24).
    DeferredNote,
    /// When a sync may start, or times out (R8).
    Sync,
    /// When to publish, request or sync values (R30).
    Values,
    /// When to take the next step of joining or healing (R9).
    Bootstrap,
    /// When to dial the next address, or when a dial round times out (R24).
    Dial,
    /// When the event loop's response to an action is overdue.
    Unreported,
    /// When to close the link to a revoked member (R18).
    RevokedLink,
    /// When another member's lease or certificate ends (R20).
    Expiry,
    /// When the local certificate expires (R18).
    OwnExpiry,
    /// When to close idle links, and to drop the rate limits that have refilled.
    Sweep,
    /// When to save the view.
    Save,
}

impl Timer {
    /// All timers. If several have the same deadline, the first in this list gives the reason for
    /// the wait.
    const ALL: [Self; 23] = [
        Self::Leave,
        Self::ClockVote,
        Self::OwnNote,
        Self::Liveness,
        Self::Audit,
        Self::Answers,
        Self::KeepAlive,
        Self::Rebuttal,
        Self::Ping,
        Self::NeighbourDial,
        Self::Announce,
        Self::Request,
        Self::DeferredNote,
        Self::Sync,
        Self::Values,
        Self::Bootstrap,
        Self::Dial,
        Self::Unreported,
        Self::RevokedLink,
        Self::Expiry,
        Self::OwnExpiry,
        Self::Sweep,
        Self::Save,
    ];

    fn reason(self) -> WaitReason {
        match self {
            Self::Leave | Self::ClockVote | Self::OwnNote => WaitReason::OwnNote,
            Self::Liveness | Self::Answers | Self::Rebuttal => WaitReason::Suspicion,
            Self::Audit | Self::KeepAlive | Self::Ping | Self::NeighbourDial => WaitReason::Monitor,
            Self::Announce | Self::Request | Self::DeferredNote | Self::Sync | Self::Values => {
                WaitReason::Gossip
            }
            Self::Bootstrap => WaitReason::Contact,
            Self::Dial => WaitReason::Dial,
            Self::Expiry | Self::OwnExpiry => WaitReason::Lease,
            Self::Unreported | Self::RevokedLink | Self::Sweep | Self::Save => WaitReason::Idle,
        }
    }
}

/// The deadline that the event loop was last given, and the sweep timer, which belongs to no
/// component.
#[derive(Debug)]
pub(super) struct Timers {
    until: Option<Mono>,
    reason: WaitReason,
    /// Whether nothing has changed since `until` was computed. Most inputs then need no turn.
    is_current: bool,
    next_sweep: Mono,
}

impl Timers {
    pub(super) fn new(now: Mono) -> Self {
        Self { until: Some(now), reason: WaitReason::Idle, is_current: false, next_sweep: now }
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.until
    }

    /// Records that a deadline may have changed.
    pub(super) fn invalidate(&mut self) {
        self.is_current = false;
    }

    /// Returns `true` if a timer may be due.
    pub(super) fn needs_turn(&self, now: Mono) -> bool {
        !self.is_current || self.until.is_some_and(|at| at <= now)
    }

    /// Returns `true` if a sweep is due, and in that case schedules the following sweep at `next`.
    pub(super) fn poll_sweep(&mut self, now: Mono, next: Mono) -> bool {
        let is_due = self.next_sweep <= now;
        if is_due {
            self.next_sweep = next;
        }
        is_due
    }
}

impl Protocol {
    /// Returns the action that tells the event loop when to wake this member.
    pub(super) fn wait(&mut self) -> Action {
        if !self.timers.is_current {
            (self.timers.until, self.timers.reason) = self.next_wake();
            self.timers.is_current = true;
        }
        Action::Wait { until: self.timers.until, reason: self.timers.reason }
    }

    fn next_wake(&mut self) -> (Option<Mono>, WaitReason) {
        if !self.intake.inboxes().is_empty() || self.monitor.has_pending_accusations() {
            return (Some(self.now.mono), WaitReason::Backlog);
        }

        // A member that has left only waits for its last connections to end.
        if self.local.leave_deadline().is_some() && self.links.is_empty() {
            let deadlines = [Timer::RevokedLink, Timer::Dial].map(|timer| self.deadline(timer));
            return (deadlines.into_iter().flatten().min(), WaitReason::Idle);
        }

        let armed = Timer::ALL.into_iter().filter_map(|timer| Some((self.deadline(timer)?, timer)));
        match armed.min_by_key(|(at, _)| *at) {
            Some((at, timer)) => (Some(at), timer.reason()),
            None => (None, WaitReason::Idle),
        }
    }

    /// Returns the time at which `timer` fires, if it is armed.
    fn deadline(&mut self, timer: Timer) -> Option<Mono> {
        let members = &self.membership;
        let reconciler = self.dissemination.reconciler();

        match timer {
            Timer::Leave => self.local.leave_deadline(),
            Timer::ClockVote => self.host.clock().next(),
            Timer::OwnNote => self.local.note().next(),
            Timer::Liveness => self.next_check(),
            Timer::Audit => self.next_audit(),
            Timer::Answers => self.probes.next_answers(),
            Timer::KeepAlive => self.probes.keep_alives().next(),
            Timer::Rebuttal => self.membership.next_timer(),
            Timer::Ping => {
                let ping = self.monitor.next().filter(|_| self.is_monitoring());
                ping.into_iter().chain(self.next_loss_probe()).min()
            }
            Timer::NeighbourDial => {
                self.monitor.next_dial(&self.out).filter(|_| self.is_monitoring())
            }
            Timer::Announce => self.dissemination.announcements().next(),
            Timer::Request => reconciler.requests().next(),
            Timer::DeferredNote => self.intake.next(members.params()),
            Timer::Sync => reconciler.sync().next(members.slow_gossip_time()),
            Timer::Values => self.next_values(),
            Timer::Bootstrap => self.bootstrap.next(),
            Timer::Dial => self.dialer.next(),
            Timer::Unreported => self.host.outcomes().next(),
            Timer::RevokedLink => self.dissemination.lists().next_close(),
            Timer::Expiry => members.next_expiry(),
            Timer::OwnExpiry => self.local.next_expiry(members, self.now),
            Timer::Sweep => (!self.links.is_empty()).then_some(self.timers.next_sweep),
            Timer::Save => self.host.persistence().next(reconciler.new_records()),
        }
    }
}
