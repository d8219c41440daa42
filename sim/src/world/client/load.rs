//! The callers and handlers of a scenario's [loads](Workload).
//!
//! A call's body starts with the size of its response and the handler's delay, so handlers need no
//! state. A broadcast's body starts with the time of its call instead.

use super::{Virtual, machine::Output, process::ClientProcess};
use crate::world::{
    CallErrorKind, CallFailure,
    loads::{Call, CallKind, Flow, Route, Workload},
};
use core::time::Duration;
use futures_util::{
    FutureExt,
    future::{Either, select},
};
use ifrit_core::{MemberId, Mono};
use ifrit_driver::{
    Builder, Bytes, Client, Context, Failure, Handlers, Member, MessageStream, Runtime, Snapshot,
    TopicClient, Watch, error::StreamError,
};
use ifrit_node::REQUEST_MAX;
use std::{pin::pin, sync::Arc};
use tokio::sync::watch::Receiver;

/// The source of all responses.
static ZEROS: [u8; REQUEST_MAX] = [0; REQUEST_MAX];

fn body(load: &Workload) -> Bytes {
    let delay_ms = u32::try_from(load.delay.as_millis()).unwrap_or(u32::MAX);
    let mut body = [load.response_bytes as u32, delay_ms].map(u32::to_be_bytes).concat();
    body.resize(body.len().max(load.bytes), 0);
    body.into()
}

/// Returns the time at which a load's broadcast was sent.
pub(in crate::world) fn sent_at(body: &[u8]) -> Option<Mono> {
    Some(Mono::from_nanos(u64::from_be_bytes(*body.first_chunk()?)))
}

pub(super) fn add_handlers(mut builder: Builder<Virtual>) -> Builder<Virtual> {
    for number in 0..Workload::TOPICS {
        let for_requests = builder.runtime();
        let for_streams = builder.runtime();
        let handlers = Handlers::for_topic(Workload::topic_name(number))
            .on_request(move |_, body| respond(for_requests.clone(), body).map(Ok))
            .on_stream(move |context, stream| serve(for_streams.clone(), context, stream));

        let (limited, limit) = Workload::LIMITED;
        let limit = if number == limited { limit } else { Workload::HIGH_LIMIT };
        builder = builder.handlers(handlers.concurrency(limit));
    }
    builder
}

async fn respond(time: Virtual, body: Bytes) -> Bytes {
    let (words, _) = body.as_chunks();
    let [len, delay_ms] = [words[0], words[1]].map(u32::from_be_bytes);

    time.sleep(Duration::from_millis(delay_ms.into())).await;
    Bytes::from_static(&ZEROS[..len as usize])
}

/// Responds to each message. After the first response, it ends the stream as soon as its member
/// stops.
async fn serve(time: Virtual, context: Context, mut stream: MessageStream) -> Result<(), Failure> {
    let mut next = stream.recv().await?;
    while let Some(body) = next {
        stream.send(respond(time.clone(), body).await).await?;
        next = match select(pin!(stream.recv()), pin!(context.stopping())).await {
            Either::Left((message, _)) => message?,
            Either::Right(_) => None,
        };
    }
    Ok(stream.finish().await?)
}

impl ClientProcess {
    /// Reports the broadcasts on a load's topic from now on, unless it does so already.
    pub(in crate::world) fn listen(&mut self, topic: u8) {
        if !self.topics.insert(topic) {
            return;
        }

        let (machine, mut started) = (Arc::clone(&self.machine), self.started.clone());
        self.spawn_task(async move {
            let client = started.wait_for(Option::is_some).await.ok().and_then(|it| it.clone());
            let Some(client) = client else { return };

            let name = Workload::topic_name(topic);
            let mut broadcasts = client.topic(name).expect("the topic is short").broadcasts();
            drop(client);
            while let Some(broadcast) = broadcasts.next().await {
                machine.output(Output::Broadcast(topic, broadcast));
            }
        });
    }

    /// Starts the loops of the flow with this index, which report the outcome of each call.
    pub(in crate::world) fn start_flow(&self, index: usize, flow: &Flow, to: Option<MemberId>) {
        let body = body(&flow.load);
        for number in 0..flow.load.concurrency {
            let (load, body) = (Arc::clone(&flow.load), body.clone());
            let (time, started) = (self.time.clone(), self.started.clone());
            let until = flow.began + flow.load.span;

            self.spawn_task(async move {
                if !load.stagger.is_zero() {
                    time.sleep(load.stagger * number as u32).await;
                }
                let Some(client) = await_join(index, &load, &time, started, until).await else {
                    return;
                };
                // Each sender has a flow of its own.
                let key = [index as u64, number as u64, 0];
                let caller = Loop { flow: index, load, to, body, time, key, watch: None, client };
                caller.run(until).await
            });
        }
    }
}

/// Waits for a sender to start and join, as its application would. Each timeout meanwhile counts as
/// a failed call.
async fn await_join(
    flow: usize,
    load: &Workload,
    time: &Virtual,
    mut started: Receiver<Option<Client>>,
    until: Mono,
) -> Option<Client> {
    let machine = &time.machine;
    while machine.shared.now() < until {
        let began = machine.shared.now();
        let joined = async {
            let client = started.wait_for(Option::is_some).await.ok()?.clone()?;
            client.joined().await.ok().map(|()| client)
        };
        if let Some(client) = within(time.clone(), load.timeout, joined).await.flatten() {
            return Some(client);
        }

        let ended = machine.shared.now();
        let result = Err(CallFailure::new(CallErrorKind::Unreachable, "the sender has not joined"));
        machine.output(Output::CallBegan);
        machine.output(Output::Called(Call { flow, to: None, began, ended, result }));

        time.sleep((began + load.interval).since(ended)).await;
    }
    None
}

