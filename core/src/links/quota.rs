//! Limits the number of bytes served to each peer (R8).
//!
//! Every Byzantine member can send requests to every member, so a uniform quota large enough for a
//! newcomer could be consumed by each attacker at every member. Instead, large quotas are granted
//! conditionally, so that a peer cannot claim one repeatedly or from every member. Bytes are drawn
//! from the first of these sources that is not empty:
//!
//! 1. **Offered**: the records that this member has announced to the peer.
//! 2. **Supplied**: the whole view once per hour, if the peer is a newcomer or this member is one
//!    of its few suppliers.
//! 3. **The peer's own budget**, which is small.
//! 4. **The reserve**, which is shared by all peers. Attackers can exhaust it, in which case joins
//!    and syncs take longer, and a member that has lost its persisted state may stay unconfirmed.

use crate::{
    MemberId, Mono,
    limits::{
        BULK_MIN, OFFER_TIME, RESERVE_RATE, SERVED_BURST, SERVED_BURST_NON_NEIGHBOUR, SERVED_MIN,
        SERVED_RATE, SERVED_RATE_NON_NEIGHBOUR, SERVED_URGENT,
    },
    util::{
        id_map::{IdMap, IdSet},
        rate_limit::{RateLimit, TokenBucket},
    },
};
use core::time::Duration;

const HOUR: Duration = Duration::from_secs(3600);
const NEIGHBOUR: RateLimit = RateLimit::per_second(SERVED_BURST, SERVED_RATE);
const NON_NEIGHBOUR: RateLimit =
    RateLimit::per_second(SERVED_BURST_NON_NEIGHBOUR, SERVED_RATE_NON_NEIGHBOUR);

/// Returns the number of bytes supplied to a peer per hour, which is enough even if all notes have
/// the maximum size.
fn supply(view: u64) -> u64 {
    SERVED_MIN.max(view * 3 / 2)
}

fn reserve(view: u64) -> RateLimit {
    RateLimit::per_second(SERVED_MIN.max(view), RESERVE_RATE)
}

/// Purpose of an upload. A ring neighbour that is low on quota is served only the most important
/// data.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Purpose {
    /// Rebuttals, accusations against the peer itself, and revocation lists.
    Urgent,
    /// Other records, and syncs that are already in progress.
    Other,
    /// A new sync. It starts only with enough quota to make progress; otherwise the quota would all
    /// be spent on the top of the tree.
    NewSync,
}

/// Upload quotas of all peers. They are keyed by member id, so reconnecting does not reset them.
#[derive(Debug, Default)]
pub(crate) struct UploadQuota {
    accounts: IdMap<Account>,
    neighbours: IdSet,
    reserve: TokenBucket,
    /// Approximate wire size of the whole view in bytes.
    view: u64,
    /// Number of bytes recently served to all peers.
    recent_total: u64,
    /// Time at which `recent_total` last decayed.
    decayed_at: Mono,
}

#[derive(Debug, Default)]
struct Account {
    offered: Grant,
    supplied: Grant,
    as_neighbour: TokenBucket,
    as_non_neighbour: TokenBucket,
}

/// A byte allowance with an expiry time.
#[derive(Debug, Default)]
struct Grant {
    bytes: u64,
    until: Mono,
}

impl Grant {
    fn remaining(&self, now: Mono) -> u64 {
        if now < self.until { self.bytes } else { 0 }
    }

    /// Takes up to `bytes` from the grant. Returns the amount that was not covered.
    fn take(&mut self, bytes: u64, now: Mono) -> u64 {
        let taken = self.remaining(now).min(bytes);
        self.bytes -= taken;
        bytes - taken
    }
}

impl UploadQuota {
    pub(crate) fn set_neighbours(&mut self, neighbours: &IdSet) {
        if self.neighbours != *neighbours {
            self.neighbours.clone_from(neighbours);
        }
    }

    pub(crate) fn set_view(&mut self, bytes: u64) {
        self.view = bytes;
    }

