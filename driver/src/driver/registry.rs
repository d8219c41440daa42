//! The application's handlers, by kind and name.

use super::{
    events::Publisher,
    inbox::{AsyncFn, HandlerError, HandlerResult, Message, Registration, StreamHandler},
    runtime::Runtime,
    tasks::Tasks,
    workers::{BroadcastWorker, MessageWorker},
};
use ifrit_node::{Broadcast, Name};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub(crate) struct Registry {
    taken: BTreeSet<Key>,
    pub(super) requests: BTreeMap<Name, AsyncFn<Message, HandlerResult>>,
    pub(super) streams: BTreeMap<Name, StreamHandler>,
    pub(super) broadcasts: BTreeMap<Name, BroadcastWorker>,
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
                return Err(HandlerError::Duplicate { kind: key.kind, name: key.name });
            }
            keys.insert(key);
        }
        self.taken.append(&mut keys);

        for handler in handlers.iter().cloned() {
            match handler {
                Registration::Request(name, handler) => _ = self.requests.insert(name, handler),
                Registration::Stream(name, handler) => _ = self.streams.insert(name, handler),
                Registration::Broadcast(name, handler) => {
                    let queue = broadcasts.subscribe_with_backlog(name.clone());
                    self.broadcasts.insert(name, BroadcastWorker::new(handler, queue));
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
        for (name, worker) in &mut self.broadcasts {
            worker.run(name, tasks);
        }
    }

    /// Returns the number of broadcasts and messages that are queued or being handled.
    pub(super) fn backlog(&self) -> usize {
        let broadcasts: usize = self.broadcasts.values().map(BroadcastWorker::len).sum();
        broadcasts + self.messages.as_ref().map_or(0, MessageWorker::len)
    }
}

/// Identifies a handler. At most one can be registered per key.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    kind: &'static str,
    name: Name,
}

impl Key {
    fn of(handler: &Registration) -> Self {
        let (kind, name) = match handler {
            Registration::Request(name, _) => ("request", name.clone()),
            Registration::Stream(name, _) => ("stream", name.clone()),
            Registration::Broadcast(name, _) => ("broadcast", name.clone()),
            Registration::Message(_) => ("message", Name::default()),
            Registration::Gossip(_) => ("gossip", Name::default()),
            Registration::GossipReply(_) => ("gossip reply", Name::default()),
        };
        Self { kind, name }
    }
}
