//! Calls to other members, and their timeouts.

use super::{Bytes, CallError, MemberId};
use futures_util::{
    FutureExt, Stream, StreamExt,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

/// Default timeout of a call. It outlasts a dial round, so that the caller gets the error of the
/// failed dials, which is more useful than a timeout.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of concurrent requests of one [`Responses`], which leaves capacity for other
/// requests.
const REQUEST_EACH_CONCURRENCY: usize = 64;

/// The future of a request, a message, a ping or the opening of a stream.
///
/// The call starts when the future is first polled. The future keeps the member running until it
/// completes or is dropped.
#[must_use = "nothing is sent unless this is awaited"]
pub struct PendingCall<T>(Deferred<BoxFuture<'static, T>>);

impl<T> PendingCall<T> {
    pub(super) fn new<F>(start: impl FnOnce(Duration) -> F + Send + 'static) -> Self
    where
        F: Future<Output = T> + Send + 'static,
    {
        Self(Deferred::new(|timeout| start(timeout).boxed()))
    }

    /// Sets the timeout, which defaults to 10 s and is at most an hour.
    ///
    /// The timeout includes the time that the call waits for a connection and for capacity. This
    /// method has no effect once the call has started.
    ///
    /// The recipient also stops a request's handler after its own
    /// [`Limits::handler_timeout`](super::Limits::handler_timeout), which is 30 s by default.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.0.timeout = timeout;
        self
    }
}

impl<T> Future for PendingCall<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        self.0.started().poll_unpin(cx)
    }
}

impl<T> fmt::Debug for PendingCall<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingCall").field("timeout", &self.0.timeout).finish_non_exhaustive()
    }
}

type Response = Result<Bytes, CallError>;

/// A stream of responses from several members, returned by
/// [`Client::request_each`](super::Client::request_each).
#[must_use = "nothing is sent unless this is polled"]
pub struct Responses(Deferred<BoxStream<'static, (MemberId, Response)>>);

impl Responses {
    pub(super) fn new(
        members: Vec<MemberId>,
        request: impl Fn(MemberId) -> PendingCall<Response> + Send + 'static,
    ) -> Self {
        Self(Deferred::new(|timeout| {
            stream::iter(members)
                .map(move |to| request(to).timeout(timeout).map(move |response| (to, response)))
                .buffer_unordered(REQUEST_EACH_CONCURRENCY)
                .boxed()
        }))
    }

    /// Sets the [timeout](PendingCall::timeout) of each request.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.0.timeout = timeout;
        self
    }
}

impl Stream for Responses {
    type Item = (MemberId, Response);

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.started().poll_next_unpin(cx)
    }
}

impl fmt::Debug for Responses {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Responses").field("timeout", &self.0.timeout).finish_non_exhaustive()
    }
}

/// A future or stream that is created on first use, so that its timeout can be set until then.
struct Deferred<T> {
    timeout: Duration,
    start: Option<Box<dyn FnOnce(Duration) -> T + Send>>,
    running: Option<T>,
}

impl<T> Deferred<T> {
    fn new(start: impl FnOnce(Duration) -> T + Send + 'static) -> Self {
        Self { timeout: CALL_TIMEOUT, start: Some(Box::new(start)), running: None }
    }

    fn started(&mut self) -> &mut T {
        self.running.get_or_insert_with(|| {
            let start = self.start.take().expect("it starts only once");
            start(self.timeout)
        })
    }
}
