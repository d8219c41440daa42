//! The [`Runtime`] of a simulated client. Its timers and sockets are events of the world.

use super::host::{Host, Output, TimerKey, lock};
use crate::world::quic::tls;
use ifrit_core::{Action, Input, Notification, view::View};
use ifrit_driver::{
    driver::{Datagrams, ReadBuffer, Runtime, Socket},
    internals::NodeSlot,
};
use ifrit_node::{Node, internals::Tap};
use rustls::crypto::CryptoProvider;
use std::{
    future::{Future, poll_fn},
    io,
    net::SocketAddr,
    panic::{AssertUnwindSafe, catch_unwind},
    path::Path,
    pin::pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker},
    time::{Duration, Instant, SystemTime},
};

/// Probability, in ppm, that a task yields to the member's other ready tasks before being polled.
/// This varies the outcome of races, as on real machines.
const YIELD_PPM: u32 = 250_000;

/// The runtime of a simulated member.
#[derive(Clone, Debug)]
pub struct Virtual {
    pub(in crate::world) host: Arc<Host>,
    pub(in crate::world) dir: Arc<Path>,
}

impl Virtual {
    /// Returns the member's number. Get the runtime from
    /// [`Builder::runtime`](ifrit_driver::Builder::runtime).
    pub fn member(&self) -> usize {
        self.host.member
    }

    /// Returns a temporary directory for the member's files. It survives crashes, which lose no
    /// writes. The data directory is its subdirectory `ifrit`.
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}

impl Runtime for Virtual {
    type Socket = VirtualSocket;

    fn bind(&self, addr: SocketAddr) -> io::Result<VirtualSocket> {
        let addr = lock(&self.host.state).bind(addr)?;
        Ok(VirtualSocket { addr, host: Arc::clone(&self.host) })
    }

    fn now(&self) -> Instant {
        self.host.shared.instant()
    }

    fn wall(&self) -> SystemTime {
        self.host.wall()
    }

    fn suspended(&self) -> Duration {
        Duration::ZERO
    }

    async fn sleep_until(&self, at: Instant) {
        let host = &*self.host;
        let at = host.shared.world_time(at);
        let timer = Timer { host, key: lock(&host.state).new_timer(at) };

        let elapsed = poll_fn(|cx| {
            if host.shared.now() >= at {
                return Poll::Ready(());
            }

            lock(&host.state).set_timer(timer.key, cx.waker());
            // The world must learn of the timer, even if this is not one of the member's tasks.
            host.wake();
            Poll::Pending
        });
        elapsed.await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let host = Arc::clone(&self.host);
        tokio::spawn(async move {
            let own = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
            let waker = Waker::from(Arc::new(TaskWaker { host: Arc::clone(&host), own }));

            let mut task = pin!(task);
            let run = poll_fn(|cx| {
                let mut state = lock(&host.state);
                state.active_at = host.shared.now();
                let yields = state.order.chance(YIELD_PPM);
                drop(state);

                if yields {
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                task.as_mut().poll(&mut Context::from_waker(&waker))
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

    fn inspect(&self, node: &mut Node) -> Option<NodeSlot> {
        // A program may start further members, of which the world knows nothing.
        if node.view().me() != self.host.id {
            return None;
        }

        if !self.host.has_audits {
            node.disable_audits();
        }
        node.set_tap(Box::new(HostTap(Arc::clone(&self.host))));

        let slot = NodeSlot::default();
        lock(&self.host.state).new_slot = Some((Arc::clone(&slot), self.host.shared.now()));
        Some(slot)
    }
}

/// Cancels a timer when it is dropped.
struct Timer<'a> {
    host: &'a Host,
    key: TimerKey,
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        lock(&self.host.state).cancel_timer(self.key);
    }
}

/// Wakes a task, and tells the world that its member has work to do.
struct TaskWaker {
    host: Arc<Host>,
    own: Waker,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.own.wake_by_ref();
        self.host.wake();
    }
}

/// Reports the core's notifications about members. The application reports its messages itself.
#[derive(Debug)]
struct HostTap(Arc<Host>);

impl Tap for HostTap {
    fn on_input(&mut self, view: View<'_>, input: &Input<'_>) {
        self.0.steps.on_input(self.0.member, view, input);
    }

    fn on_action(&mut self, view: View<'_>, action: &Action) {
        self.0.steps.on_action(self.0.member, view, action);
        match action {
            Action::Notify(Notification::Message { .. } | Notification::Sent { .. }) => {}
            Action::Notify(notification) => self.0.output(Output::Notify(notification.clone())),
            _ => {}
        }
    }
}

/// A socket on the simulated network.
#[derive(Debug)]
pub struct VirtualSocket {
    addr: SocketAddr,
    host: Arc<Host>,
}

impl Socket for VirtualSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }

    async fn readable(&self) -> io::Result<()> {
        let readable = poll_fn(|cx| {
            let is_readable = lock(&self.host.state).is_readable(self.addr.port(), cx.waker());
            if is_readable { Poll::Ready(()) } else { Poll::Pending }
        });
        readable.await;
        Ok(())
    }

    async fn writable(&self) -> io::Result<()> {
        Ok(())
    }

    fn try_receive(&mut self, into: &mut ReadBuffer) -> io::Result<()> {
        lock(&self.host.state).read(self.addr.port(), into)
    }

    fn try_send(&mut self, datagrams: &Datagrams<'_>) -> io::Result<()> {
        let Datagrams { to, bytes, segment, .. } = *datagrams;
        for bytes in bytes.chunks(segment) {
            self.host.output(Output::Send { from: self.addr, to, bytes: bytes.to_vec() });
        }
        Ok(())
    }

    fn batch_max(&self) -> usize {
        usize::MAX
    }
}

impl Drop for VirtualSocket {
    fn drop(&mut self) {
        lock(&self.host.state).close(self.addr.port());
    }
}
