//! Hands a stream's messages to the event loop in batches, because each hand-over costs two task
//! switches.

use super::events::lock;
use bytes::Bytes;
use std::{
    collections::VecDeque,
    sync::{Arc, Mutex},
};

/// Size at which a batch of messages is full, in either direction.
pub(super) const BATCH_BYTES: usize = 64 * 1024;
/// What each message counts beyond its bytes, so that a batch of empty messages is bounded too.
pub(super) const MESSAGE_OVERHEAD: usize = 4;

/// The messages that the event loop has yet to take from a sender.
#[derive(Clone, Default)]
pub(crate) struct Outbox(Arc<Mutex<Queued>>);

#[derive(Default)]
struct Queued {
    messages: VecDeque<Bytes>,
    /// Size of the current batch, including the messages that have been taken.
    bytes: usize,
}

impl Outbox {
    /// Adds a message. Returns `true` if it begins a batch, of which the event loop must be told.
    pub(crate) fn push(&self, message: Bytes) -> bool {
        let mut queued = lock(&self.0);
        let is_first = queued.bytes == 0;
        queued.bytes += MESSAGE_OVERHEAD + message.len();
        queued.messages.push_back(message);
        is_first
    }

    /// Takes the next message, or ends the batch if there is none.
    pub(super) fn pop(&self) -> Option<Bytes> {
        let mut queued = lock(&self.0);
        if queued.messages.is_empty() {
            *queued = Queued::default();
        }
        queued.messages.pop_front()
    }

    pub(crate) fn is_full(&self) -> bool {
        lock(&self.0).bytes >= BATCH_BYTES
    }
}