/// A task that makes one call after the other.
struct Loop {
    flow: usize,
    load: Arc<Workload>,
    to: Option<MemberId>,
    body: Bytes,
    time: Virtual,
    /// The key of the latest call: the flow, the loop and a counter.
    key: [u64; 3],
    watch: Option<(Watch, Snapshot)>,
    client: Client,
}

impl Loop {
    async fn run(mut self, until: Mono) {
        let machine = Arc::clone(&self.time.machine);
        while machine.shared.now() < until {
            let began = machine.shared.now();
            let found = self.find_recipient().await;
            let to = self.to.or_else(|| found.as_ref().map(|member| member.id));

            machine.output(Output::CallBegan);
            let cancel_after = self.load.cancel_after.unwrap_or(Duration::MAX);
            let cancelled =
                || Err(CallFailure::new(CallErrorKind::Cancelled, "the caller cancelled it"));
            let result = self.within(cancel_after, self.call(to)).await.unwrap_or_else(cancelled);

            let to = found.map(|member| (member.id, member.generation));
            let ended = machine.shared.now();
            machine.output(Output::Called(Call { flow: self.flow, to, began, ended, result }));

            self.time.sleep((began + self.load.interval).since(machine.shared.now())).await;
        }
    }

    /// Returns the recipient of the next call, if the sender sees it as live.
    async fn find_recipient(&mut self) -> Option<Member> {
        self.key[2] += 1;
        let key = self.key.map(u64::to_be_bytes).concat();

        match (self.to, self.load.route) {
            _ if self.load.call == CallKind::Broadcast => None,
            (Some(to), _) => self.client.snapshot().member(to).cloned(),
            (None, Route::Owner) => self.client.snapshot().owner(key).cloned(),
            (None, Route::Watch) => self.snapshot().await?.owner(key).cloned(),
        }
    }

    /// Returns the latest snapshot of this loop's watch.
    async fn snapshot(&mut self) -> Option<&Snapshot> {
        if self.watch.is_none() {
            let mut watch = self.client.watch();
            let first = watch.next().await?;
            self.watch = Some((watch, first));
        }

        let (watch, latest) = self.watch.as_mut()?;
        if let Some(newer) = watch.next().now_or_never().flatten() {
            *latest = newer;
        }
        Some(latest)
    }

    fn call(&self, to: Option<MemberId>) -> impl Future<Output = Result<(), CallFailure>> + use<> {
        let topic =
            self.client.topic(Workload::topic_name(self.load.topic)).expect("the topic is short");
        call(topic, to, self.body.clone(), Arc::clone(&self.load), self.time.clone())
    }

    fn within<T, F: Future<Output = T>>(
        &self,
        limit: Duration,
        future: F,
    ) -> impl Future<Output = Option<T>> + use<T, F> {
        within(self.time.clone(), limit, future)
    }
}

async fn call(
    topic: TopicClient,
    to: Option<MemberId>,
    body: Bytes,
    load: Arc<Workload>,
    time: Virtual,
) -> Result<(), CallFailure> {
    let response = match (load.call, to) {
        (CallKind::Broadcast, _) => {
            let now = time.machine.shared.now().as_nanos().to_be_bytes();
            return Ok(topic.broadcast([&now, &body[now.len()..]].concat()).await.map(drop)?);
        }
        (_, None) => {
            return Err(CallFailure::new(CallErrorKind::Unreachable, "the key has no owner"));
        }
        (CallKind::Request, Some(to)) => Some(topic.request(to, body).timeout(load.timeout).await?),
        (CallKind::Stream, Some(to)) => {
            let exchange = exchange(topic, to, body, time.clone(), load.unread);
            let result = within(time, load.timeout, exchange).await;
            result
                .ok_or_else(|| CallFailure::new(CallErrorKind::Timeout, "the stream timed out"))??
        }
    };

    if response.is_none_or(|response| response.len() != load.response_bytes) {
        return Err(CallFailure::new(CallErrorKind::Other, "the response is incomplete"));
    }
    Ok(())
}

/// Sends `body` on a new stream, and returns the response.
async fn exchange(
    topic: TopicClient,
    to: MemberId,
    body: Bytes,
    time: Virtual,
    unread: Duration,
) -> Result<Option<Bytes>, StreamError> {
    let mut stream = topic.open_stream(to).await?;
    stream.send(body).await?;
    time.sleep(unread).await;

    let response = stream.recv().await?;
    // A handler whose member is stopping does not wait for the end of the stream.
    _ = stream.finish().await;
    stream.recv().await?;
    Ok(response)
}

/// Drops `future` unless it completes within `limit`.
async fn within<T>(time: Virtual, limit: Duration, future: impl Future<Output = T>) -> Option<T> {
    match select(pin!(future), pin!(time.sleep(limit))).await {
        Either::Left((output, _)) => Some(output),
        Either::Right(_) => None,
    }
}
