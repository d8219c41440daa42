//! Application handlers, and the topics to which they are bound.

use self::state::{Complete, HandlerState, Registrable};
use super::{Broadcast, Bytes, Client, Context, MessageStream, WeakClient, context::ClientSlot};
use crate::driver::inbox::{
    AsyncFn, Call, HandlerError, HandlerResult, Message, Peer, Registration,
};
use futures_channel::oneshot;
use futures_util::FutureExt;
use ifrit_node::{Code, Failure, Topic, TopicTooLong};
use std::{fmt, future::Future, marker::PhantomData, sync::Arc};
use tracing::{Instrument, Span, instrument::Instrumented};

pub mod state;

/// The async functions that handle what other members send to this member.
///
/// Create a group of handlers with [`Handlers::new`], and add a handler for each kind of traffic
/// that you accept. Then pass the group to [`Builder::handlers`](super::Builder::handlers), or to
/// [`Client::register`] if the member is already running.
///
/// | the sender calls | the recipient runs | calls to the handler are |
/// |---|---|---|
/// | [`Client::request`] | [`on_request`](Self::on_request) | concurrent |
/// | [`Client::open_stream`] | [`on_stream`](Self::on_stream) | concurrent |
/// | [`Client::send`] | [`on_message`](Self::on_message) | sequential |
/// | [`Client::broadcast`] | [`on_broadcast`](Self::on_broadcast) | sequential |
/// | [`Client::set_gossip`] | [`on_gossip`](Self::on_gossip) | concurrent |
///
/// # Topics
/// Each group belongs to one *topic*. A topic is a name that lets independent components share a
/// member, each with its own handlers. [`Handlers::new`] uses the default topic. For another topic,
/// create the group with [`Handlers::for_topic`], and address it with [`Client::topic`]:
///
/// ```
/// # use ifrit_driver::{Client, Handlers, MemberId};
/// # async fn example(me: Client, peer: MemberId) -> Result<(), Box<dyn std::error::Error>> {
/// let stock = Handlers::for_topic("stock").on_request(|_, item| async move { Ok(item) });
/// me.register(stock.concurrency(64)).await?;
/// let reply = me.topic("stock")?.request(peer, "apples").await?;
/// # Ok(()) }
/// ```
#[must_use = "handlers do nothing until they are registered"]
pub struct Handlers<S = Complete> {
    topic: Result<Topic, TopicTooLong>,
    client: ClientSlot,
    list: Vec<Registration>,
    concurrency: Option<usize>,
    state: PhantomData<S>,
}

impl Handlers {
    /// Creates an empty group for the default topic, which [`Client::request`],
    /// [`Client::open_stream`] and [`Client::broadcast`] address.
    pub fn new() -> Self {
        Self::for_topic("")
    }

    /// Creates an empty group for the requests, streams and broadcasts addressed to `topic`, which
    /// must be a valid [`Topic`].
    pub fn for_topic(topic: impl Into<String>) -> Self {
        Self {
            topic: Topic::new(topic),
            client: ClientSlot::default(),
            list: Vec::new(),
            concurrency: None,
            state: PhantomData,
        }
    }
}

impl<S: HandlerState> Handlers<S> {
    /// Sets the handler for requests from other members.
    ///
    /// The handler receives a [`Context`], which identifies the sender, and the body of the
    /// request. It returns the response or a [`Failure`]. Each call runs in its own task.
    ///
    /// ```
    /// use ifrit_driver::{Bytes, Context, Failure, Handlers};
    ///
    /// let handlers = Handlers::new().on_request(|context: Context, body: Bytes| async move {
    ///     let me = context.client()?; // for sending requests or inspecting the view
    ///     let others = me.snapshot().peers().count();
    ///     match &body[..] {
    ///         b"count" => Ok(others.to_string()),
    ///         _ => Err(Failure::new(400, "unknown request")),
    ///     }
    /// }).concurrency(64);
    /// ```
    ///
    /// The group must state its [concurrency](Self::concurrency), before or after this call:
    ///
    /// ```compile_fail,E0277
    /// # async fn example(me: ifrit_driver::Client) {
    /// me.register(ifrit_driver::Handlers::new().on_request(|_, _| async { Ok("") })).await;
    /// # }
    /// ```
    ///
    /// Do not capture a [`Client`] in the handler, because that client would keep the member
    /// running. Use [`Context::client`] instead.
    ///
    /// # Cancellation
    /// The handler's future is dropped if the caller cancels the request, times out or goes down.
    /// Spawn a task for work that must run to completion, and move the [`Context`] into it. The request
    /// then keeps its permit until that work ends, or until the handler's timeout.
    ///
    /// # Failures
    /// The caller also receives a [`Failure`] if the handler panics, or exceeds
    /// [`Limits::handler_timeout`](super::Limits::handler_timeout).
    ///
    /// [`Code::Busy`] and [`Code::NoHandler`] tell a caller that no handler ran. If your handler
    /// returns one of these codes, the caller therefore receives [`Code::Error`] instead.
    pub fn on_request<F, Fut, Reply>(mut self, handler: F) -> Handlers<S::WithRequest>
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
        Reply: Into<Bytes> + 'static,
    {
        // `into_parts` fills in the limit.
        self.list.push(Registration::Request(self.topic(), self.responding("request", handler), 0));
        self.into_state()
    }

