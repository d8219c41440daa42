//! Real clients (`stack = "client"`): the driver's event loop and an application, on virtual UDP.
//!
//! ```text
//!   World ── packet, due timer ──► Machine ── wakes ──► tasks, on the member's own tokio runtime
//!     ▲                                                │ a step runs them until all are idle
//!     └────── packets, notifications, next step ◄──────┘
//! ```
//!
//! Between steps, the event loop lends its node to the world, so that the same invariants apply as
//! with the other stacks.

mod disk;
mod dns;
mod host;
mod load;
mod machine;
pub(crate) mod panics;
mod paused;
mod process;
mod runtime;
mod service;
pub(super) mod token;

pub use self::{
    disk::{Backup, Disk},
    runtime::{Virtual, VirtualSocket},
};
pub(super) use self::{
    host::{CA_IP, CA_NAME, VirtualHost},
    load::sent_at,
    machine::{CaService, Machine, MachineState, Output, lock},
    process::ClientProcess,
    service::{GREETING, service},
};
pub(crate) use self::{machine::Shared, paused::PausedRuntime, process::TICK};

use futures_util::future::BoxFuture;
use ifrit_driver::{Builder, Client};
use std::{any::Any, fmt, rc::Rc};

/// A service's client and state, or the reason why it has not started.
pub(crate) type Started = Result<(Client, Box<dyn Any + Send>), String>;

/// A function that configures and starts a member, with its types erased.
#[derive(Clone)]
pub struct Service(Rc<dyn Fn(Builder<Virtual>) -> BoxFuture<'static, Started>>);

impl Service {
    pub(crate) fn new<F, Fut, T, E>(start: F) -> Self
    where
        F: Fn(Builder<Virtual>) -> Fut + 'static,
        Fut: Future<Output = Result<(Client, T), E>> + Send + 'static,
        T: Send + 'static,
        E: fmt::Debug,
    {
        Self(Rc::new(move |builder| {
            let starting = start(builder);
            Box::pin(async move {
                let (client, state) = starting.await.map_err(|error| format!("{error:?}"))?;
                Ok((client, Box::new(state) as Box<dyn Any + Send>))
            })
        }))
    }

    fn start(&self, builder: Builder<Virtual>) -> BoxFuture<'static, Started> {
        self.0(builder)
    }
}

impl fmt::Debug for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Service").finish_non_exhaustive()
    }
}
