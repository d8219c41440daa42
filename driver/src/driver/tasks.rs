//! Background tasks that report to the event loop: blocking work and application handlers.

use super::{
    inbox::TaskResult,
    runtime::{Runtime, Task},
    starts::StartCounter,
};
use crate::internals::dialable;
use async_channel::{Receiver, Sender};
use ifrit_core::MemberId;
use ifrit_node::internals::canonical;
use std::{
    cell::Cell,
    collections::BTreeMap,
    future::{Future, poll_fn},
    pin::pin,
};
use tracing::{Instrument, Span};

/// Maximum number of concurrent DNS lookups. If the name server is unresponsive, each lookup blocks
/// a thread.
const LOOKUPS_MAX: usize = 4;

thread_local! {
    /// The member whose handler this thread is polling.
    static POLLED: Cell<Option<MemberId>> = const { Cell::new(None) };
}

/// Returns `true` if the caller is one of the member's handlers. Tasks that a handler has spawned
/// do not count.
pub(crate) fn is_handler_of(member: MemberId) -> bool {
    POLLED.get() == Some(member)
}

/// Restores the previous value of [`POLLED`], even if the task panics.
struct Polling(Option<MemberId>);

impl Drop for Polling {
    fn drop(&mut self) {
        POLLED.set(self.0);
    }
}

/// Spawns background tasks. Each kind of task has its own limit, so the result channel can be
/// unbounded.
pub(crate) struct Tasks<R> {
    pub(crate) runtime: R,
    pub(crate) results: Sender<TaskResult>,
    /// Spawns on the application's runtime, if the event loop has its own thread.
    spawner: Option<Spawner>,
    me: MemberId,
    pub(super) starts: StartCounter,
}

pub(crate) type Spawner = Box<dyn Fn(Task) + Send + Sync>;

impl<R: Runtime> Tasks<R> {
    pub(crate) fn new(
        runtime: R,
        spawner: Option<Spawner>,
        me: MemberId,
    ) -> (Self, Receiver<TaskResult>) {
        let (results, receiver) = async_channel::unbounded();
        (Self { runtime, results, spawner, me, starts: StartCounter::default() }, receiver)
    }

    /// Runs `task` in the background, in the current span so that its log lines identify the
    /// member.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task.in_current_span());
    }

    /// Runs application code in the background, on the application's runtime. It runs outside the
    /// member's span, which would make all calls one endless trace.
    pub(super) fn spawn_handler(&self, task: impl Future<Output = ()> + Send + 'static) {
        let (me, starts) = (self.me, self.starts.clone());
        starts.on_spawned();

        let task = async move {
            starts.on_started();
            let mut task = pin!(task);
            poll_fn(|cx| {
                let _previous = Polling(POLLED.replace(Some(me)));
                task.as_mut().poll(cx)
            })
            .await;
        };

        match &self.spawner {
            Some(spawn) => spawn(Box::pin(task)),
            None => self.runtime.spawn(task),
        }
    }

    /// Drops application state where its destructors cannot block the event loop or make it panic.
    pub(super) fn drop_on_application_runtime(&self, value: impl Send + 'static) {
        self.spawn_handler(async move { drop(value) });
    }

    /// Runs `job` on a blocking thread, maps its output with `finish` and sends the result to the
    /// event loop. `finish` receives `None` if the job panicked.
    pub(crate) fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
        finish: impl FnOnce(Option<T>) -> TaskResult + Send + 'static,
    ) {
        let runtime = self.runtime.clone();
        let results = self.results.clone();
        self.spawn(async move {
            let result = runtime.spawn_blocking(in_span(job)).await;
            // The result is not needed if the event loop has exited.
            drop(results.send(finish(result)).await);
        });
    }

    /// Like [`Tasks::blocking`], for a job that writes no file. The runtime's shutdown does not wait
    /// for it.
    pub(crate) fn lookup<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
        finish: impl FnOnce(Option<T>) -> TaskResult + Send + 'static,
    ) {
        let runtime = self.runtime.clone();
        let results = self.results.clone();
        self.spawn(async move {
            let result = runtime.spawn_lookup(in_span(job)).await;
            drop(results.send(finish(result)).await);
        });
    }
}

