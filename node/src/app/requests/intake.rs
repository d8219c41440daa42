//! Decides which incoming requests of one size class may use memory, and queues the others.

use super::ledger::Ledger;
use crate::{
    app::api::RequestToken,
    limits::{
        RECEIVING_LARGE_PER_PEER, RECEIVING_SMALL_PER_PEER, REQUEST_BYTES_TOTAL, fair::BudgetQueue,
    },
    types::flow::{Flow, Size},
};
use ifrit_core::MemberId;

/// The requests of one flow from one peer.
pub(super) type Source = (Flow, MemberId);

#[derive(Debug)]
pub(super) struct Intake {
    /// The requests that are being received or handled, each with its full size, and those that wait.
    queue: BudgetQueue<Flow, Flow, MemberId, RequestToken>,
    /// The requests that are still being received. Only these can be evicted.
    receiving: Ledger<RequestToken>,
    receiving_per_peer: usize,
}

impl Intake {
    pub(super) fn new(size: Size) -> Self {
        Self {
            queue: BudgetQueue::new(REQUEST_BYTES_TOTAL, |peer, flow| (flow, peer)),
            receiving: Ledger::default(),
            receiving_per_peer: match size {
                Size::Small => RECEIVING_SMALL_PER_PEER,
                Size::Large => RECEIVING_LARGE_PER_PEER,
            },
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.queue.budget.used()
    }

    pub(super) fn admits(&self, (flow, peer): &Source) -> bool {
        self.queue.budget.admits(flow, peer) && self.receiving.usage(peer) < self.receiving_per_peer
    }

    /// Returns a request to evict if `source` has none of the budget, and can get none. Peers that
    /// never complete their requests could otherwise lock out all others. After the eviction, the
    /// victim's peer still holds more than the peer of `source`.
    pub(super) fn victim(&self, (flow, peer): &Source) -> Option<RequestToken> {
        if self.queue.budget.admits(flow, peer) || self.queue.budget.held(flow, peer) > 0 {
            return None;
        }

        let (heaviest, token, cost) = self.receiving.largest()?;
        (self.receiving.usage(&heaviest) - cost > self.receiving.usage(peer)).then_some(token)
    }

    pub(super) fn admit(&mut self, (flow, peer): &Source, token: RequestToken, cost: usize) {
        self.queue.budget.take(flow, peer, cost);
        self.receiving.set(*peer, token, 0, cost);
    }

    /// Records that a request is no longer being received. It keeps its part of the budget.
    pub(super) fn end_receiving(&mut self, peer: MemberId, token: RequestToken, cost: usize) {
        self.receiving.set(peer, token, cost, 0);
    }

    pub(super) fn release(&mut self, (flow, peer): &Source, cost: usize) {
        self.queue.budget.release(flow, peer, cost);
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.queue.waiting.is_empty()
    }

    pub(super) fn first_waiting(&self, (flow, peer): &Source) -> Option<RequestToken> {
        self.queue.waiting.first_of(peer, flow)
    }

    pub(super) fn enqueue(&mut self, (flow, peer): Source, token: RequestToken) {
        self.queue.waiting.push(peer, flow, token);
    }

    pub(super) fn dequeue(&mut self, (flow, peer): &Source, token: RequestToken) {
        self.queue.waiting.remove(peer, flow, token);
    }

    /// Dequeues the next waiting request that fits, among the sources that `is_ready` accepts.
    pub(super) fn next_waiting(
        &mut self,
        (flow, peer): &Source,
        is_ready: impl Fn(&Source) -> bool,
    ) -> Option<RequestToken> {
        self.queue.next(
            (peer, flow),
            |_, peer| self.receiving.usage(peer) < self.receiving_per_peer,
            |peer, flow| is_ready(&(flow.clone(), *peer)),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Topic;

    fn source(peer: u8, topic: u64) -> Source {
        let topic = Topic::new(topic.to_string()).expect("topic is valid");
        (Flow { stream_type: 1, topic }, MemberId([peer; 32]))
    }

    /// Returns an intake in which peer 1 is at its limit, with request 0.
    fn intake() -> Intake {
        let mut intake = Intake::new(Size::Large);
        intake.admit(&source(1, 0), RequestToken(0), RECEIVING_LARGE_PER_PEER);
        intake
    }

    fn next(intake: &mut Intake) -> Option<u64> {
        intake.next_waiting(&source(9, 0), |_| true).map(|token| token.0)
    }

    #[test]
    fn topic_keeps_its_turn_while_its_peer_is_at_the_limit() {
        let mut intake = intake();
        for (peer, token) in [(1, 1), (2, 2), (1, 3)] {
            intake.enqueue(source(peer, token), RequestToken(token));
        }
        assert_eq!(next(&mut intake), Some(2));

        intake.end_receiving(MemberId([1; 32]), RequestToken(0), RECEIVING_LARGE_PER_PEER);
        assert_eq!(next(&mut intake), Some(1));
    }

    #[test]
    fn blocked_peers_do_not_hide_a_request_for_a_topic_that_has_become_idle() {
        let mut intake = Intake::new(Size::Small);
        for peer in 0..200 {
            intake.enqueue(source(peer, 1), RequestToken(peer.into()));
        }
        intake.enqueue(source(200, 2), RequestToken(200));

        let idle = source(201, 2);
        assert_eq!(
            intake.next_waiting(&idle, |(flow, _)| *flow == idle.0),
            Some(RequestToken(200))
        );
    }

    #[test]
    fn invented_topics_do_not_hide_the_requests_of_other_peers() {
        let mut intake = intake();
        for token in 1..1000 {
            intake.enqueue(source(1, token), RequestToken(token));
        }
        intake.enqueue(source(2, 0), RequestToken(1000));
        assert_eq!(next(&mut intake), Some(1000));
    }
}
