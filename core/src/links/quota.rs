//! Limits how many bytes each peer is served (R13).
//!
//! Every liar can ask every member. So a quota that is the same for all peers, and enough for a newcomer, lets the liars
//! take it N times each. Here a peer gets much only for a reason that it cannot have everywhere and again and again.
//! Its bytes come from the first of these that has any:
//!
//! 1. **Offered**: what this member has announced to it.
//! 2. **Supplied**: the whole view once per hour, if it is new in the network, or if this member is one of its few suppliers.
//! 3. **Its own budget**, which is small.
//! 4. **The reserve**, which all peers share. Liars can use it up. Then joins and comparisons take longer, and
//!    a member without its disk may stay unconfirmed.

use crate::{
    id::MemberId,
    id_map::{IdMap, IdSet},
    limits::{
        BULK_MIN, OFFER_TIME, RESERVE_RATE, SERVED_BURST, SERVED_BURST_STRANGER, SERVED_MIN, SERVED_RATE,
        SERVED_RATE_STRANGER, SERVED_URGENT,
    },
    rate_limit::{RateLimit, TokenBucket},
    time::Mono,
};
use core::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);
const NEIGHBOUR: RateLimit = RateLimit::per_second(SERVED_BURST, SERVED_RATE);
const STRANGER: RateLimit = RateLimit::per_second(SERVED_BURST_STRANGER, SERVED_RATE_STRANGER);

/// What a peer is supplied with per hour: enough also if all notes are as large as they can be.
fn supply(view: u64) -> u64 {
    SERVED_MIN.max(view * 3 / 2)
}

fn reserve(view: u64) -> RateLimit {
    RateLimit::per_second(SERVED_MIN.max(view), RESERVE_RATE)
}

/// What bytes are for. A ring neighbour that has few left gets them only for what matters most.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    /// Rebuttals, accusations of the peer itself, and revocation lists.
    Urgent,
    /// Other records, and comparisons of views that have begun.
    Other,
    /// A comparison begins only if it can get far. Otherwise all bytes would go to the top of the tree.
    NewComparison,
}

/// The quotas of all peers, by identity: a new link renews none.
#[derive(Debug, Default)]
pub(crate) struct UploadQuota {
    accounts: IdMap<Account>,
    neighbours: IdSet,
    reserve: TokenBucket,
    /// The approximate size of the whole view on the wire.
    view: u64,
    /// What all of them got lately, and when older bytes were last subtracted.
    all: (u64, Mono),
}

#[derive(Debug, Default)]
struct Account {
    offered: Grant,
    supplied: Grant,
    as_neighbour: TokenBucket,
    as_stranger: TokenBucket,
}

/// Bytes that expire.
#[derive(Debug, Default)]
struct Grant {
    bytes: u64,
    until: Mono,
}

impl Grant {
    fn left(&self, now: Mono) -> u64 {
        if now < self.until { self.bytes } else { 0 }
    }

    /// Takes as many of `bytes` as are left. Returns the rest.
    fn take(&mut self, bytes: u64, now: Mono) -> u64 {
        let taken = self.left(now).min(bytes);
        self.bytes -= taken;
        bytes - taken
    }
}

impl UploadQuota {
    /// The ring neighbours may have changed.
    pub(crate) fn set_neighbours(&mut self, neighbours: &IdSet) {
        if self.neighbours != *neighbours {
            self.neighbours.clone_from(neighbours);
        }
    }

    pub(crate) fn set_view(&mut self, bytes: u64) {
        self.view = bytes;
    }

    /// Records of this size were announced to a peer.
    pub(crate) fn offer(&mut self, member: MemberId, bytes: usize, now: Mono) {
        let offered = &mut self.accounts.get_or_insert_with(member, Account::default).offered;
        *offered =
            Grant { bytes: (offered.left(now) + bytes as u64).min(SERVED_MIN), until: now + OFFER_TIME };
    }

    /// Whether a peer was granted the whole view within the last hour.
    pub(crate) fn is_supplied(&self, member: &MemberId, now: Mono) -> bool {
        self.accounts.get(member).is_some_and(|account| account.supplied.until > now)
    }

    /// A peer may need the whole view from this member. Changes nothing if that was so within the last hour.
    pub(crate) fn supply(&mut self, member: MemberId, now: Mono) {
        let supplied = &mut self.accounts.get_or_insert_with(member, Account::default).supplied;
        if supplied.until <= now {
            *supplied = Grant { bytes: supply(self.view), until: now + HOUR };
        }
    }

    /// How many bytes a peer may still get for a purpose. If none, what it requests is not even looked up.
    pub(crate) fn left(&self, member: &MemberId, purpose: Purpose, now: Mono) -> u64 {
        let new = Account::default();
        let account = self.accounts.get(member).unwrap_or(&new);
        let (own, limit, kept) = match self.neighbours.contains(member) {
            true => (account.as_neighbour, NEIGHBOUR, SERVED_URGENT),
            false => (account.as_stranger, STRANGER, 0),
        };
        // Its debt counts against the reserve. Otherwise each byte by which that grows would allow a whole answer.
        let budgets = (limit.burst + self.reserve.available(reserve(self.view), now))
            .saturating_sub(own.used(limit, now));
        let grants = account.offered.left(now) + account.supplied.left(now);
        match purpose {
            Purpose::Urgent => grants + budgets,
            Purpose::Other => grants + budgets.saturating_sub(kept),
            Purpose::NewComparison => (grants + budgets).saturating_sub(2 * kept),
        }
    }

