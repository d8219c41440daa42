//! All handlers of a member as one type.

use super::{
    Broadcast, Broadcasts, Bytes, CODE_NO_HANDLER, Context, MessageStream, WeakClient, context::ClientSlot,
};
use crate::{
    driver::handler::{Handler, HandlerSet, StreamHandler},
    proto::Failure,
};
use futures_util::{FutureExt, future::BoxFuture};
use std::{future::Future, panic::AssertUnwindSafe, sync::Arc};

/// The handlers of a member as one type, for [`Builder::service`](super::Builder::service). Use it where
/// single async functions ([`Builder::on_request`](super::Builder::on_request) and others) would share much
/// state. A method that is not overridden refuses.
///
/// Each call runs in a task of its own, several at a time. A panic in one is reported to the caller and
/// affects no other.
pub trait Service: Send + Sync + 'static {
    /// Answers a request: see [`Builder::on_request`](super::Builder::on_request).
    fn request(&self, context: Context, body: Bytes) -> impl Future<Output = Result<Bytes, Failure>> + Send {
        let _ = (context, body);
        async { Err(Failure::new(CODE_NO_HANDLER, "no requests are handled here")) }
    }

    /// Answers a neighbour's gossip: see [`Builder::on_gossip`](super::Builder::on_gossip).
    fn gossip(
        &self,
        context: Context,
        content: Bytes,
    ) -> impl Future<Output = Result<Bytes, Failure>> + Send {
        let _ = (context, content);
        async { Err(Failure::new(CODE_NO_HANDLER, "no gossip is handled here")) }
    }

    /// Receives a neighbour's reply to this member's gossip: see
    /// [`Builder::on_gossip_reply`](super::Builder::on_gossip_reply).
    fn gossip_reply(&self, context: Context, body: Bytes) -> impl Future<Output = ()> + Send {
        let _ = (context, body);
        async {}
    }

    /// Receives the next broadcast: see [`Builder::on_broadcast`](super::Builder::on_broadcast).
    fn broadcast(&self, client: WeakClient, broadcast: Broadcast) -> impl Future<Output = ()> + Send {
        let _ = (client, broadcast);
        async {}
    }

    /// Handles a stream that another member opened: see [`Builder::on_stream`](super::Builder::on_stream).
    fn stream(&self, context: Context, stream: MessageStream) -> impl Future<Output = ()> + Send {
        let _ = context;
        stream.reset(CODE_NO_HANDLER);
        async {}
    }
}

/// An async function that receives the broadcasts of all members.
#[derive(Clone)]
pub(super) struct BroadcastHandler(Arc<dyn Fn(Broadcast) -> BoxFuture<'static, ()> + Send + Sync>);

impl BroadcastHandler {
    pub(super) fn new<F, Fut>(client: &ClientSlot, handler: F) -> Self
    where
        F: Fn(WeakClient, Broadcast) -> Fut + Send + Sync + 'static,
        Fut: Future<Output = ()> + Send + 'static,
    {
        let client = client.clone();
        Self(Arc::new(move |broadcast| handler(client.client(), broadcast).boxed()))
    }

    /// Calls the function for one broadcast after the other, until the member has stopped. A panic does not
    /// end this.
    pub(super) async fn run(self, mut broadcasts: Broadcasts) {
        while let Some(broadcast) = broadcasts.next().await {
            let handling = async { (self.0)(broadcast).await };
            let _ = AssertUnwindSafe(handling).catch_unwind().await;
        }
    }
}

/// Converts a service into the functions that the loop calls.
pub(super) fn handlers<S: Service>(
    client: &ClientSlot,
    service: S,
) -> (HandlerSet, BroadcastHandler, StreamHandler) {
    let service = Arc::new(service);
    let of = || Arc::clone(&service);
    let (request, gossip, replies, broadcasts, streams) = (of(), of(), of(), of(), of());
    let handlers = HandlerSet {
        request: Some(handler(client, move |context, body| {
            let service = request.clone();
            async move { service.request(context, body).await }
        })),
        gossip: Some(handler(client, move |context, content| {
            let service = gossip.clone();
            async move { service.gossip(context, content).await }
        })),
        gossip_reply: Some(silent(client, move |context, body| {
            let service = replies.clone();
            async move { service.gossip_reply(context, body).await }
        })),
    };
    let broadcasts = BroadcastHandler::new(client, move |client, broadcast| {
        let service = broadcasts.clone();
        async move { service.broadcast(client, broadcast).await }
    });
    let streams = stream_handler(client, move |context, stream| {
        let service = streams.clone();
        async move { service.stream(context, stream).await }
    });
    (handlers, broadcasts, streams)
}

/// The loop knows the sender only; programs get a [`Context`].
pub(super) fn handler<F, Fut, Reply>(client: &ClientSlot, handler: F) -> Handler
where
    F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
    Reply: Into<Bytes>,
{
    let client = client.clone();
    Handler::new(move |from, body| handler(client.context(from), body).map(|answer| answer.map(Into::into)))
}

/// A handler that returns no answer.
pub(super) fn silent<F, Fut>(client: &ClientSlot, handler: F) -> Handler
where
    F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = ()> + Send + 'static,
{
    let client = client.clone();
    Handler::new(move |from, body| handler(client.context(from), body).map(|()| Ok(Bytes::new())))
}

/// The loop handles the halves of a stream; programs get both in one.
pub(super) fn stream_handler<F, Fut>(client: &ClientSlot, handler: F) -> StreamHandler
where
    F: Fn(Context, MessageStream) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = ()> + Send + 'static,
{
    let client = client.clone();
    StreamHandler::new(move |halves| {
        let stream = MessageStream::new(halves);
        handler(client.context(stream.peer()), stream)
    })
}
