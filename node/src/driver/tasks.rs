//! Background tasks that report to the loop: blocking work, and the application's handlers.

use super::{inbox::TaskResult, runtime::Runtime};
use crate::types::addr::dialable;
use async_channel::{Receiver, Sender};
use std::{collections::BTreeMap, future::Future, net::ToSocketAddrs};
use tracing::{Instrument, Span};

/// Name look-ups at a time. An unresponsive name server blocks one thread for each.
const LOOKUPS_MAX: usize = 4;

/// Starts tasks. Every kind of task has its own limit, so the channel needs none.
pub(crate) struct Tasks<R> {
    pub(crate) runtime: R,
    pub(crate) results: Sender<TaskResult>,
}

impl<R: Runtime> Tasks<R> {
    pub(crate) fn new(runtime: R) -> (Self, Receiver<TaskResult>) {
        let (results, received) = async_channel::unbounded();
        (Self { runtime, results }, received)
    }

    /// Runs `task` in the background. Its log lines name the member.
    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.runtime.spawn(task.in_current_span());
    }

    /// Runs `job` on a thread that may block, and sends the result of `finish`, which gets `None` if it
    /// panicked.
    pub(crate) fn blocking<T: Send + 'static>(
        &self,
        job: impl FnOnce() -> T + Send + 'static,
        finish: impl FnOnce(Option<T>) -> TaskResult + Send + 'static,
    ) {
        let (runtime, results) = (self.runtime.clone(), self.results.clone());
        self.spawn(async move {
            let result = runtime.spawn_blocking(in_span(job)).await;
            // If the loop has ended, nobody needs the result.
            drop(results.send(finish(result)).await);
        });
    }
}

/// `job`, with the present span on whatever thread it runs.
pub(crate) fn in_span<T>(job: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let span = Span::current();
    move || span.in_scope(job)
}

/// Resolves the names of seeds.
#[derive(Default)]
pub(crate) struct Lookups {
    waiting: BTreeMap<u16, String>,
    running: usize,
}

impl Lookups {
    /// Resolves `name`, and replaces an older name that still waits for the same seed.
    pub(crate) fn ask<R: Runtime>(&mut self, tasks: &Tasks<R>, seed: u16, name: String) {
        self.waiting.insert(seed, name);
        self.start(tasks);
    }

    /// A look-up has ended.
    pub(crate) fn ended<R: Runtime>(&mut self, tasks: &Tasks<R>) {
        self.running -= 1;
        self.start(tasks);
    }

    fn start<R: Runtime>(&mut self, tasks: &Tasks<R>) {
        while self.running < LOOKUPS_MAX {
            let Some((seed, name)) = self.waiting.pop_first() else { return };
            self.running += 1;
            let look_up =
                move || name.to_socket_addrs().map(|addrs| addrs.map(dialable).collect()).unwrap_or_default();
            let (runtime, results) = (tasks.runtime.clone(), tasks.results.clone());
            tasks.spawn(async move {
                let addrs = runtime.spawn_lookup(in_span(look_up)).await.unwrap_or_default();
                // If the loop has ended, nobody needs the result.
                drop(results.send(TaskResult::Resolved { seed, addrs }).await);
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::testing::AtOnce;

    #[test]
    fn lookups_are_bounded_and_the_newest_name_of_a_seed_wins() {
        let (tasks, done) = Tasks::new(AtOnce);
        let mut lookups = Lookups::default();
        for seed in 0..10 {
            lookups.ask(&tasks, seed, "127.0.0.1:1".to_owned());
            lookups.ask(&tasks, 9, "127.0.0.1:9".to_owned());
        }
        assert_eq!(done.len(), LOOKUPS_MAX);
        let mut seeds = Vec::new();
        while let Ok(TaskResult::Resolved { seed, addrs }) = done.try_recv() {
            lookups.ended(&tasks);
            assert!(done.len() <= LOOKUPS_MAX);
            seeds.push((seed, addrs[0].port()));
        }
        assert!(seeds.contains(&(9, 9)) && seeds.contains(&(8, 1)) && lookups.running == 0);
    }
}
