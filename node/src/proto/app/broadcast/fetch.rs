//! The missing broadcasts of one run: who offers them, who was asked, and what waits for earlier ones.

use super::peer::PeerState;
use ifrit_core::{MemberId, Mono, records::BroadcastMessage};
use std::{collections::BTreeMap, ops::Range, time::Duration};

/// What a neighbour offers of the run.
#[derive(Debug)]
pub(super) struct Offer {
    pub(super) range: Range<u64>,
    /// Earlier offers have lower numbers, and are used first.
    pub(super) order: u64,
}

/// One broadcast requested from one neighbour. Streams are reliable, so no request is repeated.
#[derive(Debug)]
pub(super) struct BodyRequest {
    pub(super) peer: MemberId,
    at: Mono,
    /// Whether the neighbour was too slow, and that was counted as a fault.
    pub(super) blamed: bool,
}

#[derive(Debug, Default)]
pub(super) struct Fetch {
    pub(super) offers: BTreeMap<MemberId, Offer>,
    pub(super) asks: BTreeMap<u64, Vec<BodyRequest>>,
    /// Verified broadcasts that arrived before earlier ones.
    pub(super) waiting: BTreeMap<u64, BroadcastMessage>,
    /// Since when later broadcasts wait only because of a gap.
    pub(super) blocked: Option<Mono>,
    /// How often a part of that gap was skipped, because a neighbour offered a later part.
    pub(super) islands: u8,
    /// When to continue without new input.
    pub(super) timer: Option<Mono>,
}

impl Fetch {
    /// The lowest number from `from` on that a neighbour offers.
    pub(super) fn next_offered(&self, from: u64, of: impl Fn(&MemberId) -> bool) -> Option<u64> {
        let open = self.offers.iter().filter(|(peer, offer)| offer.range.end > from && of(peer));
        open.map(|(_, offer)| offer.range.start.max(from)).min()
    }

    pub(super) fn ask(&mut self, now: Mono, sequence: u64, peer: MemberId) {
        self.asks.entry(sequence).or_default().push(BodyRequest { peer, at: now, blamed: false });
    }

    pub(super) fn was_asked(&self, sequence: u64, peer: &MemberId) -> bool {
        self.asks.get(&sequence).is_some_and(|asks| asks.iter().any(|ask| ask.peer == *peer))
    }

    /// Withdraws a request.
    pub(super) fn unask(&mut self, sequence: u64, peer: &MemberId) -> Option<BodyRequest> {
        let asks = self.asks.get_mut(&sequence)?;
        let at = asks.iter().position(|ask| ask.peer == *peer)?;
        let ask = asks.swap_remove(at);
        if asks.is_empty() {
            self.asks.remove(&sequence);
        }
        Some(ask)
    }

    /// Withdraws all requests to a peer except those in `keep`.
    pub(super) fn unask_all(&mut self, peer: &MemberId, keep: &Range<u64>) -> Vec<BodyRequest> {
        let mine: Vec<_> = self.asks.keys().copied().filter(|sequence| !keep.contains(sequence)).collect();
        mine.into_iter().filter_map(|sequence| self.unask(sequence, peer)).collect()
    }

    /// When the last request for `sequence` is overdue; `None` if there is none. A request for the next
    /// broadcast is overdue after `patience`. Others are overdue only if their peer has sent nothing for that
    /// long.
    pub(super) fn late_at(
        &self,
        sequence: u64,
        is_next: bool,
        patience: Duration,
        peers: &BTreeMap<MemberId, PeerState>,
    ) -> Option<Mono> {
        let late = |ask: &BodyRequest| {
            let gave = peers.get(&ask.peer).map_or(ask.at, |peer| peer.gave);
            (if is_next { ask.at } else { ask.at.max(gave) }) + patience
        };
        self.asks.get(&sequence)?.iter().map(late).max()
    }

    /// The neighbours whose request for `sequence` is overdue. Each is returned once.
    pub(super) fn blame(&mut self, sequence: u64) -> Vec<MemberId> {
        let asks = self.asks.get_mut(&sequence).into_iter().flatten();
        asks.filter_map(|ask| (!std::mem::replace(&mut ask.blamed, true)).then_some(ask.peer)).collect()
    }
}
