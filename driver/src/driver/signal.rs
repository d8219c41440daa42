//! A signal that fires once, and that any number of tasks can await.

use async_channel::{Receiver, Sender};
use std::sync::Arc;

/// Fires its [`Signal`] when it is used or dropped.
#[derive(Debug)]
pub(crate) struct Trigger(Sender<!>);

#[derive(Clone, Debug)]
pub(crate) struct Signal(Arc<Receiver<!>>);

pub(crate) fn signal() -> (Trigger, Signal) {
    let (sender, receiver) = async_channel::bounded(1);
    (Trigger(sender), Signal(Arc::new(receiver)))
}

impl Trigger {
    pub(crate) fn fire(&self) {
        self.0.close();
    }
}

impl Signal {
    pub(crate) fn wait(&self) -> impl Future<Output = ()> + Send + use<> {
        let receiver = self.0.clone();
        async move { _ = receiver.recv().await }
    }
}
