//! The `Service` trait, which combines all of a member's handlers in one type.

use super::{
    Broadcast, Broadcasts, Bytes, CODE_NO_HANDLER, Context, MessageStream, WeakClient,
    context::ClientSlot,
};
use crate::{
    driver::handler::{Handler, HandlerSet, StreamHandler},
    proto::Failure,
};
use futures_util::{FutureExt, future::BoxFuture};
use std::{future::Future, panic::AssertUnwindSafe, sync::Arc};

/// A member's handlers combined in one type, for use with
/// [`Builder::service`](super::Builder::service). Prefer it to individual handlers (such as
/// [`Builder::on_request`](super::Builder::on_request)) when they would share a lot of state.
/// Methods that are not overridden reject or ignore their input.
///
/// Calls run concurrently, each in its own task, except that broadcasts are handled one at a time.
/// A panic does not affect other calls, and is reported to the peer if the peer is waiting for a
/// response.
pub trait Service: Send + Sync + 'static {
    /// Handles a request. See [`Builder::on_request`](super::Builder::on_request).
    fn request(
        &self,
        context: Context,
        body: Bytes,
    ) -> impl Future<Output = Result<Bytes, Failure>> + Send {
        let _ = (context, body);
        async { Err(Failure::new(CODE_NO_HANDLER, "no request handler is registered")) }
    }

    /// Handles gossip from a neighbour. See [`Builder::on_gossip`](super::Builder::on_gossip).
    fn gossip(
        &self,
        context: Context,
        content: Bytes,
    ) -> impl Future<Output = Result<Bytes, Failure>> + Send {
        let _ = (context, content);
        async { Err(Failure::new(CODE_NO_HANDLER, "no gossip handler is registered")) }
    }

    /// Handles a neighbour's reply to this member's gossip. See
    /// [`Builder::on_gossip_reply`](super::Builder::on_gossip_reply).
    fn gossip_reply(&self, context: Context, body: Bytes) -> impl Future<Output = ()> + Send {
        let _ = (context, body);
        async {}
    }

    /// Handles a broadcast. See [`Builder::on_broadcast`](super::Builder::on_broadcast).
    fn broadcast(
        &self,
        client: WeakClient,
        broadcast: Broadcast,
    ) -> impl Future<Output = ()> + Send {
        let _ = (client, broadcast);
        async {}
    }

    /// Handles a stream opened by another member. See
    /// [`Builder::on_stream`](super::Builder::on_stream).
    fn stream(&self, context: Context, stream: MessageStream) -> impl Future<Output = ()> + Send {
        let _ = context;
        stream.reset(CODE_NO_HANDLER);
        async {}
    }
}

/// A type-erased async handler for broadcasts.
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

    /// Calls the handler for each broadcast in turn until the member stops. Panics in the handler
    /// are caught.
    pub(super) async fn run(self, mut broadcasts: Broadcasts) {
        while let Some(broadcast) = broadcasts.next().await {
            let handling = async { (self.0)(broadcast).await };
            let _ = AssertUnwindSafe(handling).catch_unwind().await;
        }
    }
}

/// Converts a service into the handlers that the event loop calls.
pub(super) fn handlers<S: Service>(
    client: &ClientSlot,
    service: S,
) -> (HandlerSet, BroadcastHandler, StreamHandler) {
    let service = Arc::new(service);
    let share = || Arc::clone(&service);
    let (request, gossip, replies, broadcasts, streams) =
        (share(), share(), share(), share(), share());
    let handlers = HandlerSet {
        request: Some(handler(client, move |context, body| {
            let service = request.clone();
            async move { service.request(context, body).await }
        })),
        gossip: Some(handler(client, move |context, content| {
            let service = gossip.clone();
            async move { service.gossip(context, content).await }
        })),
        gossip_reply: Some(one_way_handler(client, move |context, body| {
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

/// Adapts an application handler, which takes a [`Context`], to the event loop, which passes only
/// the sender's id.
pub(super) fn handler<F, Fut, Reply>(client: &ClientSlot, handler: F) -> Handler
where
    F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = Result<Reply, Failure>> + Send + 'static,
    Reply: Into<Bytes>,
{
    let client = client.clone();
    Handler::new(move |from, body| {
        handler(client.context(from), body).map(|result| result.map(Into::into))
    })
}

/// Adapts an application handler that does not return a response.
pub(super) fn one_way_handler<F, Fut>(client: &ClientSlot, handler: F) -> Handler
where
    F: Fn(Context, Bytes) -> Fut + Send + Sync + 'static,
    Fut: Future<Output = ()> + Send + 'static,
{
    let client = client.clone();
    Handler::new(move |from, body| handler(client.context(from), body).map(|()| Ok(Bytes::new())))
}

/// Adapts a stream handler, combining the two halves from the event loop into a [`MessageStream`].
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
