//! Leaves or stops without losing work.
//!
//! ```text
//!  leave ─► Announcing ─► Finishing ─► Leaving ─► Stopped
//!  stop ────────────────► Finishing ────────────► Stopped
//! ```

use super::{Node, PendingOutput, Save};
use crate::app::{NodeEvent, Quorum, Unfinished};
use ifrit_core::{Command, Inbox, Mono, Now};
use std::time::Duration;

/// Time allowed for telling the peers and the CA of a departure, in addition to the gossip time.
/// The core closes its links after half the gossip time.
pub const LEAVE_MARGIN: Duration = Duration::from_secs(1);

/// The progress of [`Node::leave`] or [`Node::stop`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum ShutdownPhase {
    /// Neither has been called.
    #[default]
    Running,
    /// The member is draining, and keeps serving until the other members know that.
    Announcing,
    /// The member refuses new work, and finishes the work that it has accepted.
    Finishing,
    /// The member tells the other members and the CA that it has left.
    Leaving,
    /// The node closes its links and saves its state.
    Stopped,
}

/// What a shutdown has achieved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShutdownOutcome {
    /// The work that was unfinished at the drain timeout.
    pub cut_off: Unfinished,
    /// Whether the member has left. It has not if [`Node::stop`] has interrupted its departure.
    pub has_left: bool,
    /// Whether other members are live, but none of them has acknowledged the departure.
    pub is_unheard: bool,
}

#[derive(Debug, Default)]
pub(super) struct Shutdown {
    phase: ShutdownPhase,
    /// Whether the member leaves once it has finished its work.
    is_leaving: bool,
    /// Latest end of [`ShutdownPhase::Announcing`].
    announce_until: Mono,
    /// Latest end of [`ShutdownPhase::Finishing`], and then of [`ShutdownPhase::Leaving`].
    deadline: Mono,
    /// The work of which only the event loop knows.
    external: Unfinished,
    outcome: ShutdownOutcome,
}

impl Shutdown {
    /// Sets the time allowed for finishing. A repeated call can only shorten it.
    fn limit(&mut self, timeout: Duration, now: Mono) {
        if self.phase == ShutdownPhase::Running {
            self.announce_until = Mono::NEVER;
            self.deadline = Mono::NEVER;
        }

        self.announce_until = self.announce_until.min(now + timeout / 2);
        self.deadline = self.deadline.min(now + timeout);
    }
}

impl Node {
    /// Leaves the cluster in order. Keep running the event loop until [`NodeEvent::Stopped`].
    ///
    /// The member first sets its draining flag, and serves until that has spread. It then refuses
    /// the work that has not reached the application, finishes the rest and its own calls, and
    /// hands its broadcasts and values to its neighbours. Together, these steps take at most
    /// `drain_timeout`. Finally, the member tells the others that it has left.
    ///
    /// To hand over your own data first, send [`Command::SetDraining`], and wait for
    /// [`View::draining_known_at`](ifrit_core::view::View::draining_known_at). Then transfer the
    /// data, and call this method.
    pub fn leave(&mut self, now: Now, drain_timeout: Duration) {
        let now = self.advance(now);
        if self.shutdown.phase > ShutdownPhase::Finishing {
            return;
        }

        self.shutdown.limit(drain_timeout, now.mono);
        self.shutdown.is_leaving = true;
        if self.shutdown.phase > ShutdownPhase::Running {
            return;
        }

        // With no actions pending, there is no back-pressure. A revoked member has nothing to
        // announce.
        self.execute_actions(now);
        match self.command(now, Command::PrepareLeave) {
            Ok(()) => self.shutdown.phase = ShutdownPhase::Announcing,
            Err(_) => self.begin_finishing(now),
        }
    }

    /// Like [`Node::leave`], but only finishes the accepted work, and tells no other member. Use
    /// this for a restart within the patience.
    pub fn stop(&mut self, now: Now, drain_timeout: Duration) {
        let now = self.advance(now);
        match self.shutdown.phase {
            ShutdownPhase::Stopped => {}
            ShutdownPhase::Leaving => self.begin_stopping(),
            phase => {
                self.shutdown.limit(drain_timeout, now.mono);
                self.shutdown.is_leaving = false;
                if phase != ShutdownPhase::Finishing {
                    self.begin_finishing(now);
                }
            }
        }
    }

    /// Returns the work that would be cut off if the node stopped now. Broadcasts are confirmed
    /// only during a shutdown. Takes O(streams + neighbours) time.
    pub fn unfinished(&self) -> Unfinished {
        let view = self.view();
        let neighbours = view.neighbours().copied().filter(|id| self.transport.is_up(id)).collect();
        let peers = self.count_peers();
        let quorum = Quorum { neighbours, contacts: view.params().contacts, peers };

        // If any peer may be running, the values need a confirmation even without a neighbour.
        let confirmations = quorum.neighbours.len().min(quorum.contacts).max(peers.min(1));
        let values = view.has_unconfirmed_values(confirmations);

        Unfinished { values, ..self.app.unfinished(view.me(), &quorum) }
    }

