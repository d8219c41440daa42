//! Byzantine fault-tolerant cluster membership for tokio.
//!
//! ```text
//!        your service
//!  ┌──────────▼─────────────────────────────────────────────────┐
//!  │ ifrit-tokio   tokio sockets, timers and tasks              │  you are here
//!  ├────────────────────────────────────────────────────────────┤
//!  │ ifrit-driver  Client, event loop, files, renewal           │  any runtime
//!  ├────────────────────────────────────────────────────────────┤
//!  │ ifrit-node    QUIC links, requests, streams                │  no I/O
//!  ├────────────────────────────────────────────────────────────┤
//!  │ ifrit-core    the protocol: rings, notes, accusations      │  no I/O, no clock
//!  └────────────────────────────────────────────────────────────┘
//! ```
//!
//! `cargo run --example hello_tokio` needs no set-up. To run the following example, set `IFRIT_JOIN` to an invite from `ifrit ca invite` and run
//! `cargo run --example first -- DIR`:
//!
//! ```no_run
#![doc = include_str!("../examples/first.rs")]
//! ```
//!
//! | to send | use | size | delivery |
//! |---|---|---|---|
//! | a question to one member | [`Client::request`], [`Handlers::on_request`] | 1 MiB | a reply or a [`RequestError`](error::RequestError); unordered |
//! | events to one member | [`Client::send`], [`Handlers::on_message`] | 64 KiB | at most once, in order, confirmed |
//! | bulk data or a connection, as for hyper | [`Client::open_stream`], [`Handlers::on_stream`] | any | in order, both ways, with back-pressure |
//! | events to all current members | [`Client::broadcast`], [`Handlers::on_broadcast`] | 64 KiB | once, in order for each author and name |
//! | state to all members, also future ones | [`Client::values`] | 16 KiB per member | the latest value; updates are rate-limited |
//! | labels that rarely change | [`Client::set_tags`] | 512 B | with the membership itself |
//! | your own anti-entropy protocol | [`Client::set_gossip`], [`Handlers::on_gossip`] | 64 KiB | periodically, to ring neighbours; may be lost |
//!
//! The sender is always authenticated by its certificate. Under load, calls wait for their share, and
//! [small requests stay fast](Client#isolation).
//!
//! # The life of a member
//! 1. **Start.** [`builder`] takes a data directory, [`Handlers`] and, on the first start, an invite. [`Builder::start`]
//!    returns a [`Client`], which is cheap to clone and can be used from any task.
//! 2. **Find peers.** [`Client::peers`] lists them, [`Client::watch`] tracks that list, and [`Client::owner`] assigns each
//!    key to a member.
//! 3. **Observe.** [`Client::events`] reports changes of membership, each lasting [`Problem`], and each [`Notice`].
//!    [`Client::explain`] gives the reason for a member's state, with any signed evidence.
//! 4. **Leave.** [`Client::leave`] has peers route around the member, and then finishes its work. Use it for rolling restarts.
//!    If the last client is dropped or the process is killed, peers report the member down.
//!
//! Independent components share a member through [topics](Client::topic).
//!
//! The protocol runs on its own thread, and handlers on your runtime. A busy or hung application therefore stays *live*; see
//! [`Builder::single_runtime`] for the exceptions and the alternative.
//!
//! Log output, including that of your handlers, has a `tracing` span that identifies the member. Restrict the target
//! `quinn_proto` to errors, because it warns about every malformed packet, even from unknown peers.
//!
//! # Features
//! | feature | adds |
//! |---|---|
//! | `ca` | an embedded certificate authority, and in-process networks for tests |
//! | `discovery` | `Client::services`, to offer and look up instances of services |
//! | `metrics` | `Client::metrics`, which exports the metrics of `ifrit agent` to your Prometheus registry |
//! | `rustls-ring` (default), `rustls-aws-lc-rs` | the provider of rustls |
//!
//! If your application uses rustls with its default provider, disable the default features of every Ifrit dependency and
//! enable `rustls-aws-lc-rs`. With two providers, rustls has no default, and `ClientConfig::builder()` panics.
//!
//! # What this library does not contain
//! - **Consensus, locks and leader election.** Views differ while updates propagate, and each side of a partition has its own.
//! - **Serialisation, retries and load balancing.** Bodies are bytes, and a request runs at most once.
//! - **Durable delivery.** Messages, broadcasts and values are kept only in memory.
//! - **NAT traversal.** Members must reach each other over UDP.
//! - **Health checks, DNS and an HTTP API.** Those are in the agent, `ifrit agent`.
//!
//! For the first two, the repository's `driver-tokio/examples/integrations` runs openraft and tonic on this library.
//!
//! # Further reading
//! See [`ifrit_core`](low_level::ifrit_core#guarantees) for the guarantees in the presence of Byzantine members and the assumptions behind them. Everything except the runtime integration is shared with `ifrit-smol`; see [`ifrit_driver`].
//!
//! If you are coming from the Go library, start with the [`migration`] guide.
#![forbid(unsafe_code)]
#![deny(missing_docs)]