    /// Limits the number of concurrent calls to this group's [request handler](Self::on_request),
    /// from all members together, including the local one.
    ///
    /// Further requests wait, and fail with [`Busy`](super::error::CallError::Busy) if they wait
    /// too long. A large response [normally](Client#what-one-member-can-do-to-others) counts until
    /// the caller has received it. [Overload](Client#overload) says how to choose the limit.
    ///
    /// ```
    /// use ifrit_driver::Handlers;
    ///
    /// // The database has eight connections.
    /// let handlers = Handlers::for_topic("query").on_request(|_, _| async { Ok("row") }).concurrency(8);
    /// ```
    ///
    /// # Panics
    /// Panics if `limit` is 0.
    pub fn concurrency(mut self, limit: usize) -> Handlers<S::WithConcurrency> {
        assert!(limit > 0, "the concurrency limit must be at least 1");
        self.concurrency = Some(limit);
        self.into_state()
    }

    /// Sets the handler for streams opened by other members.
    ///
    /// Each call runs in its own task, with no time limit. The handler may also pass the stream to
    /// another task, and return.
    ///
    /// **Call [`MessageStream::finish`] to complete the stream.** If the stream is dropped before
    /// that, the peer receives a reset, and may miss the last messages. The code of the reset tells
    /// the peer what happened:
    ///
    /// - If the handler returned a [`Failure`], the reset has the code of that failure.
    /// - If the handler panicked, the code is [`Code::Panic`].
    /// - Otherwise, the code is [`Code::Dropped`].
    ///
    /// ```
    /// use ifrit_driver::Handlers;
    ///
    /// let handlers = Handlers::new().on_stream(|context, mut stream| async move {
    ///     context.require_role("backup")?;
    ///     for chunk in ["one", "two"] {
    ///         stream.send(chunk).await?;
    ///     }
    ///     Ok(stream.finish().await?)
    /// });
    /// ```
    pub fn on_stream<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(Context, MessageStream) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<(), Failure>> + Send + 'static,
    {
        let client = self.client.clone();
        let topic = self.topic();
        let handler = move |(from, halves): (Peer, _)| {
            let span = client.span("stream", &topic, Some(from.id));
            traced(span, || handler(client.context(from), MessageStream::new(halves)))
                .map(|result| result.map_err(handler_failure))
                .boxed()
        };
        self.list.push(Registration::Stream(self.topic(), Arc::new(handler)));
        self
    }

