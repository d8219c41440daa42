//! Runs the handlers for requests and gossip concurrently. Topics and their senders share the
//! limit.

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
use ifrit_node::{
    Code, Failure, Topic,
    internals::{Budget, RoundRobin},
};
use std::{collections::BTreeMap, time::Duration};

/// A call to a handler.
pub(super) struct Job {
    pub(super) id: JobId,
    /// The topic of a request, or `None` for gossip.
    pub(super) topic: Option<Topic>,
    pub(super) handler: AsyncFn<Message, HandlerResult>,
    pub(super) message: Message,
}

/// The topic and the sender of a job.
type Source = (Option<Topic>, MemberId);

pub(super) struct HandlerPool {
    timeout: Duration,
    jobs: BTreeMap<JobId, (Source, JobState)>,
    /// The jobs that have a task. A cancelled job keeps its slot until its task has ended;
    /// otherwise a peer could pile up tasks on a busy runtime by cancelling each request.
    slots: Slots,
    /// The jobs that wait for a slot. The node bounds their number, because it counts a request
    /// until the request is answered or cancelled.
    waiting: RoundRobin<Source, JobId>,
}

/// Counts the running tasks against their topic's own limit, or else against the shared one.
struct Slots {
    shared: Budget<Option<Topic>, MemberId>,
    /// The free slots of each topic that has its own limit. The node enforces that limit too, but
    /// cannot know when a cancelled task ends.
    free: BTreeMap<Option<Topic>, usize>,
}

impl Slots {
    fn admits(&self, (topic, from): &Source) -> bool {
        self.free.get(topic).map_or_else(|| self.shared.admits(topic, from), |free| *free > 0)
    }

    fn take(&mut self, (topic, from): &Source) {
        match self.free.get_mut(topic) {
            Some(free) => *free -= 1,
            None => self.shared.take(topic, from, 1),
        }
    }

    fn release(&mut self, (topic, from): &Source) {
        match self.free.get_mut(topic) {
            Some(free) => *free += 1,
            None => self.shared.release(topic, from, 1),
        }
    }
}

