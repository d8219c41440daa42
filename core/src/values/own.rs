//! The local member's values, and the schedule for signing them (R21, R23).

use crate::{
    api::event::{Refused, SetValue},
    limits::{VALUE_KEY_MAX, VALUES_MAX},
    rate_limit::{RateLimit, TokenBucket},
    records::values::PAIR_OVERHEAD,
    time::Mono,
};
use alloc::{collections::BTreeMap, string::String, vec::Vec};

#[derive(Debug, Default)]
pub(super) struct LocalValues {
    pairs: BTreeMap<String, Published>,
    /// Earliest expiry time of any pair.
    expires: Option<Mono>,
    /// Whether a new set must be signed, because the pairs changed or peers have a set that this
    /// run did not sign.
    is_stale: bool,
    /// Whether a note has announced the next set, which must then be signed (R24).
    is_promised: bool,
    /// Highest sequence number of any set that this run did not sign, or 0 if there is none.
    foreign: u64,
    spent: TokenBucket,
}

#[derive(Debug)]
struct Published {
    value: Vec<u8>,
    until: Option<Mono>,
}

impl LocalValues {
    /// Checks the changes against the size limits.
    pub(super) fn check(&self, changes: &[SetValue]) -> Result<(), Refused> {
        if changes.iter().any(|change| change.key.len() > VALUE_KEY_MAX) {
            return Err(Refused::TooLarge { limit: VALUE_KEY_MAX });
        }
        let stored =
            self.pairs.iter().map(|(key, published)| (key.as_str(), Some(published.value.len())));
        let new =
            changes.iter().map(|change| (change.key.as_str(), change.value.as_ref().map(Vec::len)));
        let after: BTreeMap<&str, Option<usize>> = stored.chain(new).collect();
        let size =
            |(key, len): (&str, Option<usize>)| len.map(|len| PAIR_OVERHEAD + key.len() + len);
        let is_too_large = after.into_iter().filter_map(size).sum::<usize>() > VALUES_MAX;
        if is_too_large { Err(Refused::TooLarge { limit: VALUES_MAX }) } else { Ok(()) }
    }

    /// Applies the changes. Returns `true` if any value changed.
    pub(super) fn set(&mut self, changes: Vec<SetValue>, now: Mono) -> bool {
        let mut has_changed = false;
        for SetValue { key, value, lifetime } in changes {
            let until = lifetime.map(|lifetime| now + lifetime);
            let before = match value {
                Some(value) => {
                    has_changed |= self.pairs.get(&key).is_none_or(|stored| stored.value != value);
                    self.pairs.insert(key, Published { value, until });
                    continue;
                }
                None => self.pairs.remove(&key),
            };
            has_changed |= before.is_some();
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

    fn finish_update(&mut self, has_changed: bool) -> bool {
        self.expires = self.pairs.values().filter_map(|published| published.until).min();
        self.is_stale |= has_changed;
        has_changed
    }

    /// Records that peers have a set for this member that this run did not sign (R23).
    pub(super) fn on_foreign(&mut self, number: u64) {
        self.foreign = self.foreign.max(number);
        self.is_stale = true;
    }

    /// Returns the highest sequence number of a foreign set, unless this run has since exceeded it.
    pub(super) fn foreign_since(&self, last: u64) -> Option<u64> {
        (self.foreign > 0 && self.foreign >= last).then_some(self.foreign)
    }

    pub(super) fn is_stale(&self) -> bool {
        self.is_stale
    }

    pub(super) fn promise(&mut self) {
        self.is_stale = true;
        self.is_promised = true;
    }

    pub(super) fn is_promised(&self) -> bool {
        self.is_promised
    }

    /// Returns the earliest time at which the pending changes can be signed, if there are any.
    pub(super) fn next_signature(&self, limit: RateLimit) -> Option<Mono> {
        self.is_stale.then(|| self.spent.ready_at(1, limit))
    }

    pub(super) fn is_due(&self, limit: RateLimit, now: Mono) -> bool {
        self.is_stale && self.spent.has(1, limit, now)
    }

    /// Records that the current pairs were signed, at a cost of `cost` bytes.
    pub(super) fn on_signed(&mut self, cost: usize, limit: RateLimit, now: Mono) {
        self.is_stale = false;
        self.is_promised = false;
        self.spent.take(cost as u64, limit, now);
    }

    /// Records that the current pairs match the last signed set.
    pub(super) fn on_unchanged(&mut self) {
        self.is_stale = false;
    }

    /// Returns the time at which the next pair expires or the next set can be signed.
    pub(super) fn next(&self, limit: RateLimit) -> Option<Mono> {
        self.expires.into_iter().chain(self.next_signature(limit)).min()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.pairs.iter().map(|(key, published)| (key.as_str(), &published.value[..]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use alloc::vec;
    use core::time::Duration;

    fn change(key: &str, value: Option<usize>, seconds: Option<u64>) -> SetValue {
        let (value, lifetime) = (value.map(|len| vec![1; len]), seconds.map(Duration::from_secs));
        SetValue { key: key.into(), value, lifetime }
    }

    #[test]
    fn r23_values_expire_locally_and_refresh_without_traffic() {
        let (mut own, at) = (LocalValues::default(), |s| Mono(0) + Duration::from_secs(s));
        assert!(own.set(vec![change("a", Some(1), Some(60)), change("b", Some(1), None)], at(0)));
        own.on_unchanged();
        assert!(!own.set(vec![change("a", Some(1), Some(60))], at(30)) && !own.is_stale);
        assert!(!own.expire(at(89)) && own.iter().count() == 2);
        assert!(own.expire(at(90)) && own.is_stale && own.iter().map(|(key, _)| key).eq(["b"]));
        assert_eq!(own.expires, None);
    }

    #[test]
    fn r18_oversized_change_is_rejected_up_front() {
        let mut own = LocalValues::default();
        let too_large = Err(Refused::TooLarge { limit: VALUES_MAX });
        let half = VALUES_MAX / 2;
        own.set(vec![change("a", Some(half), None)], Mono(0));
        assert_eq!(own.check(&[change("b", Some(half), None)]), too_large);
        assert_eq!(own.check(&[change("b", Some(half), None), change("a", None, None)]), Ok(()));
        assert_eq!(own.check(&[change("a", Some(half + 99), None)]), Ok(()));
        let long = "k".repeat(VALUE_KEY_MAX + 1);
        let too_long = Err(Refused::TooLarge { limit: VALUE_KEY_MAX });
        assert_eq!(own.check(&[change(&long, None, None)]), too_long);
    }
}
