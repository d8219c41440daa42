//! The application's handlers, by kind and topic.

use super::{
    events::Publisher,
    inbox::{AsyncFn, HandlerError, HandlerResult, Message, Registration, StreamHandler},
    runtime::Runtime,
    tasks::Tasks,
    workers::{BroadcastWorker, MessageWorker},
};
use ifrit_node::{Broadcast, Topic};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Registry {
    taken: BTreeSet<Key>,
    pub(super) requests: BTreeMap<Topic, AsyncFn<Message, HandlerResult>>,
    /// The concurrency limits that the event loop has yet to apply.
    pub(super) new_limits: Vec<(Topic, usize)>,
    pub(super) streams: BTreeMap<Topic, StreamHandler>,
    pub(super) broadcasts: BTreeMap<Topic, BroadcastWorker>,
    pub(super) messages: Option<MessageWorker>,
    pub(super) gossip: Option<AsyncFn<Message, HandlerResult>>,
    pub(super) gossip_reply: Option<AsyncFn<Message, HandlerResult>>,
}

impl Registry {
    /// Adds all handlers, or none if one of them is a duplicate.
    pub(crate) fn add(
        &mut self,
        handlers: &[Registration],
        broadcasts: &Publisher<Broadcast>,
    ) -> Result<(), HandlerError> {
        let mut keys = BTreeSet::new();
        for key in handlers.iter().map(Key::of) {
            if self.taken.contains(&key) || keys.contains(&key) {
                return Err(HandlerError::Duplicate { kind: key.kind, topic: key.topic });
            }
            keys.insert(key);
        }
        self.taken.append(&mut keys);

        for handler in handlers.iter().cloned() {
            match handler {
                Registration::Request(topic, handler, limit) => {
                    self.new_limits.push((topic.clone(), limit));
                    self.requests.insert(topic, handler);
                }
                Registration::Stream(topic, handler) => _ = self.streams.insert(topic, handler),
                Registration::Broadcast(topic, handler) => {
                    let queue = broadcasts.subscribe_with_backlog(topic.clone());
                    self.broadcasts.insert(topic, BroadcastWorker::new(handler, queue));
                }
                Registration::Message(handler) => self.messages = Some(MessageWorker::new(handler)),
                Registration::Gossip(handler) => self.gossip = Some(handler),
                Registration::GossipReply(handler) => self.gossip_reply = Some(handler),
            }
        }
        Ok(())
    }

    /// Starts the broadcast handlers that have input and are idle.
    pub(super) fn run_broadcast_handlers<R: Runtime>(&mut self, tasks: &Tasks<R>) {
        for (topic, worker) in &mut self.broadcasts {
            worker.run(topic, tasks);
        }
    }

    /// Returns the number of broadcasts and messages that are queued or being handled.
    pub(super) fn backlog(&self) -> usize {
        let broadcasts: usize = self.broadcasts.values().map(BroadcastWorker::len).sum();
        broadcasts + self.messages.as_ref().map_or(0, MessageWorker::len)
    }

    pub(super) fn take_unprocessed_broadcasts(&self) -> impl Iterator<Item = Broadcast> {
        self.broadcasts.values().flat_map(BroadcastWorker::take_unprocessed)
    }
}

/// Identifies a handler. At most one can be registered per key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    kind: &'static str,
    topic: Topic,
}

impl Key {
    fn of(handler: &Registration) -> Self {
        let (kind, topic) = match handler {
            Registration::Request(topic, ..) => ("request", topic.clone()),
            Registration::Stream(topic, _) => ("stream", topic.clone()),
            Registration::Broadcast(topic, _) => ("broadcast", topic.clone()),
            Registration::Message(_) => ("message", Topic::default()),
            Registration::Gossip(_) => ("gossip", Topic::default()),
            Registration::GossipReply(_) => ("gossip reply", Topic::default()),
        };
        Self { kind, topic }
    }
}
