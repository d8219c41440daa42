//! Draining, leaving and stopping.

use super::{
    Client,
    error::{ShutdownError, Stopped},
};
use crate::driver::{
    DRAIN_TIMEOUT,
    inbox::{Call, ShutdownMode},
    tasks::is_handler_of,
};
use futures_channel::oneshot;
use futures_util::{FutureExt, future::BoxFuture};
use ifrit_core::{Command, Mono, view::Readiness};
use ifrit_node::{Node, ShutdownOutcome};
use std::{
    fmt,
    pin::Pin,
    sync::atomic::Ordering,
    task::{Context, Poll},
    time::Duration,
};

impl Client {
    /// Sets whether this member is [draining](super::Member::is_draining), and waits until the
    /// other members know.
    ///
    /// A draining member stays live and keeps serving, but owns no keys, and
    /// [`Snapshot::peers`](super::Snapshot::peers) omits it. Use this to hand over a shard before
    /// the member leaves, for as long as that takes:
    ///
    /// ```
    /// # async fn hand_over(_: &ifrit_driver::Client) {}
    /// # async fn example(me: ifrit_driver::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// me.set_draining(true).await?;
    /// hand_over(&me).await; // sends each entry to its new owner
    /// me.leave().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// Handlers keep running meanwhile. One that changes an entry after its hand-over must forward
    /// the change to the key's new owner.
    ///
    /// To fetch a shard before the member owns it, [start as draining](super::Builder::draining),
    /// and find its keys with [`Snapshot::as_if_serving`](super::Snapshot::as_if_serving). The old
    /// owners keep taking writes until the member stops draining, so they must then send it what
    /// has changed.
    ///
    /// The wait is an estimate, because no member acknowledges the flag. It takes half the gossip
    /// time (0.45 s on a LAN), and as long again if the member has only just started or changed its
    /// tags. Members to which it has no path yet learn of the flag later.
    ///
    /// `false` withdraws only your own reason: a member also drains while it leaves, until it has
    /// rejoined after leaving, and while it is [lossy](super::Builder::drain_when_lossy).
    pub async fn set_draining(&self, is_draining: bool) -> Result<(), Stopped> {
        // This command fails only if the member has stopped, has left or is revoked.
        self.command(Command::SetDraining(is_draining)).await.map_err(|_| Stopped)?;
        if !self.shared.member.is_announced.load(Ordering::Relaxed) {
            return Ok(());
        }

        let is_known = |now: Mono, node: &Node| {
            let view = node.view();
            view.draining_known_at().is_some_and(|at| at <= now)
                || view.readiness() == Readiness::Revoked
        };
        self.wait(is_known).await
    }

    /// Leaves the cluster without losing the work that the member has accepted. Its own new calls
    /// soon fail with `Stopped`, so let your callers finish first.
    ///
    /// Leaving has three steps. The first and the last step each take half the cluster's gossip
    /// time (0.45 s on a LAN), so that all members learn of them.
    ///
    /// 1. The member announces that it is [draining](super::Member::is_draining), and keeps serving
    ///    while the announcement spreads. It skips this step if you have [set the
    ///    flag](Client::set_draining) earlier. **If the member holds data, do so, and hand the data
    ///    over before you call this method.**
    /// 2. The member finishes its work, as in [`Client::stop`]. It also waits until its neighbours
    ///    have its last [values](Client::values).
    /// 3. The member tells all members that it has left, and stops. By then,
    ///    [`Snapshot::owner`](super::Snapshot::owner) returns `None` on this member.
    ///
    /// A request that is routed with [`Snapshot::owner`](super::Snapshot::owner) or
    /// [`Client::watch`] therefore does not fail, provided that it reaches the member before the
    /// first step ends. A later request, such as one that has waited for
    /// [capacity](Client#isolation), fails with `Refused` or `Unreachable`, and can safely be sent
    /// to the new owner.
    ///
    /// If your handlers observe [`Context::stopping`](super::Context::stopping), leaving takes
    /// about a second.
    ///
    /// ```
    /// # async fn example(me: ifrit_driver::Client) -> Result<(), ifrit_driver::error::ShutdownError> {
    /// // The default gives the first two steps 5 s.
    /// me.leave().drain_timeout(std::time::Duration::from_secs(30)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// Returns the same errors as [`Client::stop`], and two more. The member has stopped in every
    /// case.
    ///
    /// - [`ShutdownError::NotLeft`]: another task stopped the member before it had left.
    /// - [`ShutdownError::Unheard`]: other members are live, but none of them has acknowledged the
    ///   departure within half the gossip time (0.45 s by default).
    ///
    /// # Cancel safety
    /// If cancelled, the member may still shut down, but the outcome is not reported.
    pub fn leave(&self) -> Shutdown<'_> {
        Shutdown::new(self, ShutdownMode::Leave)
    }

    /// Stops the member without telling its peers.
    ///
    /// Use this method for a restart that takes less than the cluster's *patience*, which is the
    /// longest pause that a member can take without being reported down. Calls to the member fail
    /// until it is back. To avoid that, use [`Client::leave`].
    ///
    /// Stopping has three steps. The first two finish its work, and by default take at most 5 s
    /// together.
    ///
    /// 1. The member refuses the requests, streams and messages that have not reached a handler, and
    ///    [`Client::stopping`] completes. The member waits until its handlers have returned and their
    ///    responses are delivered.
    /// 2. The member's own new calls fail with `Stopped`. The member waits for its calls that are
    ///    in flight.
    /// 3. The member closes its links, completes pending saves, and releases the socket and the
    ///    data directory. This step takes at most 5 s.
    ///
    /// # Calls to the member itself
    /// Such a call starts a handler, so a task that keeps calling could prolong the first step.
    /// Once the work for other members is done, only handlers can therefore call their own member.
    /// Other tasks get `Stopped`.
    ///
    /// # Work that a shutdown does not wait for
    /// A stream that this member has opened may be idle, so the member waits for such a stream only
    /// if it is being finished. Complete your own transfers before you stop the member.
    ///
    /// The member waits only for connected neighbours to confirm this member's broadcasts. A member
    /// that is unreachable can get those broadcasts later only from a member that is still running.
    ///
    /// # Calling from a handler
    /// **In one of the member's handlers**, this method and [`Client::leave`] only begin the
    /// shutdown, and return at once. They cannot wait, because the shutdown itself waits for that
    /// handler and its response. `Ok` then says nothing about the outcome. To learn the outcome,
    /// make the call in a spawned task.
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

    /// Completes when the member begins to refuse new work, because it is leaving or stopping for
    /// any reason.
    ///
    /// Use this future as the shutdown signal of a server that runs on this member's streams. The
    /// future does not keep the member running.
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        self.shared.member.stopping.wait()
    }

    /// Completes when the member has stopped, for any reason. It does not keep the member running.
    pub fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        self.shared.member.closed.wait()
    }

    /// Begins the shutdown, and waits for its outcome.
    ///
    /// In one of the member's handlers, returns `None` at once, because the shutdown waits for that
    /// handler. An abort does not, so it always waits for the outcome.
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

    /// Sets the time after which unfinished work is cut off. Defaults to 5 s.
    ///
    /// A member that leaves spends at most half of this time on announcing that it is draining.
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
