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
use ifrit_core::{Inbox, internals::MESSAGE_OVERHEAD};
use ifrit_node::{Broadcast, Topic};
use std::{
    future::Future,
    panic::AssertUnwindSafe,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

/// Bytes of messages queued for the handler at which the inbox is paused. Resuming adds at most one
/// window per sender.
const MESSAGE_QUEUE_BYTES: usize = 256 * 1024;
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

pub(super) struct MessageWorker {
    handler: AsyncFn<Message>,
    queue: Vec<Message>,
    queued_bytes: usize,
    /// If a task is running, the number of its messages that it has not finished.
    running: Option<Arc<AtomicUsize>>,
}

impl MessageWorker {
    pub(super) fn new(handler: AsyncFn<Message>) -> Self {
        Self { handler, queue: Vec::new(), queued_bytes: 0, running: None }
    }

    pub(super) fn len(&self) -> usize {
        let in_task =
            self.running.as_ref().map_or(0, |unfinished| unfinished.load(Ordering::Relaxed));
        self.queue.len() + in_task
    }

    pub(super) fn push(&mut self, message: Message) {
        let (_, body) = &message;
        self.queued_bytes += MESSAGE_OVERHEAD + body.len();
        self.queue.push(message);
    }

    pub(super) fn on_idle(&mut self) {
        self.running = None;
    }

    /// Starts a task if there are messages and no task is running. Returns the state that the inbox
    /// should be in.
    pub(super) fn run<R: Runtime>(&mut self, tasks: &Tasks<R>) -> Inbox {
        if self.running.is_none() && !self.queue.is_empty() {
            let mut batch = std::mem::take(&mut self.queue).into_iter();
            let unfinished = self.running.insert(Arc::new(batch.len().into())).clone();
            self.queued_bytes = 0;

            let messages = std::iter::from_fn(move || {
                unfinished.store(batch.len(), Ordering::Relaxed);
                batch.next()
            });
            let handling = handle_each(self.handler.clone(), messages);
            spawn(tasks, handling, TaskResult::MessagesHandled);
        }

        if self.queued_bytes < MESSAGE_QUEUE_BYTES { Inbox::Open } else { Inbox::Paused }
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
