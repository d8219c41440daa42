//! The application that the clients of a scenario run.

use super::{
    Service, Virtual,
    host::{Host, Output},
    process::ClientProcess,
};
use ifrit_core::{MemberId, Notification, Refused};
use ifrit_driver::{Builder, Client, Handlers, MessageError, StartError};
use std::{sync::Arc, time::Duration};

/// Maximum number of messages without an outcome. They all fit into the client's queue of calls, which
/// keeps them in order.
const UNSENT_MAX: usize = ifrit_driver::CALLS_MAX / 2;

pub(super) fn service() -> Service {
    Service::new(|builder| async { start(builder).await.map(|client| (client, ())) })
}

/// Starts a member that reports the messages that it receives.
async fn start(builder: Builder<Virtual>) -> Result<Client, StartError> {
    let host = builder.runtime().host;
    let handlers = Handlers::new().on_message(move |context, body| {
        notify(&host, Notification::Message { from: context.from, bytes: body[..].into() });
        async {}
    });
    builder.handlers(handlers).start().await
}

fn notify(host: &Host, notification: Notification) {
    host.output(Output::Notify(notification));
}

/// What a scenario makes the application do.
impl ClientProcess {
    /// Sends a message, whose outcome becomes a notification.
    pub(in crate::world) fn send(&mut self, to: MemberId, bytes: &[u8]) -> Result<(), Refused> {
        if self.unsent == UNSENT_MAX {
            return Err(Refused::Backpressure);
        }
        self.unsent += 1;

        let host = Arc::clone(&self.host);
        let bytes = bytes.to_vec();
        self.spawn(|client| async move {
            let result = match client.send(to, bytes).await {
                Ok(()) => Ok(()),
                Err(MessageError::Send(error)) => Err(error),
                // The member has stopped. Scenarios have no oversized messages.
                Err(_) => return,
            };
            notify(&host, Notification::Sent { to, token: 0, result });
        });
        Ok(())
    }

    /// Begins to leave. Whether peers hear of it is for the invariants to judge.
    pub(in crate::world) fn leave(&self) {
        self.spawn(|client| async move { _ = client.leave().await });
    }

    /// Closes the links in the next step, without waiting for unfinished work.
    pub(in crate::world) fn stop(&self) {
        self.spawn(|client| async move { _ = client.stop_with(Duration::ZERO).await });
    }
}
