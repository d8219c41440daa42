//! The `Service` trait, which combines all of a member's handlers in one type.

use super::{Broadcast, Bytes, CODE_NO_HANDLER, Context, MessageStream, WeakClient};
use crate::proto::Failure;
use std::future::Future;

/// Returned by the default methods, and reported to the caller as [`CODE_NO_HANDLER`].
pub(super) const CODE_NOT_IMPLEMENTED: u32 = u32::MAX;

/// A component's handlers combined in one type, for use with
/// [`Builder::service`](super::Builder::service) or
/// [`Handlers::service`](super::Handlers::service). Prefer it to individual handlers (such as
/// [`Handlers::on_request`](super::Handlers::on_request)) when they would share a lot of state.
/// Methods that are not overridden reject or ignore their input.
///
/// Calls run concurrently, each in its own task, except that broadcasts are handled one at a time.
/// A panic does not affect other calls, and is reported to the peer if the peer is waiting for a
/// response.
pub trait Service: Send + Sync + 'static {
    /// Handles a request. See [`Handlers::on_request`](super::Handlers::on_request).
    fn request(
        &self,
        context: Context,
        body: Bytes,
    ) -> impl Future<Output = Result<Bytes, Failure>> + Send {
        let _ = (context, body);
        async { Err(Failure::new(CODE_NOT_IMPLEMENTED, "no request handler is registered")) }
    }

    /// Handles gossip from a neighbour. See [`Handlers::on_gossip`](super::Handlers::on_gossip).
    fn gossip(
        &self,
        context: Context,
        content: Bytes,
    ) -> impl Future<Output = Result<Bytes, Failure>> + Send {
        let _ = (context, content);
        async { Err(Failure::new(CODE_NOT_IMPLEMENTED, "no gossip handler is registered")) }
    }

    /// Handles a neighbour's reply to this member's gossip. See
    /// [`Handlers::on_gossip_reply`](super::Handlers::on_gossip_reply).
    fn gossip_reply(&self, context: Context, body: Bytes) -> impl Future<Output = ()> + Send {
        let _ = (context, body);
        async {}
    }

    /// Handles a broadcast. See [`Handlers::on_broadcast`](super::Handlers::on_broadcast).
    fn broadcast(
        &self,
        client: WeakClient,
        broadcast: Broadcast,
    ) -> impl Future<Output = ()> + Send {
        let _ = (client, broadcast);
        async {}
    }

    /// Handles a stream opened by another member. See
    /// [`Handlers::on_stream`](super::Handlers::on_stream).
    fn stream(&self, context: Context, stream: MessageStream) -> impl Future<Output = ()> + Send {
        let _ = context;
        stream.reset(CODE_NO_HANDLER);
        async {}
    }
}