/// Wraps `job` so that it runs in the current span on any thread.
pub(crate) fn in_span<T>(job: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let span = Span::current();
    move || span.in_scope(job)
}

/// Resolves the host names of seeds.
#[derive(Default)]
pub(crate) struct Lookups {
    pending: BTreeMap<u16, String>,
    running: usize,
}

impl Lookups {
    /// Queues a lookup of `name`, replacing any pending lookup for the same seed.
    pub(crate) fn resolve<R: Runtime>(&mut self, tasks: &Tasks<R>, seed: u16, name: String) {
        self.pending.insert(seed, name);
        self.start(tasks);
    }

    /// Records that a lookup has finished, and starts the next one.
    pub(crate) fn on_finished<R: Runtime>(&mut self, tasks: &Tasks<R>) {
        self.running -= 1;
        self.start(tasks);
    }

    fn start<R: Runtime>(&mut self, tasks: &Tasks<R>) {
        while self.running < LOOKUPS_MAX {
            let Some((seed, name)) = self.pending.pop_first() else { return };
            self.running += 1;

            let host = tasks.runtime.host();
            let look_up = move || {
                let addrs = host.resolve(&name).map_err(|error| error.to_string())?;
                Ok(addrs.into_iter().map(canonical).map(dialable).collect())
            };

            tasks.lookup(look_up, move |result| {
                let result = result.unwrap_or_else(|| Err("the lookup was cancelled".to_owned()));
                TaskResult::Resolved { seed, result }
            });
        }
    }
}

/// Sends a result to the event loop when dropped, so that it also learns of a task that has
/// panicked.
pub(super) struct Report {
    results: Sender<TaskResult>,
    result: Option<TaskResult>,
}

impl Report {
    pub(super) fn new<R: Runtime>(tasks: &Tasks<R>, result: TaskResult) -> Self {
        Self { results: tasks.results.clone(), result: Some(result) }
    }

    /// Sends `result` instead.
    pub(super) fn replace(mut self, result: TaskResult) {
        self.result = Some(result);
    }
}

impl Drop for Report {
    fn drop(&mut self) {
        // The channel is unbounded, so this fails only if the event loop has exited.
        if let Some(result) = self.result.take() {
            _ = self.results.try_send(result);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::testing::ImmediateRuntime;

    impl Tasks<ImmediateRuntime> {
        pub(crate) fn immediate() -> (Self, Receiver<TaskResult>) {
            Self::new(ImmediateRuntime, None, MemberId([0; 32]))
        }
    }

    #[test]
    fn handler_belongs_only_to_its_own_member() {
        let ((tasks, _), (seen, results)) = (Tasks::immediate(), async_channel::bounded(1));
        let owners = || [0, 1].map(|n| is_handler_of(MemberId([n; 32])));
        tasks.spawn_handler(async move { _ = seen.try_send(owners()) });
        assert_eq!((results.try_recv(), owners()), (Ok([true, false]), [false, false]));
    }

    #[test]
    fn lookups_are_bounded_and_use_latest_name_per_seed() {
        let (tasks, done) = Tasks::immediate();
        let mut lookups = Lookups::default();
        for seed in 0..10 {
            lookups.resolve(&tasks, seed, "127.0.0.1:1".to_owned());
            lookups.resolve(&tasks, 9, "127.0.0.1:9".to_owned());
        }
        assert_eq!(done.len(), LOOKUPS_MAX);
        let mut seeds = Vec::new();
        while let Ok(TaskResult::Resolved { seed, result: Ok(addrs) }) = done.try_recv() {
            lookups.on_finished(&tasks);
            assert!(done.len() <= LOOKUPS_MAX);
            seeds.push((seed, addrs[0].port()));
        }
        assert!(seeds.contains(&(9, 9)) && seeds.contains(&(8, 1)) && lookups.running == 0);
    }
}
