//! Decides which incoming requests of one size class may use memory, and queues the others.

use super::ledger::Ledger;
use crate::{
    app::api::RequestToken,
    limits::{
        RECEIVING_LARGE_PER_PEER, RECEIVING_SMALL_PER_PEER, REQUEST_BYTES_TOTAL,
        fair::{Budget, RoundRobin},
    },
    types::flow::{Flow, Size},
};
use ifrit_core::MemberId;

/// The requests of one flow from one peer.
pub(super) type Source = (Flow, MemberId);

#[derive(Debug)]
pub(super) struct Intake {
    /// The requests that are being received or handled, each with its full size.
    budget: Budget<Flow, MemberId>,
    /// Those of them that are being received. Only these can be evicted.
    receiving: Ledger<RequestToken>,
    receiving_per_peer: usize,
    waiting: RoundRobin<Source, RequestToken>,
}

impl Intake {
    pub(super) fn new(size: Size) -> Self {
        Self {
            budget: Budget::new(REQUEST_BYTES_TOTAL),
            receiving: Ledger::default(),
            receiving_per_peer: match size {
                Size::Small => RECEIVING_SMALL_PER_PEER,
                Size::Large => RECEIVING_LARGE_PER_PEER,
            },
            waiting: RoundRobin::default(),
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.budget.used()
    }

    pub(super) fn admits(&self, (flow, peer): &Source) -> bool {
        self.budget.admits(flow, peer) && self.receiving.usage(peer) < self.receiving_per_peer
    }

    /// Returns a request to evict if the budget is full and `source` has none of it. Peers that never complete
    /// their requests could otherwise lock out all others. The victim's peer keeps more than `source`'s has.
    pub(super) fn victim(&self, (flow, peer): &Source) -> Option<RequestToken> {
        if !self.budget.is_full() || self.budget.held(flow, peer) > 0 {
            return None;
        }

        let (heaviest, token, cost) = self.receiving.largest()?;
        (self.receiving.usage(&heaviest) - cost > self.receiving.usage(peer)).then_some(token)
    }

    pub(super) fn admit(&mut self, (flow, peer): &Source, token: RequestToken, cost: usize) {
        self.budget.take(flow, peer, cost);
        self.receiving.set(*peer, token, 0, cost);
    }

    /// Records that a request is no longer being received. It keeps its part of the budget.
    pub(super) fn end_receiving(&mut self, peer: MemberId, token: RequestToken, cost: usize) {
        self.receiving.set(peer, token, cost, 0);
    }

    pub(super) fn release(&mut self, (flow, peer): &Source, cost: usize) {
        self.budget.release(flow, peer, cost);
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn first_waiting(&self, source: &Source) -> Option<RequestToken> {
        self.waiting.first_of(source)
    }

    pub(super) fn enqueue(&mut self, source: Source, token: RequestToken) {
        self.waiting.push(source, token);
    }

    pub(super) fn dequeue(&mut self, source: &Source, token: RequestToken) {
        self.waiting.remove(source, token);
    }

    /// Dequeues the next waiting request that fits, among the sources that `is_ready` accepts.
    pub(super) fn next_waiting(
        &mut self,
        is_ready: impl Fn(&Source) -> bool,
    ) -> Option<RequestToken> {
        // While nothing fits, all sources keep their turns.
        if self.budget.is_full() {
            return None;
        }

        let mut waiting = std::mem::take(&mut self.waiting);
        let next = waiting.next_admitted(|source| self.admits(source) && is_ready(source));
        self.waiting = waiting;
        next.map(|(_, token)| token)
    }
}
