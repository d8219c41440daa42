//! Divides the memory for responses fairly among topics and peers.
//!
//! A response's size is known only once its handler has run, when it is too late to make the
//! request wait. Each admitted request therefore reserves the size of its topic's recent responses.

use super::{intake::Source, ledger::Ledger};
use crate::{
    app::api::RequestToken,
    limits::{
        REQUEST_MAX, SEND_WINDOW,
        fair::{Usage, has_share},
    },
    types::flow::{Flow, Size},
};
use std::collections::BTreeMap;

/// Maximum number of topics with an estimate. Peers choose the topics, and an application may
/// respond to any.
const ESTIMATES_MAX: usize = 1024;
/// Bytes below which a source is entitled to its equal share, so that small responses do not wait
/// for large ones.
const SHARE_MIN: usize = SEND_WINDOW as usize;

#[derive(Debug)]
pub(super) struct Backlog {
    capacity: usize,
    /// The responses that are queued or being sent.
    unsent: Ledger<RequestToken>,
    /// The memory that each source uses for unsent responses and for reservations.
    usage: Usage<Source>,
    usage_by_flow: Usage<Flow>,
    /// The expected size of a response, for the flows where that is large.
    estimates: BTreeMap<Flow, usize>,
}

impl Backlog {
    pub(super) fn new(capacity: usize) -> Self {
        Self {
            capacity: capacity.max(2 * REQUEST_MAX),
            unsent: Ledger::default(),
            usage: Usage::default(),
            usage_by_flow: Usage::default(),
            estimates: BTreeMap::new(),
        }
    }

    /// Returns `true` if `source` may start further handlers.
    pub(super) fn admits(&self, source: &Source) -> bool {
        // Reservations cannot be evicted, so the reservations of a topic whose handlers hang could
        // otherwise block all other topics.
        if self.usage_by_flow.of(&source.0) == 0 {
            return true;
        }

        let held = self.usage.of(source);
        let estimate = self.estimates.get(&source.0).copied().unwrap_or(0);

        // A source that holds little gets its equal share, if necessary by eviction. Otherwise a
        // few peers that never read their responses could lock out all others.
        let is_entitled = held < SHARE_MIN && estimate < self.capacity / (self.usage.len() + 1);
        is_entitled || has_share(held, self.usage.total() + estimate, self.capacity)
    }

    /// Reserves memory for a response, and returns the amount.
    pub(super) fn reserve(&mut self, source: &Source) -> usize {
        let Some(&estimate) = self.estimates.get(&source.0) else { return 0 };
        self.charge(source, estimate);
        estimate
    }

    pub(super) fn unreserve(&mut self, source: &Source, amount: usize) {
        self.usage.remove(source, amount);
        self.usage_by_flow.remove(&source.0, amount);
    }

    fn charge(&mut self, source: &Source, amount: usize) {
        self.usage.add(source, amount);
        self.usage_by_flow.add(&source.0, amount);
    }

    /// Adds a response of `len` bytes after its status byte.
    pub(super) fn add(&mut self, source: &Source, token: RequestToken, len: usize) {
        self.unsent.set(source.1, token, 0, 1 + len);
        self.charge(source, 1 + len);
    }

    pub(super) fn remove(&mut self, source: &Source, token: RequestToken, len: usize) {
        self.unsent.set(source.1, token, 1 + len, 0);
        self.unreserve(source, 1 + len);
    }

    /// An estimate rises at once, because an estimate that is too low loses responses. It falls by
    /// a quarter per response.
    pub(super) fn update_estimate(&mut self, flow: &Flow, len: usize) {
        let previous = self.estimates.remove(flow).unwrap_or(0);
        let estimate = len.max(previous - previous / 4);
        if Size::of(estimate) == Size::Small {
            return;
        }

        if self.estimates.len() == ESTIMATES_MAX {
            self.estimates.pop_first();
        }
        self.estimates.insert(flow.clone(), estimate);
    }

    /// Returns the response to evict if the memory limit is exceeded: the largest response of the
    /// peer with the most unsent data.
    pub(super) fn victim(&self) -> Option<RequestToken> {
        if self.unsent_bytes() <= self.capacity {
            return None;
        }
        self.unsent.largest().map(|(_, token, _)| token)
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.unsent.total()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ifrit_core::MemberId;

    #[test]
    fn single_downloads_by_many_peers_wait_instead_of_being_evicted() {
        let mut backlog = Backlog::new(20 * REQUEST_MAX);
        for peer in 0..100 {
            let source = (Flow::of_type(1), MemberId([peer; 32]));
            if backlog.admits(&source) {
                backlog.add(&source, RequestToken(peer.into()), REQUEST_MAX);
                backlog.update_estimate(&source.0, REQUEST_MAX);
            }
        }

        assert_eq!((backlog.usage.len(), backlog.victim()), (19, None));
        backlog.update_estimate(&Flow::of_type(2), REQUEST_MAX);
        assert!(
            backlog.admits(&(Flow::of_type(2), MemberId([0; 32]))),
            "an idle topic does not wait"
        );
    }
}
