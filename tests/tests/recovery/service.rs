//! The application that the members of a full cluster run, and what it can observe and do.

use crate::check::Observation;
use futures_util::future::try_join_all;
use ifrit_core::{MemberId, view::Readiness};
use ifrit_driver::{Builder, Client, Handlers, driver::Runtime};
use ifrit_node::Broadcast;
use std::{collections::BTreeSet, time::Duration};

pub(crate) const KEY: &str = "key";
/// Number of keys whose owners are compared.
const OWNED_KEYS: u8 = 16;
/// Time within which a broadcast reaches all members.
const BROADCAST_TIMEOUT: Duration = Duration::from_secs(10);

/// Adds handlers that echo requests and streams, and accept messages.
pub(crate) fn with_handlers<R: Runtime>(builder: Builder<R>) -> Builder<R> {
    let handlers = Handlers::new()
        .on_request(|_, body| async { Ok(body) })
        .on_message(|_, _| async {})
        .on_stream(|_, mut stream| async move {
            while let Ok(Some(message)) = stream.recv().await {
                if stream.send(message).await.is_err() {
                    break;
                }
            }
        });
    builder.handlers(handlers)
}

/// Returns what `client` sees. `index` maps ids to member numbers.
pub(crate) async fn observe(client: &Client, index: impl Fn(&MemberId) -> usize) -> Observation {
    let owners = try_join_all((0..OWNED_KEYS).map(|key| client.owner([key])));
    let (readiness, peers, values, owners) =
        tokio::try_join!(biased; client.readiness(), client.peers(), client.values().find(KEY), owners)
            .unwrap();

    let live = peers.iter().map(|peer| peer.id).chain([client.id()]);
    Observation {
        is_ready: readiness == Readiness::Ready,
        live: live.map(|id| index(&id)).collect(),
        values: values.iter().map(|it| (index(&it.member), it.value.to_vec())).collect(),
        owners: owners.iter().map(|owner| Some(index(&owner.as_ref()?.id))).collect(),
    }
}

/// Sends a request, a message and a stream at once, so that each is the first to use the link.
pub(crate) async fn send_one_of_each(from: &Client, to: MemberId) -> Result<(), String> {
    let request = async {
        let response = from.request(to, "hello").await;
        response.map(drop).map_err(|error| format!("request: {error}"))
    };
    let message =
        async { from.send(to, "hello").await.map_err(|error| format!("message: {error}")) };
    let stream = async {
        let exchange = async {
            let mut stream = from.open_stream(to).await?;
            stream.send("hello").await?;
            stream.recv().await
        };
        match exchange.await {
            Ok(Some(_)) => Ok(()),
            other => Err(format!("stream: {other:?}")),
        }
    };
    tokio::try_join!(biased; request, message, stream).map(drop)
}

/// Has every member broadcast, and waits until each has received the broadcasts of all others.
pub(crate) async fn broadcast_from_all(clients: &[(usize, Client)]) -> Result<(), String> {
    const BODY: &str = "recovered";

    let subscriptions: Vec<_> = clients.iter().map(|(_, client)| client.broadcasts()).collect();
    for (member, client) in clients {
        client.broadcast(BODY).await.map_err(|error| format!("broadcast of {member}: {error}"))?;
    }

    let receive = clients.iter().zip(subscriptions).map(|((member, _), mut received)| async move {
        let mut authors = BTreeSet::new();
        while authors.len() < clients.len() - 1 {
            match tokio::time::timeout(BROADCAST_TIMEOUT, received.next()).await {
                Ok(Some(Broadcast::Message { author, body, .. })) if body == BODY => {
                    authors.insert(author);
                }
                Ok(Some(_)) => {}
                Ok(None) | Err(_) => {
                    return Err(format!("{member} got only {} broadcasts", authors.len()));
                }
            }
        }
        Ok(())
    });
    try_join_all(receive).await.map(drop)
}
