//! How much work each peer may cause (R11).
//!
//! **R11, one price.** A frame costs [`FRAME_WORK`], and one unit for each of its bytes after unpacking. Its sender is
//! charged before anything else happens, whatever the frame contains. A unit stands for 20 ns of CPU time. Most kinds
//! of frames take less; announcements of known members take 23 ns. `cargo bench -p ifrit-sim --bench frames` prints it
//! for each kind. The price does not cover two things. One is signature checks: a record costs one only if it is new
//! here, or ends the link. The other is the preparation of answers, which R13 bounds in bytes.
//!
//! **R11, one budget.** All peers together may cause [`WORK_PER_SECOND`], about a quarter of a core, each an equal
//! share. A peer may save what it does not use, up to [`WORK_BURST`]: enough for a hundred members that join or crash
//! at once. If a peer owes more than that, its frames are refused. So its lanes are not read for a while, and QUIC's
//! flow control holds the peer back. A new link does not cancel old debts.

use crate::{
    id::MemberId,
    id_map::IdMap,
    limits::{FRAME_WORK, WORK_BURST, WORK_PER_SECOND},
    rate_limit::{RateLimit, TokenBucket},
    time::Mono,
    wire::pack::unpacked_len,
};

/// The price of a frame, computed without unpacking it.
pub(crate) fn price(frame: &[u8]) -> u64 {
    FRAME_WORK + unpacked_len(frame) as u64
}

const LIMIT: RateLimit = RateLimit::per_second(WORK_BURST, WORK_PER_SECOND);

/// The work that each peer has caused.
#[derive(Debug, Default)]
pub(crate) struct WorkBudget {
    /// Full buckets are dropped.
    peers: IdMap<TokenBucket>,
    /// The virtual clock of the buckets, and the real time at which it was last advanced. It runs slower by the number of
    /// links, as in fair queueing. So a debt stays the same amount of work when that number changes.
    clock: (Mono, Mono),
    /// All work since the start.
    total: u64,
}

impl WorkBudget {
    /// The virtual time. `links`: how many peers share the budget.
    fn virtual_time(&self, links: usize, now: Mono) -> Mono {
        let (virtual_time, advanced) = self.clock;
        virtual_time + now.since(advanced) / u32::try_from(links.max(1)).unwrap_or(u32::MAX)
    }

    /// Whether no more frames of `peer` are accepted for now.
    pub(crate) fn is_over(&self, peer: &MemberId, links: usize, now: Mono) -> bool {
        self.peers.get(peer).is_some_and(|bucket| !bucket.has(1, LIMIT, self.virtual_time(links, now)))
    }

    /// Charges `peer` for work that it causes now.
    pub(crate) fn charge(&mut self, peer: MemberId, work: u64, links: usize, now: Mono) {
        self.clock = (self.virtual_time(links, now), now);
        self.peers.get_or_insert_with(peer, TokenBucket::default).take(work, LIMIT, self.clock.0);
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{crypto::hash, limits::FRAME_MAX, tags::FRAME_PACKED};
    use core::time::Duration;

    #[test]
    fn r11_a_packed_frame_costs_what_is_in_it() {
        assert_eq!(price(&[7; 50]), FRAME_WORK + 50);
        assert_eq!(price(&[FRAME_PACKED, 255, 255, 0]), FRAME_WORK + FRAME_MAX as u64 - 1);
        assert_eq!(price(&[FRAME_PACKED]), FRAME_WORK + 1);
    }

    /// What each peer asks for in a millisecond: more than all may have.
    const EACH: u64 = 20_000;

    #[test]
    fn r11_all_peers_together_cause_no_more_than_the_budget() {
        for links in [1, 40, 300] {
            let mut work = WorkBudget::default();
            let mut now = Mono(0);
            for _ in 0..10_000 {
                for peer in 0..links {
                    let peer = MemberId(hash(b"peer", &[&(peer as u32).to_le_bytes()]));
                    if !work.is_over(&peer, links, now) {
                        work.charge(peer, EACH, links, now);
                    }
                }
                now = now + Duration::from_millis(1);
            }
            let most = WORK_PER_SECOND * 10 + links as u64 * (WORK_BURST + EACH);
            assert!(work.total() <= most && work.total() > WORK_PER_SECOND * 9, "{links}: {}", work.total());
            work.sweep(links, now + Duration::from_secs(3600));
            assert!(work.peers.is_empty());
        }
    }
}
