//! Leaving and stopping.

use super::{
    Client,
    error::{ShutdownError, Stopped},
};
use crate::driver::{
    DRAIN_TIMEOUT,
    inbox::{Call, ShutdownMode, ShutdownOutcome},
    tasks::is_handler_of,
};
use futures_channel::oneshot;
use futures_util::{FutureExt, future::BoxFuture};
use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

impl Client {
    /// Leaves the network without losing work.
    ///
    /// 1. The member announces that it is [draining](super::Member::is_draining). It stays live, but owns no keys,
    ///    and [`Client::watch`] no longer offers it. It keeps serving for Δ/2 (0.45 s on a LAN) while that spreads.
    /// 2. It drains as in [`Client::stop`], and also waits until neighbours have its last [values](Client::values).
    /// 3. It tells all members that it has left, which takes another Δ/2, and stops. [`Client::owner`] returns `None` by then.
    ///
    /// Requests that are routed by [`Client::owner`] or [`Client::watch`] therefore do not fail, provided that they
    /// reach the member within that Δ/2. A later one fails with [`Refused`](super::error::RequestError::Refused), and can
    /// safely go to the new owner. With handlers that observe [`Context::stopping`](super::Context::stopping), leaving
    /// takes about a second.
    ///
    /// ```
    /// # async fn example(me: ifrit_driver::Client) -> Result<(), ifrit_driver::error::ShutdownError> {
    /// // The default gives the first two steps 5 s.
    /// me.leave().drain_timeout(std::time::Duration::from_secs(30)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Same as [`Client::stop`], and [`ShutdownError::NotLeft`] if another task stops the member
    /// first. Returns [`ShutdownError::Unheard`] if the member lists others, but none of them has
    /// acknowledged its departure. It has stopped nevertheless.
    ///
    /// # Cancel safety
    /// If cancelled, the member may still shut down, but the outcome is not reported.
    pub fn leave(&self) -> Shutdown<'_> {
        Shutdown::new(self, ShutdownMode::Leave)
    }

    /// Stops the member without announcing anything, for a restart that is quicker than the network's patience.
    /// Calls to it fail in the meantime; to avoid that, use [`Client::leave`].
    ///
    /// First the member *drains*, by default for up to 5 s. It refuses new requests, streams and messages, and
    /// [`Client::stopping`] completes. It waits until its handlers have returned and their responses are delivered.
    /// From then on, its own new calls fail with `Stopped`, and it waits for those in flight. Only connected neighbours
    /// confirm broadcasts: a member that is unreachable gets them later only from a member that still runs.
    ///
    /// A stream that this member has opened may be idle, so draining waits for it only while it is being finished.
    /// Complete your own transfers before you stop.
    ///
    /// The member then closes its links, completes pending saves, and releases the socket and the
    /// data directory, which takes at most 5 s.
    ///
    /// **In one of the member's handlers**, this call and [`Client::leave`] only begin the shutdown, because it waits for that
    /// handler and its response. `Ok` then says nothing about the outcome; spawn a task to await that.
    ///
    /// # Errors
    /// Returns [`ShutdownError::Unfinished`] with the work that was cut off, if any. The member has
    /// stopped nevertheless.
    ///
    /// # Cancel safety
    /// If cancelled, the member may still shut down, but the outcome is not reported.
    pub fn stop(&self) -> Shutdown<'_> {
        Shutdown::new(self, ShutdownMode::Stop)
    }

    /// Stops the member immediately, as if the process had been killed: nothing more is sent and
    /// links are not closed. The socket and the data directory are released before this returns.
    /// Intended for tests and demos.
    ///
    /// # Cancel safety
    /// If cancelled, the member may still shut down, but the outcome is not reported.
    pub async fn abort(&self) -> Result<(), Stopped> {
        self.shut_down(ShutdownMode::Abort, Duration::ZERO).await.map(drop)
    }

    /// Completes when the member begins to refuse new work, because it is leaving or stopping for any reason.
    /// Use it as the shutdown signal of a server that runs on this member's streams. It does not keep the member running.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        self.shared.member.stopping.wait()
    }

    /// Completes when the member has stopped, for any reason. It does not keep the member running.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.shared.member.closed.wait()
    }

    /// Begins the shutdown and waits for its outcome. Unless it aborts, returns `None` at once in one
    /// of the member's handlers, because draining waits for that handler.
    async fn shut_down(
        &self,
        mode: ShutdownMode,
        timeout: Duration,
    ) -> Result<Option<ShutdownOutcome>, Stopped> {
        let (done, ended) = oneshot::channel();
        self.call(Call::Shutdown { mode, timeout, done }).await?;

        if mode != ShutdownMode::Abort && is_handler_of(self.id()) {
            return Ok(None);
        }
        ended.await.map(Some).map_err(|_| Stopped)
    }
}

/// The future of [`Client::leave`] and [`Client::stop`].
#[must_use = "the member keeps running unless this is awaited"]
pub struct Shutdown<'a> {
    client: &'a Client,
    mode: ShutdownMode,
    drain_timeout: Duration,
    running: Option<BoxFuture<'a, Result<Option<ShutdownOutcome>, Stopped>>>,
}

impl<'a> Shutdown<'a> {
    fn new(client: &'a Client, mode: ShutdownMode) -> Self {
        Self { client, mode, drain_timeout: DRAIN_TIMEOUT, running: None }
    }

    /// Sets the time after which unfinished work is cut off. Defaults to 5 s. A member that leaves spends at most
    /// half of it on its announcement.
    pub fn drain_timeout(self, drain_timeout: Duration) -> Self {
        Self { drain_timeout, ..self }
    }

    fn check(&self, outcome: ShutdownOutcome) -> Result<(), ShutdownError> {
        let is_leaving = self.mode == ShutdownMode::Leave;
        if is_leaving && !outcome.has_left {
            Err(ShutdownError::NotLeft)
        } else if !outcome.cut_off.is_empty() {
            Err(ShutdownError::Unfinished(outcome.cut_off))
        } else if is_leaving && outcome.is_unheard {
            Err(ShutdownError::Unheard)
        } else {
            Ok(())
        }
    }
}

impl Future for Shutdown<'_> {
    type Output = Result<(), ShutdownError>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        let Self { client, mode, drain_timeout, running } = &mut *self;
        let running =
            running.get_or_insert_with(|| client.shut_down(*mode, *drain_timeout).boxed());

        running.poll_unpin(cx).map(|outcome| outcome?.map_or(Ok(()), |outcome| self.check(outcome)))
    }
}

impl fmt::Debug for Shutdown<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shutdown")
            .field("mode", &self.mode)
            .field("drain_timeout", &self.drain_timeout)
            .finish_non_exhaustive()
    }
}
