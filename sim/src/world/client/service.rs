//! The application that the clients of a scenario run.

use super::{
    Service, Virtual, load,
    machine::{Machine, Output, lock},
    process::ClientProcess,
};
use crate::world::loads::Workload;
use crate::world::{Publication, loads::Departure};
use futures_util::{
    TryFutureExt,
    future::{try_join, try_join3},
};
use ifrit_core::{MemberId, Mono, Notification, Refused, SendError};
use ifrit_driver::{
    Broadcast, Broadcasts, Builder, Bytes, Client, Handlers,
    error::{CallError, StartError},
};
use std::{collections::BTreeSet, rc::Rc, sync::Arc, time::Duration};

/// The body of a greeting. It is shorter than the messages of scenarios.
pub(in crate::world) const GREETING: &[u8] = b"greet\0";
/// The request for the owners of some keys.
const OWNERS: &str = "owners";
const OWNED_KEYS: u8 = 16;
/// Time within which a broadcast reaches all members.
const BROADCAST_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum number of messages without an outcome. It exceeds the client's queue of calls, so that
/// the order of waiting callers is checked too.
const UNSENT_MAX: usize = 4 * ifrit_driver::internals::CALLS_MAX;

/// Returns what a scenario's clients run: the user's `program`, or else this application.
pub(in crate::world) fn service(program: Option<Service>) -> Service {
    let own = || Service::new(|builder| async { start(builder).await.map(|client| (client, ())) });
    let service = program.unwrap_or_else(own);

    Service(Rc::new(move |builder| {
        // A member with a CA waits for the end of transient errors, as the agent does.
        let has_ca = !lock(&builder.runtime().machine.shared.ca).machines.is_empty();
        let builder = load::add_handlers(builder);
        service.start(if has_ca { builder.retry_start(|_| {}) } else { builder })
    }))
}

/// Starts a member that reports the messages that it receives, and responds to greetings.
async fn start(builder: Builder<Virtual>) -> Result<Client, StartError> {
    let machine = builder.runtime().machine;
    let handlers = Handlers::new()
        .on_message(move |context, body| {
            notify(&machine, Notification::Message { from: context.from, bytes: body[..].into() });
            async {}
        })
        .concurrency(Workload::HIGH_LIMIT)
        .on_request(|context, body| async move {
            if body == OWNERS { Ok(owners(&context.client()?)) } else { Ok(body) }
        })
        .on_stream(|_, mut stream| async move {
            while let Some(message) = stream.recv().await? {
                stream.send(message).await?;
            }
            Ok(stream.finish().await?)
        });
    builder.handlers(handlers).start().await
}

/// Returns the ids of the owners of some keys.
fn owners(client: &Client) -> Bytes {
    let snapshot = client.snapshot();
    (0..OWNED_KEYS).filter_map(|key| snapshot.owner([key])).flat_map(|owner| owner.id.0).collect()
}

/// Sends a request, a message and a stream at once.
async fn send_one_of_each(client: &Client, to: MemberId) -> Result<(), String> {
    let request = client.request(to, GREETING).map_err(|error| format!("request: {error}"));
    let message = client.send(to, GREETING).map_err(|error| format!("message: {error}"));
    let echo = async {
        let mut stream = client.open_stream(to).await?;
        stream.send(GREETING).await?;
        stream.recv().await
    };
    let stream = echo.map_err(|error| format!("stream: {error}"));

    let (_, (), echoed) = try_join3(request, message, stream).await?;
    echoed.map(drop).ok_or_else(|| "stream: ended without an echo".to_owned())
}

/// Checks that the client tells its application what its core knows about a member.
async fn check_queries(client: &Client, member: MemberId, has_value: bool) -> Result<(), String> {
    let snapshot = client.snapshot();
    let values = client.values().find(Publication::KEY).await.map_err(|error| error.to_string())?;

    if !snapshot.is_ready() {
        Err("its snapshot says that the sender is not ready".into())
    } else if snapshot.peers().all(|peer| peer.id != member) {
        Err("`peers` does not return it".into())
    } else if has_value && values.iter().all(|value| value.member != member) {
        Err("`find` does not return its value".into())
    } else {
        Ok(())
    }
}

