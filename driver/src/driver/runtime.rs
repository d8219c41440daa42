//! Abstractions over the async runtime used by the event loop.

use super::packets::{PacketBatch, ReadBuffer};
use crate::{
    clock,
    host::{self, Host},
    internals::NodeSlot,
};
use futures_util::future::BoxFuture;
use ifrit_node::Node;
use std::{
    fmt,
    future::{Future, pending},
    io,
    net::SocketAddr,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

/// An async runtime. A driver crate only needs to implement this trait and [`Socket`].
///
/// To test another runtime, add it to the repository's conformance suite, `tests/drivers`.
pub trait Runtime: Clone + Send + Sync + 'static {
    /// The runtime's UDP socket type.
    type Socket: Socket;

    /// Returns `true` if the runtime is available in the current context. No other method is called
    /// before then.
    fn is_running(&self) -> bool {
        true
    }

    /// Binds a UDP socket to `addr`. Port 0 selects a free port. Implementations backed by OS
    /// sockets use [`Udp`](super::Udp).
    fn bind(&self, addr: SocketAddr) -> io::Result<Self::Socket>;

    /// Returns the current monotonic time.
    fn now(&self) -> Instant;

    /// Returns the current wall-clock time.
    #[expect(clippy::disallowed_methods, reason = "the runtime is the time source")]
    fn wall(&self) -> SystemTime {
        SystemTime::now()
    }

    /// Returns the total time that [`Runtime::now`] has missed because the machine was suspended.
    /// It is added to the member's monotonic time. By default, it is read from the OS on Linux and
    /// Android, and is zero elsewhere.
    fn suspended(&self) -> Duration {
        clock::suspended()
    }

    /// Returns the means to run a member's event loop on its own thread. With `None`, the default,
    /// the loop shares this runtime with the application.
    fn isolation(&self) -> Option<Isolation> {
        None
    }

    /// Completes at or shortly after `at`, or immediately if `at` is in the past.
    fn sleep_until(&self, at: Instant) -> impl Future<Output = ()> + Send;

    /// Completes once `duration` has passed.
    fn sleep(&self, duration: Duration) -> impl Future<Output = ()> + Send {
        let deadline = self.now().checked_add(duration);
        async move {
            match deadline {
                Some(deadline) => self.sleep_until(deadline).await,
                None => pending().await,
            }
        }
    }

    /// Runs `task` in the background until it completes or the runtime shuts down.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static);

    /// Runs `work` on a thread where blocking is acceptable. Returns `None` if it panicked or the
    /// runtime is shutting down.
    ///
    /// Once started, the work runs to completion even if the future is dropped. Runtime shutdown
    /// waits for it, so that nothing writes to the member's directory afterwards.
    fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Option<T>> + Send;

    /// Like [`Runtime::spawn_blocking`], but for read-only work that must not delay runtime
    /// shutdown. An unresponsive name server can block a lookup for a minute.
    fn spawn_lookup<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> impl Future<Output = Option<T>> + Send {
        self.spawn_blocking(work)
    }

    /// Returns the machine's connections, name lookups, randomness and files. Defaults to the
    /// operating system.
    fn host(&self) -> Arc<dyn Host> {
        host::system()
    }

    /// Adds a line to this member's timeline in the simulator's page. By default, it is logged at the
    /// level `debug`.
    fn note(&self, text: &str) {
        tracing::debug!(text, "note");
    }

    /// Shows a new node to the simulator, which may return a slot in order to inspect it later.
    #[doc(hidden)]
    fn inspect(&self, _node: &mut Node) -> Option<NodeSlot> {
        None
    }
}

/// A task for a runtime to run.
pub type Task = BoxFuture<'static, ()>;

/// How a [`Runtime`] separates a member's event loop from the application.
pub struct Isolation {
    /// Spawns a task on the application's runtime. Called from the event loop's thread.
    pub spawn: Box<dyn Fn(Task) + Send + Sync>,
    /// Runs a task on the calling thread with a private executor, which [`Runtime::spawn`] then
    /// uses on that thread. Fails if the executor cannot be created.
    pub block_on: fn(Task) -> io::Result<()>,
}

impl fmt::Debug for Isolation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Isolation").finish_non_exhaustive()
    }
}

/// A bound UDP socket. No method blocks, and all returned futures are cancel-safe.
pub trait Socket: Send + Sync + 'static {
    /// Returns the local address.
    fn local_addr(&self) -> io::Result<SocketAddr>;

    /// Waits until [`Socket::try_receive`] may succeed.
    fn readable(&self) -> impl Future<Output = io::Result<()>> + Send;

    /// Waits until [`Socket::try_send`] may succeed.
    fn writable(&self) -> impl Future<Output = io::Result<()>> + Send;

    /// Reads as many pending packets as fit in the buffer. `WouldBlock` means that the socket is
    /// drained, even if some packets were read; wait with [`Socket::readable`] before retrying.
    fn try_receive(&mut self, into: &mut ReadBuffer) -> io::Result<()>;

    /// Sends either all of the packets or none. After `WouldBlock`, wait with
    /// [`Socket::writable`] before retrying.
    fn try_send(&mut self, packets: &PacketBatch<'_>) -> io::Result<()>;

    /// Returns the maximum number of packets that [`Socket::try_send`] accepts per call.
    fn batch_max(&self) -> usize;

    /// Returns `true` if the OS's send buffer is at least half full; see
    /// [`Udp::is_congested`](super::Udp::is_congested). The event loop then reserves the other half
    /// for links.
    fn is_congested(&self) -> bool {
        false
    }
}
