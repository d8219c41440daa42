//! What handlers get besides the message: who sent it, and a way back to this member.

use super::{Client, Shared, Stopped};
use crate::driver::inbox::Call;
use async_channel::WeakSender;
use ifrit_core::MemberId;
use std::{
    fmt,
    sync::{Arc, OnceLock, Weak},
};

/// A [`Client`] that does not keep its member running. Made by [`Client::downgrade`].
#[derive(Clone)]
pub struct WeakClient {
    shared: Weak<Shared>,
    calls: WeakSender<Call>,
}

impl WeakClient {
    /// The client, as long as another one exists.
    ///
    /// # Errors
    /// The member has stopped, or is stopping because the last client was dropped.
    pub fn upgrade(&self) -> Result<Client, Stopped> {
        let (shared, calls) = (self.shared.upgrade().ok_or(Stopped)?, self.calls.upgrade().ok_or(Stopped)?);
        Ok(Client { shared, calls })
    }
}

impl Client {
    /// A client that does not keep the member running, for tasks that should end with it.
    pub fn downgrade(&self) -> WeakClient {
        WeakClient { shared: Arc::downgrade(&self.shared), calls: self.calls.downgrade() }
    }
}

impl fmt::Debug for WeakClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WeakClient").finish_non_exhaustive()
    }
}

/// What a handler knows about a message.
#[derive(Clone, Debug)]
pub struct Context {
    /// The member that sent it, as proved by its certificate.
    pub from: MemberId,
    client: WeakClient,
}

impl Context {
    /// The member that runs the handler: to ask others, or to look at the view.
    ///
    /// Keep it only as long as the handler runs. A stored [`Client`] keeps the member running; store a [`WeakClient`].
    ///
    /// # Errors
    /// The member is stopping. With `?` this becomes the handler's [`Failure`](crate::Failure).
    pub fn client(&self) -> Result<Client, Stopped> {
        self.client.upgrade()
    }
}

/// Handlers are made before their client. This holds it from the start on.
#[derive(Clone, Default)]
pub(super) struct ClientSlot(Arc<OnceLock<WeakClient>>);

impl ClientSlot {
    /// Called once, before the loop calls any handler.
    pub(super) fn set(&self, client: &Client) {
        self.0.get_or_init(|| client.downgrade());
    }

    pub(super) fn client(&self) -> WeakClient {
        let none = || WeakClient { shared: Weak::new(), calls: async_channel::bounded(1).0.downgrade() };
        self.0.get().cloned().unwrap_or_else(none)
    }

    pub(super) fn context(&self, from: MemberId) -> Context {
        Context { from, client: self.client() }
    }
}
