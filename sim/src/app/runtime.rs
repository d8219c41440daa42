//! Per-member runtime: a single-threaded tokio runtime whose clock is driven by the network.

use super::udp::Wire;
use crate::world::{pki::WALL_START, quic::tls};
use ifrit_driver::driver::{Datagrams, ReadBuffer, Runtime, Socket};
use rustls::crypto::CryptoProvider;
use std::{
    future::{Future, poll_fn},
    io,
    net::SocketAddr,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    pin::pin,
    sync::{Arc, Mutex, MutexGuard},
    task::Poll,
    time::{Duration, Instant, SystemTime},
};

/// Probability, in ppm, that a task yields to the member's other ready tasks before being polled.
/// This varies the outcome of races, as on real machines.
const YIELD_PPM: u32 = 250_000;

/// The runtime of a simulated member.
#[derive(Clone, Debug)]
pub struct Virtual {
    pub(super) member: usize,
    pub(super) dir: Arc<Path>,
    /// Instant that corresponds to virtual time zero.
    pub(super) origin: Instant,
    pub(super) wire: Arc<Mutex<Wire>>,
}

impl Virtual {
    /// Returns the member's number. Get the runtime from
    /// [`Builder::runtime`](ifrit_driver::Builder::runtime).
    pub fn member(&self) -> usize {
        self.member
    }

    /// Returns a temporary directory for the member's files. It survives crashes, which lose no
    /// writes. The data directory is its subdirectory `ifrit`.
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}

pub(super) fn lock(wire: &Mutex<Wire>) -> MutexGuard<'_, Wire> {
    wire.lock().expect("wire mutex is not poisoned")
}

impl Runtime for Virtual {
    type Socket = VirtualSocket;

    fn bind(&self, addr: SocketAddr) -> io::Result<VirtualSocket> {
        let addr = lock(&self.wire).bind(self.member, addr)?;
        Ok(VirtualSocket { addr, wire: self.wire.clone() })
    }

    fn now(&self) -> Instant {
        self.origin + lock(&self.wire).now
    }

    fn wall(&self) -> SystemTime {
        let wire = lock(&self.wire);
        let skew_ms = wire.skew_ms.get(&self.member).copied().unwrap_or(0);
        let start = WALL_START.0.saturating_add_signed(skew_ms);
        SystemTime::UNIX_EPOCH + Duration::from_millis(start) + wire.now
    }

    fn suspended(&self) -> Duration {
        Duration::ZERO
    }

    async fn sleep_until(&self, at: Instant) {
        tokio::time::sleep(at.saturating_duration_since(self.now())).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let wire = self.wire.clone();
        tokio::spawn(async move {
            let mut task = pin!(task);
            let run = poll_fn(|cx| {
                if lock(&wire).order.chance(YIELD_PPM) {
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                task.as_mut().poll(cx)
            });
            run.await;
        });
    }

    /// Runs `work` inline, without advancing virtual time.
    async fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        catch_unwind(AssertUnwindSafe(work)).ok()
    }

    fn crypto(&self) -> Arc<CryptoProvider> {
        Arc::new(tls::provider())
    }
}

/// A socket on the simulated network.
#[derive(Debug)]
pub struct VirtualSocket {
    addr: SocketAddr,
    wire: Arc<Mutex<Wire>>,
}

impl Socket for VirtualSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }

    async fn readable(&self) -> io::Result<()> {
        let readable = poll_fn(|cx| {
            let is_readable = lock(&self.wire).is_readable(&self.addr, cx.waker());
            if is_readable { Poll::Ready(()) } else { Poll::Pending }
        });
        readable.await;
        Ok(())
    }

    async fn writable(&self) -> io::Result<()> {
        Ok(())
    }

    fn try_receive(&mut self, into: &mut ReadBuffer) -> io::Result<()> {
        lock(&self.wire).read(&self.addr, into)
    }

    fn try_send(&mut self, datagrams: &Datagrams<'_>) -> io::Result<()> {
        lock(&self.wire).send(self.addr, datagrams);
        Ok(())
    }

    fn batch_max(&self) -> usize {
        usize::MAX
    }
}

impl Drop for VirtualSocket {
    fn drop(&mut self) {
        lock(&self.wire).close(&self.addr);
    }
}
