//! Runs the handlers that process their input in order: those for broadcasts and messages. Each has
//! at most one task, which ends when its input does, so the event loop knows when it is idle.

use super::{
    events::{Subscription, lock},
    inbox::{AsyncFn, Message, TaskResult},
    pause::yield_now,
    runtime::Runtime,
    tasks::{Report, Tasks},
};
use futures_util::{FutureExt, pin_mut, select_biased};
use ifrit_core::MemberId;
use ifrit_node::{Broadcast, Topic};
use std::{
    collections::{BTreeMap, VecDeque},
    future::Future,
    panic::AssertUnwindSafe,
    sync::{Arc, Mutex},
};

/// Number of messages that are accepted ahead of their handler while a handler awaits `send`.
/// Otherwise two handlers that send to each other would deadlock at once. A stop must have time to
/// handle this many.
const MESSAGES_AHEAD: usize = 16;
/// Number of items after which a task yields, in case its handler never does.
const ITEMS_PER_YIELD: usize = 32;

pub(super) struct BroadcastWorker {
    handler: AsyncFn<Broadcast>,
    queue: Subscription<Broadcast>,
    /// The broadcast that is being handled. It is locked while it is taken from the queue.
    current: Arc<Mutex<Option<Broadcast>>>,
    is_running: bool,
}

impl BroadcastWorker {
    pub(super) fn new(handler: AsyncFn<Broadcast>, queue: Subscription<Broadcast>) -> Self {
        Self { handler, queue, current: Arc::default(), is_running: false }
    }

    pub(super) fn len(&self) -> usize {
        let current = lock(&self.current);
        self.queue.len() + usize::from(current.is_some())
    }

    /// Empties the queue, and returns its broadcasts after the one that is being handled.
    pub(super) fn take_unprocessed(&self) -> Vec<Broadcast> {
        let current = lock(&self.current);
        current.iter().cloned().chain(self.queue.take_unread()).collect()
    }

    pub(super) fn on_idle(&mut self) {
        self.is_running = false;
    }

    /// Starts a task if there are broadcasts and no task is running.
    pub(super) fn run<R: Runtime>(&mut self, topic: &Topic, tasks: &Tasks<R>) {
        if self.is_running || self.queue.len() == 0 {
            return;
        }

        self.is_running = true;
        let queue = self.queue.clone();
        let current = self.current.clone();
        let broadcasts = std::iter::from_fn(move || {
            let mut current = lock(&current);
            *current = queue.try_next();
            current.clone()
        });

        let handling = handle_each(self.handler.clone(), broadcasts);
        spawn(tasks, handling, TaskResult::BroadcastsHandled(topic.clone()));
    }
}

/// Runs the message handler. A sender gets `Ok` only when the handler takes its message, so an
/// orderly stop loses no accepted message. The senders' windows bound the queue.
pub(super) struct MessageWorker {
    handler: AsyncFn<Message>,
    queue: Arc<Mutex<MessageQueue>>,
    is_running: bool,
}

/// Which of the waiting messages to respond to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Demand {
    /// Those that the handler takes.
    Next,
    /// Up to [`MESSAGES_AHEAD`] more.
    Ahead,
    /// All, by refusing them.
    Stopping,
}

#[derive(Default)]
struct MessageQueue {
    /// The messages that have no response yet.
    waiting: BTreeMap<MemberId, VecDeque<Message>>,
    /// Their senders, which take turns.
    turns: VecDeque<MemberId>,
    /// The messages that have been accepted, but not passed to the handler.
    accepted: VecDeque<Message>,
    /// The responses that the event loop has yet to send.
    responses: Vec<(MemberId, bool)>,
}

