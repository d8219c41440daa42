//! Limits how many bytes each peer is served (R13).

use crate::{
    id::MemberId,
    id_map::{IdMap, IdSet},
    limits::{BULK_MIN, SERVED_MIN, SERVED_RATE, SERVED_RATE_STRANGER},
    time::Mono,
};

use core::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);

/// Bytes served to each identity: twice the view (at least [`SERVED_MIN`]) per hour, then [`SERVED_RATE`] to ring
/// neighbours and [`SERVED_RATE_STRANGER`] to others.
///
/// `view` is always the approximate size of the whole view on the wire.
#[derive(Debug, Default)]
pub(crate) struct UploadQuota {
    members: IdMap<(u64, Mono)>,
    neighbours: IdSet,
    /// What all of them got lately, and when older bytes were last subtracted.
    all: (u64, Mono),
}

impl UploadQuota {
    /// The ring neighbours may have changed.
    pub(crate) fn set_neighbours(&mut self, neighbours: &IdSet) {
        if self.neighbours != *neighbours {
            self.neighbours.clone_from(neighbours);
        }
    }

    /// Whether a peer has used up its quota. Then what it requests is not even looked up.
    pub(crate) fn is_spent(&self, member: &MemberId, view: u64, now: Mono) -> bool {
        let Some((served, since)) = self.members.get(member) else { return false };
        let age = now.since(*since);
        let rate = if self.neighbours.contains(member) { SERVED_RATE } else { SERVED_RATE_STRANGER };
        age < HOUR && *served >= SERVED_MIN.max(2 * view) + rate * age.as_secs()
    }

    /// Counts bytes that are sent to a peer. Check [`UploadQuota::is_spent`] before preparing them. The last answer may
    /// exceed the quota. Otherwise a peer that always requests too much would never use up its quota, and each answer
    /// would be prepared for nothing.
    pub(crate) fn spend(&mut self, member: MemberId, bytes: usize, now: Mono) {
        let (served, since) = self.members.get_or_insert_with(member, || (0, now));
        if now.since(*since) >= HOUR {
            (*served, *since) = (0, now);
        }
        *served += bytes as u64;
        self.all.0 += bytes as u64;
    }

    /// R16: whether all peers together got more within the last Δ than this member serves in that time: [`BULK_MIN`],
    /// or twice the view if that is more.
    pub(crate) fn is_busy(&mut self, view: u64, delta: Duration, now: Mono) -> bool {
        let allowed = BULK_MIN.max(2 * view);
        let deltas = now.since(self.all.1).as_nanos() / delta.as_nanos().max(1);
        if deltas > 0 {
            let forgotten = allowed.saturating_mul(u64::try_from(deltas).unwrap_or(u64::MAX));
            self.all = (self.all.0.saturating_sub(forgotten), now);
        }
        self.all.0 >= allowed
    }

    /// Forgets peers after an hour.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.members.retain(|_, (_, since)| now.since(*since) < HOUR);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: MemberId = MemberId([7; 32]);

    #[test]
    fn r13_a_peer_that_had_its_bytes_is_not_served_before_more_accrue() {
        let at = |s| Mono(0) + Duration::from_secs(s);
        let mut quota = UploadQuota::default();
        quota.spend(PEER, SERVED_MIN as usize, at(0));
        assert!(quota.is_spent(&PEER, 0, at(0)));
        assert!(!quota.is_spent(&PEER, 0, at(1)), "there is something left");
        quota.spend(PEER, SERVED_MIN as usize, at(1));
        assert!(quota.is_spent(&PEER, 0, at(60)), "more than was left is counted too");
        quota.set_neighbours(&[PEER].into_iter().collect());
        assert!(!quota.is_spent(&PEER, 0, at(120)), "a ring neighbour gets more");
        assert!(!quota.is_spent(&PEER, 0, at(3_600)));
    }
}
