//! Tracks how far neighbours have taken over the local member's broadcasts, and carries its delivery
//! positions over to the next run.

use super::{BroadcastState, store::Stamp};
use ifrit_core::{MemberId, Mono, Now, Wall, records::RunId};
use std::collections::BTreeMap;

/// The local member's broadcasts to one name.
#[derive(Debug, Default)]
pub(super) struct Published {
    /// The end of the range that has been sent to any neighbour, and when it was sent.
    pub(super) uploaded: (u64, Mono),
    /// Size of the broadcasts beyond that range.
    pub(super) unsent_bytes: usize,
    /// The highest position that any neighbour has confirmed.
    relayed: u64,
    /// Number of broadcasts that need no confirmation.
    settled: u64,
    /// The position that each neighbour has confirmed, among those that were asked.
    confirmed: BTreeMap<MemberId, u64>,
}

/// Size of a saved position: the author, its floor, the run, the next sequence number and the name.
const POSITION_LEN: usize = 64;
/// Size of a position of version 0.1.0, which had no name and was not preceded by a time.
const OLD_POSITION_LEN: usize = 56;
/// Starts the saved state. No position of version 0.1.0 does, except with probability 2⁻⁶⁴.
const MAGIC: [u8; 8] = *b"position";

impl BroadcastState {
    /// Exempts the broadcasts that a neighbour took over long ago from confirmation. Otherwise the last members
    /// of a cluster to stop would wait in vain.
    pub(crate) fn settle(&mut self, now: Mono) {
        for published in
            self.published.values_mut().filter(|it| now.since(it.uploaded.1) >= self.delta)
        {
            published.settled = published.relayed;
        }
    }

    /// Announces each local run to every neighbour that has not confirmed all of it, and asks for its
    /// position.
    pub(crate) fn request_confirmations(&mut self) {
        for (run_id, published) in &mut self.published {
            let end = self.store.range(*run_id).0.end;
            for (id, peer) in self.peers.iter_mut().filter(|_| published.settled < end) {
                let confirmed = published.confirmed.entry(*id).or_default();
                // A newcomer needs none of the broadcasts from before its start.
                if peer
                    .started_at
                    .is_some_and(|at| self.store.first_since(*run_id, at) == (end, true))
                {
                    *confirmed = end;
                }
                if *confirmed < end {
                    peer.queue_range(*run_id);
                    peer.to_confirm.insert(*run_id);
                    self.active.insert(*id);
                }
            }
        }
    }

    pub(super) fn on_confirmation(&mut self, from: MemberId, run_id: RunId, next: u64) {
        let Some(published) = self.published.get_mut(&run_id) else { return };
        let next = next.min(self.store.range(run_id).0.end);
        published.relayed = published.relayed.max(next);
        published.confirmed.entry(from).and_modify(|confirmed| *confirmed = next);
    }

    /// Returns the number of local broadcasts that are not settled, and that fewer than `neighbours`
    /// peers have confirmed.
    pub(crate) fn unconfirmed(&self, neighbours: usize) -> usize {
        let Some(rank) = neighbours.checked_sub(1) else { return 0 };
        let unconfirmed = |(run_id, published): (&RunId, &Published)| {
            let mut positions: Vec<u64> = published.confirmed.values().copied().collect();
            positions.sort_unstable_by(|a, b| b.cmp(a));
            let done = positions.get(rank).map_or(0, |next| *next).max(published.settled);
            (self.store.range(*run_id).0.end - done) as usize
        };
        self.published.iter().map(unconfirmed).sum()
    }

    /// Encodes the time of the member's first start, and the position up to which each run has been
    /// delivered.
    pub(crate) fn positions(&self) -> Vec<u8> {
        let mut out = [MAGIC, self.first_start.0.to_be_bytes()].concat();
        for (RunId { author, run, name }, floor, next) in self.store.positions() {
            out.extend(author.0);
            out.extend([floor, run, next].map(u64::to_be_bytes).as_flattened());
            out.extend(name);
        }
        out
    }

    /// Skips the broadcasts that an earlier run has delivered, given its [`Self::positions`]. Unless the
    /// member `wants_history`, also skips those from before its first start.
    pub(crate) fn restore(&mut self, now: Now, saved: &[u8], wants_history: bool) {
        let (first_start, positions, len) = match saved
            .strip_prefix(&MAGIC)
            .and_then(<[u8]>::split_first_chunk)
        {
            Some((time, rest)) => (Wall(u64::from_be_bytes(*time)), rest, POSITION_LEN),
            None => (if saved.is_empty() { now.wall } else { Wall(0) }, saved, OLD_POSITION_LEN),
        };
        // If the clock has been set back, the member's age is only known to within the clock skew.
        let first_start = if first_start > now.wall {
            Wall(now.wall.0.saturating_sub(self.network.max_clock_skew().as_millis() as u64))
        } else {
            first_start
        };
        (self.first_start, self.restored_at) = (first_start, now);
        if !wants_history {
            self.since =
                Stamp::at(now.mono).earlier_by(now.wall.since(first_start).as_millis() as u64);
        }
        for (id, rest) in positions.chunks_exact(len).filter_map(<[u8]>::split_first_chunk) {
            let ([floor, run, next, name @ ..], _) = rest.as_chunks() else { continue };
            let [floor, run, next] = [*floor, *run, *next].map(u64::from_be_bytes);
            let name = name.first().copied().unwrap_or_default();
            self.store.restore(now.mono, (RunId { author: MemberId(*id), run, name }, floor, next));
        }
    }
}
