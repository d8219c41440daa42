//! The [`Runtime`] of a simulated client. Its timers and sockets are events of the world.

use super::machine::{Machine, Output, TimerKey, lock};
use ifrit_core::{Action, Input, Notification, view::View};
use ifrit_driver::{
    driver::{PacketBatch, ReadBuffer, Runtime, Socket},
    host::Host,
    internals::NodeSlot,
};
use ifrit_node::{Node, internals::Tap};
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

/// Number of characters that are kept of a note, so that one cannot fill the page.
const NOTE_MAX: usize = 500;

/// The runtime of a simulated member.
#[derive(Clone, Debug)]
pub struct Virtual {
    pub(in crate::world) machine: Arc<Machine>,
    pub(in crate::world) host: Arc<dyn Host>,
    pub(in crate::world) dir: Arc<Path>,
}

impl Virtual {
    /// Returns the member's number. Get the runtime from
    /// [`Builder::runtime`](ifrit_driver::Builder::runtime).
    pub fn member(&self) -> usize {
        self.machine.member
    }

    /// Returns a temporary directory for the application's own files. The directory is on the real
    /// file system. It survives simulated crashes without losing any writes. The member's data
    /// directory is on its [simulated disk](super::Disk) instead.
    pub fn dir(&self) -> &Path {
        &self.dir
    }
}

impl Runtime for Virtual {
    type Socket = VirtualSocket;

    fn bind(&self, addr: SocketAddr) -> io::Result<VirtualSocket> {
        let addr = lock(&self.machine.state).bind(addr)?;
        Ok(VirtualSocket { addr, machine: Arc::clone(&self.machine) })
    }

    fn now(&self) -> Instant {
        self.machine.shared.instant()
    }

    fn wall(&self) -> SystemTime {
        self.machine.wall()
    }

    fn suspended(&self) -> Duration {
        Duration::ZERO
    }

    async fn sleep_until(&self, at: Instant) {
        let machine = &*self.machine;
        let at = machine.shared.world_time(at);
        let timer = Timer { machine, key: lock(&machine.state).new_timer(at) };

        let elapsed = poll_fn(|cx| {
            if machine.shared.now() >= at {
                return Poll::Ready(());
            }

            lock(&machine.state).set_timer(timer.key, cx.waker());
            // The world must learn of the timer, even if this is not one of the member's tasks.
            machine.wake();
            Poll::Pending
        });
        elapsed.await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let machine = Arc::clone(&self.machine);
        tokio::spawn(async move {
            let own = poll_fn(|cx| Poll::Ready(cx.waker().clone())).await;
            let waker = Waker::from(Arc::new(TaskWaker { machine: Arc::clone(&machine), own }));

            let mut task = pin!(task);
            let run = poll_fn(|cx| {
                let mut state = lock(&machine.state);
                state.active_at = machine.shared.now();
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

    fn host(&self) -> Arc<dyn Host> {
        Arc::clone(&self.host)
    }

    fn note(&self, text: &str) {
        self.machine.output(Output::Note(text.chars().take(NOTE_MAX).collect()));
    }

    fn inspect(&self, node: &mut Node) -> Option<NodeSlot> {
        // A program may start further members, of which the world knows nothing.
        let id = node.view().me();
        if *lock(&self.machine.state).id.get_or_insert(id) != id {
            return None;
        }

        if !self.machine.has_audits {
            node.disable_audits();
        }
        if let Some(max) = self.machine.inbound_links {
            node.limit_inbound_links(max);
        }
        node.set_tap(Box::new(MachineTap(Arc::clone(&self.machine))));

        let slot = NodeSlot::default();
        lock(&self.machine.state).new_slot = Some((Arc::clone(&slot), self.machine.shared.now()));
        Some(slot)
    }
}

/// Cancels a timer when it is dropped.
struct Timer<'a> {
    machine: &'a Machine,
    key: TimerKey,
}

impl Drop for Timer<'_> {
    fn drop(&mut self) {
        lock(&self.machine.state).cancel_timer(self.key);
    }
}

/// Wakes a task, and tells the world that its member has work to do.
struct TaskWaker {
    machine: Arc<Machine>,
    own: Waker,
}

impl Wake for TaskWaker {
    fn wake(self: Arc<Self>) {
        self.own.wake_by_ref();
        self.machine.wake();
    }
}

/// Reports the core's notifications about members. The application reports its messages itself.
#[derive(Debug)]
struct MachineTap(Arc<Machine>);

impl Tap for MachineTap {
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
    machine: Arc<Machine>,
}

impl Socket for VirtualSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        Ok(self.addr)
    }

    async fn readable(&self) -> io::Result<()> {
        let readable = poll_fn(|cx| {
            let is_readable = lock(&self.machine.state).is_readable(self.addr.port(), cx.waker());
            if is_readable { Poll::Ready(()) } else { Poll::Pending }
        });
        readable.await;
        Ok(())
    }

    async fn writable(&self) -> io::Result<()> {
        Ok(())
    }

    fn try_receive(&mut self, into: &mut ReadBuffer) -> io::Result<()> {
        lock(&self.machine.state).read(self.addr.port(), into)
    }

    fn try_send(&mut self, packets: &PacketBatch<'_>) -> io::Result<()> {
        let PacketBatch { to, bytes, segment, .. } = *packets;
        for bytes in bytes.chunks(segment) {
            self.machine.output(Output::Send { from: self.addr, to, bytes: bytes.to_vec() });
        }
        Ok(())
    }

    fn batch_max(&self) -> usize {
        usize::MAX
    }
}

impl Drop for VirtualSocket {
    fn drop(&mut self) {
        lock(&self.machine.state).close(self.addr.port());
    }
}