    /// Sets the handler for broadcasts from all members. This is equivalent to a loop over
    /// [`Client::broadcasts`].
    ///
    /// The handler is called for one broadcast at a time. If the handler falls behind, it receives
    /// [`Broadcast::Lagged`] with the number of broadcasts that it has missed. After a panic,
    /// processing continues with the next broadcast.
    pub fn on_broadcast<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(WeakClient, Broadcast) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        let client = self.client.clone();
        let topic = self.topic();
        let handler = move |broadcast| {
            let author = match broadcast {
                Broadcast::Message { author, .. } => Some(author),
                _ => None,
            };
            let span = client.span("broadcast", &topic, author);
            traced(span, || handler(client.client(), broadcast)).boxed()
        };
        self.list.push(Registration::Broadcast(self.topic(), Arc::new(handler)));
        self
    }

    /// Sets the handler for one-way messages; see [`Client::send`]. Only the default topic can have
    /// this handler.
    ///
    /// The handler is called for one message at a time, and senders take turns. After a panic,
    /// processing continues with the next message. A member without this handler refuses messages.
    ///
    /// A sender gets `Ok` once the handler has taken its message, so a slow handler slows its
    /// senders down. [`Client::leave`] and [`Client::stop`] wait for the running handler, and
    /// refuse the waiting messages. If the sender must know that its message was processed, use a
    /// request.
    ///
    /// **Do not await [`Client::send`] in this handler**, but spawn a task for the call. While any
    /// handler awaits `send`, the member accepts up to 16 messages in advance. Beyond that,
    /// handlers that send to each other wait until their calls time out.
    pub fn on_message<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        let client = self.client.clone();
        let handler = move |(from, body): Message| {
            let span = client.span("message", &Topic::default(), Some(from.id));
            traced(span, || handler(client.context(from), body)).boxed()
        };
        self.list.push(Registration::Message(Arc::new(handler)));
        self
    }

    /// Sets the handler for gossip from other members; see [`Client::set_gossip`]. Only the default
    /// topic can have this handler.
    ///
    /// The handler receives the sender and the content of the gossip, and returns a reply. It runs
    /// like the handler of [`Handlers::on_request`], but its failures are not reported to the
    /// sender.
    pub fn on_gossip<F, Fut, Reply>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
        Reply: Into<Bytes> + 'static,
    {
        self.list.push(Registration::Gossip(self.responding("gossip", handler)));
        self
    }

    /// Sets the handler for the replies to this member's gossip. Only the default topic can have
    /// this handler.
    ///
    /// The handler receives the replying member and its reply. It runs like the handler of
    /// [`Handlers::on_request`].
    pub fn on_gossip_reply<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        let handler = move |context, body| handler(context, body).map(|()| Ok(Bytes::new()));
        self.list.push(Registration::GossipReply(self.responding("gossip-reply", handler)));
        self
    }

    pub(super) fn into_state<T>(self) -> Handlers<T> {
        let Self { topic, client, list, concurrency, .. } = self;
        Handlers { topic, client, list, concurrency, state: PhantomData }
    }

    /// Returns the topic, or the default topic if it is invalid. Registration reports an invalid
    /// topic.
    fn topic(&self) -> Topic {
        self.topic.clone().unwrap_or_default()
    }

    /// Adapts a handler that returns a reply to the form that the event loop calls.
    fn responding<F, Fut, Reply>(
        &self,
        kind: &'static str,
        handler: F,
    ) -> AsyncFn<Message, HandlerResult>
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
        Reply: Into<Bytes> + 'static,
    {
        let (client, topic) = (self.client.clone(), self.topic());
        Arc::new(move |(from, body)| {
            let span = client.span(kind, &topic, Some(from.id));
            traced(span, || handler(client.context(from), body))
                .map(|result| result.map(Into::into).map_err(handler_failure))
                .boxed()
        })
    }

    /// Validates the group. Returns its handlers, and the slot to fill before any of them is
    /// called.
    pub(super) fn into_parts(mut self) -> Result<(Vec<Registration>, ClientSlot), HandlerError> {
        let unnamed_kind = self.list.iter().find_map(|handler| match handler {
            Registration::Message(_) => Some("message"),
            Registration::Gossip(_) | Registration::GossipReply(_) => Some("gossip"),
            Registration::Request(..) | Registration::Stream(..) | Registration::Broadcast(..) => {
                None
            }
        });

        let topic = self.topic?;
        if !topic.is_default()
            && let Some(kind) = unnamed_kind
        {
            return Err(HandlerError::NeedsDefaultTopic(kind));
        }

        let request_limit = self.list.iter_mut().find_map(|handler| match handler {
            Registration::Request(_, _, limit) => Some(limit),
            _ => None,
        });
        if let Some(concurrency) = self.concurrency {
            *request_limit.ok_or(HandlerError::NeedsRequestHandler)? = concurrency;
        }
        Ok((self.list, self.client))
    }
}

impl Default for Handlers {
    fn default() -> Self {
        Self::new()
    }
}

impl<S> fmt::Debug for Handlers<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handlers").field("topic", &self.topic).finish_non_exhaustive()
    }
}

/// Calls a handler within `span`, and returns its future, which also runs within `span`.
fn traced<Fut: Future>(span: Span, call: impl FnOnce() -> Fut) -> Instrumented<Fut> {
    span.in_scope(call).instrument(span)
}

/// Replaces the codes that tell a caller that no handler ran. A handler can return such a code by
/// accident, when it forwards the error of a request that it has sent itself.
fn handler_failure(mut failure: Failure) -> Failure {
    if matches!(u32::from(failure.code).into(), Code::Busy | Code::NoHandler) {
        failure.code = Code::Error;
    }
    failure
}

impl Client {
    /// Adds handlers to the running member.
    ///
    /// Requests, streams and messages that arrive before their handler is registered fail.
    /// Broadcasts that arrive before their handler are kept only [shortly after
    /// startup](Client::broadcasts). To register handlers before anything arrives, use
    /// [`Builder::start_unannounced`](super::Builder::start_unannounced).
    ///
    /// # Errors
    /// Fails without adding any handler if the member already has a handler of the same kind and
    /// topic.
    pub async fn register(&self, handlers: Handlers<impl Registrable>) -> Result<(), HandlerError> {
        let (list, slot) = handlers.into_parts()?;
        slot.set(self);

        let (done, result) = oneshot::channel();
        self.call(Call::Register(list, done)).await.map_err(|_| HandlerError::Stopped)?;
        result.await.unwrap_or(Err(HandlerError::Stopped))
    }
}
