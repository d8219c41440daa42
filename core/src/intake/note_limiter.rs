//! Limits how often a member's notes are accepted (R12). Notes above the limit wait here.

use super::PendingBundle;
use crate::{
    crypto::{Hash, Signed},
    id::MemberId,
    limits::{NOTE_BUCKET, RING_BACK_MIN, WAITING_NOTES_MAX, WILL_EVERY, WILL_FREE_EVERY, WILLS_AT_ONCE},
    rate_limit::{RateLimit, TokenBucket},
    time::Mono,
};
use alloc::{collections::BTreeMap, vec::Vec};
use core::ops::Bound;

const WILLS: RateLimit = RateLimit::every(WILLS_AT_ONCE as u64, WILL_EVERY);

/// Why a note cannot wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NoPlace {
    /// One with the same or a higher epoch waits already, from the same link.
    Lower,
    /// Too many wait.
    Full,
}

/// R12: a bucket of tokens for each member, and the notes that wait for a token: the highest epoch for each link.
#[derive(Debug, Default)]
pub(crate) struct NoteLimiter {
    /// Full buckets are dropped.
    buckets: BTreeMap<MemberId, TokenBucket>,
    notes: BTreeMap<(MemberId, MemberId), (u64, PendingBundle)>,
    /// The notes with a flag of each member (R7). Full budgets are dropped.
    flagged: BTreeMap<MemberId, TokenBucket>,
    /// When full buckets were last dropped.
    swept: Mono,
    /// When the last will of each member passed without a limit (R25). Old times are dropped.
    free_wills: BTreeMap<MemberId, Mono>,
    /// Signature checks of wills from unknown senders (R25).
    wills: TokenBucket,
}

impl NoteLimiter {
    /// How many notes wait.
    pub(crate) fn len(&self) -> usize {
        self.notes.len()
    }

    /// R25: whether the signature of a will from a stranger may be checked.
    pub(crate) fn admits_will(&self, now: Mono) -> bool {
        self.wills.has(1, WILLS, now)
    }

    /// R25: it is checked.
    pub(crate) fn on_will(&mut self, now: Mono) {
        self.wills.take(1, WILLS, now);
    }

    /// R25: whether a will passes without a limit.
    pub(crate) fn is_will_free(&self, owner: &MemberId, now: Mono) -> bool {
        self.free_wills.get(owner).is_none_or(|last| now.since(*last) >= WILL_FREE_EVERY)
    }

    pub(crate) fn on_free_will(&mut self, owner: MemberId, now: Mono) {
        self.free_wills.insert(owner, now);
    }

    fn bucket(&self, owner: &MemberId) -> TokenBucket {
        self.buckets.get(owner).copied().unwrap_or_default()
    }

    pub(crate) fn has_token(&self, owner: &MemberId, limit: RateLimit, now: Mono) -> bool {
        self.bucket(owner).has(1, limit, now)
    }

    /// Whether its last notes came so fast that its bucket is not full. Then a further one is pushed whole only if
    /// necessary (R7).
    pub(crate) fn is_frequent(&self, owner: &MemberId, now: Mono) -> bool {
        !self.bucket(owner).is_full(now)
    }

    /// R7: counts a note whose flags ask for a push. Returns whether a correct member may need that many: two answers on each
    /// ring in ten minutes (R3), and a few others.
    pub(crate) fn on_flagged(&mut self, owner: MemberId, rings: u8, now: Mono) -> bool {
        let notes = 2 * u64::from(rings) + u64::from(NOTE_BUCKET);
        let limit = RateLimit { burst: notes, tokens: notes, period: RING_BACK_MIN };
        self.flagged.entry(owner).or_default().try_take(limit, now)
    }

    /// Takes a token. Only notes with a good signature cost one. A note that bypasses the limit leaves no debt, which would
    /// delay the next note by more than one refill.
    pub(crate) fn spend(&mut self, owner: MemberId, limit: RateLimit, now: Mono) {
        self.buckets.entry(owner).or_default().try_take(limit, now);
        // At most once per refill: a newcomer receives thousands of notes at once, and no bucket is full again between
        // them.
        if self.buckets.len() > WAITING_NOTES_MAX && now.since(self.swept) >= limit.period {
            self.sweep(now);
        }
    }

    /// Drops full buckets.
    pub(crate) fn sweep(&mut self, now: Mono) {
        self.buckets.retain(|_, bucket| !bucket.is_full(now));
        self.free_wills.retain(|_, last| now.since(*last) < WILL_FREE_EVERY);
        self.flagged.retain(|_, bucket| !bucket.is_full(now));
        self.swept = now;
    }