    /// Grants a peer `bytes` for records that were announced to it.
    pub(crate) fn offer(&mut self, member: MemberId, bytes: usize, now: Mono) {
        let offered = &mut self.accounts.get_or_insert_with(member, Account::default).offered;
        *offered = Grant {
            bytes: (offered.remaining(now) + bytes as u64).min(SERVED_MIN),
            until: now + OFFER_TIME,
        };
    }

    /// Returns `true` if the peer was granted the whole view within the last hour.
    pub(crate) fn is_supplied(&self, member: &MemberId, now: Mono) -> bool {
        self.accounts.get(member).is_some_and(|account| account.supplied.until > now)
    }

    /// Grants a peer enough quota for the whole view, unless it already received such a grant
    /// within the last hour.
    pub(crate) fn supply(&mut self, member: MemberId, now: Mono) {
        let supplied = &mut self.accounts.get_or_insert_with(member, Account::default).supplied;
        if supplied.until <= now {
            *supplied = Grant { bytes: supply(self.view), until: now + HOUR };
        }
    }

    /// Returns the peer's remaining quota in bytes for `purpose`. If it is zero, requested records
    /// are not even looked up.
    pub(crate) fn remaining(&self, member: &MemberId, purpose: Purpose, now: Mono) -> u64 {
        let unused = Account::default();
        let account = self.accounts.get(member).unwrap_or(&unused);
        let (own, limit, urgent_only) = if self.neighbours.contains(member) {
            (account.as_neighbour, NEIGHBOUR, SERVED_URGENT)
        } else {
            (account.as_non_neighbour, NON_NEIGHBOUR, 0)
        };

        // The peer's debt counts against the reserve. Otherwise, every byte added to the reserve
        // would allow a full response.
        let in_reserve = self.reserve.available(reserve(self.view), now);
        let budgets = (limit.burst + in_reserve).saturating_sub(own.used(limit, now));
        let grants = account.offered.remaining(now) + account.supplied.remaining(now);

        match purpose {
            Purpose::Urgent => grants + budgets,
            Purpose::Other => grants + budgets.saturating_sub(urgent_only),
            Purpose::NewSync => (grants + budgets).saturating_sub(2 * urgent_only),
        }
    }

    /// Charges bytes sent to a peer. Check [`UploadQuota::remaining`] before building the response.
    /// The last response may exceed the quota. Otherwise, a peer that always requests too much
    /// would never exhaust its quota, and every response would be built in vain.
    pub(crate) fn spend(&mut self, member: MemberId, bytes: usize, now: Mono) {
        self.recent_total += bytes as u64;

        let account = self.accounts.get_or_insert_with(member, Account::default);
        let uncovered = account.offered.take(bytes as u64, now);
        let uncovered = account.supplied.take(uncovered, now);

        let (own, limit, urgent_only) = if self.neighbours.contains(&member) {
            (&mut account.as_neighbour, NEIGHBOUR, SERVED_URGENT)
        } else {
            (&mut account.as_non_neighbour, NON_NEIGHBOUR, 0)
        };
        let own_available = own.available(limit, now).saturating_sub(urgent_only);
        let excess = uncovered.saturating_sub(own_available);

        // Any amount that the reserve cannot cover becomes the peer's debt.
        let from_reserve = excess.min(self.reserve.available(reserve(self.view), now));
        self.reserve.take(from_reserve, reserve(self.view), now);
        own.take(uncovered - from_reserve, limit, now);
    }

    /// Returns `true` if the bytes served to all peers within the last gossip time have reached the
    /// limit (R9): [`BULK_MIN`], or twice the view size if that is larger.
    pub(crate) fn is_busy(&mut self, gossip_time: Duration, now: Mono) -> bool {
        let allowed = BULK_MIN.max(2 * self.view);

        let periods = now.since(self.decayed_at).as_nanos() / gossip_time.as_nanos().max(1);
        if periods > 0 {
            let decayed = allowed.saturating_mul(u64::try_from(periods).unwrap_or(u64::MAX));
            self.recent_total = self.recent_total.saturating_sub(decayed);
            self.decayed_at = now;
        }

        self.recent_total >= allowed
    }

