//! Runs the handlers for requests and gossip concurrently, subject to global and per-member limits.

use super::{
    inbox::{AsyncFn, HandlerResult, JobId, Message, TaskResult},
    runtime::Runtime,
    tasks::{Report, Tasks},
    workers::call_caught,
};
use crate::driver::limits::Limits;
use futures_channel::oneshot;
use futures_util::{FutureExt, pin_mut, select_biased};
use ifrit_core::MemberId;
use ifrit_node::{CODE_BUSY, CODE_PANIC, CODE_TIMEOUT, Failure, internals::fair_share};
use std::collections::BTreeMap;

/// A call to a handler.
pub(super) struct Job {
    pub(super) id: JobId,
    pub(super) handler: AsyncFn<Message, HandlerResult>,
    pub(super) message: Message,
}

impl Job {
    fn sender(&self) -> MemberId {
        let (peer, _) = &self.message;
        peer.id
    }
}

pub(super) struct HandlerPool {
    limits: Limits,
    jobs: BTreeMap<JobId, JobEntry>,
    members: BTreeMap<MemberId, Usage>,
    running: usize,
}

/// A job that is running or waiting.
struct JobEntry {
    from: MemberId,
    /// Cancels the job when it is used or dropped. `None` if the job is waiting or was cancelled.
    cancel: Option<oneshot::Sender<()>>,
}

/// One member's jobs. A cancelled job keeps its slot until its task has ended; otherwise a peer
/// could pile up tasks on a busy runtime by cancelling each request. The next job waits for that
/// slot instead of being rejected.
#[derive(Default)]
struct Usage {
    running: usize,
    cancelled: usize,
    waiting: BTreeMap<JobId, Job>,
}

impl HandlerPool {
    pub(super) fn new(limits: Limits) -> Self {
        Self { limits, jobs: BTreeMap::new(), members: BTreeMap::new(), running: 0 }
    }

    /// Returns the number of jobs that are running or waiting.
    pub(super) fn len(&self) -> usize {
        self.jobs.len()
    }

    /// Starts a job, or fails if a concurrency limit is reached.
    pub(super) fn start<R: Runtime>(&mut self, tasks: &Tasks<R>, job: Job) -> Result<(), Failure> {
        let from = job.sender();
        let available = self.limits.handlers.saturating_sub(self.running);
        let running = self.members.get(&from).map_or(0, |usage| usage.running);
        if running < fair_share(self.limits.handlers_per_member, available, 2) {
            self.spawn(tasks, job);
            return Ok(());
        }

        // A job may wait only for the slot of a cancelled one.
        match self.members.get_mut(&from) {
            Some(usage) if usage.waiting.len() < usage.cancelled => {
                self.jobs.insert(job.id, JobEntry { from, cancel: None });
                usage.waiting.insert(job.id, job);
                Ok(())
            }
            _ => Err(Failure::new(CODE_BUSY, "too many concurrent requests: try again later")),
        }
    }

    fn spawn<R: Runtime>(&mut self, tasks: &Tasks<R>, job: Job) {
        let from = job.sender();
        let Job { id, handler, message } = job;

        let (cancel, mut cancelled) = oneshot::channel();
        self.jobs.insert(id, JobEntry { from, cancel: Some(cancel) });
        self.members.entry(from).or_default().running += 1;
        self.running += 1;

        let runtime = tasks.runtime.clone();
        let limit = self.limits.handler_timeout;
        // The panic message is not sent, because the caller is remote.
        let panicked = || Err(Failure::new(CODE_PANIC, "the handler panicked"));
        // The handler's future may also panic when it is dropped.
        let report = Report::new(tasks, TaskResult::Responded { id, response: Some(panicked()) });

        tasks.spawn_handler(async move {
            let response = {
                let timeout = runtime.sleep(limit).fuse();
                let handling = call_caught(&handler, message).fuse();
                pin_mut!(handling, timeout);
                select_biased! {
                    _ = cancelled => None,
                    response = handling => Some(response.unwrap_or_else(panicked)),
                    () = timeout => Some(Err(Failure::new(CODE_TIMEOUT, "the handler timed out"))),
                }
            };
            report.replace(Some(TaskResult::Responded { id, response }));
        });
    }

    /// Drops a handler's future at its next await point, or keeps it from starting.
    pub(super) fn cancel(&mut self, id: JobId) {
        let Some(JobEntry { from, cancel }) = self.jobs.get_mut(&id) else { return };
        let Some(usage) = self.members.get_mut(from) else { return };

        if let Some(cancel) = cancel.take() {
            _ = cancel.send(());
            usage.cancelled += 1;
        } else if usage.waiting.remove(&id).is_some() {
            self.jobs.remove(&id);
        }
    }

