//! What the loop needs from an async runtime.

use super::datagrams::{Datagrams, ReadBuffer};
use crate::proto;
use rustls::crypto::CryptoProvider;
use std::{
    future::Future,
    io,
    net::SocketAddr,
    sync::Arc,
    time::{Instant, SystemTime},
};

/// An async runtime. A driver crate implements this and [`Socket`], and nothing else.
pub trait Runtime: Clone + Send + Sync + 'static {
    /// Its UDP socket.
    type Socket: Socket;

    /// Whether the runtime runs here. Nothing else is called before this returns `true`.
    fn is_running(&self) -> bool {
        true
    }

    /// Binds a UDP socket; for port 0 to a free port. A runtime on real sockets uses [`Udp`](super::Udp).
    fn bind(&self, addr: SocketAddr) -> io::Result<Self::Socket>;

    /// A monotonic clock.
    fn now(&self) -> Instant;

    /// The wall clock.
    #[expect(clippy::disallowed_methods, reason = "here time is asked for, to be handed in")]
    fn wall(&self) -> SystemTime {
        SystemTime::now()
    }

    /// Returns at `at` or soon after; at once if that has passed.
    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send;

    /// Runs `task` in the background until it or the runtime ends.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);

    /// Runs `work` on a thread that may block. `None` if it panicked or the runtime is shutting down.
    ///
    /// Work that has begun runs to its end even if the future is dropped. The end of the runtime waits for it, so that
    /// nothing writes to the member's directory after that.
    fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Option<T>> + Send;

    /// The same for work that writes nothing, and for which the end of the runtime must not wait: a name server that does
    /// not answer can take a minute.
    fn spawn_lookup<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Option<T>> + Send {
        self.spawn_blocking(work)
    }

    /// Keys and random numbers: those of the operating system, except in the simulator, where they repeat.
    #[doc(hidden)]
    fn crypto(&self) -> Arc<CryptoProvider> {
        Arc::new(proto::provider())
    }
}

/// A bound UDP socket of a runtime. No method blocks, and all waits are cancel-safe.
pub trait Socket: Send + Sync + 'static {
    /// The local address.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// Waits until [`Socket::try_receive`] may succeed.
    fn readable(&self) -> impl Future<Output = io::Result<()>> + Send;

    /// Waits until [`Socket::try_send`] may succeed.
    fn writable(&self) -> impl Future<Output = io::Result<()>> + Send;

    /// Reads what has arrived, as far as there is room. After `WouldBlock` the socket is empty, even if
    /// something was read: wait with [`Socket::readable`].
    fn try_receive(&mut self, into: &mut ReadBuffer) -> io::Result<()>;

    /// Sends datagrams, all or none. After `WouldBlock`, wait with [`Socket::writable`].
    fn try_send(&mut self, datagrams: &Datagrams<'_>) -> io::Result<()>;

    /// The most datagrams that [`Socket::try_send`] takes at a time.
    fn batch_max(&self) -> usize;
}