    /// Counts bytes that are sent to a peer. Check [`UploadQuota::left`] before preparing them. The last answer may
    /// exceed the quota. Otherwise a peer that always requests too much would never use up its quota, and each answer
    /// would be prepared for nothing.
    pub(crate) fn spend(&mut self, member: MemberId, bytes: usize, now: Mono) {
        self.all.0 += bytes as u64;
        let account = self.accounts.get_or_insert_with(member, Account::default);
        let rest = account.supplied.take(account.offered.take(bytes as u64, now), now);
        let (own, limit, kept) = match self.neighbours.contains(&member) {
            true => (&mut account.as_neighbour, NEIGHBOUR, SERVED_URGENT),
            false => (&mut account.as_stranger, STRANGER, 0),
        };
        // What the reserve does not have is the peer's own debt.
        let beyond = rest.saturating_sub(own.available(limit, now).saturating_sub(kept));
        let shared = beyond.min(self.reserve.available(reserve(self.view), now));
        self.reserve.take(shared, reserve(self.view), now);
        own.take(rest - shared, limit, now);
    }

    /// R16: whether all peers together got more within the last Δ than this member serves in that time: [`BULK_MIN`],
    /// or twice the view if that is more.
    pub(crate) fn is_busy(&mut self, delta: Duration, now: Mono) -> bool {
        let allowed = BULK_MIN.max(2 * self.view);
        let deltas = now.since(self.all.1).as_nanos() / delta.as_nanos().max(1);
        if deltas > 0 {
            let forgotten = allowed.saturating_mul(u64::try_from(deltas).unwrap_or(u64::MAX));
            self.all = (self.all.0.saturating_sub(forgotten), now);
        }
        self.all.0 >= allowed
    }

    /// Forgets accounts that are like new ones.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.accounts.retain(|_, Account { offered, supplied, as_neighbour, as_stranger }| {
            now < offered.until.max(supplied.until) || !as_neighbour.is_full(now) || !as_stranger.is_full(now)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VIEW: u64 = SERVED_MIN;

    fn peer(number: u8) -> MemberId {
        MemberId([number; 32])
    }

    fn at(seconds: u64) -> Mono {
        Mono(0) + Duration::from_secs(seconds)
    }

    /// Takes all that a peer gets now.
    fn drain(quota: &mut UploadQuota, number: u8, now: Mono) -> u64 {
        let mut taken = 0;
        while quota.left(&peer(number), Purpose::Urgent, now) > 0 {
            quota.spend(peer(number), 1024, now);
            taken += 1024;
        }
        quota.sweep(now);
        taken
    }

    #[test]
    fn r13_many_strangers_get_little_more_than_one() {
        let mut quota = UploadQuota { view: VIEW, ..UploadQuota::default() };
        assert_eq!(drain(&mut quota, 0, at(0)), VIEW + SERVED_BURST_STRANGER);
        (1..100).for_each(|number| assert_eq!(drain(&mut quota, number, at(0)), SERVED_BURST_STRANGER));
        assert_eq!(quota.left(&peer(1), Purpose::Urgent, at(10)), 10 * (RESERVE_RATE + SERVED_RATE_STRANGER));
    }

    #[test]
    fn r13_a_liar_takes_nothing_from_what_others_are_sure_to_get() {
        let mut quota = UploadQuota { view: VIEW, ..UploadQuota::default() };
        quota.set_neighbours(&IdSet::from_iter([peer(1)]));
        quota.supply(peer(2), at(0));
        quota.offer(peer(3), 2048, at(0));
        drain(&mut quota, 0, at(0));
        assert_eq!(drain(&mut quota, 1, at(0)), SERVED_BURST);
        assert_eq!(drain(&mut quota, 2, at(0)), supply(VIEW) + SERVED_BURST_STRANGER);
        assert_eq!(drain(&mut quota, 3, at(0)), 2048 + SERVED_BURST_STRANGER);
    }

    #[test]
    fn r13_what_a_peer_gets_beyond_all_quotas_is_its_own_debt() {
        let mut quota = UploadQuota::default();
        quota.spend(peer(0), 100 * SERVED_MIN as usize, at(0));
        assert_eq!(quota.left(&peer(0), Purpose::Urgent, at(1)), 0);
        assert_eq!(quota.left(&peer(1), Purpose::Urgent, at(1)), SERVED_BURST_STRANGER + RESERVE_RATE);
    }

    #[test]
    fn r13_comparisons_leave_a_neighbour_bytes_for_what_is_urgent() {
        let mut quota = UploadQuota::default();
        quota.set_neighbours(&IdSet::from_iter([peer(1)]));
        let mut spend_all = |purpose| {
            let left = quota.left(&peer(1), purpose, at(0));
            quota.spend(peer(1), left as usize, at(0));
            left
        };
        spend_all(Purpose::NewComparison);
        assert_eq!(spend_all(Purpose::Other), SERVED_URGENT, "for the last one that began");
        drain(&mut quota, 0, at(0));
        assert_eq!(quota.left(&peer(1), Purpose::Urgent, at(0)), SERVED_URGENT);
    }

    #[test]
    fn r13_a_peer_is_supplied_once_per_hour() {
        let mut quota = UploadQuota { view: VIEW, ..UploadQuota::default() };
        for (seconds, is_supplied) in [(0, true), (3599, false), (3600, true)] {
            drain(&mut quota, 1, at(seconds));
            quota.supply(peer(0), at(seconds));
            assert_eq!(drain(&mut quota, 0, at(seconds)) >= VIEW, is_supplied, "after {seconds} s");
        }
    }
}
