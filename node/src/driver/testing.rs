//! A test runtime without threads or timers, in which every task completes immediately or never.

use super::{
    datagrams::{Datagrams, ReadBuffer},
    runtime::{Runtime, Socket},
};
use futures_util::FutureExt;
use std::{
    future::{Future, pending},
    io,
    net::SocketAddr,
    time::Instant,
};

#[derive(Clone, Copy)]
pub(crate) struct ImmediateRuntime;

impl Runtime for ImmediateRuntime {
    type Socket = NoSocket;

    fn bind(&self, _addr: SocketAddr) -> io::Result<NoSocket> {
        Err(io::ErrorKind::Unsupported.into())
    }

    #[expect(clippy::disallowed_methods, reason = "the runtime is the time source")]
    fn now(&self) -> Instant {
        Instant::now()
    }

    async fn sleep_until(&self, _at: Instant) {
        pending().await
    }

    /// Polls `task` once, and drops it if it is not ready.
    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let _ = task.now_or_never();
    }

    async fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        Some(work())
    }
}

pub(crate) enum NoSocket {}

impl Socket for NoSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        match *self {}
    }

    async fn readable(&self) -> io::Result<()> {
        match *self {}
    }

    async fn writable(&self) -> io::Result<()> {
        match *self {}
    }

    fn try_receive(&mut self, _into: &mut ReadBuffer) -> io::Result<()> {
        match *self {}
    }

    fn try_send(&mut self, _datagrams: &Datagrams<'_>) -> io::Result<()> {
        match *self {}
    }

    fn batch_max(&self) -> usize {
        match *self {}
    }
}
