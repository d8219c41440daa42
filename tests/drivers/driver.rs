//! Abstracts over the differences between the drivers.

use futures_util::{
    FutureExt,
    future::{Either, LocalBoxFuture, select},
};
use ifrit_driver::{Builder, driver::Runtime};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::{cell::Cell, future::Future, net::SocketAddr, time::Duration};

/// Timeout for each test step; generous even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// Where the members' event loops run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Threading {
    /// Each on its own thread, which is the default.
    Dedicated,
    /// On the application's runtime.
    SingleRuntime,
}

thread_local! {
    /// The mode of the test on this thread. A type parameter would compile every scenario twice as
    /// often.
    static THREADING: Cell<Option<Threading>> = const { Cell::new(None) };
}

/// Futures are boxed, so that the runtimes' generic code is not compiled again for each of them.
pub(crate) trait Driver: Sized {
    type Runtime: Runtime;
    const RUNTIME: Self::Runtime;

    fn block_on(test: LocalBoxFuture<'_, ()>);

    /// Runs a test on the driver's runtime.
    fn run(test: impl Future<Output = ()>) {
        Self::run_with(Threading::Dedicated, test);
    }

    fn run_with(threading: Threading, test: impl Future<Output = ()>) {
        raise_open_file_limit();
        THREADING.set(Some(threading));
        Self::block_on(test.boxed_local());
    }

    /// Returns a builder bound to loopback, so that tests also run on machines without a network.
    fn builder() -> Builder<Self::Runtime> {
        let threading = THREADING.get().expect("builders are created on the test's thread");
        Builder::new(Self::RUNTIME)
            .single_runtime(threading == Threading::SingleRuntime)
            .bind(SocketAddr::from(([127, 0, 0, 1], 0)))
    }

    /// Awaits `future`, and panics with `what` in the message if it times out.
    fn within<'a, T: 'a>(
        what: &'a str,
        future: impl Future<Output = T> + 'a,
    ) -> LocalBoxFuture<'a, T> {
        let timeout = Self::timeout();
        race(what, future.boxed_local(), timeout).boxed_local()
    }

    fn timeout() -> LocalBoxFuture<'static, ()> {
        let runtime = Self::RUNTIME;
        async move { runtime.sleep(TIMEOUT).await }.boxed_local()
    }
}

/// Concurrent tests share this process, and need more than the usual soft limit of 1024 open files.
fn raise_open_file_limit() {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })
        .expect("the soft limit can be raised to the hard limit");
}

async fn race<T>(
    what: &str,
    future: LocalBoxFuture<'_, T>,
    timeout: LocalBoxFuture<'static, ()>,
) -> T {
    match select(future, timeout).await {
        Either::Left((output, _)) => output,
        Either::Right(_) => panic!("{what}: timed out after {TIMEOUT:?}"),
    }
}

pub(crate) struct OnTokio;

impl Driver for OnTokio {
    type Runtime = ifrit::Tokio;
    const RUNTIME: Self::Runtime = ifrit::Tokio;

    fn block_on(test: LocalBoxFuture<'_, ()>) {
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
        runtime.expect("runtime is created").block_on(test);
    }
}

pub(crate) struct OnSmol;

impl Driver for OnSmol {
    type Runtime = ifrit_smol::Smol;
    const RUNTIME: Self::Runtime = ifrit_smol::Smol::new();

    fn block_on(test: LocalBoxFuture<'_, ()>) {
        smol::block_on(test);
    }
}