    /// Keeps a note until there is a token, unless one with the same or a higher epoch waits from this link.
    pub(crate) fn wait(&mut self, from: MemberId, queued: PendingBundle, epoch: u64) -> Result<(), NoPlace> {
        let key = (queued.id, planted!(GarbageSpends => queued.id, else from));
        if self.notes.get(&key).is_some_and(|(held, _)| *held >= epoch) {
            return Err(NoPlace::Lower);
        }
        if self.notes.len() >= WAITING_NOTES_MAX && !self.notes.contains_key(&key) {
            return Err(NoPlace::Full);
        }
        self.notes.insert(key, (epoch, queued));
        Ok(())
    }

    /// A waiting note whose owner has a token again: of the owner's notes, the one with the highest epoch.
    pub(crate) fn pop_due(&mut self, limit: RateLimit, now: Mono) -> Option<(MemberId, PendingBundle)> {
        let owner = self.owners().find(|owner| self.has_token(owner, limit, now))?;
        let key = self.about(&owner).max_by_key(|(_, (epoch, _))| *epoch).map(|(key, _)| *key)?;
        self.notes.remove(&key).map(|(_, queued)| (key.1, queued))
    }

    /// The owners of waiting notes, each once. This jumps from owner to owner: it is called every turn, and there may
    /// be a note of each owner for every link.
    fn owners(&self) -> impl Iterator<Item = MemberId> {
        let first = self.notes.first_key_value().map(|((owner, _), _)| *owner);
        core::iter::successors(first, |owner| {
            let last = (*owner, MemberId([255; 32]));
            let next = self.notes.range((Bound::Excluded(last), Bound::Unbounded)).next();
            next.map(|((owner, _), _)| *owner)
        })
    }

    /// Epoch and hash of the newest waiting note of a member.
    pub(crate) fn newest(&self, owner: &MemberId) -> Option<(u64, Hash)> {
        let (epoch, queued) = self.about(owner).map(|(_, note)| note).max_by_key(|(epoch, _)| *epoch)?;
        let signed = Signed::from_bytes(queued.note.as_deref()?)?;
        Some((*epoch, signed.hash()))
    }

    fn about(
        &self,
        owner: &MemberId,
    ) -> impl Iterator<Item = (&(MemberId, MemberId), &(u64, PendingBundle))> {
        self.notes.range((*owner, MemberId([0; 32]))..=(*owner, MemberId([255; 32])))
    }

    pub(crate) fn take_about(&mut self, owner: &MemberId) -> Vec<(MemberId, PendingBundle)> {
        let keys: Vec<_> = self.about(owner).map(|(key, _)| *key).collect();
        keys.into_iter()
            .filter_map(|key| self.notes.remove(&key).map(|(_, queued)| (key.1, queued)))
            .collect()
    }

    /// When the first waiting note may be processed.
    pub(crate) fn next(&self, limit: RateLimit) -> Option<Mono> {
        self.owners().map(|owner| self.bucket(&owner).ready_at(1, limit)).min()
    }

    pub(crate) fn on_link_down(&mut self, from: &MemberId) {
        self.notes.retain(|(_, link), _| link != from);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    #[test]
    fn r12_four_notes_are_accepted_at_once_and_then_one_per_refill() {
        let (owner, limit) = (MemberId([7; 32]), RateLimit::every(4, Duration::from_millis(400)));
        let at = |ms: u64| Mono(ms * 1_000_000);
        let mut notes = NoteLimiter::default();
        assert!(!notes.is_frequent(&owner, at(0)));
        let mut accepted = Vec::new();
        for ms in 0..1_500 {
            if notes.has_token(&owner, limit, at(ms)) {
                notes.spend(owner, limit, at(ms));
                accepted.push(ms);
            }
        }
        assert_eq!(accepted, [0, 1, 2, 3, 400, 800, 1_200]);
        assert!(notes.is_frequent(&owner, at(1_600)), "its notes are announced, not pushed (R7)");
        assert!(!notes.is_frequent(&owner, at(2_800)), "until it was quiet for four refills");
    }

    #[test]
    fn r25_wills_from_strangers_have_a_budget() {
        let (mut notes, start) = (NoteLimiter::default(), Mono(9));
        let mut admitted = |from: Mono, ms: u64| {
            let times = (0..=ms).map(|ms| from + Duration::from_millis(ms));
            times.filter(|now| notes.admits_will(*now).then(|| notes.on_will(*now)).is_some()).count() as u32
        };
        assert_eq!(admitted(start, 0), 1);
        let rest = Duration::from_secs(1);
        assert_eq!(
            admitted(start, 1_000),
            WILLS_AT_ONCE - 1 + (rest.as_millis() / WILL_EVERY.as_millis()) as u32
        );
        assert_eq!(admitted(start + WILL_EVERY * WILLS_AT_ONCE * 2, 0), 1);
    }
}
