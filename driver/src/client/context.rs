//! The context passed to handlers: the sender of a message and a handle to the local member.

use super::{CONDITION_PERIOD, Client, Shared, Stopped};
use crate::driver::{
    inbox::{Call, Completion, ContextGuard, Peer},
    signal::{Signal, signal},
};
use async_channel::WeakSender;
use futures_channel::oneshot;
use ifrit_core::{MemberId, Mono, certificate::Grant};
use ifrit_node::{Code, Failure, Node, Topic};
use std::{
    fmt,
    sync::{Arc, OnceLock, Weak},
};
use tracing::Span;

/// A [`Client`] that does not keep its member running. Created by [`Client::downgrade`].
#[derive(Clone)]
pub struct WeakClient {
    shared: Weak<Shared>,
    calls: WeakSender<Call>,
    stopping: Signal,
}

impl WeakClient {
    /// Upgrades to a [`Client`], provided that another client still exists.
    ///
    /// # Errors
    /// Fails if the member has stopped, or is stopping because the last client was dropped.
    pub fn upgrade(&self) -> Result<Client, Stopped> {
        let shared = self.shared.upgrade().ok_or(Stopped)?;
        let calls = self.calls.upgrade().ok_or(Stopped)?;
        Ok(Client { shared, calls })
    }

    /// See [`Client::stopping`].
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        self.stopping.wait()
    }

    /// Like [`Diagnostics::query`](crate::client::diagnostics::Diagnostics::query), but does not
    /// keep the member running while it waits for the result.
    pub(super) async fn query<T: Send + 'static>(
        &self,
        f: impl FnOnce(&Node) -> T + Send + 'static,
    ) -> Result<T, Stopped> {
        let (reply, result) = oneshot::channel();
        let mut once = Some((f, reply));
        let query = move |node: &mut Node, _| {
            let (f, reply) = once.take()?;
            let output = f(node);
            Some(Box::new(move || drop(reply.send(output))) as Completion)
        };

        self.upgrade()?.call(Call::Apply(Box::new(query))).await?;
        result.await.map_err(|_| Stopped)
    }

    /// Waits until `condition` holds, without keeping the member running.
    pub(super) async fn wait(
        &self,
        condition: impl FnMut(Mono, &Node) -> bool + Send + 'static,
    ) -> Result<(), Stopped> {
        let (done, met) = oneshot::channel();
        self.upgrade()?.call(Call::WaitFor(Box::new(condition), CONDITION_PERIOD, done)).await?;
        met.await.map_err(|_| Stopped)
    }
}

impl Client {
    /// Creates a [`WeakClient`], for tasks that should not keep the member running.
    pub fn downgrade(&self) -> WeakClient {
        WeakClient {
            shared: Arc::downgrade(&self.shared),
            calls: self.calls.downgrade(),
            stopping: self.shared.member.stopping.clone(),
        }
    }
}

impl fmt::Debug for WeakClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WeakClient").finish_non_exhaustive()
    }
}

/// The context in which a handler processes a message.
///
/// Move it into work that you spawn. If the request is [cancelled](super::Handlers::on_request), that
/// work then still counts towards the handler's concurrency, and a shutdown waits for it.
#[derive(Clone, Debug)]
pub struct Context {
    /// The sender of the message, authenticated by its certificate.
    pub from: MemberId,
    /// The name and roles in the sender's certificate.
    pub grant: Grant,
    client: WeakClient,
    _guard: Option<ContextGuard>,
}

impl Context {
    /// Checks that the CA has granted the sender `role`.
    ///
    /// ```
    /// # use ifrit_driver::{Bytes, Context, Failure};
    /// async fn restock(context: Context, item: Bytes) -> Result<Bytes, Failure> {
    ///     context.require_role("admin")?;
    ///     Ok(item)
    /// }
    /// ```
    ///
    /// # Errors
    /// Returns a [`Failure`] with [`Code::Forbidden`] if the sender lacks the role.
    pub fn require_role(&self, role: &str) -> Result<(), Failure> {
        if !self.grant.has_role(role) {
            return Err(Failure::new(Code::Forbidden, format!("the role {role} is required")));
        }
        Ok(())
    }

    /// Returns a client for the local member, for sending requests or inspecting the view.
    ///
    /// Do not keep the client after the handler returns: a stored [`Client`] keeps the member
    /// running. Store a [`WeakClient`] instead.
    ///
    /// # Errors
    /// Fails if the application has dropped its last client. The `?` operator converts the error
    /// into the handler's [`Failure`](ifrit_node::Failure).
    pub fn client(&self) -> Result<Client, Stopped> {
        self.client.upgrade()
    }

    /// Completes when the member begins to [stop](Client::stopping). A long-running handler should
    /// then finish its work, because the shutdown waits for the handler.
    ///
    /// ```
    /// # use ifrit_driver::{Context, Failure, MessageStream};
    /// # use futures_util::StreamExt;
    /// async fn echo(context: Context, stream: MessageStream) -> Result<(), Failure> {
    ///     let (mut sender, receiver) = stream.split();
    ///     let mut messages = std::pin::pin!(receiver.take_until(context.stopping()));
    ///     while let Some(message) = messages.next().await {
    ///         sender.send(message?).await?;
    ///     }
    ///     Ok(sender.finish().await?)
    /// }
    /// ```
    pub fn stopping(&self) -> impl Future<Output = ()> + Send + use<> {
        self.client.stopping()
    }
}

/// A slot for the client, filled at startup. Needed because handlers are created before the client.
#[derive(Clone, Default)]
pub(super) struct ClientSlot(Arc<OnceLock<(MemberId, WeakClient)>>);

impl ClientSlot {
    /// Fills the slot. Called once, before the event loop invokes any handler.
    pub(super) fn set(&self, client: &Client) {
        self.0.get_or_init(|| (client.id(), client.downgrade()));
    }

    /// Returns the client, or one that cannot be upgraded if the slot is empty.
    pub(super) fn client(&self) -> WeakClient {
        let dangling = || WeakClient {
            shared: Weak::new(),
            calls: async_channel::bounded(1).0.downgrade(),
            stopping: signal().1,
        };
        self.0.get().map_or_else(dangling, |(_, client)| client.clone())
    }

    /// Returns the span of one call to a handler. It has no parent, so each call is a trace of its
    /// own.
    pub(super) fn span(&self, kind: &'static str, topic: &Topic, from: Option<MemberId>) -> Span {
        tracing::info_span!(
            parent: None,
            "handler",
            kind,
            topic = topic.as_str(),
            from = from.map(|id| display(id.short())),
            member = self.0.get().map(|(id, _)| display(id.short())),
        )
    }

    pub(super) fn context(&self, from: Peer) -> Context {
        Context {
            from: from.id,
            grant: from.grant,
            client: self.client(),
            _guard: from.context_guard,
        }
    }
}