    /// Removes accounts that have returned to their initial state.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.accounts.retain(|_, Account { offered, supplied, as_neighbour, as_non_neighbour }| {
            now < offered.until.max(supplied.until)
                || !as_neighbour.is_full(now)
                || !as_non_neighbour.is_full(now)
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

    /// Drains the peer's quota and returns the number of bytes taken.
    fn drain(quota: &mut UploadQuota, number: u8, now: Mono) -> u64 {
        let mut taken = 0;
        while quota.remaining(&peer(number), Purpose::Urgent, now) > 0 {
            quota.spend(peer(number), 1024, now);
            taken += 1024;
        }
        quota.sweep(now);
        taken
    }

    #[test]
    fn r8_non_neighbours_share_one_reserve() {
        let mut quota = UploadQuota { view: VIEW, ..UploadQuota::default() };
        assert_eq!(drain(&mut quota, 0, at(0)), VIEW + SERVED_BURST_NON_NEIGHBOUR);
        for number in 1..100 {
            assert_eq!(drain(&mut quota, number, at(0)), SERVED_BURST_NON_NEIGHBOUR);
        }

        assert_eq!(
            quota.remaining(&peer(1), Purpose::Urgent, at(10)),
            10 * (RESERVE_RATE + SERVED_RATE_NON_NEIGHBOUR)
        );
    }

    #[test]
    fn r8_attacker_cannot_drain_guaranteed_quotas() {
        let mut quota = UploadQuota { view: VIEW, ..UploadQuota::default() };
        quota.set_neighbours(&IdSet::from_iter([peer(1)]));
        quota.supply(peer(2), at(0));
        quota.offer(peer(3), 2048, at(0));

        drain(&mut quota, 0, at(0));
        assert_eq!(drain(&mut quota, 1, at(0)), SERVED_BURST);
        assert_eq!(drain(&mut quota, 2, at(0)), supply(VIEW) + SERVED_BURST_NON_NEIGHBOUR);
        assert_eq!(drain(&mut quota, 3, at(0)), 2048 + SERVED_BURST_NON_NEIGHBOUR);
    }

    #[test]
    fn r8_overdraft_is_charged_only_to_that_peer() {
        let mut quota = UploadQuota::default();
        quota.spend(peer(0), 100 * SERVED_MIN as usize, at(0));
        assert_eq!(quota.remaining(&peer(0), Purpose::Urgent, at(1)), 0);
        assert_eq!(
            quota.remaining(&peer(1), Purpose::Urgent, at(1)),
            SERVED_BURST_NON_NEIGHBOUR + RESERVE_RATE
        );
    }

    #[test]
    fn r8_syncs_leave_neighbour_quota_for_urgent_records() {
        let mut quota = UploadQuota::default();
        quota.set_neighbours(&IdSet::from_iter([peer(1)]));
        let mut spend_all = |purpose| {
            let left = quota.remaining(&peer(1), purpose, at(0));
            quota.spend(peer(1), left as usize, at(0));
            left
        };

        spend_all(Purpose::NewSync);
        assert_eq!(
            spend_all(Purpose::Other),
            SERVED_URGENT,
            "quota should remain for the running sync"
        );

        drain(&mut quota, 0, at(0));
        assert_eq!(quota.remaining(&peer(1), Purpose::Urgent, at(0)), SERVED_URGENT);
    }

    #[test]
    fn r8_full_view_is_granted_once_per_hour() {
        let mut quota = UploadQuota { view: VIEW, ..UploadQuota::default() };
        for (seconds, is_supplied) in [(0, true), (3599, false), (3600, true)] {
            drain(&mut quota, 1, at(seconds));
            quota.supply(peer(0), at(seconds));
            assert_eq!(drain(&mut quota, 0, at(seconds)) >= VIEW, is_supplied, "after {seconds} s");
        }
    }
}