    /// Sets the work that a shutdown must wait for in addition to [`Node::unfinished`], such as
    /// running handlers. During a shutdown, update it before each call to [`Node::poll`].
    pub fn set_unfinished(&mut self, work: Unfinished) {
        self.shutdown.external = work;
    }

    /// Returns how far a shutdown has progressed.
    pub fn shutdown_phase(&self) -> ShutdownPhase {
        self.shutdown.phase
    }

    /// Returns the outcome after [`NodeEvent::Stopped`]. Earlier in a shutdown, returns the outcome
    /// of ending the process now.
    pub fn shutdown_outcome(&self) -> ShutdownOutcome {
        match self.shutdown.phase {
            ShutdownPhase::Announcing | ShutdownPhase::Finishing => {
                ShutdownOutcome { cut_off: self.awaited_work(), ..self.shutdown.outcome }
            }
            _ => self.shutdown.outcome,
        }
    }

    /// Returns the work that a shutdown waits for. Values count only if the member is leaving.
    fn awaited_work(&self) -> Unfinished {
        let mut work = self.unfinished().plus(self.shutdown.external);
        work.values &= self.shutdown.is_leaving;
        work
    }

    /// Returns the time at which the current phase ends at the latest.
    pub(super) fn shutdown_deadline(&self) -> Option<Mono> {
        let Shutdown { phase, announce_until, deadline, .. } = self.shutdown;
        match phase {
            ShutdownPhase::Running | ShutdownPhase::Stopped => None,
            ShutdownPhase::Announcing => Some(
                self.view().draining_known_at().map_or(announce_until, |at| at.min(announce_until)),
            ),
            ShutdownPhase::Finishing | ShutdownPhase::Leaving => Some(deadline),
        }
    }

    /// Enters the next phase if it is due, and returns `true` in that case. The node must have no
    /// other work.
    pub(super) fn poll_shutdown(&mut self, now: Now) -> bool {
        let is_overdue = self.shutdown_deadline().is_some_and(|at| at <= now.mono);
        match self.shutdown.phase {
            ShutdownPhase::Announcing if is_overdue => self.begin_finishing(now),
            ShutdownPhase::Finishing if is_overdue || self.awaited_work().is_empty() => {
                self.end_finishing(now)
            }
            // At the deadline, the note has been sent, but the CA may not have responded.
            ShutdownPhase::Leaving if is_overdue || self.has_left() => {
                self.shutdown.outcome.has_left = true;
                self.shutdown.outcome.is_unheard = self.is_departure_unheard();
                self.begin_stopping();
            }
            ShutdownPhase::Stopped if !self.stopped => {
                let wills = self.wills.take().map(|wills| Save::Wills(wills.after_shutdown()));
                self.pending.extend(wills.map(|wills| PendingOutput::Persist(None, wills)));
                self.close(now);
            }
            _ => return false,
        }
        true
    }

    fn begin_finishing(&mut self, now: Now) {
        // The inbox is closed first, because `set_inbox` has no effect in this phase.
        self.set_inbox(now, Inbox::Closed);
        self.shutdown.phase = ShutdownPhase::Finishing;
        self.confirm_at = Some(now.mono);
        self.session(now).drain();

        // The application must have all messages before it learns that no more follow.
        self.execute_actions(now);
        self.pending.push_back(PendingOutput::Notify(NodeEvent::Stopping));
    }

    fn end_finishing(&mut self, now: Now) {
        let cut_off = self.awaited_work();
        self.session(now).end_drain();
        if !cut_off.is_empty() {
            tracing::warn!("shutting down before all work is complete; {cut_off}");
        }
        self.shutdown.outcome.cut_off = cut_off;

        if !self.shutdown.is_leaving {
            self.begin_stopping();
            return;
        }

        // This fails only for a revoked member, which has nothing to tell.
        _ = self.command(now, Command::Leave);
        self.shutdown.phase = ShutdownPhase::Leaving;
        self.shutdown.deadline = now.mono + self.view().params().gossip_time + LEAVE_MARGIN;
    }

    /// The links close in the next step, so that the application can first return its unprocessed
    /// broadcasts.
    fn begin_stopping(&mut self) {
        self.shutdown.phase = ShutdownPhase::Stopped;
        self.pending.push_back(PendingOutput::Notify(NodeEvent::Stopped));
    }

    /// Returns `true` once the links are closed, and the CA has been notified or has proved
    /// unreachable.
    pub(super) fn has_left(&self) -> bool {
        self.transport.counters().links == 0 && self.ca.has_left()
    }

    /// Returns `true` if the member has left, and none of the live members in its view has
    /// acknowledged the departure so far.
    pub(super) fn is_departure_unheard(&self) -> bool {
        let view = self.view();
        self.unheard_since.is_some() && view.live_members().any(|id| id != view.me())
    }
}