async fn compare_owners(client: &Client, with: MemberId) -> Result<(), String> {
    let theirs = client.request(with, OWNERS).await.map_err(|error| format!("request: {error}"))?;
    if owners(client) == theirs {
        Ok(())
    } else {
        Err("they disagree on the owner of a key".into())
    }
}

/// Broadcasts `body`, and waits for the same from `peers` other members.
async fn exchange_broadcasts(
    client: &Client,
    mut received: Broadcasts,
    body: Bytes,
    peers: usize,
) -> Result<(), String> {
    client.broadcast(body.clone()).await.map_err(|error| format!("broadcast: {error}"))?;

    let mut authors = BTreeSet::new();
    while authors.len() < peers {
        match tokio::time::timeout(BROADCAST_TIMEOUT, received.next()).await {
            Ok(Some(Broadcast::Message { author, body: theirs, .. })) if theirs == body => {
                authors.insert(author);
            }
            Ok(Some(_)) => {}
            Ok(None) | Err(_) => {
                return Err(format!("it received {} of {peers} broadcasts", authors.len()));
            }
        }
    }
    Ok(())
}

fn notify(machine: &Machine, notification: Notification) {
    machine.output(Output::Notify(notification));
}

/// What a scenario makes the application do.
impl ClientProcess {
    /// Sends a message, whose outcome becomes a notification.
    pub(in crate::world) fn send(&mut self, to: MemberId, bytes: &[u8]) -> Result<(), Refused> {
        if self.unsent == UNSENT_MAX {
            return Err(Refused::Backpressure);
        }
        self.unsent += 1;

        let machine = Arc::clone(&self.machine);
        let bytes = bytes.to_vec();
        self.spawn(|client| async move {
            let result = match client.send(to, bytes).timeout(Duration::MAX).await {
                Ok(()) => Ok(()),
                Err(CallError::Unreachable(error)) => Err(SendError::Unreachable(error)),
                Err(CallError::Refused) => Err(SendError::Refused),
                Err(CallError::Lost) => Err(SendError::Lost),
                // Scenarios have no oversized messages.
                Err(_) => return machine.output(Output::MessageStopped(to)),
            };
            notify(&machine, Notification::Sent { to, token: 0, result });
        });
        Ok(())
    }

    /// Greets a member, and reports the outcome with `token`. A thorough greeting also queries the
    /// view.
    pub(in crate::world) fn greet(&self, token: u64, to: MemberId, is_thorough: bool) {
        let has_value = self.node().is_some_and(|node| node.view().values(&to).next().is_some());
        let machine = Arc::clone(&self.machine);
        self.spawn(|client| async move {
            let mut result = send_one_of_each(&client, to).await;
            if is_thorough && result.is_ok() {
                let checks =
                    try_join(check_queries(&client, to, has_value), compare_owners(&client, to));
                result = checks.await.map(drop);
            }
            machine.output(Output::Greeted(token, result));
        });
    }

    /// Exchanges broadcasts with the `peers` that begin to do so at `round`, and reports the
    /// outcome with `token`.
    pub(in crate::world) fn exchange_broadcasts(&self, token: u64, round: Mono, peers: usize) {
        let machine = Arc::clone(&self.machine);
        self.spawn(|client| {
            // All subscribe before anybody's task runs.
            let received = client.broadcasts();
            async move {
                let body = Bytes::from(round.as_nanos().to_string());
                let result = exchange_broadcasts(&client, received, body, peers).await;
                machine.output(Output::Greeted(token, result));
            }
        });
    }

    /// Begins to leave, and reports the outcome.
    pub(in crate::world) fn leave(&self) {
        let machine = Arc::clone(&self.machine);
        self.spawn(|client| async move {
            let began = machine.shared.now();
            let result = client.leave().await.map_err(|error| error.to_string());

            let took = machine.shared.now().since(began);
            machine.output(Output::Left(Departure { member: machine.member, began, took, result }));
        });
    }

    /// Closes the links in the next step, without waiting for unfinished work.
    pub(in crate::world) fn stop(&self) {
        self.spawn(|client| async move { _ = client.stop().drain_timeout(Duration::ZERO).await });
    }
}
