//! A test runtime without threads or timers, in which every task completes immediately or never.

use super::{
    packets::{PacketBatch, ReadBuffer},
    runtime::{Runtime, Socket},
};
use crate::driver::limits::Limits;
use futures_util::FutureExt;
use ifrit_core::{ClusterId, MemberId, Wall, crypto::Signer};
use ifrit_node::{
    internals::ROOT_VALIDITY,
    pki::{Authority, Identity, generate_key},
};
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

    fn try_send(&mut self, _packets: &PacketBatch<'_>) -> io::Result<()> {
        match *self {}
    }

    fn batch_max(&self) -> usize {
        match *self {}
    }
}

/// 2026-01-01.
pub(crate) const START: Wall = Wall::from_unix_millis(1_767_225_600_000);

/// Returns the identity of a cluster's only member.
#[expect(clippy::disallowed_methods, reason = "no test depends on the keys")]
pub(crate) fn identity() -> Identity {
    let key = generate_key();
    let until = START + ROOT_VALIDITY;
    let ca =
        Authority::create(generate_key(), ClusterId([1; 32]), &Default::default(), START, until)
            .expect("parameters are valid");

    let certificate = ca.issue(&key.public_key(), MemberId([1; 32]), START, until, 2);
    Identity::new(&ca.root().bundle(), &certificate, key).expect("certificate matches the key")
}

pub(crate) fn limits(change: impl FnOnce(&mut Limits)) -> Limits {
    let mut limits = Limits::default();
    change(&mut limits);
    limits
}
