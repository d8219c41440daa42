//! Keeps broadcasts from being lost when their author stops, or delivered twice when a receiver
//! restarts.
//!
//! Before an author stops, it asks its ring neighbours to *confirm* how far they have delivered
//! each of its series. A Byzantine neighbour could confirm a broadcast and never forward it, so
//! each broadcast needs [`Quorum::contacts`] confirmations. Only the neighbours that need the
//! broadcast count, which excludes those that first started after it was sent. If there are fewer
//! such neighbours, all of them must confirm.
//!
//! For example, Alice has sent `0..10`, and requires two confirmations. Dave started after
//! broadcast 5:
//!
//! ```text
//! broadcast         0 1 2 3 4 5 6 7 8 9
//! Bob     0..10     x x x x x x x x x x     x  confirmed
//! Carol   0..4      x x x x . . . . . .     .  needed, but not confirmed
//! Dave    6..9                  x x x .
//! ```
//!
//! Three broadcasts remain unconfirmed: 4, 5 and 9.
//!
//! As a receiver, a member saves its *position* in each series, which is the next sequence number
//! to deliver. [`BroadcastState::restore`] resumes from these positions after a restart.

use super::{
    BroadcastState, RESTART_GAP_GOSSIP_TIMES,
    store::{Position, Stamp},
};
use crate::types::flow::Size;
use ifrit_core::{MemberId, Mono, Now, Wall, params::Params, records::SeriesId};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// The local member's broadcasts to one topic.
#[derive(Debug, Default)]
pub(super) struct Published {
    /// The end of the range that has been sent to any neighbour.
    pub(super) uploaded: u64,
    /// Size of the broadcasts beyond that range.
    pub(super) unsent_bytes: usize,
    /// Time at which those broadcasts stop holding back new ones, unless one of them is sent first.
    pub(super) stalls_at: Mono,
    /// The position up to which broadcasts have been handed over, and when it last advanced. A
    /// broadcast is handed over once some neighbour has confirmed it, or if there was no other
    /// member.
    handed_over: (u64, Mono),
    /// The broadcasts below this sequence number were handed over so long ago that they need no
    /// further confirmation (see [`BroadcastState::settle`]).
    settled: u64,
}

impl Published {
    /// Returns `true` if the broadcast lies beyond the range that has been sent to any neighbour.
    pub(super) fn is_unsent(&self, sequence: u64) -> bool {
        sequence >= self.uploaded
    }

    /// Returns `true` if some neighbour has confirmed the broadcast, or if there was no other
    /// member.
    pub(super) fn is_handed_over(&self, sequence: u64) -> bool {
        let (handed_over_end, _) = self.handed_over;
        sequence < handed_over_end
    }

    /// Returns the number of unconfirmed broadcasts, given the range that each of the quorum's
    /// neighbours has confirmed. A neighbour needs no broadcasts before the start of its range.
    fn unconfirmed(&self, stored: Range<u64>, confirmed: &[Range<u64>], quorum: &Quorum) -> usize {
        let (handed_over_end, _) = self.handed_over;

        // Split the series wherever a neighbour's range starts, so that the same neighbours need
        // all broadcasts of a part. The parts in the module's example are `0..6` and `6..10`.
        let starts = confirmed.iter().map(|range| range.start);
        let bounds: BTreeSet<_> = starts.chain([0, stored.end]).collect();

        let mut count = 0;
        for (&start, &end) in bounds.iter().zip(bounds.iter().skip(1)) {
            let needing = confirmed.iter().filter(|range| range.start <= start);
            let mut positions: Vec<_> = needing.map(|range| range.end).collect();
            positions.sort_unstable_by(|a, b| b.cmp(a));

            // The position that `contacts` of them have reached, or all of them if there are fewer.
            let quorum_position = positions.iter().take(quorum.contacts).next_back();
            let confirmed_end = match quorum_position {
                Some(&position) => position.max(self.settled),
                // No neighbour needs these broadcasts, and there is no other member.
                None if quorum.peers <= confirmed.len() => end,
                // No neighbour is left to ask, as when a whole cluster stops. Earlier confirmations
                // must do.
                None if confirmed.is_empty() => handed_over_end,
                // No neighbour needs them, but another member may. Count those that are still
                // stored and were never handed over.
                None => handed_over_end.max(stored.start),
            };
            count += (end - confirmed_end.clamp(start, end)) as usize;
        }
        count
    }
}

/// The members that can take over the work of a member that stops.
#[derive(Debug)]
pub(crate) struct Quorum {
    /// The connected ring neighbours.
    pub(crate) neighbours: Vec<MemberId>,
    /// Number of neighbours of which at least one is assumed to be correct (R9).
    pub(crate) contacts: usize,
    /// Number of other members that may be running.
    pub(crate) peers: usize,
}

/// Size of a saved position: the author, its floor, the generation, the next sequence number and
/// the topic.
const POSITION_LEN: usize = 64;

fn encode(Position { series_id, floor, next }: Position) -> Vec<u8> {
    let numbers = [floor, series_id.generation, next].map(u64::to_be_bytes);
    [&series_id.author.0[..], numbers.as_flattened(), &series_id.topic].concat()
}

impl BroadcastState {
    /// Exempts from confirmation the broadcasts that a neighbour took over at least a detection
    /// bound ago. Pings have since announced them to the connected neighbours, and a silent
    /// neighbour could otherwise delay every stop.
    pub(crate) fn settle(&mut self, now: Mono) {
        let bound = Params::derive(&self.cluster).detection;
        for published in self.published.values_mut() {
            let (handed_over_end, handed_over_at) = published.handed_over;
            if now.since(handed_over_at) >= bound {
                published.settled = handed_over_end;
            }
        }
    }

