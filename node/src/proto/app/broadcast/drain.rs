//! Tracks how far neighbours have taken over the local member's broadcasts, and carries its delivery
//! positions over to the next run.

use super::{BroadcastState, RESTART_GAP_DELTAS, store::Stamp};
use ifrit_core::{MemberId, Mono, Now, Wall, params::Params, records::RunId};
use std::collections::BTreeSet;

/// The local member's broadcasts to one name.
#[derive(Debug, Default)]
pub(super) struct Published {
    /// The end of the range that has been sent to any neighbour, and when it was sent.
    pub(super) uploaded: (u64, Mono),
    /// Size of the broadcasts beyond that range.
    pub(super) unsent_bytes: usize,
    /// The position up to which some neighbour has confirmed each broadcast, or there was no other
    /// member, and when it last advanced.
    relayed: (u64, Mono),
    /// Number of broadcasts that need no confirmation.
    settled: u64,
}

/// The members that can take over the work of a member that stops.
#[derive(Debug)]
pub(crate) struct Quorum {
    /// The connected ring neighbours.
    pub(crate) neighbours: Vec<MemberId>,
    /// Number of neighbours of which at least one is assumed to be correct (R16).
    pub(crate) contacts: usize,
    /// Number of other members that may be running.
    pub(crate) peers: usize,
}

/// Size of a saved position: the author, its floor, the run, the next sequence number and the name.
const POSITION_LEN: usize = 64;
/// Size of a position of version 0.1.0, which had no name and was not preceded by a time.
const OLD_POSITION_LEN: usize = 56;
/// Starts the saved state. No position of version 0.1.0 does, except with probability 2⁻⁶⁴.
const MAGIC: [u8; 8] = *b"position";

impl BroadcastState {
    /// Exempts the broadcasts that a neighbour took over a detection bound ago from confirmation. Pings have
    /// announced them to the connected ones since, and a silent neighbour could otherwise delay every stop.
    pub(crate) fn settle(&mut self, now: Mono) {
        let bound = Params::derive(&self.network).detection;
        for published in self.published.values_mut().filter(|it| now.since(it.relayed.1) >= bound) {
            published.settled = published.relayed.0;
        }
    }

    /// Records that the network has no other member, so that later ones need none of the broadcasts so far.
    pub(crate) fn on_alone(&mut self, now: Mono) {
        for (run_id, published) in &mut self.published {
            published.relayed = (self.store.range(*run_id).0.end, now);
        }
    }

    /// Announces each local run to every neighbour that has not confirmed all of it, and asks for its
    /// position.
    pub(crate) fn request_confirmations(&mut self) {
        for (run_id, published) in &self.published {
            let end = self.store.range(*run_id).0.end;
            for (id, peer) in self.peers.iter_mut().filter(|_| published.settled < end) {
                if peer.confirmed(*run_id, &self.store).end < end {
                    peer.queue_range(*run_id);
                    peer.to_confirm.insert(*run_id);
                    self.active.insert(*id);
                }
            }
        }
    }

    pub(super) fn on_confirmation(&mut self, now: Mono, from: MemberId, run_id: RunId, next: u64) {
        let (Some(Published { relayed, .. }), Some(peer)) =
            (self.published.get_mut(&run_id), self.peers.get_mut(&from))
        else {
            return;
        };
        let stored = self.store.range(run_id).0;
        peer.confirmed.insert(run_id, next.min(stored.end));
        let confirmed = peer.confirmed(run_id, &self.store);
        if confirmed.contains(&relayed.0.max(stored.start)) {
            *relayed = (confirmed.end, now);
        }
    }

    /// Returns the number of local broadcasts that are not settled, and that too few of the neighbours
    /// that need them have confirmed.
    pub(crate) fn unconfirmed(&self, quorum: &Quorum) -> usize {
        let unconfirmed = |(run_id, published): (&RunId, &Published)| {
            let stored = self.store.range(*run_id).0;
            let confirmed =
                |id| self.peers.get(id).map_or(0..0, |it| it.confirmed(*run_id, &self.store));
            let ranges = Vec::from_iter(quorum.neighbours.iter().map(confirmed));
            // Between two of these bounds, the same neighbours need each broadcast.
            let bounds =
                BTreeSet::from_iter(ranges.iter().map(|it| it.start).chain([0, stored.end]));
            let missing = |(&start, &end): (&u64, &u64)| {
                let mut positions =
                    Vec::from_iter(ranges.iter().filter(|it| it.start <= start).map(|it| it.end));
                positions.sort_unstable_by(|a, b| b.cmp(a));
                let done = match positions.iter().take(quorum.contacts).next_back() {
                    Some(next) => published.settled.max(*next),
                    None if quorum.peers <= ranges.len() => end,
                    // The last members of a cluster to stop have only their earlier confirmations.
                    None if ranges.is_empty() => published.relayed.0,
                    None => published.relayed.0.max(stored.start),
                };
                (end - done.clamp(start, end)) as usize
            };
            bounds.iter().zip(bounds.iter().skip(1)).map(missing).sum::<usize>()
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
        if !saved.is_empty() {
            self.gaps_until = now.mono + self.delta * RESTART_GAP_DELTAS;
        }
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
