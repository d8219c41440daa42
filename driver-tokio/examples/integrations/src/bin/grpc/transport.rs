//! gRPC over Ifrit: each HTTP/2 connection is one stream.

use futures_util::{StreamExt, stream};
use hyper::{Request, Response, server::conn::http2};
use hyper_util::{
    rt::{TokioExecutor, TokioIo},
    service::TowerToHyperService,
};
use ifrit::{Builder, Change, Client, Handlers, MemberId, TopicClient};
use std::{convert::Infallible, pin::pin};
use tonic::{
    Status,
    body::Body,
    transport::{Channel, Endpoint},
};
use tower::{
    Service, ServiceExt,
    balance::p2c::Balance,
    buffer::Buffer,
    discover,
    load::{CompleteOnResponse, PendingRequestsDiscover},
    util::BoxCloneService,
};

const TOPIC: &str = "grpc";
/// Marks the servers. Any member can set a tag, so use a role if you do not trust them all.
const SERVER_TAG: &str = "grpc";
/// Number of calls that may wait for a server.
const QUEUE_LEN: usize = 1024;

/// A channel to all servers, for any generated client.
pub type Balanced = BoxCloneService<Request<Body>, Response<Body>, Status>;

/// Makes a member a server of `service`.
pub fn serve<S>(builder: Builder, service: S) -> Builder
where
    S: Service<Request<hyper::body::Incoming>, Response = Response<Body>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send,
{
    let handlers = Handlers::for_topic(TOPIC).on_stream(move |context, stream| {
        let service = TowerToHyperService::new(service.clone());
        let connection = http2::Builder::new(TokioExecutor::new())
            .serve_connection(TokioIo::new(stream), service);

        async move {
            let mut connection = pin!(connection);
            tokio::select! {
                result = &mut connection => return Ok(result?),
                // `leave` waits for this handler, so complete the running calls and then close.
                () = context.stopping() => connection.as_mut().graceful_shutdown(),
            }
            Ok(connection.await?)
        }
    });
    builder.tag(SERVER_TAG, "").handlers(handlers)
}

/// Balances calls over the servers that are live and not draining.
pub fn balance(me: &Client) -> anyhow::Result<Balanced> {
    let topic = me.topic(TOPIC)?;
    let servers = me.watch().flat_map(move |snapshot| {
        let changes = snapshot.changes().into_iter().filter_map(|change| translate(&topic, change));
        stream::iter(Vec::from_iter(changes.map(Ok::<_, Infallible>)))
    });

    let servers = PendingRequestsDiscover::new(servers.boxed(), CompleteOnResponse::default());
    let balancer = Buffer::new(Balance::new(servers), QUEUE_LEN);
    Ok(BoxCloneService::new(balancer.map_err(Status::from_error)))
}

fn translate(topic: &TopicClient, change: Change) -> Option<discover::Change<MemberId, Channel>> {
    match change {
        Change::Added(member) | Change::Restarted(member) if member.tag(SERVER_TAG).is_some() => {
            Some(discover::Change::Insert(member.id, channel(topic.clone(), member.id)))
        }
        Change::Removed(member) | Change::Restarted(member) => {
            Some(discover::Change::Remove(member.id))
        }
        // A server keeps its tag until it restarts, and Ifrit follows changes of address.
        _ => None,
    }
}

fn channel(topic: TopicClient, to: MemberId) -> Channel {
    let connect = tower::service_fn(move |_uri| topic.open_stream(to)).map_response(TokioIo::new);
    Endpoint::from_static("http://member").connect_with_connector_lazy(connect)
}
