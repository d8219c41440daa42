//! Decides which incoming streams are accepted, and queues the others.

use crate::{
    app::api::StreamId,
    limits::{
        STREAMS_FROM_PEER, STREAMS_TOTAL,
        fair::{Budget, PeerQueue, Usage},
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
    budget: Budget<MemberId, Flow>,
    slots: BTreeMap<StreamId, Slot>,
    waiting: BTreeMap<StreamId, Waiting>,
    waiting_per_peer: Usage<MemberId>,
    queue: PeerQueue<Flow, StreamId>,
    /// Peers and flows that have queued a stream or returned a slot since the last search.
    changed: BTreeSet<(MemberId, Flow)>,
}

impl Default for Admission {
    fn default() -> Self {
        Self {
            budget: Budget::new(STREAMS_TOTAL),
            slots: BTreeMap::new(),
            waiting: BTreeMap::new(),
            waiting_per_peer: Usage::default(),
            queue: PeerQueue::default(),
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
        self.budget.used()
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
        self.queue.push(stream.peer, stream.flow.clone(), id);
        self.changed.insert((stream.peer, stream.flow.clone()));
        self.waiting.insert(id, stream);
        true
    }

    /// Removes a stream from the queue, if it waits.
    pub(super) fn dequeue(&mut self, id: StreamId) -> Option<Waiting> {
        let stream = self.waiting.remove(&id)?;
        self.waiting_per_peer.remove(&stream.peer, 1);
        self.queue.remove(&stream.peer, &stream.flow, id);
        Some(stream)
    }

    pub(super) fn first_waiting(&self) -> Option<StreamId> {
        self.waiting.keys().next().copied()
    }

    /// Gives a slot to the next waiting stream that has a share of the budget, and returns that
    /// stream.
    pub(super) fn accept_next(&mut self) -> Option<(StreamId, Waiting)> {
        let id = self.next_admitted()?;
        let stream = self.dequeue(id)?;

        self.budget.take(&stream.peer, &stream.flow, 1);
        let slot =
            Slot { peer: stream.peer, flow: stream.flow.clone(), is_open: true, is_held: false };
        self.slots.insert(id, slot);
        Some((id, stream))
    }

    fn next_admitted(&mut self) -> Option<StreamId> {
        let admits_peer = |peer: &MemberId| self.budget.held_by_group(peer) < STREAMS_FROM_PEER;
        let admits_flow = |peer: &MemberId, flow: &Flow| self.budget.admits(peer, flow);

        loop {
            let (peer, flow) = self.changed.first()?;
            if let Some(id) = self.queue.next_admitted(*peer, admits_peer, admits_flow) {
                return Some(id);
            }

            // That search is bounded, so it may have missed this flow.
            let first = self.queue.first_of(peer, flow);
            if first.is_some() && admits_peer(peer) && admits_flow(peer, flow) {
                return first;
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
        self.budget.release(&peer, &flow, 1);
        if !self.queue.is_empty() {
            self.changed.insert((peer, flow));
        }
    }
}