    /// Records that a job's task has ended, and gives its slot to a waiting job.
    pub(super) fn on_finished<R: Runtime>(&mut self, tasks: &Tasks<R>, id: JobId) {
        let Some(JobEntry { from, cancel }) = self.jobs.remove(&id) else { return };
        let Some(usage) = self.members.get_mut(&from) else { return };

        self.running -= 1;
        usage.running -= 1;
        if cancel.is_none() {
            usage.cancelled -= 1;
        }

        match usage.waiting.pop_first() {
            Some((_, job)) => self.spawn(tasks, job),
            None if usage.running == 0 => _ = self.members.remove(&from),
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::inbox::Peer;
    use bytes::Bytes;
    use std::{future::pending, sync::Arc};

    const PEER: MemberId = MemberId([1; 32]);

    fn peer(id: MemberId) -> Peer {
        Peer { id, grant: Default::default() }
    }

    fn stuck(id: u64, from: u8) -> Job {
        let handler = Arc::new(|_| pending().boxed());
        Job { id: JobId::Reply(id), handler, message: (peer(MemberId([from; 32])), Bytes::new()) }
    }

    fn call_now(handler: AsyncFn<Message, HandlerResult>) -> HandlerResult {
        let (tasks, results) = Tasks::immediate();
        let job = Job { id: JobId::Reply(0), handler, message: (peer(PEER), "hi".into()) };
        let mut pool = HandlerPool::new(Limits::default());
        pool.start(&tasks, job).unwrap();
        let Ok(TaskResult::Responded { response, .. }) = results.try_recv() else {
            panic!("no response")
        };
        response.unwrap()
    }

    #[test]
    fn handler_panic_is_converted_to_failure() {
        let inside = call_now(Arc::new(|_| async { panic!("inside the future") }.boxed()));
        let before = call_now(Arc::new(|_| panic!("before returning the future")));
        for response in [inside, before] {
            assert_eq!(response.unwrap_err().code, CODE_PANIC);
        }
    }

    #[test]
    fn task_that_is_dropped_still_reports() {
        // This runtime polls a task once, and then drops it.
        let response = call_now(stuck(0, 0).handler);
        assert_eq!(response.unwrap_err().code, CODE_PANIC);
    }

    #[test]
    fn handler_receives_sender_and_body() {
        let echo = |(from, body): Message| {
            assert_eq!(from.id, PEER);
            async { Ok(body) }.boxed()
        };
        assert_eq!(call_now(Arc::new(echo)), Ok("hi".into()));
    }

    #[test]
    fn per_member_limit_applies_until_handler_finishes() {
        let (tasks, _results) = Tasks::immediate();
        let mut pool = HandlerPool::new(crate::driver::testing::limits(|it| {
            it.handlers = 40;
            it.handlers_per_member = 10;
        }));
        for id in 0..10 {
            assert_eq!(pool.start(&tasks, stuck(id, 0)), Ok(()));
        }
        assert_eq!(pool.start(&tasks, stuck(10, 0)).unwrap_err().code, CODE_BUSY);
        assert_eq!(pool.start(&tasks, stuck(11, 1)), Ok(()));
        pool.on_finished(&tasks, JobId::Reply(0));
        assert_eq!(pool.start(&tasks, stuck(12, 0)), Ok(()));
        assert_eq!(pool.start(&tasks, stuck(13, 0)).unwrap_err().code, CODE_BUSY);
    }

    #[test]
    fn cancelling_frees_the_quota_but_cannot_pile_up_tasks() {
        let (tasks, _results) = Tasks::immediate();
        let mut pool = HandlerPool::new(crate::driver::testing::limits(|it| {
            it.handlers_per_member = 2;
        }));
        // No task ever ends, as on a runtime that is blocked.
        for id in 0..100 {
            assert_eq!(pool.start(&tasks, stuck(id, 0)), Ok(()));
            pool.cancel(JobId::Reply(id));
        }
        assert_eq!((pool.running, pool.len()), (2, 2));
        assert_eq!(pool.start(&tasks, stuck(100, 0)), Ok(()));
        pool.on_finished(&tasks, JobId::Reply(0));
        assert_eq!((pool.running, pool.len()), (2, 2), "the waiting job takes over the slot");
    }

    #[test]
    fn stuck_handlers_do_not_starve_other_members() {
        let (tasks, _results) = Tasks::immediate();
        let (mut pool, mut ids) = (HandlerPool::new(Limits::default()), 0..);
        for from in 0..20 {
            let mut start = || pool.start(&tasks, stuck(ids.next().unwrap(), from));
            assert!(start().is_ok(), "member {from} should get at least one handler");
            while start().is_ok() {}
        }
    }
}
