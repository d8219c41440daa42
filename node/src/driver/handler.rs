//! Application handlers and their concurrency limits.

use super::{
    inbox::{HandlerResult, RespondTo, StreamHalves, TaskResult},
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

/// Fallback timeout for durations that overflow the clock, as when the application sets no limit.
const UNLIMITED: Duration = Duration::from_secs(10 * 365 * 24 * 3600);

/// An async function that maps a sender and a message body to a response.
#[derive(Clone)]
pub(crate) struct Handler(
    Arc<dyn Fn(MemberId, Bytes) -> BoxFuture<'static, HandlerResult> + Send + Sync>,
);

impl Handler {
    pub(crate) fn new<F, Fut>(handler: F) -> Self
    where
        F: Fn(MemberId, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = HandlerResult> + Send + 'static,
    {
        Self(Arc::new(move |from, body| handler(from, body).boxed()))
    }

    /// Calls the handler. A panic is converted into an error; the panic message is not sent,
    /// because the caller is remote.
    pub(crate) async fn call(self, from: MemberId, body: Bytes) -> HandlerResult {
        let future = async move { (self.0)(from, body).await };
        AssertUnwindSafe(future)
            .catch_unwind()
            .await
            .unwrap_or_else(|_| Err(Failure::new(CODE_PANIC, "the handler panicked")))
    }
}

/// The kind of message that a [`Handler`] handles.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandlerKind {
    Request,
    Gossip,
    GossipReply,
}

/// The application's handlers, except for the stream handler.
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

    /// Runs the handler in the background until it returns or the event loop exits.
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

    /// Runs the handler. A panic drops the stream, which notifies the peer.
    async fn handle(self, stream: StreamHalves) {
        let handling = async move { (self.0)(stream).await };
        let _ = AssertUnwindSafe(handling).catch_unwind().await;
    }
}

/// Runs handlers, subject to global and per-member concurrency limits.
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

    /// Starts a handler that may run for at most `timeout`. Returns a failure immediately if no
    /// handler is registered or a concurrency limit is reached.
    pub(crate) fn start<R: Runtime>(
        &mut self,
        tasks: &Tasks<R>,
        kind: HandlerKind,
        to: RespondTo,
        from: MemberId,
        body: Bytes,
        timeout: Duration,
    ) -> Option<(RespondTo, Failure)> {
        let Some(handler) = self.handlers.get(kind).cloned() else {
            return Some((
                to,
                Failure::new(CODE_NO_HANDLER, "no handler is registered for this kind of message"),
            ));
        };
        let member_running = self.running.get(&from).copied().unwrap_or(0);
        let available = self.limits.handlers.saturating_sub(self.total);
        if member_running >= fair_share(self.limits.handlers_per_member, available, 2) {
            return Some((
                to,
                Failure::new(CODE_BUSY, "too many concurrent requests: try again later"),
            ));
        }
        self.running.insert(from, member_running + 1);
        self.total += 1;
        let (now, timeout) = (tasks.runtime.now(), self.limits.handler_timeout.min(timeout));
        let deadline = now.checked_add(timeout).unwrap_or(now + UNLIMITED);
        let results = tasks.results.clone();
        tasks.spawn(run_handler(tasks.runtime.clone(), results, handler, deadline, to, from, body));
        None
    }

    pub(crate) fn len(&self) -> usize {
        self.total
    }

    /// Records that a handler for a message from `from` has finished.
    pub(crate) fn on_finished(&mut self, from: &MemberId) {
        self.total -= 1;
        if let Some(member_running) = self.running.get_mut(from) {
            *member_running -= 1;
            if *member_running == 0 {
                self.running.remove(from);
            }
        }
    }
}

/// Runs a handler until it returns, its deadline passes or the event loop exits.
async fn run_handler<R: Runtime>(
    runtime: R,
    results: Sender<TaskResult>,
    handler: Handler,
    deadline: Instant,
    to: RespondTo,
    from: MemberId,
    body: Bytes,
) {
    let handling = handler.call(from, body).fuse();
    let timeout = runtime.sleep_until(deadline).fuse();
    let ended = results.closed().fuse();
    pin_mut!(handling, timeout, ended);
    let response = select_biased! {
        answer = handling => answer,
        () = timeout => Err(Failure::new(CODE_TIMEOUT, "the handler timed out")),
        () = ended => return,
    };
    drop(results.send(TaskResult::Responded { to, from, response }).await);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::driver::testing::ImmediateRuntime;
    use std::future::pending;

    fn call_now(handler: &Handler) -> HandlerResult {
        futures_util::future::FutureExt::now_or_never(
            handler.clone().call(MemberId([1; 32]), Bytes::from_static(b"hi")),
        )
        .expect("handler completes immediately")
    }

    #[test]
    fn handler_panic_is_converted_to_failure() {
        let inside = Handler::new(|_, _| async { panic!("panic inside the future") });
        let before = Handler::new(|_, _| -> std::future::Ready<HandlerResult> {
            panic!("panic before returning the future")
        });
        for handler in [inside, before] {
            assert_eq!(call_now(&handler).expect_err("handler panics").code, CODE_PANIC);
        }
    }

    #[test]
    fn handler_receives_sender_and_body() {
        let echo = Handler::new(|from: MemberId, body| async move {
            assert_eq!(from, MemberId([1; 32]));
            Ok(body)
        });
        assert_eq!(call_now(&echo), Ok(Bytes::from_static(b"hi")));
    }

    #[test]
    fn per_member_limit_applies_until_handler_finishes() {
        let (tasks, _done) = Tasks::new(ImmediateRuntime);
        let limits = Limits { handlers: 40, handlers_per_member: 10, ..Limits::default() };
        let handler_set =
            HandlerSet { request: Some(Handler::new(|_, _| pending())), ..HandlerSet::default() };
        let mut handlers = HandlerPool::new(handler_set, limits);
        let start = |handlers: &mut HandlerPool, from: u8| {
            let rejection = handlers.start(
                &tasks,
                HandlerKind::Request,
                RespondTo::Discard,
                MemberId([from; 32]),
                Bytes::new(),
                Duration::MAX,
            );
            rejection.map(|(_, failure)| failure.code)
        };
        for _ in 0..limits.handlers_per_member {
            assert_eq!(start(&mut handlers, 0), None);
        }
        assert_eq!(start(&mut handlers, 0), Some(CODE_BUSY));
        assert_eq!(start(&mut handlers, 1), None);
        handlers.on_finished(&MemberId([0; 32]));
        assert_eq!(start(&mut handlers, 0), None);
        assert_eq!(start(&mut handlers, 0), Some(CODE_BUSY));
    }

    #[test]
    fn stuck_handlers_do_not_starve_other_members() {
        let (tasks, _done) = Tasks::new(ImmediateRuntime);
        let handler_set =
            HandlerSet { request: Some(Handler::new(|_, _| pending())), ..HandlerSet::default() };
        let mut handlers = HandlerPool::new(handler_set, Limits::default());
        for from in 0..20 {
            let mut start = || {
                handlers.start(
                    &tasks,
                    HandlerKind::Request,
                    RespondTo::Discard,
                    MemberId([from; 32]),
                    Bytes::new(),
                    Duration::MAX,
                )
            };
            assert!(start().is_none(), "member {from} should get at least one handler");
            while start().is_none() {}
        }
    }
}