    /// Records that the cluster has no other member, so that members that join later need none of
    /// the broadcasts sent so far.
    pub(crate) fn on_alone(&mut self, now: Mono) {
        for (series_id, published) in &mut self.published {
            let (stored, _) = self.store.range(*series_id);
            published.handed_over = (stored.end, now);
        }
    }

    /// Announces each local series to every neighbour that has not confirmed all of it, and asks
    /// for its position.
    pub(crate) fn request_confirmations(&mut self) {
        for (series_id, published) in &self.published {
            let (stored, _) = self.store.range(*series_id);
            if published.settled >= stored.end {
                continue;
            }

            for (id, peer) in &mut self.peers {
                if peer.confirmed(*series_id, &self.store).end < stored.end {
                    peer.queue_range(*series_id);
                    peer.uploads(Size::Small).to_confirm.insert(*series_id);
                    self.active.insert(*id);
                }
            }
        }
    }

    pub(super) fn on_confirmation(
        &mut self,
        now: Mono,
        from: MemberId,
        series_id: SeriesId,
        next: u64,
    ) {
        let Some(published) = self.published.get_mut(&series_id) else { return };
        let Some(peer) = self.peers.get_mut(&from) else { return };

        let (stored, _) = self.store.range(series_id);
        // The cap keeps a peer from confirming broadcasts that have not been sent yet.
        peer.confirmed.insert(series_id, next.min(stored.end));

        // A neighbour that started recently confirms only the end of the series. That must not
        // count as a handover of earlier broadcasts that are still stored.
        let confirmed = peer.confirmed(series_id, &self.store);
        let (handed_over_end, _) = published.handed_over;
        if confirmed.contains(&handed_over_end.max(stored.start)) {
            published.handed_over = (confirmed.end, now);
        }
    }

    /// Returns the number of local broadcasts that are not settled, and that too few of the
    /// neighbours that need them have confirmed.
    pub(crate) fn unconfirmed(&self, quorum: &Quorum) -> usize {
        let mut count = 0;
        for (series_id, published) in &self.published {
            let (stored, _) = self.store.range(*series_id);
            let confirmed_by = |id: &MemberId| {
                self.peers.get(id).map_or(0..0, |peer| peer.confirmed(*series_id, &self.store))
            };
            let confirmed: Vec<_> = quorum.neighbours.iter().map(confirmed_by).collect();
            count += published.unconfirmed(stored, &confirmed, quorum);
        }
        count
    }

    /// Encodes the time of the member's first start, and the position up to which each series has
    /// been delivered.
    pub(crate) fn positions(&self) -> Vec<u8> {
        let mut out = self.first_start.as_unix_millis().to_be_bytes().to_vec();
        out.extend(self.store.positions().flat_map(encode));
        out
    }

    /// Encodes the positions of the broadcasts that this process has sent. Appended to earlier
    /// [`Self::positions`], they replace the positions of the same series.
    pub(crate) fn own_positions(&self) -> impl Iterator<Item = u8> {
        let is_own = |position: &Position| self.published.contains_key(&position.series_id);
        self.store.positions().filter(is_own).flat_map(encode)
    }

    /// Encodes positions that are moved back to `next`, so that broadcasts that the application has
    /// not processed are delivered again after a restart. Like [`Self::own_positions`], these
    /// replace earlier positions.
    pub(crate) fn rewound_positions(
        &self,
        next: &BTreeMap<SeriesId, u64>,
    ) -> impl Iterator<Item = u8> {
        let rewind = |position: Position| {
            let next = position.next.min(*next.get(&position.series_id)?);
            Some(Position { next, ..position })
        };
        self.store.positions().filter_map(rewind).flat_map(encode)
    }

    /// Skips the broadcasts that an earlier generation has delivered, given its
    /// [`Self::positions`]. Unless the member `wants_history`, also skips those from before its
    /// first start.
    pub(crate) fn restore(&mut self, now: Now, saved: &[u8], wants_history: bool) {
        let (first_start, positions) = match saved.split_first_chunk() {
            Some((time, positions)) => {
                (Wall::from_unix_millis(u64::from_be_bytes(*time)), positions)
            }
            None => (now.wall, &[][..]),
        };

        // If the clock has been set back, the member's age is only known to within the clock skew.
        let first_start = if first_start > now.wall {
            Wall::from_unix_millis(
                now.wall
                    .as_unix_millis()
                    .saturating_sub(self.cluster.max_clock_skew().as_millis() as u64),
            )
        } else {
            first_start
        };

        self.first_start = first_start;
        self.restored_at = now;
        if !saved.is_empty() {
            // The first neighbours may have restarted too, and lost their stored broadcasts. Allow
            // time for more links to come up before reporting any broadcast as missed.
            self.gaps_until = now.mono + self.gossip_time * RESTART_GAP_GOSSIP_TIMES;
        }
        if !wants_history {
            let age = now.wall.since(first_start).as_millis() as u64;
            self.since = Stamp::at(now.mono).earlier_by(age);
            self.history_until = first_start;
        }

        // A later entry for a series overwrites an earlier one, which is how appended positions
        // take effect.
        let (positions, _) = positions.as_chunks::<POSITION_LEN>();
        for (author, rest) in positions.iter().filter_map(|bytes| bytes.split_first_chunk()) {
            let (&[floor, generation, next, topic], _) = rest.as_chunks() else { continue };
            let [floor, generation, next] = [floor, generation, next].map(u64::from_be_bytes);
            let series_id = SeriesId { author: MemberId(*author), generation, topic };
            self.store.restore(now.mono, Position { series_id, floor, next });
        }
    }
}
