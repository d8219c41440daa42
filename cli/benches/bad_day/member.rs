//! The program of each member: the example `cache`, with an interface for the outside client.

use crate::{
    accuser,
    cache::{Cache, Error, NOT_FOUND, SETTLING_TIME},
};
use ifrit::{Broadcast, Client, Event, MemberId, error::CallError};
use ifrit_core::params::Params;
use ifrit_node::{Node, pki::Identity};
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::{
    sync::mpsc::Receiver,
    time::{sleep, timeout},
};

/// Capacity of the queues to and from a member. It exceeds the number of calls that can be pending.
pub(crate) const QUEUE: usize = 1 << 16;

#[derive(Serialize, Deserialize)]
pub(crate) enum Input {
    /// A command for the cache: `KEY=VALUE` or `KEY`.
    Call { number: usize, command: String },
    /// Broadcasts as much as a list of invalidated keys would take.
    Broadcast,
    /// Starts or stops accusing peers falsely.
    Lie(bool),
    /// Makes the cache's handlers wait for this long.
    Stall(Duration),
    /// Leaves the cluster, with or without handing the entries over.
    Leave { hands_over: bool },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Output {
    /// The answer to a load balancer's health check, after each change.
    Health {
        id: MemberId,
        is_serving: bool,
        detection_bound: Duration,
    },
    Response {
        number: usize,
        response: Response,
    },
    Event(Box<Event>),
    /// The bytes that the protocol has sent in the last second, without calls and headers.
    Sent(u64),
    /// A broadcast of this author has arrived.
    Broadcast(MemberId),
    Left(Result<(), String>),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Response {
    Ok(String),
    NotFound,
    /// The call was shed.
    Busy,
    Failed(String),
}

impl From<Result<String, Error>> for Response {
    fn from(result: Result<String, Error>) -> Self {
        let error = match result {
            Ok(reply) => return Self::Ok(reply),
            Err(error) => error,
        };

        match error.downcast_ref() {
            Some(CallError::Remote(failure)) if failure.code == NOT_FOUND => Self::NotFound,
            Some(CallError::Busy) => Self::Busy,
            _ => Self::Failed(error.to_string()),
        }
    }
}

/// Serves the client until it asks the member to leave. `identity` loads the key with which a liar
/// signs.
pub(crate) async fn serve(
    cache: Cache,
    mut inputs: Receiver<Input>,
    output: impl Fn(Output) + Clone + Send + Sync + 'static,
    identity: impl Fn() -> Identity,
) {
    tokio::spawn(report_health(cache.me.clone(), output.clone()));
    tokio::spawn(report_events(cache.me.clone(), output.clone()));
    tokio::spawn(report_traffic(cache.me.clone(), output.clone()));
    tokio::spawn(report_broadcasts(cache.me.clone(), output.clone()));

    let mut attack = None;
    while let Some(input) = inputs.recv().await {
        match input {
            Input::Call { number, command } => {
                let (cache, output) = (cache.clone(), output.clone());
                tokio::spawn(async move {
                    let response = cache.request(&command).await.into();
                    output(Output::Response { number, response });
                });
            }
            Input::Broadcast => {
                let me = cache.me.clone();
                tokio::spawn(async move { me.broadcast(vec![7; 256]).await });
            }
            Input::Lie(true) => {
                attack = Some(tokio::spawn(accuser::attack(cache.me.clone(), identity())));
            }
            Input::Lie(false) => attack.take().expect("the member is lying").abort(),
            Input::Stall(duration) => {
                let shard = cache.shard.clone();
                tokio::spawn(async move {
                    let _locked = shard.entries.lock().await;
                    sleep(duration).await;
                });
            }
            Input::Leave { hands_over } => {
                if !hands_over {
                    cache.shard.entries.lock().await.clear();
                }

                let left = timeout(SETTLING_TIME, cache.leave()).await;
                let left = left.unwrap_or_else(|_| Err("the hand-over timed out".into()));
                return output(Output::Left(left.map_err(|error| error.to_string())));
            }
        }
    }
}

async fn report_health(me: Client, output: impl Fn(Output)) {
    let mut watch = me.watch();
    let detection_bound = Params::derive(me.diagnostics().cluster()).detection;
    let mut reported = None;

    while let Some(snapshot) = watch.next().await {
        let is_serving = snapshot.is_ready() && !snapshot.me().is_draining;
        if reported.replace(is_serving) != Some(is_serving) {
            output(Output::Health { id: me.id(), is_serving, detection_bound });
        }
    }
}

async fn report_events(me: Client, output: impl Fn(Output)) {
    let mut events = me.events();
    while let Some(event) = events.next().await {
        output(Output::Event(Box::new(event)));
    }
}

async fn report_traffic(me: Client, output: impl Fn(Output)) {
    let total = |node: &Node| node.core_counters().sent.each().map(|(_, bytes)| bytes).sum::<u64>();
    let mut reported = 0;

    while let Ok(sent) = me.diagnostics().query(total).await {
        output(Output::Sent(sent - reported));
        reported = sent;
        sleep(Duration::from_secs(1)).await;
    }
}

async fn report_broadcasts(me: Client, output: impl Fn(Output)) {
    let mut broadcasts = me.broadcasts();
    while let Some(broadcast) = broadcasts.next().await {
        if let Broadcast::Message { author, .. } = broadcast {
            output(Output::Broadcast(author));
        }
    }
}
