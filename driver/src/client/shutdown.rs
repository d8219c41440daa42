//! Leaving and stopping.

use super::{Client, DRAIN_TIMEOUT, ShutdownError, Stopped};
use crate::driver::{
    inbox::{Call, Shutdown, ShutdownOutcome},
    tasks::is_handler_of,
};
use futures_channel::oneshot;
use ifrit_node::Unfinished;
use std::time::Duration;

impl Client {
    /// Leaves the network gracefully: drains the member like [`Client::stop`], also waits until
    /// neighbours have its last [values](Client::values), notifies all members
    /// so that no accusation is needed, and then stops. Notifying them takes at most the network's
    /// Δ plus 1 s.
    ///
    /// # Errors
    /// Same as [`Client::stop`], and [`ShutdownError::NotLeft`] if another task stops the member
    /// first. Returns [`ShutdownError::Unheard`] if the member lists others, but none of them has
    /// acknowledged its departure. It has stopped nevertheless.
    ///
    /// # Cancel safety
    /// If cancelled, the member may still shut down, but the outcome is not reported.
    pub async fn leave(&self) -> Result<(), ShutdownError> {
        self.leave_with(DRAIN_TIMEOUT).await
    }

    /// Like [`Client::leave`], but with a custom time limit for draining.
    ///
    /// # Cancel safety
    /// If cancelled, the member may still shut down, but the outcome is not reported.
    pub async fn leave_with(&self, drain_timeout: Duration) -> Result<(), ShutdownError> {
        let Some(outcome) = self.shutdown(Shutdown::Leave, drain_timeout).await? else {
            return Ok(());
        };
        if !outcome.has_left {
            return Err(ShutdownError::NotLeft);
        }

        check_finished(outcome.cut_off)?;
        if outcome.is_unheard { Err(ShutdownError::Unheard) } else { Ok(()) }
    }

    /// Stops the member without leaving the network, for example before a restart.
    ///
    /// First the member is *drained* for up to 5 s. It refuses new requests, streams
    /// and messages, and waits until its handlers have returned, their responses are delivered, and
    /// its own broadcasts and messages are confirmed. A stream handler that waits for its peer
    /// counts as running. Only connected neighbours confirm broadcasts: a member that is unreachable gets them
    /// later only from a member that still runs.
    ///
    /// **In one of the member's handlers**, this call and [`Client::leave`] only begin the shutdown, because it waits for that
    /// handler and its response. `Ok` then says nothing about the outcome; spawn a task to await that.
    ///
    /// The member then closes its links, completes pending saves, and releases the socket and the
    /// data directory, which takes at most 5 s.
    ///
    /// # Errors
    /// Returns [`ShutdownError::Unfinished`] with the work that was cut off, if any. The member has
    /// stopped nevertheless.
    ///
    /// # Cancel safety
    /// If cancelled, the member may still shut down, but the outcome is not reported.
    pub async fn stop(&self) -> Result<(), ShutdownError> {
        self.stop_with(DRAIN_TIMEOUT).await
    }

    /// Like [`Client::stop`], but with a custom time limit for draining.
    ///
    /// # Cancel safety
    /// If cancelled, the member may still shut down, but the outcome is not reported.
    pub async fn stop_with(&self, drain_timeout: Duration) -> Result<(), ShutdownError> {
        let outcome = self.shutdown(Shutdown::Stop, drain_timeout).await?;
        outcome.map_or(Ok(()), |outcome| check_finished(outcome.cut_off))
    }

    /// Stops the member immediately, as if the process had been killed: nothing more is sent and
    /// links are not closed. The socket and the data directory are released before this returns.
    /// Intended for tests and demos.
    ///
    /// # Cancel safety
    /// If cancelled, the member may still shut down, but the outcome is not reported.
    pub async fn abort(&self) -> Result<(), Stopped> {
        self.shutdown(Shutdown::Abort, Duration::ZERO).await.map(drop)
    }

    /// Begins the shutdown and waits for its outcome. Unless it aborts, returns `None` at once in one
    /// of the member's handlers, because draining waits for that handler.
    async fn shutdown(
        &self,
        mode: Shutdown,
        timeout: Duration,
    ) -> Result<Option<ShutdownOutcome>, Stopped> {
        let (done, ended) = oneshot::channel();
        self.call(Call::Shutdown { mode, timeout, done }).await?;

        if mode != Shutdown::Abort && is_handler_of(self.id()) {
            return Ok(None);
        }
        ended.await.map(Some).map_err(|_| Stopped)
    }
}

/// Fails if any work was cut off.
fn check_finished(cut_off: Unfinished) -> Result<(), ShutdownError> {
    if cut_off.is_empty() { Ok(()) } else { Err(ShutdownError::Unfinished(cut_off)) }
}
