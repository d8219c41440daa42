//! Hands the local member's broadcasts over to its neighbours before it stops, and carries its
//! delivery positions over to the next run.

use super::BroadcastState;
use ifrit_core::{MemberId, Mono};

impl BroadcastState {
    /// Announces the local run to every neighbour that has not confirmed all of it, and asks each
    /// for its position.
    pub(crate) fn request_confirmations(&mut self) {
        let Some(run_id) = self.local_run else { return };
        let published = self.published();
        for (id, peer) in &mut self.peers {
            if self.confirmed.get(id).is_none_or(|next| *next < published) {
                peer.queue_range(run_id);
                peer.needs_confirmation = true;
                self.confirmed.entry(*id).or_default();
                self.active.insert(*id);
            }
        }
    }

    pub(super) fn on_confirmation(&mut self, from: MemberId, next: u64) {
        let published = self.published();
        if let Some(confirmed) = self.confirmed.get_mut(&from) {
            *confirmed = next.min(published);
        }
    }

    /// Returns the number of local broadcasts that were relayed so long ago that they need no
    /// confirmation. Otherwise the last members of a cluster to stop would wait in vain.
    pub(crate) fn settled(&self, now: Mono) -> u64 {
        let (end, at) = self.uploaded;
        if now.since(at) >= self.delta { end } else { 0 }
    }

    /// Returns the number of local broadcasts after the first `settled` that fewer than
    /// `neighbours` peers have confirmed.
    pub(crate) fn unconfirmed(&self, settled: u64, neighbours: usize) -> usize {
        let Some(rank) = neighbours.checked_sub(1) else { return 0 };
        let mut positions: Vec<u64> = self.confirmed.values().copied().collect();
        positions.sort_unstable_by(|a, b| b.cmp(a));
        self.published()
            .saturating_sub(positions.get(rank).map_or(settled, |next| settled.max(*next)))
            as usize
    }

    fn published(&self) -> u64 {
        self.local_run.map_or(0, |run_id| self.store.range(run_id).0.end)
    }

    /// Encodes the position up to which each run has been delivered.
    pub(crate) fn positions(&self) -> Vec<u8> {
        self.store.positions()
    }

    /// Skips the broadcasts that an earlier run has delivered, given its [`Self::positions`].
    pub(crate) fn restore(&mut self, now: Mono, positions: &[u8]) {
        self.store.restore(now, positions);
    }
}
