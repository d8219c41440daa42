//! Decides which calls a stopping member still accepts, and when it has stopped.

use super::{Driver, NodeState, Phase, Runtime, STOP_TIMEOUT, inbox::ShutdownMode};
use ifrit_core::{MemberId, Now};
use ifrit_node::ShutdownPhase;
use std::time::Duration;

impl<R: Runtime> Driver<R> {
    pub(super) fn begin_shutdown(&mut self, now: Now, mode: ShutdownMode, timeout: Duration) {
        match (mode, self.phase) {
            (_, Phase::Aborted(_) | Phase::Discarded) => {}
            (_, Phase::Unannounced) => {
                self.stopping.fire();
                self.phase = Phase::Discarded;
            }
            (ShutdownMode::Abort, _) => {
                self.stopping.fire();
                self.phase = Phase::Aborted(now.mono + STOP_TIMEOUT);
            }
            (ShutdownMode::Leave, _) => self.node.leave(now, timeout),
            (ShutdownMode::Stop, _) => self.node.stop(now, timeout),
        }
    }

    /// Returns `true` if only the application's own calls remain to be drained. New calls then
    /// fail. Otherwise, a task that keeps calling would keep the member running until the deadline.
    pub(super) fn is_winding_down(&self) -> bool {
        match self.node.shutdown_phase() {
            _ if !self.is_alive() => true,
            ShutdownPhase::Running | ShutdownPhase::Announcing => false,
            ShutdownPhase::Finishing => {
                let accepted = self.node.unfinished();
                self.running_handlers() + accepted.requests + accepted.streams == 0
            }
            ShutdownPhase::Leaving | ShutdownPhase::Stopped => true,
        }
    }

    /// Returns `true` if a new request or stream fails because of the shutdown. A call to the local
    /// member starts a handler, so it is allowed only while it may be part of work that was already
    /// accepted.
    pub(super) fn rejects_call(&self, to: Option<MemberId>, is_from_handler: bool) -> bool {
        let me = self.node.view().me();
        if self.node.shutdown_phase() != ShutdownPhase::Finishing
            || to != Some(me)
            || is_from_handler
        {
            return self.is_winding_down();
        }

        let serves_peers = self.handlers.serves_others_than(me)
            || self.registry.backlog() > 0
            || self.node.unfinished().streams > 0;
        !serves_peers
    }

    fn running_handlers(&self) -> usize {
        self.handlers.len() + self.mux.handlers() + self.registry.backlog()
    }

    /// Tells a node that is shutting down about the work of which only the driver knows.
    pub(super) fn report_unfinished(&mut self) {
        if self.node.shutdown_phase() == ShutdownPhase::Running {
            return;
        }

        let mut unfinished = self.mux.unfinished();
        unfinished.handlers = self.running_handlers();
        self.node.set_unfinished(unfinished);
    }

    /// Returns `true` once shutdown is complete.
    pub(super) fn has_ended(&self, now: Now) -> bool {
        match self.phase {
            Phase::Unannounced | Phase::Running => false,
            Phase::Discarded => true,
            Phase::Stopping(limit) => {
                let is_idle = self.node_state != NodeState::Busy
                    && !self.udp.is_full()
                    && !self.persister.is_busy();
                is_idle || now.mono >= limit
            }
            Phase::Aborted(limit) => !self.persister.is_busy() || now.mono >= limit,
        }
    }
}
