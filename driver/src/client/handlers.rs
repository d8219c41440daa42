//! Application handlers, and the topics to which they are bound.

use super::{Broadcast, Bytes, Client, Context, MessageStream, WeakClient, context::ClientSlot};
use crate::driver::inbox::{AsyncFn, Call, HandlerError, HandlerResult, Message, Registration};
use futures_channel::oneshot;
use futures_util::FutureExt;
use ifrit_node::{Code, Failure, Topic, TopicTooLong};
use std::{fmt, future::Future, sync::Arc};

/// A group of handlers for one topic. Pass it to [`Builder::handlers`](super::Builder::handlers), or
/// to [`Client::register`] once the member is running.
///
/// Topics let independent components share a member. Callers address them with [`Client::topic`].
///
/// ```
/// # use ifrit_driver::{Client, Handlers, MemberId};
/// # async fn example(me: Client, peer: MemberId) -> Result<(), Box<dyn std::error::Error>> {
/// me.register(Handlers::for_topic("stock").on_request(|_, item| async move { Ok(item) })).await?;
/// let reply = me.topic("stock")?.request(peer, "apples").await?;
/// # Ok(()) }
/// ```
#[must_use = "handlers do nothing until they are registered"]
pub struct Handlers {
    topic: Result<Topic, TopicTooLong>,
    client: ClientSlot,
    list: Vec<Registration>,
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
        Self { topic: Topic::new(topic), client: ClientSlot::default(), list: Vec::new() }
    }

    /// Sets the handler for requests from other members.
    ///
    /// The handler receives the sender, authenticated by its certificate, and the request body.
    /// Each call runs in its own task. The caller receives a [`Failure`] if the handler panics or
    /// exceeds [`Limits::handler_timeout`](super::Limits::handler_timeout). Beyond
    /// [`Limits::handlers`](super::Limits::handlers), requests [wait](Client#back-pressure). If the caller cancels
    /// the request, times out or goes down, the handler's future is dropped; spawn a task for work
    /// that must run to completion. [`Code::Busy`] and
    /// [`Code::NoHandler`] mean that no handler ran, so a handler that returns them yields
    /// [`Code::Error`].
    ///
    /// ```
    /// use ifrit_driver::{Bytes, Context, Failure, Handlers};
    ///
    /// let handlers = Handlers::new().on_request(|context: Context, body: Bytes| async move {
    ///     let me = context.client()?; // for sending requests or inspecting the view
    ///     let others = me.peers().await?.len();
    ///     match &body[..] {
    ///         b"count" => Ok(others.to_string()),
    ///         _ => Err(Failure::new(400, "unknown request")),
    ///     }
    /// });
    /// ```
    ///
    /// A [`Client`] captured by the handler keeps the member running, so use the [`Context`]
    /// instead.
    pub fn on_request<F, Fut, Reply>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
        Reply: Into<Bytes> + 'static,
    {
        self.list.push(Registration::Request(self.topic(), self.responding(handler)));
        self
    }

    /// Sets the handler for streams opened by other members.
    ///
    /// Each call runs in its own task, with no time limit. **Only [`MessageStream::finish`] completes the stream.**
    /// If the handler drops it before that, the peer receives a reset, and may miss the last messages. The reset carries
    /// the code of the handler's [`Failure`], [`Code::Panic`], or else [`Code::Dropped`]. The handler may also pass
    /// the stream to another task, and return.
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
        let handler = move |(from, halves)| {
            handler(client.context(from), MessageStream::new(halves))
                .map(|result| result.map_err(handler_failure))
                .boxed()
        };
        self.list.push(Registration::Stream(self.topic(), Arc::new(handler)));
        self
    }

    /// Sets the handler for broadcasts from all members.
    ///
    /// The handler is called sequentially for each broadcast. If it falls
    /// behind, it receives [`Broadcast::Lagged`] with the number of missed broadcasts. After a
    /// panic, processing continues with the next broadcast. Equivalent to looping over
    /// [`Client::broadcasts`].
    pub fn on_broadcast<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(WeakClient, Broadcast) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        let client = self.client.clone();
        let handler = move |broadcast| handler(client.client(), broadcast).boxed();
        self.list.push(Registration::Broadcast(self.topic(), Arc::new(handler)));
        self
    }

    /// Sets the handler for one-way messages (see [`Client::send`]). Only for the default topic.
    ///
    /// The handler is called sequentially. If it falls behind, senders wait; no message is dropped.
    /// After a panic, processing continues with the next message. Without a handler, messages are
    /// refused.
    ///
    /// **Do not await [`Client::send`] in this handler**; spawn a task for it. As with any bounded
    /// channels, two handlers that wait for each other's inbox deadlock once both inboxes are full.
    pub fn on_message<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        let client = self.client.clone();
        let handler = move |(from, body)| handler(client.context(from), body).boxed();
        self.list.push(Registration::Message(Arc::new(handler)));
        self
    }

    /// Sets the handler for gossip from neighbours (see [`Client::set_gossip`]). The handler
    /// receives the sender and the gossip content, and runs like the [`Handlers::on_request`]
    /// handler. Failures are not reported to the sender. Only for the default topic.
    pub fn on_gossip<F, Fut, Reply>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
        Reply: Into<Bytes> + 'static,
    {
        self.list.push(Registration::Gossip(self.responding(handler)));
        self
    }

    /// Sets the handler for neighbours' replies to this member's gossip. The handler receives the
    /// replying member and its reply, and runs like the [`Handlers::on_request`] handler. Only for
    /// the default topic.
    pub fn on_gossip_reply<F, Fut>(mut self, handler: F) -> Self
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        let handler = move |context, body| handler(context, body).map(|()| Ok(Bytes::new()));
        self.list.push(Registration::GossipReply(self.responding(handler)));
        self
    }

    /// Returns the topic. An invalid one is reported on registration.
    fn topic(&self) -> Topic {
        self.topic.clone().unwrap_or_default()
    }

    /// Adapts a handler that returns a reply to the form that the event loop calls.
    fn responding<F, Fut, Reply>(&self, handler: F) -> AsyncFn<Message, HandlerResult>
    where
        F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
        Reply: Into<Bytes> + 'static,
    {
        let client = self.client.clone();
        Arc::new(move |(from, body)| {
            handler(client.context(from), body)
                .map(|result| result.map(Into::into).map_err(handler_failure))
                .boxed()
        })
    }

    /// Validates the group. Returns its handlers, and the slot to fill before any of them is
    /// called.
    pub(super) fn into_parts(self) -> Result<(Vec<Registration>, ClientSlot), HandlerError> {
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
        Ok((self.list, self.client))
    }
}

