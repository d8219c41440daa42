//! The local member's values, and the schedule for signing them (R29, R32).

use crate::{
    Mono,
    api::input::{Refused, SetValue},
    limits::{VALUE_KEY_MAX, VALUES_CHANGE, VALUES_MAX, VALUES_WITHDRAWABLE_MAX},
    records::values::PAIR_OVERHEAD,
    util::rate_limit::{RateLimit, TokenBucket},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    string::String,
    vec::Vec,
};

#[derive(Debug, Default)]
pub(super) struct LocalValues {
    pairs: BTreeMap<String, Published>,
    /// Earliest expiry time of any pair.
    expires: Option<Mono>,
    /// Whether a new set must be signed, because the pairs changed or peers have a set that this
    /// generation did not sign.
    is_stale: bool,
    /// The number under which a note has announced the next set, which must then be signed (R33).
    promised: Option<u64>,
    /// Highest sequence number of any set that this generation did not sign, or 0 if there is none.
    foreign: u64,
    spent: TokenBucket,
    /// The withdrawable keys in the last signed set.
    withdrawable: BTreeSet<String>,
    /// Upper bound on the cost of the next set if it has withdrawable keys, otherwise zero.
    reserved: u64,
}

#[derive(Debug)]
struct Published {
    value: Vec<u8>,
    until: Option<Mono>,
    is_withdrawable: bool,
}

/// What one value counts towards the size limits.
struct Footprint {
    len: usize,
    is_withdrawable: bool,
}

impl LocalValues {
    /// Checks the changes against the size limits.
    pub(super) fn check(&self, changes: &[SetValue]) -> Result<(), Refused> {
        if changes.iter().any(|change| change.key.len() > VALUE_KEY_MAX) {
            return Err(Refused::TooLarge {
                what: "the size in bytes of a value's key",
                limit: VALUE_KEY_MAX,
            });
        }

        // The pairs as they would be after the changes.
        let mut pairs: BTreeMap<&String, Footprint> = BTreeMap::new();
        for (key, Published { value, is_withdrawable, .. }) in &self.pairs {
            pairs.insert(key, Footprint { len: value.len(), is_withdrawable: *is_withdrawable });
        }
        for SetValue { key, value, is_withdrawable, .. } in changes {
            if let Some(value) = value {
                pairs
                    .insert(key, Footprint { len: value.len(), is_withdrawable: *is_withdrawable });
            } else {
                pairs.remove(key);
            }
        }

        let size: usize =
            pairs.iter().map(|(key, value)| PAIR_OVERHEAD + key.len() + value.len).sum();
        let withdrawable = pairs.values().filter(|value| value.is_withdrawable).count();
        if size > VALUES_MAX {
            Err(Refused::TooLarge {
                what: "the size in bytes of all of this member's keys and values",
                limit: VALUES_MAX,
            })
        } else if withdrawable > VALUES_WITHDRAWABLE_MAX {
            Err(Refused::TooLarge {
                what: "the number of service instances and other withdrawable keys",
                limit: VALUES_WITHDRAWABLE_MAX,
            })
        } else {
            Ok(())
        }
    }

    /// Applies the changes. Returns `true` if any value changed.
    pub(super) fn set(&mut self, changes: Vec<SetValue>, now: Mono) -> bool {
        let mut has_changed = false;
        for SetValue { key, value, lifetime, is_withdrawable } in changes {
            let Some(value) = value else {
                has_changed |= self.pairs.remove(&key).is_some();
                continue;
            };

            // Lifetimes are not signed, so a new lifetime alone is not a change (R32).
            has_changed |= self.pairs.get(&key).is_none_or(|stored| {
                stored.value != value || stored.is_withdrawable != is_withdrawable
            });
            let until = lifetime.map(|lifetime| now + lifetime);
            self.pairs.insert(key, Published { value, until, is_withdrawable });
        }
        self.finish_update(has_changed)
    }

    /// Removes expired pairs. Returns `true` if there were any.
    pub(super) fn expire(&mut self, now: Mono) -> bool {
        if self.expires.is_none_or(|at| at > now) {
            return false;
        }
        self.pairs.retain(|_, published| published.until.is_none_or(|until| until > now));
        self.finish_update(true)
    }

    /// Recomputes the state that derives from the pairs, and returns `has_changed`.
    fn finish_update(&mut self, has_changed: bool) -> bool {
        self.expires = self.pairs.values().filter_map(|published| published.until).min();

        let has_withdrawable = self.pairs.values().any(|published| published.is_withdrawable);
        let size: usize =
            self.iter().map(|(key, value)| PAIR_OVERHEAD + key.len() + value.len()).sum();
        self.reserved = if has_withdrawable { (VALUES_CHANGE + size) as u64 } else { 0 };

        self.is_stale |= has_changed;
        has_changed
    }

    /// Records that peers have a set for this member that this generation did not sign (R32).
    pub(super) fn on_foreign(&mut self, number: u64) {
        self.foreign = self.foreign.max(number);
        self.is_stale = true;
    }

    /// Returns the highest sequence number of a foreign set, unless this generation has since
    /// exceeded it.
    pub(super) fn foreign_since(&self, last: u64) -> Option<u64> {
        (self.foreign > 0 && self.foreign >= last).then_some(self.foreign)
    }

