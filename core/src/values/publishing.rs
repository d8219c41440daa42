//! Changes of the local member's own values.

use super::{SignedChange, Values, ValuesContext, publish_limit};
use crate::{
    MemberId, Mono,
    api::input::{Lane, Refused, SetValue},
    crypto::Signer,
    limits::{VALUES_CHANGE, VALUES_DELAY_REPORTED, VALUES_DELAY_TOLERATED},
    membership::Membership,
    params::ClusterParams,
    records::values::ValueSet,
    util::rate_limit::RateLimit,
    wire::{AdvertisedSet, Frame},
};
use alloc::vec::Vec;
use core::time::Duration;

impl Values {
    /// Checks the application's changes against the size limits.
    pub(crate) fn check(&self, changes: &[SetValue]) -> Result<(), Refused> {
        self.local.check(changes)
    }

    pub(crate) fn set(&mut self, me: MemberId, changes: Vec<SetValue>, now: Mono) {
        if self.local.set(changes, now) {
            self.changed.insert(me);
        }
    }

    /// Returns the number of the set that holds the current values, for the next note (R33). If
    /// that set is not signed yet, it will be, even if the pending changes cancel out.
    pub(crate) fn promise(&mut self, me: MemberId, generation: u64, now: Mono) -> Option<u64> {
        if self.local.expire(now) {
            self.changed.insert(me);
        }

        let last = self.store.get(&me)?.head().version().number;
        if !self.local.is_stale() && last >= generation {
            return Some(last);
        }
        Some(self.local.promise(last))
    }

    /// Returns the time until the rate limit allows the pending changes to be signed (R29).
    pub(crate) fn delay(&self, members: &Membership, now: Mono) -> Duration {
        self.local.next_signature(publish_limit(members)).map_or(Duration::ZERO, |at| at.since(now))
    }

    /// Returns `true` if a local change has recently had to wait long for the rate limit (R29).
    pub(crate) fn is_delayed(&self, now: Mono) -> bool {
        self.delayed_at.is_some_and(|at| now < at + VALUES_DELAY_REPORTED)
    }

    /// Refills all budgets, because the value rate has changed (R29). A bucket stores its debt as a
    /// time, so a debt from a lower rate would block its owner for longer than before.
    pub(crate) fn on_new_rate(&mut self) {
        self.local.refill();
        self.store.refill();
    }

    /// Signs a new set if the values have changed and the rate limit allows it (R32). Its sequence
    /// number is at least `epoch`, which no earlier generation has reached, and exceeds that of any
    /// set stored by peers. [`Values::push`] must follow.
    pub(crate) fn publish(
        &mut self,
        epoch: u64,
        cluster: &ClusterParams,
        signer: &mut dyn Signer,
        ctx: &ValuesContext<'_>,
    ) -> Option<SignedChange> {
        let ValuesContext { me, now, .. } = *ctx;
        let limit = publish_limit(ctx.members);
        if self.local.expire(now) {
            self.changed.insert(me);
        }

        if self.delay(ctx.members, now) > VALUES_DELAY_TOLERATED {
            self.delayed_at = Some(now);
        }

        let is_due = self.local.is_due(limit, now);
        if !is_due && !self.local.has_withdrawals() {
            return None;
        }
        // Only withdrawals bypass the rate limit (R29).
        let pairs: Vec<_> =
            if is_due { self.local.iter().collect() } else { self.pairs_after_withdrawals(&me) };

        // Peers may store a foreign set, to which a delta would not apply.
        let last = self.store.version(&me).number;
        let foreign = self.local.foreign_since(last);
        let previous = if foreign.is_none() { self.store.get(&me) } else { None };

        let has_changed =
            previous.is_none_or(|previous| !previous.iter().eq(pairs.iter().copied()));
        let must_sign = has_changed || !is_due || self.local.promised().is_some();
        // This can only overflow if another process with this member's key has used the maximum
        // sequence number.
        let next = foreign.unwrap_or(last).checked_add(1);
        let Some(next) = next.filter(|_| must_sign) else {
            self.local.on_unchanged();
            return None;
        };

        let lowest = if is_due { epoch.max(self.local.promised().unwrap_or(0)) } else { 0 };
        let set =
            ValueSet::sign(cluster, &me, next.max(lowest), previous, pairs.into_iter(), signer);
        let hash = *set.head().hash();
        let size = set.update_size(previous);

        let cost = VALUES_CHANGE + size;
        if is_due {
            self.local.on_signed(cost, limit, now);
        } else {
            self.local.on_withdrawn(cost, limit, now);
        }
        self.put(set, cost, limit, ctx);
        self.signed_at = Some(now);
        self.confirmed.clear();
        Some(SignedChange { hash, base: last, size })
    }

    /// Returns the last signed pairs, with the withdrawn values emptied. Their keys stay, because
    /// removed keys accumulate until a change is sent as a full set (R28).
    fn pairs_after_withdrawals(&self, me: &MemberId) -> Vec<(&str, &[u8])> {
        let signed = self.store.get(me).into_iter().flat_map(ValueSet::iter);
        signed
            .map(|(key, value)| (key, if self.local.is_withdrawn(key) { &[][..] } else { value }))
            .collect()
    }

    /// Counts a ping with the same digest as the first confirmation of the local set. The last
    /// member to leave has nobody left to ask, and one confirmation is all that it needs.
    pub(crate) fn on_agreement(&mut self, peer: MemberId) {
        if self.confirmed.is_empty() {
            self.confirmed.insert(peer);
        }
    }

    /// Asks the neighbours that have not confirmed the last local set which version they store.
    pub(crate) fn request_confirmations(&self, ctx: &mut ValuesContext<'_>) {
        let own = AdvertisedSet { id: ctx.me.prefix(), version: self.store.version(&ctx.me) };
        for peer in ctx.neighbours.iter().filter(|peer| !self.confirmed.contains(peer)) {
            ctx.out.send(*peer, Lane::Sync, Frame::ValuesWant(alloc::vec![own]).encode());
        }
    }

    pub(crate) fn has_local(&self) -> bool {
        self.local.iter().next().is_some()
    }

    /// Returns the sequence number of the local set that answers to probes name (R31).
    pub(crate) fn number_in_answers(&self, me: &MemberId, generation: u64) -> u64 {
        // The first set is signed only after the join. Its sequence number will be at least the
        // generation, so earlier answers name that number.
        let first = if self.has_local() { generation } else { 0 };
        self.number(me).max(first)
    }

    /// Returns `true` if a local change is unsigned, or has fewer than `neighbours` confirmations.
    /// One suffices if it was signed before `since`, because it has then had time to spread.
    pub(crate) fn is_unconfirmed(&self, neighbours: usize, since: Mono) -> bool {
        let needed = self.signed_at.map_or(0, |at| if at > since { neighbours } else { 1 });
        neighbours > 0 && (self.local.is_stale() || self.confirmed.len() < needed)
    }

    /// Stores a set, and lets each peer download the change. With a fixed rate instead, the changes
    /// of some owners could use up the budget for those of others (R31).
    pub(super) fn put(
        &mut self,
        set: ValueSet,
        cost: usize,
        limit: RateLimit,
        ctx: &ValuesContext<'_>,
    ) {
        debug_assert!(
            set.head().version() > self.store.version(&set.head().owner()),
            "a set must only be replaced by a greater version (R27)"
        );
        self.store.put(set.head().owner(), set, cost, limit, ctx.now);
        for served in self.served.values_mut() {
            served.refund(cost as u64, ctx.sync_limit());
        }
    }
}