impl MessageQueue {
    /// Responds to the next sender's oldest message. Returns `false` if no message is waiting.
    fn respond(&mut self, is_accepted: bool) -> bool {
        let Some(from) = self.turns.pop_front() else { return false };
        let messages = self.waiting.entry(from).or_default();
        self.accepted.extend(messages.pop_front().filter(|_| is_accepted));
        self.responses.push((from, is_accepted));

        if messages.is_empty() {
            self.waiting.remove(&from);
        } else {
            self.turns.push_back(from);
        }
        true
    }
}

impl MessageWorker {
    pub(super) fn new(handler: AsyncFn<Message>) -> Self {
        Self { handler, queue: Arc::default(), is_running: false }
    }

    /// Returns the number of accepted messages that have not been handled.
    pub(super) fn len(&self) -> usize {
        lock(&self.queue).accepted.len() + usize::from(self.is_running)
    }

    pub(super) fn push(&self, message: Message) {
        let from = message.0.id;
        let mut queue = lock(&self.queue);
        if !queue.waiting.contains_key(&from) {
            queue.turns.push_back(from);
        }
        queue.waiting.entry(from).or_default().push_back(message);
    }

    pub(super) fn on_idle(&mut self) {
        self.is_running = false;
    }

    /// Starts a task if there are messages and no task is running. Returns the responses that are
    /// due: each message's sender, and whether the message is accepted.
    pub(super) fn run<R: Runtime>(
        &mut self,
        demand: Demand,
        tasks: &Tasks<R>,
    ) -> Vec<(MemberId, bool)> {
        let mut queue = lock(&self.queue);

        // An idle handler is about to take a message, so its response need not wait for the task.
        let ahead =
            if demand == Demand::Ahead { MESSAGES_AHEAD } else { usize::from(!self.is_running) };
        if demand == Demand::Stopping {
            while queue.respond(false) {}
        }
        while queue.accepted.len() < ahead && queue.respond(true) {}

        let responses = std::mem::take(&mut queue.responses);
        let first = if self.is_running { None } else { queue.accepted.pop_front() };
        drop(queue);

        if let Some(first) = first {
            self.start(first, tasks);
        }
        responses
    }

    fn start<R: Runtime>(&mut self, first: Message, tasks: &Tasks<R>) {
        self.is_running = true;
        let queue = self.queue.clone();
        let results = tasks.results.clone();

        let further = std::iter::from_fn(move || {
            let mut queue = lock(&queue);
            // The event loop is woken once for all responses that are due.
            if queue.accepted.is_empty() && queue.respond(true) && queue.responses.len() == 1 {
                _ = results.try_send(TaskResult::MessageTaken);
            }
            queue.accepted.pop_front()
        });

        let handling = handle_each(self.handler.clone(), std::iter::once(first).chain(further));
        spawn(tasks, handling, TaskResult::MessagesHandled);
    }
}

async fn handle_each<T>(handler: AsyncFn<T>, items: impl Iterator<Item = T>) {
    for (count, item) in (1usize..).zip(items) {
        call_caught(&handler, item).await;
        if count.is_multiple_of(ITEMS_PER_YIELD) {
            yield_now().await;
        }
    }
}

/// Calls a handler. Returns `None` if it panics, which the panic hook has then already reported.
pub(super) async fn call_caught<T, R>(handler: &AsyncFn<T, R>, input: T) -> Option<R> {
    AssertUnwindSafe(async { handler(input).await }).catch_unwind().await.ok()
}

/// Runs `handling` on the application's runtime until it completes or the event loop exits.
pub(super) fn spawn<R: Runtime>(
    tasks: &Tasks<R>,
    handling: impl Future<Output = ()> + Send + 'static,
    done: TaskResult,
) {
    let results = tasks.results.clone();
    let report = Report::new(tasks, done);

    tasks.spawn_handler(async move {
        // Sends `done` when it is dropped, however the task ends.
        let _report = report;

        let handling = handling.fuse();
        let ended = results.closed().fuse();
        pin_mut!(handling, ended);
        select_biased! {
            () = ended => {}
            () = handling => {}
        }
    });
}
