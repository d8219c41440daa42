//! Runs the handlers for requests and gossip as tasks. The node decides when a request may start.

use super::{
    inbox::{AsyncFn, HandlerResult, JobId, Message, TaskResult},
    runtime::Runtime,
    tasks::{Report, Tasks},
    workers::call_caught,
};
use crate::driver::limits::Limits;
use futures_channel::oneshot;
use futures_util::{FutureExt, select_biased};
use ifrit_core::MemberId;
use ifrit_node::{Code, Failure, internals::Budget};
use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};

/// A call to a handler.
pub(super) struct Job {
    pub(super) id: JobId,
    pub(super) is_gossip: bool,
    pub(super) handler: AsyncFn<Message, HandlerResult>,
    pub(super) message: Message,
}

struct Running {
    from: MemberId,
    is_gossip: bool,
    /// Dropping the sender cancels the job.
    cancel: Option<oneshot::Sender<()>>,
}

pub(super) struct HandlerPool {
    timeout: Duration,
    running: BTreeMap<JobId, Running>,
    /// Gossip needs no permit from the node, because nothing has to respond to it.
    gossip: Budget<(), MemberId>,
}

impl HandlerPool {
    pub(super) fn new(limits: Limits) -> Self {
        Self {
            timeout: limits.handler_timeout,
            running: BTreeMap::new(),
            gossip: Budget::new(limits.handlers.max(1)),
        }
    }

    pub(super) fn len(&self) -> usize {
        self.running.len()
    }

    pub(super) fn serves_others_than(&self, member: MemberId) -> bool {
        self.running.values().any(|job| job.from != member)
    }

    /// Starts a job, which then reports exactly one response. Returns `false` if it is gossip beyond
    /// its sender's share.
    pub(super) fn start<R: Runtime>(&mut self, tasks: &Tasks<R>, job: Job) -> bool {
        let Job { id, is_gossip, handler, message: (mut peer, body) } = job;
        if is_gossip {
            if !self.gossip.admits(&(), &peer.id) {
                return false;
            }
            self.gossip.take(&(), &peer.id, 1);
        }

        let (cancel, cancelled) = oneshot::channel();
        self.running.insert(id, Running { from: peer.id, is_gossip, cancel: Some(cancel) });
        let (context, contexts_dropped) = oneshot::channel();
        peer.context_guard = Some(Arc::new(context));

        let runtime = tasks.runtime.clone();
        let limit = self.timeout;
        // The panic message is not sent, because the caller is remote.
        let panicked = || Err(Failure::new(Code::Panic, "the handler panicked"));
        // The handler's future may also panic when it is dropped.
        let report = Report::new(tasks, TaskResult::Responded { id, response: panicked() });

        let work = async move {
            {
                let mut handling = pin!(call_caught(&handler, (peer, body)).fuse());
                select_biased! {
                    _ = cancelled.fuse() => {}
                    response = handling => return response.unwrap_or_else(panicked),
                }
            }

            // The response releases the permit, so it waits for the work that has been spawned.
            _ = contexts_dropped.await;
            Err(Failure::new(Code::Dropped, ""))
        };

        tasks.spawn_handler(async move {
            let response = {
                let (mut work, mut timeout) = (pin!(work.fuse()), pin!(runtime.sleep(limit).fuse()));
                select_biased! {
                    response = work => response,
                    () = timeout => Err(Failure::new(Code::Timeout, format!("the handler ran for longer than {limit:?}: raise `Limits::handler_timeout` on its member"))),
                }
            };
            report.replace(TaskResult::Responded { id, response });
        });
        true
    }

    /// Drops a handler's future at its next await point, or keeps it from starting.
    pub(super) fn cancel(&mut self, id: JobId) {
        if let Some(job) = self.running.get_mut(&id) {
            job.cancel = None;
        }
    }

    pub(super) fn on_finished(&mut self, id: JobId) {
        if let Some(Running { from, is_gossip: true, .. }) = self.running.remove(&id) {
            self.gossip.release(&(), &from, 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::inbox::Peer;
    use std::future::pending;

    const PEER: MemberId = MemberId([1; 32]);

    fn job(id: u64, from: MemberId, handler: AsyncFn<Message, HandlerResult>) -> Job {
        let peer = Peer { id: from, grant: Default::default(), context_guard: None };
        Job { id: JobId::Reply(id), is_gossip: true, handler, message: (peer, "hi".into()) }
    }

    fn stuck() -> AsyncFn<Message, HandlerResult> {
        Arc::new(|_| pending().boxed())
    }

    fn call_now(handler: AsyncFn<Message, HandlerResult>) -> HandlerResult {
        let (tasks, results) = Tasks::immediate();
        assert!(HandlerPool::new(Limits::default()).start(&tasks, job(0, PEER, handler)));
        let Ok(TaskResult::Responded { response, .. }) = results.try_recv() else {
            panic!("no response")
        };
        response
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
        let response = call_now(stuck());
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
    fn gossip_of_one_member_cannot_pile_up_tasks() {
        let (tasks, _results) = Tasks::immediate();
        let mut pool = HandlerPool::new(crate::driver::testing::limits(|it| it.handlers = 30));
        let started = (0..100).filter(|id| pool.start(&tasks, job(*id, PEER, stuck())));
        assert_eq!(started.count(), 10);

        pool.on_finished(JobId::Reply(0));
        assert!(pool.start(&tasks, job(100, PEER, stuck())));
        assert!(pool.start(&tasks, job(101, MemberId([2; 32]), stuck())));
    }
}