    pub(super) fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Returns the lowest number of the next full update, given that of the `last` set. Withdrawals
    /// may be signed before it and must not be mistaken for it, so each has a number reserved.
    pub(super) fn promise(&mut self, last: u64) -> u64 {
        self.is_stale = true;
        let next = last.saturating_add(1 + self.withdrawable.len() as u64);
        let promised = next.max(self.promised.unwrap_or(0));
        self.promised = Some(promised);
        promised
    }

    pub(super) fn promised(&self) -> Option<u64> {
        self.promised
    }

    /// Returns the earliest time at which the pending changes can be signed, if there are any.
    ///
    /// A set with withdrawable keys must not overdraw the budget, because its withdrawals will.
    pub(super) fn next_signature(&self, limit: RateLimit) -> Option<Mono> {
        self.is_stale.then(|| self.spent.ready_at(self.reserved.max(1), limit))
    }

    pub(super) fn is_due(&self, limit: RateLimit, now: Mono) -> bool {
        self.next_signature(limit).is_some_and(|at| at <= now)
    }

    /// Returns `true` if `key` was signed as withdrawable and has since been removed.
    pub(super) fn is_withdrawn(&self, key: &str) -> bool {
        self.withdrawable.contains(key) && !self.pairs.contains_key(key)
    }

    pub(super) fn has_withdrawals(&self) -> bool {
        self.withdrawable.iter().any(|key| !self.pairs.contains_key(key))
    }

    /// Records that the current pairs were signed, at a cost of `cost` bytes.
    pub(super) fn on_signed(&mut self, cost: usize, limit: RateLimit, now: Mono) {
        self.on_unchanged();
        self.promised = None;
        self.spent.take(cost as u64, limit, now);
    }

    /// Records that only the withdrawals were signed, at a cost of `cost` bytes.
    pub(super) fn on_withdrawn(&mut self, cost: usize, limit: RateLimit, now: Mono) {
        self.withdrawable.retain(|key| self.pairs.contains_key(key));
        self.spent.take(cost as u64, limit, now);
    }

    pub(super) fn refill(&mut self) {
        self.spent = TokenBucket::default();
    }

    /// Records that the current pairs match the last signed set.
    pub(super) fn on_unchanged(&mut self) {
        self.is_stale = false;
        let withdrawable = self.pairs.iter().filter(|(_, published)| published.is_withdrawable);
        self.withdrawable = withdrawable.map(|(key, _)| key.clone()).collect();
    }

    /// Returns the time at which the next pair expires or the next set can be signed.
    pub(super) fn next(&self, limit: RateLimit, now: Mono) -> Option<Mono> {
        let withdrawal = self.has_withdrawals().then_some(now);
        self.expires.into_iter().chain(self.next_signature(limit)).chain(withdrawal).min()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.pairs.iter().map(|(key, published)| (key.as_str(), &published.value[..]))
    }

    /// See [`Values::assert_invariants`](super::Values::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert_eq!(self.check(&[]), Ok(()), "the local values must be within their limits");
        debug_assert!(
            self.withdrawable.len() <= VALUES_WITHDRAWABLE_MAX,
            "the last signed set must be within the limit on withdrawable keys"
        );
        debug_assert_eq!(
            self.expires,
            self.pairs.values().filter_map(|published| published.until).min(),
            "the expiry timer must be that of the pair that expires first"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use core::time::Duration;

    fn change(key: &str, value: Option<usize>, seconds: Option<u64>) -> SetValue {
        let (value, lifetime) = (value.map(|len| vec![1; len]), seconds.map(Duration::from_secs));
        SetValue { key: key.into(), value, lifetime, is_withdrawable: false }
    }

    #[test]
    fn r32_values_expire_locally_and_refresh_without_traffic() {
        let mut own = LocalValues::default();
        let at = |seconds| Mono(0) + Duration::from_secs(seconds);

        assert!(own.set(vec![change("a", Some(1), Some(60)), change("b", Some(1), None)], at(0)));
        own.on_unchanged();
        assert!(!own.set(vec![change("a", Some(1), Some(60))], at(30)) && !own.is_stale);

        assert!(!own.expire(at(89)) && own.iter().count() == 2);
        assert!(own.expire(at(90)) && own.is_stale && own.iter().map(|(key, _)| key).eq(["b"]));
        assert_eq!(own.expires, None);
    }

    #[test]
    fn r26_oversized_change_is_rejected_up_front() {
        let mut own = LocalValues::default();
        let too_large = Err(Refused::TooLarge {
            what: "the size in bytes of all of this member's keys and values",
            limit: VALUES_MAX,
        });
        let half = VALUES_MAX / 2;

        own.set(vec![change("a", Some(half), None)], Mono(0));
        assert_eq!(own.check(&[change("b", Some(half), None)]), too_large);
        assert_eq!(own.check(&[change("b", Some(half), None), change("a", None, None)]), Ok(()));
        assert_eq!(own.check(&[change("a", Some(half + 99), None)]), Ok(()));

        let long = "k".repeat(VALUE_KEY_MAX + 1);
        let too_long = Err(Refused::TooLarge {
            what: "the size in bytes of a value's key",
            limit: VALUE_KEY_MAX,
        });
        assert_eq!(own.check(&[change(&long, None, None)]), too_long);

        let claim = |n| SetValue { is_withdrawable: true, ..change(&"k".repeat(n), Some(0), None) };
        let claims: Vec<_> = (0..=VALUES_WITHDRAWABLE_MAX).map(|n| claim(n + 1)).collect();
        assert!(own.check(&claims).is_err() && own.check(&claims[1..]).is_ok());
    }
}
