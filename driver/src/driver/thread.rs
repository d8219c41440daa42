//! Runs a member's event loop on its own thread, so that a busy application cannot stall it.

use super::{
    inbox::TaskResult,
    runtime::{Isolation, Runtime, Task},
    tasks::Spawner,
};
use async_channel::Sender;
use futures_channel::oneshot;
use futures_util::future::{Either, select};
use std::{
    future::Future,
    io,
    sync::mpsc::{Receiver, sync_channel},
    thread,
    time::Duration,
};
use tracing::{Instrument, dispatcher, subscriber::NoSubscriber};

/// A member that is ready to run.
pub(crate) struct Prepared<T> {
    /// The value to return to the caller.
    pub(crate) output: T,
    pub(crate) event_loop: Task,
    pub(crate) results: Sender<TaskResult>,
}

/// Runs `prepare`, and then the event loop that it returns, on a new thread. If `runtime` shuts
/// down first, the member is aborted, and the shutdown waits up to `timeout` for that.
pub(crate) async fn start<T, E, F>(
    runtime: &impl Runtime,
    Isolation { spawn, block_on }: Isolation,
    timeout: Duration,
    prepare: impl FnOnce(Spawner) -> F,
) -> io::Result<Result<T, E>>
where
    T: Send + 'static,
    E: Send + 'static,
    F: Future<Output = Result<Prepared<T>, E>> + Send + 'static,
{
    let (mut outcome_tx, outcome_rx) = oneshot::channel();
    let (failure_tx, failure_rx) = oneshot::channel();
    let (running, exited) = sync_channel(0);
    let (results_tx, results_rx) = oneshot::channel();

    // Spawned first, because the caller may be cancelled while the thread still uses the disk.
    let guard = AbortOnDrop { results: results_rx, exited, timeout };
    let (release_guard, guard_released) = oneshot::channel::<()>();
    runtime.spawn(async move {
        let _guard = guard;
        _ = guard_released.await;
    });

    // A tuple drops its fields in order. `running` must go first, or dropping the guard would wait
    // for it and block the application's runtime.
    let in_use = (running, release_guard);
    let (keep_until_exit, kept) = oneshot::channel();

    let preparing = prepare(spawn);
    let task = async move {
        // A start that was cancelled must not take the directory from the next one.
        let prepared = match select(Box::pin(preparing), outcome_tx.cancellation()).await {
            Either::Left((prepared, _)) => Some(prepared),
            Either::Right(_) => None,
        };

        match prepared {
            Some(Ok(Prepared { output, event_loop, results })) => {
                _ = results_tx.send(results);
                // If the caller is gone, its client is dropped here, which stops the member.
                _ = outcome_tx.send(Ok(output));
                event_loop.await;
            }
            Some(Err(error)) => _ = outcome_tx.send(Err(error)),
            // The start was cancelled, but its blocking work may still write to the directory. The
            // executor waits for that work as it shuts down.
            None => _ = keep_until_exit.send(in_use),
        }
    };
    let task = Box::pin(task.in_current_span());

    let subscriber = dispatcher::get_default(Clone::clone);
    thread::Builder::new().name("ifrit".to_owned()).spawn(move || {
        // Inherit a scoped subscriber, but do not mask a global one that is installed later.
        let _scope =
            (!subscriber.is::<NoSubscriber>()).then(|| dispatcher::set_default(&subscriber));
        if let Err(error) = block_on(task) {
            _ = failure_tx.send(error);
        }
        drop(kept);
    })?;

    match outcome_rx.await {
        Ok(outcome) => Ok(outcome),
        Err(_) => Err(failure_rx.await.unwrap_or_else(|_| io::Error::other("the thread panicked"))),
    }
}

/// Aborts the member when the application's runtime drops its tasks, as would happen if the event
/// loop ran on that runtime.
struct AbortOnDrop {
    /// The channel to the event loop, once that exists.
    results: oneshot::Receiver<Sender<TaskResult>>,
    exited: Receiver<()>,
    timeout: Duration,
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        if let Ok(Some(results)) = self.results.try_recv() {
            _ = results.try_send(TaskResult::RuntimeGone);
        }

        // Nothing is ever sent, so this returns once the socket and the directory are released.
        _ = self.exited.recv_timeout(self.timeout);
    }
}
