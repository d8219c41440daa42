//! Limits the work that each peer may cause (R23).
//!
//! **Uniform cost.** A frame costs [`FRAME_WORK`] plus one unit per unpacked byte. The sender
//! is charged up front, regardless of the frame's contents. One unit represents 20 ns of CPU time.
//! Most frame types take less; announcements of known members take 23 ns. `cargo bench
//! --bench frames` prints the figure for each type. Two things are not covered: signature
//! verification, which is needed only for new records and for forgeries that close the link, and
//! building responses, which R8 bounds in bytes.
//!
//! **Shared budget.** All peers share [`WORK_PER_SECOND`], about a quarter of a core, in equal
//! parts. A peer accumulates unused budget up to [`WORK_BURST`], which is enough for a hundred
//! members joining or crashing at once. Once a peer has exhausted that, its frames are rejected, so
//! its lanes are not read for a while and QUIC flow control applies backpressure. Reconnecting does
//! not clear a peer's debt.
//!
//! **Messages.** Application messages (R34) have a second budget of the same size, so that
//! they never delay their sender's rebuttals. One sender may use all of it. Once it is exhausted,
//! only senders within their equal share are read.

use crate::{
    MemberId, Mono,
    limits::{FRAME_WORK, MESSAGE_BYTES_PER_WORK, WORK_BURST, WORK_PER_SECOND},
    util::{
        id_map::IdMap,
        rate_limit::{RateLimit, TokenBucket},
    },
    wire::pack::unpacked_len,
};

/// Returns the cost of a frame without unpacking it.
pub(crate) fn frame_cost(frame: &[u8]) -> u64 {
    FRAME_WORK + unpacked_len(frame) as u64
}

const LIMIT: RateLimit = RateLimit::per_second(WORK_BURST, WORK_PER_SECOND);

/// Tracks the work caused by each peer.
#[derive(Debug, Default)]
pub(crate) struct WorkBudget {
    /// Token bucket of each peer. Full buckets are dropped.
    peers: IdMap<TokenBucket>,
    /// Virtual clock of the buckets. As in fair queueing, it is slowed by a factor equal to the
    /// number of links, so a debt represents the same amount of work when that number changes.
    clock: Mono,
    /// Real time at which `clock` last advanced.
    advanced_at: Mono,
    /// Total work since startup.
    total: u64,
}

impl WorkBudget {
    /// Returns the virtual time, given that `links` peers share the budget.
    fn virtual_time(&self, links: usize, now: Mono) -> Mono {
        let shares = u32::try_from(links.max(1)).unwrap_or(u32::MAX);
        self.clock + now.since(self.advanced_at) / shares
    }

    /// Returns `true` if `peer` has exhausted its budget and its frames must be rejected for now.
    pub(crate) fn is_exhausted(&self, peer: &MemberId, links: usize, now: Mono) -> bool {
        self.peers
            .get(peer)
            .is_some_and(|bucket| !bucket.has(1, LIMIT, self.virtual_time(links, now)))
    }

    pub(crate) fn charge(&mut self, peer: MemberId, work: u64, links: usize, now: Mono) {
        self.clock = self.virtual_time(links, now);
        self.advanced_at = now;

        let bucket = self.peers.get_or_insert_with(peer, TokenBucket::default);
        bucket.take(work, LIMIT, self.clock);
        self.total += work;
    }

    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// Drops full buckets.
    pub(crate) fn sweep(&mut self, links: usize, now: Mono) {
        let now = self.virtual_time(links, now);
        self.peers.retain(|_, bucket| !bucket.is_full(now));
    }
}

/// Tracks the work caused by application messages.
#[derive(Debug, Default)]
pub(crate) struct MessageBudget {
    /// The budget of all senders together.
    combined: TokenBucket,
    shares: WorkBudget,
    total: u64,
}

impl MessageBudget {
    /// Returns `true` if the messages of `peer` must be rejected for now.
    pub(crate) fn is_exhausted(&self, peer: &MemberId, links: usize, now: Mono) -> bool {
        !self.combined.has(1, LIMIT, now) && self.shares.is_exhausted(peer, links, now)
    }

    pub(crate) fn charge(&mut self, peer: MemberId, frame: &[u8], links: usize, now: Mono) {
        let work = FRAME_WORK + frame.len() as u64 / MESSAGE_BYTES_PER_WORK;

        // Budget that no other peer has claimed does not become this peer's debt.
        if !self.shares.is_exhausted(&peer, links, now) {
            self.shares.charge(peer, work, links, now);
        }

        self.combined.take(work, LIMIT, now);
        self.total += FRAME_WORK + frame.len() as u64;
    }

    /// Returns the work since startup, counting bytes in full, which keeps a driver's turns short.
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    pub(crate) fn sweep(&mut self, links: usize, now: Mono) {
        self.shares.sweep(links, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{codes::FRAME_PACKED, crypto::hash, limits::FRAME_MAX};
    use core::time::Duration;

    #[test]
    fn r23_packed_frame_is_charged_by_unpacked_size() {
        assert_eq!(frame_cost(&[7; 50]), FRAME_WORK + 50);
        assert_eq!(frame_cost(&[FRAME_PACKED, 255, 255, 0]), FRAME_WORK + FRAME_MAX as u64 - 1);
        assert_eq!(frame_cost(&[FRAME_PACKED]), FRAME_WORK + 1);
    }

    /// Load offered by each peer per millisecond, which exceeds the total budget.
    const WORK_PER_MS: u64 = 20_000;

    #[test]
    fn r23_total_work_stays_within_budget() {
        for links in [1, 40, 300] {
            let mut work = WorkBudget::default();
            let mut now = Mono(0);

            for _ in 0..10_000 {
                for peer in 0..links {
                    let peer = MemberId(hash(b"peer", &[&(peer as u32).to_le_bytes()]));
                    if !work.is_exhausted(&peer, links, now) {
                        work.charge(peer, WORK_PER_MS, links, now);
                    }
                }
                now = now + Duration::from_millis(1);
            }

            let max_work = WORK_PER_SECOND * 10 + links as u64 * (WORK_BURST + WORK_PER_MS);
            assert!(
                work.total() <= max_work && work.total() > WORK_PER_SECOND * 9,
                "{links}: {}",
                work.total()
            );

            work.sweep(links, now + Duration::from_secs(3600));
            assert!(work.peers.is_empty());
        }
    }
}
