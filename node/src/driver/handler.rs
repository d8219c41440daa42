//! The application's handlers, and the limits on how many run at a time.

use super::{
    inbox::{Answer, AnswerTo, StreamHalves, TaskResult},
    runtime::Runtime,
    tasks::Tasks,
};
use crate::{
    limits::{Limits, fair_share},
    proto::{CODE_BUSY, CODE_NO_HANDLER, CODE_PANIC, CODE_TIMEOUT, Failure},
};
use async_channel::Sender;
use bytes::Bytes;
use futures_util::{FutureExt, future::BoxFuture, pin_mut, select_biased};
use ifrit_core::MemberId;
use std::{
    collections::BTreeMap,
    future::Future,
    panic::AssertUnwindSafe,
    sync::Arc,
    time::{Duration, Instant},
};

/// Stands for a time that no clock can show, like that of a program that sets no limit.
const UNLIMITED: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// An async function from sender and body to an answer.
#[derive(Clone)]
pub(crate) struct Handler(Arc<dyn Fn(MemberId, Bytes) -> BoxFuture<'static, Answer> + Send + Sync>);

impl Handler {
    pub(crate) fn new<F, Fut>(handler: F) -> Self
    where
        F: Fn(MemberId, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Answer> + Send + 'static,
    {
        Self(Arc::new(move |from, body| handler(from, body).boxed()))
    }

    /// Calls the handler. A panic becomes an error; its text is not sent, since the caller is on another
    /// machine.
    pub(crate) async fn answer(self, from: MemberId, body: Bytes) -> Answer {
        let answer = async move { (self.0)(from, body).await };
        AssertUnwindSafe(answer)
            .catch_unwind()
            .await
            .unwrap_or_else(|_| Err(Failure::new(CODE_PANIC, "the handler panicked")))
    }
}

/// What a [`Handler`] handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandlerKind {
    Request,
    Gossip,
    GossipReply,
}

/// The application's handlers, except that for streams.
#[derive(Clone, Default)]
pub(crate) struct HandlerSet {
    pub(crate) request: Option<Handler>,
    pub(crate) gossip: Option<Handler>,
    pub(crate) gossip_reply: Option<Handler>,
}

impl HandlerSet {
    pub(crate) fn get(&self, kind: HandlerKind) -> Option<&Handler> {
        match kind {
            HandlerKind::Request => self.request.as_ref(),
            HandlerKind::Gossip => self.gossip.as_ref(),
            HandlerKind::GossipReply => self.gossip_reply.as_ref(),
        }
    }
}

/// An async function that handles a stream opened by another member.
#[derive(Clone)]
pub(crate) struct StreamHandler(Arc<dyn Fn(StreamHalves) -> BoxFuture<'static, ()> + Send + Sync>);

impl StreamHandler {
    pub(crate) fn new<F, Fut>(handler: F) -> Self
    where
        F: Fn(StreamHalves) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        Self(Arc::new(move |stream| handler(stream).boxed()))
    }

    /// Runs the handler in the background until it returns or the loop ends.
    pub(super) fn spawn<R: Runtime>(self, tasks: &Tasks<R>, stream: StreamHalves) {
        let (results, from) = (tasks.results.clone(), stream.0.peer());
        tasks.spawn(async move {
            let handling = self.handle(stream).fuse();
            let ended = results.closed().fuse();
            pin_mut!(handling, ended);
            select_biased! {
                () = handling => drop(results.send(TaskResult::StreamHandled { from }).await),
                () = ended => {}
            }
        });
    }

    /// Runs the handler. A panic drops the stream, and that informs the peer.
    async fn handle(self, stream: StreamHalves) {
        let handling = async move { (self.0)(stream).await };
        let _ = AssertUnwindSafe(handling).catch_unwind().await;
    }
}

/// Runs handlers, with a limit in total and per member.
pub(crate) struct HandlerPool {
    handlers: HandlerSet,
    limits: Limits,
    running: BTreeMap<MemberId, usize>,
    total: usize,
}

impl HandlerPool {
    pub(crate) fn new(handlers: HandlerSet, limits: Limits) -> Self {
        Self { handlers, limits, running: BTreeMap::new(), total: 0 }
    }

    /// Starts a handler, which has `time` at most. Returns an answer at once if there is no handler or no room.
    pub(crate) fn start<R: Runtime>(
        &mut self,
        tasks: &Tasks<R>,
        kind: HandlerKind,
        to: AnswerTo,
        from: MemberId,
        body: Bytes,
        time: Duration,
    ) -> Option<(AnswerTo, Failure)> {
        let Some(handler) = self.handlers.get(kind).cloned() else {
            return Some((to, Failure::new(CODE_NO_HANDLER, "nothing of that kind is handled here")));
        };
        let of_member = self.running.get(&from).copied().unwrap_or(0);
        let left = self.limits.handlers.saturating_sub(self.total);
        if of_member >= fair_share(self.limits.handlers_per_member, left, 2) {
            return Some((
                to,
                Failure::new(CODE_BUSY, "too many requests are being answered: try again later"),
            ));
        }
        self.running.insert(from, of_member + 1);
        self.total += 1;
        let (now, time) = (tasks.runtime.now(), self.limits.handler_time.min(time));
        let limit = now.checked_add(time).unwrap_or(now + UNLIMITED);
        let results = tasks.results.clone();
        tasks.spawn(answer(tasks.runtime.clone(), results, handler, limit, to, from, body));
        None
    }

    pub(crate) fn len(&self) -> usize {
        self.total
    }

    /// A handler has ended.
    pub(crate) fn ended(&mut self, from: &MemberId) {
        self.total -= 1;
        if let Some(of_member) = self.running.get_mut(from) {
            *of_member -= 1;
            if *of_member == 0 {
                self.running.remove(from);
            }
        }
    }
}

/// Runs one handler until it answers, its time is up, or the loop ends.
async fn answer<R: Runtime>(
    runtime: R,
    results: Sender<TaskResult>,
    handler: Handler,
    limit: Instant,
    to: AnswerTo,
    from: MemberId,
    body: Bytes,
) {
    let answering = handler.answer(from, body).fuse();
    let limit = runtime.sleep_until(limit).fuse();
    let ended = results.closed().fuse();
    pin_mut!(answering, limit, ended);
    let answer = select_biased! {
        answer = answering => answer,
        () = limit => Err(Failure::new(CODE_TIMEOUT, "the handler took too long")),
        () = ended => return,
    };
    drop(results.send(TaskResult::Answered { to, from, answer }).await);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::testing::AtOnce;
    use std::future::pending;

    fn answer(handler: &Handler) -> Answer {
        futures_util::future::FutureExt::now_or_never(
            handler.clone().answer(MemberId([1; 32]), Bytes::from_static(b"hi")),
        )
        .expect("these handlers wait for nothing")
    }

    #[test]
    fn a_panic_is_reported_and_not_passed_on() {
        let inside = Handler::new(|_, _| async { panic!("in the future") });
        let before = Handler::new(|_, _| -> std::future::Ready<Answer> { panic!("at once") });
        for handler in [inside, before] {
            assert_eq!(answer(&handler).expect_err("it panicked").code, CODE_PANIC);
        }
    }

    #[test]
    fn a_handler_gets_sender_and_body() {
        let echo = Handler::new(|from: MemberId, body| async move {
            assert_eq!(from, MemberId([1; 32]));
            Ok(body)
        });
        assert_eq!(answer(&echo), Ok(Bytes::from_static(b"hi")));
    }

    #[test]
    fn one_member_cannot_take_all_handlers_and_one_that_ends_makes_room() {
        let (tasks, _done) = Tasks::new(AtOnce);
        let limits = Limits { handlers: 40, handlers_per_member: 10, ..Limits::default() };
        let roles = HandlerSet { request: Some(Handler::new(|_, _| pending())), ..HandlerSet::default() };
        let mut handlers = HandlerPool::new(roles, limits);
        let start = |handlers: &mut HandlerPool, from: u8| {
            let answer = handlers.start(
                &tasks,
                HandlerKind::Request,
                AnswerTo::Nobody,
                MemberId([from; 32]),
                Bytes::new(),
                Duration::MAX,
            );
            answer.map(|(_, failure)| failure.code)
        };
        for _ in 0..limits.handlers_per_member {
            assert_eq!(start(&mut handlers, 0), None);
        }
        assert_eq!(start(&mut handlers, 0), Some(CODE_BUSY));
        assert_eq!(start(&mut handlers, 1), None);
        handlers.ended(&MemberId([0; 32]));
        assert_eq!(start(&mut handlers, 0), None);
        assert_eq!(start(&mut handlers, 0), Some(CODE_BUSY));
    }

    #[test]
    fn members_whose_handlers_never_end_leave_some_for_others() {
        let (tasks, _done) = Tasks::new(AtOnce);
        let roles = HandlerSet { request: Some(Handler::new(|_, _| pending())), ..HandlerSet::default() };
        let mut handlers = HandlerPool::new(roles, Limits::default());
        for from in 0..20 {
            let mut start = || {
                handlers.start(
                    &tasks,
                    HandlerKind::Request,
                    AnswerTo::Nobody,
                    MemberId([from; 32]),
                    Bytes::new(),
                    Duration::MAX,
                )
            };
            assert!(start().is_none(), "{from} has one");
            while start().is_none() {}
        }
    }
}