impl Default for Handlers {
    fn default() -> Self {
        Self::new()
    }
}

impl fmt::Debug for Handlers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handlers").field("topic", &self.topic).finish_non_exhaustive()
    }
}

/// Replaces the codes that tell a caller that no handler ran, which a handler may have received
/// from a request of its own.
fn handler_failure(mut failure: Failure) -> Failure {
    if matches!(u32::from(failure.code).into(), Code::Busy | Code::NoHandler) {
        failure.code = Code::Error;
    }
    failure
}

impl Client {
    /// Adds handlers to the running member. Until then, requests, streams and messages for them
    /// fail, and broadcasts for them are retained only [at startup](Client::broadcasts). To avoid that, see
    /// [`Builder::start_unannounced`](super::Builder::start_unannounced).
    ///
    /// # Errors
    /// Fails without adding any handler if one of the same kind and topic exists.
    ///
    /// # Cancel safety
    /// If cancelled, the handlers are added either all or not at all.
    pub async fn register(&self, handlers: Handlers) -> Result<(), HandlerError> {
        let (list, slot) = handlers.into_parts()?;
        slot.set(self);

        let (done, result) = oneshot::channel();
        self.call(Call::Register(list, done)).await.map_err(|_| HandlerError::Stopped)?;
        result.await.unwrap_or(Err(HandlerError::Stopped))
    }
}
