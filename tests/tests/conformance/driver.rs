//! Abstracts over the differences between the drivers.

use futures_util::{FutureExt, pin_mut, select_biased};
use ifrit_client::{Builder, driver::Runtime};
use std::{future::Future, net::SocketAddr, time::Duration};

/// Timeout for each test step; generous even on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) trait Driver: Sized {
    type Runtime: Runtime;
    const RUNTIME: Self::Runtime;
    /// Whether event loops share the application's runtime instead of having their own threads.
    const IS_SINGLE_RUNTIME: bool;

    /// Runs a test on the driver's runtime.
    fn run<T>(test: impl Future<Output = T>) -> T;

    /// Returns a builder bound to loopback, so that tests also run on machines without a network.
    fn builder() -> Builder<Self::Runtime> {
        Builder::new(Self::RUNTIME)
            .single_runtime(Self::IS_SINGLE_RUNTIME)
            .bind(SocketAddr::from(([127, 0, 0, 1], 0)))
    }

    /// Awaits `future`, and panics with `what` in the message if it times out.
    async fn within<T>(what: &str, future: impl Future<Output = T>) -> T {
        let runtime = Self::RUNTIME;
        let limit = runtime.sleep_until(runtime.now() + TIMEOUT).fuse();
        let future = future.fuse();
        pin_mut!(limit, future);
        select_biased! {
            result = future => result,
            () = limit => panic!("{what}: timed out after {TIMEOUT:?}"),
        }
    }
}

pub(crate) struct OnTokio<const IS_SINGLE_RUNTIME: bool>;

impl<const IS_SINGLE_RUNTIME: bool> Driver for OnTokio<IS_SINGLE_RUNTIME> {
    const IS_SINGLE_RUNTIME: bool = IS_SINGLE_RUNTIME;
    type Runtime = ifrit_tokio::Tokio;
    const RUNTIME: Self::Runtime = ifrit_tokio::Tokio;

    fn run<T>(test: impl Future<Output = T>) -> T {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
        runtime.expect("runtime is created").block_on(test)
    }
}

pub(crate) struct OnSmol<const IS_SINGLE_RUNTIME: bool>;

impl<const IS_SINGLE_RUNTIME: bool> Driver for OnSmol<IS_SINGLE_RUNTIME> {
    const IS_SINGLE_RUNTIME: bool = IS_SINGLE_RUNTIME;
    type Runtime = ifrit_smol::Smol;
    const RUNTIME: Self::Runtime = ifrit_smol::Smol::new();

    fn run<T>(test: impl Future<Output = T>) -> T {
        smol::block_on(test)
    }
}