#[cfg(feature = "ca")]
pub mod ca;
#[cfg(feature = "ca")]
pub mod testing;

#[doc(inline)]
pub use ifrit_driver::client::*;

use ifrit_driver::driver::{Isolation, PacketBatch, ReadBuffer, Socket, Udp};
use std::{future::Future, io, net::SocketAddr, thread, time::Instant};
use tokio::{
    io::Interest,
    net::UdpSocket,
    runtime::{self, Handle},
    sync::oneshot,
    task, time,
};

#[doc = include_str!("migration.md")]
pub mod migration {
    #[expect(unused_imports, reason = "used by intra-doc links")]
    use super::*;
}

/// Configures and starts a member on tokio.
pub type Builder = ifrit_driver::Builder<Tokio>;

/// Returns a [`Builder`] for a new member: `builder().data_dir("state").start().await`.
pub fn builder() -> Builder {
    Builder::new(Tokio)
}

/// Runs a member's handlers on the tokio runtime from which [`Builder::start`] is called.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tokio;

impl Runtime for Tokio {
    type Socket = TokioSocket;

    fn is_running(&self) -> bool {
        Handle::try_current().is_ok()
    }

    fn bind(&self, addr: SocketAddr) -> io::Result<TokioSocket> {
        let (socket, udp) = Udp::bind(addr)?;
        Ok(TokioSocket(UdpSocket::from_std(socket)?, udp))
    }

    fn now(&self) -> Instant {
        time::Instant::now().into_std()
    }

    fn isolation(&self) -> Option<Isolation> {
        let application = Handle::current();
        Some(Isolation {
            spawn: Box::new(move |task| drop(application.spawn(task))),
            block_on: |task| {
                let executor =
                    runtime::Builder::new_current_thread().enable_io().enable_time().build()?;
                executor.block_on(task);
                Ok(())
            },
        })
    }

    async fn sleep_until(&self, at: Instant) {
        time::sleep_until(at.into()).await;
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        drop(tokio::spawn(task));
    }

    async fn spawn_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        task::spawn_blocking(work).await.ok()
    }

    /// Uses a dedicated thread, because a tokio runtime waits for its blocking tasks on shutdown.
    async fn spawn_lookup<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (done, result) = oneshot::channel();
        let thread = thread::Builder::new().name("ifrit-lookup".to_owned());
        thread.spawn(move || drop(done.send(work()))).ok()?;
        result.await.ok()
    }
}

/// A UDP socket driven by tokio.
#[derive(Debug)]
pub struct TokioSocket(UdpSocket, Udp);

impl Socket for TokioSocket {
    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.0.local_addr()
    }

    async fn readable(&self) -> io::Result<()> {
        self.0.readable().await
    }

    async fn writable(&self) -> io::Result<()> {
        self.0.writable().await
    }

    fn try_receive(&mut self, into: &mut ReadBuffer) -> io::Result<()> {
        self.0.try_io(Interest::READABLE, || self.1.receive(&self.0, into))
    }

    fn try_send(&mut self, packets: &PacketBatch<'_>) -> io::Result<()> {
        self.0.try_io(Interest::WRITABLE, || self.1.send(&self.0, packets))
    }

    fn batch_max(&self) -> usize {
        self.1.batch_max()
    }

    fn is_congested(&self) -> bool {
        Udp::is_congested(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::{sync::mpsc::sync_channel, time::Duration};

    #[test]
    fn hung_dns_lookup_does_not_block_runtime_shutdown() {
        let (reply_tx, reply_rx) = sync_channel::<()>(0);
        let (started_tx, started_rx) = sync_channel(0);
        let runtime = tokio::runtime::Runtime::new().expect("failed to start the runtime");
        let lookup = move || (started_tx.send(()), reply_rx.recv_timeout(Duration::from_secs(10)));
        runtime.spawn(Tokio.spawn_lookup(lookup));
        started_rx.recv().expect("lookup did not start");
        drop(runtime);
        assert!(reply_tx.send(()).is_ok(), "the lookup should still be running");
    }
}
