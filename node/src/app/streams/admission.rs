//! Decides which incoming streams are accepted, and queues the others.

use crate::{
    app::api::StreamId,
    limits::{
        STREAMS_FROM_PEER, STREAMS_TOTAL,
        fair::{Budget, BudgetQueue, Usage},
    },
    transport::StreamKey,
    types::flow::Flow,
};
use ifrit_core::MemberId;
use std::collections::{BTreeMap, BTreeSet};

/// An incoming stream that waits to be accepted. Its opener sends nothing until then.
#[derive(Debug)]
pub(super) struct Waiting {
    pub(super) peer: MemberId,
    pub(super) flow: Flow,
    pub(super) key: StreamKey,
}

/// An accepted stream's part of the budget, which is returned once the stream has ended and the
/// application has released it.
#[derive(Debug)]
struct Slot {
    peer: MemberId,
    flow: Flow,
    is_open: bool,
    is_held: bool,
}

#[derive(Debug)]
pub(super) struct Admission {
    slots: BTreeMap<StreamId, Slot>,
    waiting: BTreeMap<StreamId, Waiting>,
    waiting_per_peer: Usage<MemberId>,
    queue: BudgetQueue<Flow, MemberId, Flow, StreamId>,
    /// Peers and flows that have queued a stream or returned a slot since the last search.
    changed: BTreeSet<(MemberId, Flow)>,
}

impl Default for Admission {
    fn default() -> Self {
        Self {
            slots: BTreeMap::new(),
            waiting: BTreeMap::new(),
            waiting_per_peer: Usage::default(),
            queue: BudgetQueue::new(STREAMS_TOTAL, |peer, flow| (peer, flow)),
            changed: BTreeSet::new(),
        }
    }
}

impl Admission {
    /// Returns the number of streams that wait.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    #[cfg(test)]
    pub(super) fn accepted(&self) -> usize {
        self.queue.budget.used()
    }

    /// Returns `true` if [`Admission::accept_next`] may find a stream.
    pub(super) fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    pub(super) fn is_waiting(&self, id: StreamId) -> bool {
        self.waiting.contains_key(&id)
    }

    /// Queues a stream. Returns `false` if its peer has more waiting streams than a correct one
    /// opens.
    pub(super) fn enqueue(&mut self, id: StreamId, stream: Waiting) -> bool {
        if self.waiting_per_peer.of(&stream.peer) >= STREAMS_FROM_PEER {
            return false;
        }

        self.waiting_per_peer.add(&stream.peer, 1);
        self.queue.waiting.push(stream.peer, stream.flow.clone(), id);
        self.changed.insert((stream.peer, stream.flow.clone()));
        self.waiting.insert(id, stream);
        true
    }

    /// Removes a stream from the queue, if it waits.
    pub(super) fn dequeue(&mut self, id: StreamId) -> Option<Waiting> {
        let stream = self.waiting.remove(&id)?;
        self.waiting_per_peer.remove(&stream.peer, 1);
        self.queue.waiting.remove(&stream.peer, &stream.flow, id);
        Some(stream)
    }

    pub(super) fn dequeue_first(&mut self) -> Option<Waiting> {
        self.dequeue(*self.waiting.keys().next()?)
    }

    /// Gives a slot to the next waiting stream that has a share of the budget, and returns that
    /// stream.
    pub(super) fn accept_next(&mut self) -> Option<(StreamId, Waiting)> {
        let id = self.next_admitted()?;
        let stream = self.dequeue(id)?;

        self.queue.budget.take(&stream.peer, &stream.flow, 1);
        let slot =
            Slot { peer: stream.peer, flow: stream.flow.clone(), is_open: true, is_held: false };
        self.slots.insert(id, slot);
        Some((id, stream))
    }

    fn next_admitted(&mut self) -> Option<StreamId> {
        let admits_peer =
            |budget: &Budget<_, _>, peer: &MemberId| budget.held_by_group(peer) < STREAMS_FROM_PEER;

        loop {
            let (peer, flow) = self.changed.first()?;
            if let Some(id) = self.queue.next((peer, flow), admits_peer, |_, _| true) {
                return Some(id);
            }
            self.changed.pop_first();
        }
    }

    /// Sets whether the application holds a stream's slot. Returns `false` if the stream has none.
    pub(super) fn set_held(&mut self, id: StreamId, is_held: bool) -> bool {
        let Some(slot) = self.slots.get_mut(&id) else { return false };
        slot.is_held = is_held;
        self.release_if_unused(id);
        true
    }

    /// Records that an accepted stream has ended.
    pub(super) fn on_closed(&mut self, id: StreamId) {
        let Some(slot) = self.slots.get_mut(&id) else { return };
        slot.is_open = false;
        self.release_if_unused(id);
    }

    fn release_if_unused(&mut self, id: StreamId) {
        if self.slots.get(&id).is_some_and(|slot| slot.is_open || slot.is_held) {
            return;
        }

        let Some(Slot { peer, flow, .. }) = self.slots.remove(&id) else { return };
        self.queue.budget.release(&peer, &flow, 1);
        if !self.queue.waiting.is_empty() {
            self.changed.insert((peer, flow));
        }
    }
}