enum JobState {
    Waiting(Box<Job>),
    /// Dropping the sender cancels the job.
    Running(#[expect(dead_code, reason = "only dropped")] oneshot::Sender<()>),
    Cancelled,
}

impl HandlerPool {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            timeout: limits.handler_timeout,
            jobs: BTreeMap::new(),
            slots: Slots { shared: Budget::new(limits.handlers.max(1)), free: BTreeMap::new() },
            waiting: RoundRobin::default(),
        }
    }

    /// Gives a topic its own limit. The topic must not have had a job yet.
    pub(super) fn set_limit(&mut self, topic: Topic, limit: usize) {
        self.slots.free.insert(Some(topic), limit);
    }

    /// Returns the number of jobs that are running or waiting.
    pub(super) fn len(&self) -> usize {
        self.jobs.len()
    }

    pub(super) fn serves_others_than(&self, member: MemberId) -> bool {
        self.jobs.values().any(|((_, from), _)| *from != member)
    }

    /// Starts a job as soon as its topic and sender have a share of the limit.
    pub(super) fn start<R: Runtime>(&mut self, tasks: &Tasks<R>, job: Job) {
        let (peer, _) = &job.message;
        let source = (job.topic.clone(), peer.id);

        if self.slots.admits(&source) && self.waiting.first_of(&source).is_none() {
            self.spawn(tasks, source, job);
        } else if let JobId::Request(_) = job.id {
            self.waiting.push(source.clone(), job.id);
            self.jobs.insert(job.id, (source.clone(), JobState::Waiting(Box::new(job))));
            self.resume_source(tasks, &source);
        } else {
            tracing::debug!("dropping a reply to gossip, because its handler is busy");
        }
    }

    /// Starts as many of one source's waiting jobs as its share allows.
    fn resume_source<R: Runtime>(&mut self, tasks: &Tasks<R>, source: &Source) {
        while let Some(id) = self.waiting.first_of(source).filter(|_| self.slots.admits(source)) {
            self.waiting.remove(source, id);
            self.resume(tasks, id);
        }
    }

    fn resume<R: Runtime>(&mut self, tasks: &Tasks<R>, id: JobId) {
        if let Some((source, JobState::Waiting(job))) = self.jobs.remove(&id) {
            self.spawn(tasks, source, *job);
        }
    }

    fn spawn<R: Runtime>(&mut self, tasks: &Tasks<R>, source: Source, job: Job) {
        let Job { id, handler, message, .. } = job;

        let (cancel, cancelled) = oneshot::channel();
        self.slots.take(&source);
        self.jobs.insert(id, (source, JobState::Running(cancel)));

        let runtime = tasks.runtime.clone();
        let limit = self.timeout;
        // The panic message is not sent, because the caller is remote.
        let panicked = || Err(Failure::new(Code::Panic, "the handler panicked"));
        // The handler's future may also panic when it is dropped.
        let report = Report::new(tasks, TaskResult::Responded { id, response: Some(panicked()) });

        tasks.spawn_handler(async move {
            let response = {
                let timeout = runtime.sleep(limit).fuse();
                let handling = call_caught(&handler, message).fuse();
                let cancelled = cancelled.map(drop).fuse();
                pin_mut!(cancelled, handling, timeout);
                select_biased! {
                    () = cancelled => None,
                    response = handling => Some(response.unwrap_or_else(panicked)),
                    () = timeout => Some(Err(Failure::new(Code::Timeout, format!("the handler ran for longer than {limit:?}: raise `Limits::handler_timeout` on its member")))),
                }
            };
            report.replace(TaskResult::Responded { id, response });
        });
    }

    /// Drops a handler's future at its next await point, or keeps it from starting.
    pub(super) fn cancel(&mut self, id: JobId) {
        match self.jobs.get_mut(&id) {
            Some((source, JobState::Waiting(_))) => {
                self.waiting.remove(source, id);
                self.jobs.remove(&id);
            }
            Some((_, state)) => *state = JobState::Cancelled,
            None => {}
        }
    }

    /// Records that a job's task has ended, and gives its slot to a waiting job.
    pub(super) fn on_finished<R: Runtime>(&mut self, tasks: &Tasks<R>, id: JobId) {
        let Some((source, _)) = self.jobs.remove(&id) else { return };
        self.slots.release(&source);

        while !self.slots.shared.is_full()
            && let Some((_, id)) = self.waiting.next_admitted(|source| self.slots.admits(source))
        {
            self.resume(tasks, id);
        }

        // The search above is bounded. It may have missed this source, or another source of the
        // same topic, which may now be idle.
        self.resume_source(tasks, &source);
        if let Some(other) = self.waiting.any_of(&source.0).cloned() {
            self.resume_source(tasks, &other);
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

    fn request(id: u64) -> JobId {
        JobId::Request(ifrit_node::RequestToken(id))
    }

    fn stuck(id: u64, topic: &str, from: u8) -> Job {
        Job {
            id: request(id),
            topic: Topic::new(topic).ok(),
            handler: Arc::new(|_| pending().boxed()),
            message: (peer(MemberId([from; 32])), Bytes::new()),
        }
    }

    fn is_running(pool: &HandlerPool, id: u64) -> bool {
        matches!(pool.jobs[&request(id)], (_, JobState::Running(_)))
    }

    fn pool(handlers: usize) -> HandlerPool {
        HandlerPool::new(crate::driver::testing::limits(|it| it.handlers = handlers))
    }

    fn call_now(handler: AsyncFn<Message, HandlerResult>) -> HandlerResult {
        let (tasks, results) = Tasks::immediate();
        let job =
            Job { id: JobId::Reply(0), topic: None, handler, message: (peer(PEER), "hi".into()) };
        let mut pool = HandlerPool::new(Limits::default());
        pool.start(&tasks, job);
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
            assert_eq!(response.unwrap_err().code, Code::Panic);
        }
    }

    #[test]
    fn task_that_is_dropped_still_reports() {
        // This runtime polls a task once, and then drops it.
        let response = call_now(stuck(0, "", 0).handler);
        assert_eq!(response.unwrap_err().code, Code::Panic);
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
    fn jobs_beyond_a_share_wait_in_order() {
        let (tasks, _results) = Tasks::immediate();
        let mut pool = pool(30);
        for id in 0..12 {
            pool.start(&tasks, stuck(id, "", 0));
        }
        assert!(is_running(&pool, 9) && !is_running(&pool, 10));

        pool.on_finished(&tasks, request(0));
        assert!(is_running(&pool, 10) && !is_running(&pool, 11));
    }

    #[test]
    fn senders_take_turns_at_a_single_slot() {
        let (tasks, _results) = Tasks::immediate();
        let mut pool = pool(1);
        for (id, from) in [(0, 0), (1, 0), (2, 0), (3, 1)] {
            pool.start(&tasks, stuck(id, "", from));
        }

        for (finished, next) in [(0, 1), (1, 3), (3, 2)] {
            pool.on_finished(&tasks, request(finished));
            assert!(is_running(&pool, next), "{next}");
        }
    }

    #[test]
    fn stuck_topics_do_not_hide_a_job_for_a_topic_that_has_become_idle() {
        let (tasks, _results) = Tasks::immediate();
        let mut pool = pool(64);
        for from in 0..=u8::MAX {
            pool.start(&tasks, stuck(from.into(), "stuck", from));
        }

        pool.start(&tasks, stuck(1000, "", 1));
        pool.start(&tasks, stuck(1001, "", 2));
        assert!(is_running(&pool, 1000) && !is_running(&pool, 1001));

        pool.on_finished(&tasks, request(1000));
        assert!(is_running(&pool, 1001));
    }

    #[test]
    fn cancelling_cannot_pile_up_tasks() {
        let (tasks, _results) = Tasks::immediate();
        let mut pool = pool(6);
        // No task ever ends, as on a runtime that is blocked.
        for id in 0..100 {
            pool.start(&tasks, stuck(id, "", 0));
            pool.cancel(request(id));
        }
        assert_eq!((pool.slots.shared.used(), pool.len()), (2, 2));

        pool.start(&tasks, stuck(100, "", 0));
        pool.on_finished(&tasks, request(0));
        assert!(is_running(&pool, 100), "the waiting job takes over the slot");
    }

    #[test]
    fn own_limit_replaces_the_shared_one_and_covers_cancelled_tasks() {
        let (tasks, _results) = Tasks::immediate();
        let mut pool = pool(1);
        pool.set_limit(Topic::default(), 2);
        for id in 0..3 {
            pool.start(&tasks, stuck(id, "", 0));
        }

        pool.cancel(request(0));
        assert!(is_running(&pool, 1) && !is_running(&pool, 2));
        pool.on_finished(&tasks, request(0));
        assert!(is_running(&pool, 2));
    }

    #[test]
    fn stuck_handlers_do_not_starve_other_members_or_topics() {
        let (tasks, _results) = Tasks::immediate();
        let mut pool = pool(800);
        let mut ids = 0..;
        for (topic, from) in
            ["a", "b", "c"].into_iter().flat_map(|topic| (0..20).map(move |from| (topic, from)))
        {
            let first = ids.start;
            for id in ids.by_ref().take(300) {
                pool.start(&tasks, stuck(id, topic, from));
            }
            assert!(is_running(&pool, first), "member {from} should get a handler for {topic}");
        }
    }
}
