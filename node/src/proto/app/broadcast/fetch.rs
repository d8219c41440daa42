//! Fetch state of one run: neighbours' offers, outstanding requests, and broadcasts buffered out of
//! order.

use super::peer::PeerState;
use ifrit_core::{MemberId, Mono, records::BroadcastMessage};
use std::{collections::BTreeMap, ops::Range, time::Duration};

/// The range of sequence numbers that a neighbour offers.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) range: Range<u64>,
    /// Arrival order. Earlier offers have lower values and are preferred.
    pub(super) order: u64,
}

/// A request to one neighbour for one broadcast. Streams are reliable, so requests are never
/// retransmitted.
#[derive(Debug)]
pub(super) struct BodyRequest {
    pub(super) peer: MemberId,
    at: Mono,
    /// Whether the request has timed out and been counted as a fault against the neighbour.
    pub(super) is_overdue: bool,
}

#[derive(Debug, Default)]
pub(super) struct Fetch {
    pub(super) offers: BTreeMap<MemberId, Offer>,
    pub(super) requests: BTreeMap<u64, Vec<BodyRequest>>,
    /// Verified broadcasts that arrived out of order.
    pub(super) buffered: BTreeMap<u64, BroadcastMessage>,
    /// Time at which a gap became the only obstacle to delivering the buffered broadcasts.
    pub(super) blocked_since: Option<Mono>,
    /// Number of times part of the current gap was skipped because a neighbour offered a later
    /// part.
    pub(super) partial_skips: u8,
    /// Time at which to resume if no new input arrives.
    pub(super) timer: Option<Mono>,
}

impl Fetch {
    /// Returns the lowest sequence number, at or after `from`, offered by a neighbour that passes
    /// `filter`.
    pub(super) fn next_offered(
        &self,
        from: u64,
        filter: impl Fn(&MemberId) -> bool,
    ) -> Option<u64> {
        let open =
            self.offers.iter().filter(|(peer, offer)| offer.range.end > from && filter(peer));
        open.map(|(_, offer)| offer.range.start.max(from)).min()
    }

    pub(super) fn request(&mut self, now: Mono, sequence: u64, peer: MemberId) {
        self.requests.entry(sequence).or_default().push(BodyRequest {
            peer,
            at: now,
            is_overdue: false,
        });
    }

    pub(super) fn was_requested(&self, sequence: u64, peer: &MemberId) -> bool {
        self.requests
            .get(&sequence)
            .is_some_and(|requests| requests.iter().any(|request| request.peer == *peer))
    }

    pub(super) fn remove_request(&mut self, sequence: u64, peer: &MemberId) -> Option<BodyRequest> {
        let requests = self.requests.get_mut(&sequence)?;
        let at = requests.iter().position(|request| request.peer == *peer)?;
        let request = requests.swap_remove(at);
        if requests.is_empty() {
            self.requests.remove(&sequence);
        }
        Some(request)
    }

    /// Withdraws all requests to a peer except those in `keep`.
    pub(super) fn remove_requests(
        &mut self,
        peer: &MemberId,
        keep: &Range<u64>,
    ) -> Vec<BodyRequest> {
        let sequences: Vec<_> =
            self.requests.keys().copied().filter(|sequence| !keep.contains(sequence)).collect();
        sequences.into_iter().filter_map(|sequence| self.remove_request(sequence, peer)).collect()
    }

    /// Returns the time at which all requests for `sequence` are overdue, or `None` if there are no
    /// requests.
    ///
    /// A request for the next broadcast is overdue after `timeout`. Any other request is overdue
    /// only once its peer has also been silent for that long.
    pub(super) fn overdue_at(
        &self,
        sequence: u64,
        is_next: bool,
        timeout: Duration,
        peers: &BTreeMap<MemberId, PeerState>,
    ) -> Option<Mono> {
        let deadline = |request: &BodyRequest| {
            let last_response =
                peers.get(&request.peer).map_or(request.at, |peer| peer.last_response);
            (if is_next { request.at } else { request.at.max(last_response) }) + timeout
        };
        self.requests.get(&sequence)?.iter().map(deadline).max()
    }

    /// Marks the requests for `sequence` as overdue and returns the peers whose requests were newly
    /// marked.
    pub(super) fn mark_overdue(&mut self, sequence: u64) -> Vec<MemberId> {
        let requests = self.requests.get_mut(&sequence).into_iter().flatten();
        requests
            .filter_map(|request| {
                (!std::mem::replace(&mut request.is_overdue, true)).then_some(request.peer)
            })
            .collect()
    }
}
