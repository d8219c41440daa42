//! Per-member rate limit for notes (R24). Notes that exceed the limit are queued here, unverified.
//!
//! The rebuttal timeout (R5) relies on one property: **a queued note, or one that
//! supersedes it, is processed within one refill period, regardless of what other peers send.**
//! Each link has its own slot per owner, the note with the highest [`Precedence`] gets the next
//! token, and an invalid signature consumes no token.

use super::PendingBundle;
use crate::{
    MemberId, Mono,
    crypto::Hash,
    limits::{
        NOTE_BUCKET, RING_DISABLE_MIN, WAITING_NOTES_MAX, WAITING_NOTES_SHARED, WILL_BURST,
        WILL_EVERY, WILL_EXEMPT_EVERY,
    },
    links::Links,
    records::note::Note,
    util::{
        id_map::IdMap,
        rate_limit::{RateLimit, TokenBucket},
    },
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};
use core::{cmp::Reverse, ops::Bound};

const WILLS: RateLimit = RateLimit::every(WILL_BURST as u64, WILL_EVERY);

/// Ordering of one owner's notes, by higher epoch and then by lower hash. The greater note
/// supersedes the lesser.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Precedence(u64, Reverse<Hash>);

impl Precedence {
    pub(crate) fn of(note: &Note) -> Self {
        Self(note.epoch(), Reverse(*note.hash()))
    }
}

/// The key of a queued note. The field order keeps each owner's notes together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    owner: MemberId,
    link: MemberId,
}

/// Reason why a note was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotQueued {
    /// The same link has already queued this note or one that supersedes it.
    Superseded,
    /// The queue is full, and this link either has the most queued notes or is not a ring
    /// neighbour.
    Full,
}

/// A token bucket per member, plus the notes waiting for a token: the highest-precedence note from
/// each link (R24).
#[derive(Debug, Default)]
pub(crate) struct NoteLimiter {
    /// Token bucket of each owner. Full buckets are dropped.
    buckets: BTreeMap<MemberId, TokenBucket>,
    /// Queued notes, keyed by owner and link.
    notes: BTreeMap<Key, (Precedence, PendingBundle)>,
    /// Owners of the notes queued by each link.
    by_link: IdMap<BTreeSet<MemberId>>,
    /// Per-member budget for notes whose flags call for a push (R7). Full buckets are dropped.
    flagged: BTreeMap<MemberId, TokenBucket>,
    /// Time at which full buckets were last dropped.
    swept: Mono,
    /// Time at which each member's will last bypassed the rate limit (R21). Old entries are
    /// dropped.
    exempt_wills: BTreeMap<MemberId, Mono>,
    /// Budget for verifying wills from unknown senders (R21).
    wills: TokenBucket,
}

impl NoteLimiter {
    pub(crate) fn len(&self) -> usize {
        self.notes.len()
    }

    /// See [`Intake::assert_invariants`](super::Intake::assert_invariants).
    pub(super) fn assert_invariants(&self, links: &Links) {
        debug_assert!(self.notes.len() <= WAITING_NOTES_MAX, "too many notes are deferred");
        debug_assert!(
            self.by_link.keys().all(|link| links.contains(link)),
            "a queue of deferred notes has no link"
        );

        let indexed = self.by_link.values().map(BTreeSet::len).sum::<usize>();
        let is_indexed = |key: &Key| {
            self.by_link.get(&key.link).is_some_and(|owners| owners.contains(&key.owner))
        };
        debug_assert!(
            indexed == self.notes.len() && self.notes.keys().all(is_indexed),
            "the index by link disagrees with the deferred notes"
        );
    }

    /// Returns `true` if the budget allows verifying a will from an unknown sender (R21).
    pub(crate) fn admits_will(&self, now: Mono) -> bool {
        self.wills.has(1, WILLS, now)
    }

    /// Charges the verification of a will to the budget (R21).
    pub(crate) fn on_will(&mut self, now: Mono) {
        self.wills.take(1, WILLS, now);
    }

    /// Returns `true` if a will from this owner may bypass the rate limit (R21).
    pub(crate) fn is_will_exempt(&self, owner: &MemberId, now: Mono) -> bool {
        self.exempt_wills.get(owner).is_none_or(|last| now.since(*last) >= WILL_EXEMPT_EVERY)
    }

    pub(crate) fn on_exempt_will(&mut self, owner: MemberId, now: Mono) {
        self.exempt_wills.insert(owner, now);
    }

    fn bucket(&self, owner: &MemberId) -> TokenBucket {
        self.buckets.get(owner).copied().unwrap_or_default()
    }

    pub(crate) fn has_token(&self, owner: &MemberId, limit: RateLimit, now: Mono) -> bool {
        self.bucket(owner).has(1, limit, now)
    }

    /// Returns `true` if the owner's bucket has not refilled since its recent notes. Its further
    /// notes are then pushed in full only when necessary (R7).
    pub(crate) fn is_frequent(&self, owner: &MemberId, now: Mono) -> bool {
        !self.bucket(owner).is_full(now)
    }

    /// Counts a note whose flags call for a push (R7). Returns `true` if the count is plausible for
    /// a correct member: two rebuttals per ring in ten minutes (R4), plus a few other notes.
    pub(crate) fn on_flagged(&mut self, owner: MemberId, rings: u8, now: Mono) -> bool {
        let notes = 2 * u64::from(rings) + u64::from(NOTE_BUCKET);
        let limit = RateLimit { burst: notes, tokens: notes, period: RING_DISABLE_MIN };
        self.flagged.entry(owner).or_default().try_take(limit, now)
    }

    /// Consumes a token. Only notes with a valid signature are charged. A note that bypasses the
    /// limit incurs no debt, since debt would delay the next note by more than one refill period.
    pub(crate) fn spend(&mut self, owner: MemberId, limit: RateLimit, now: Mono) {
        self.buckets.entry(owner).or_default().try_take(limit, now);

        // Sweep at most once per refill period: a newcomer receives thousands of notes in a burst,
        // during which no bucket refills.
        if self.buckets.len() > WAITING_NOTES_SHARED && now.since(self.swept) >= limit.period {
            self.sweep(now);
        }
    }

    pub(crate) fn sweep(&mut self, now: Mono) {
        self.buckets.retain(|_, bucket| !bucket.is_full(now));
        self.exempt_wills.retain(|_, last| now.since(*last) < WILL_EXEMPT_EVERY);
        self.flagged.retain(|_, bucket| !bucket.is_full(now));
        self.swept = now;
    }

    /// Queues a note until its owner has a token. If the queue is full, evicts a note from the link
    /// with the most queued notes, so that no peer can take another peer's share.
    pub(crate) fn enqueue(
        &mut self,
        from: MemberId,
        bundle: PendingBundle,
        precedence: Precedence,
        is_neighbour: bool,
    ) -> Result<(), NotQueued> {
        let owner = bundle.id;
        let link = from;
        let key = Key { owner, link };

        match self.notes.get(&key) {
            Some((queued, _)) if *queued >= precedence => return Err(NotQueued::Superseded),
            None if !is_neighbour && self.notes.len() >= WAITING_NOTES_SHARED => {
                return Err(NotQueued::Full);
            }
            None if self.notes.len() >= WAITING_NOTES_MAX => self.evict_for(&link)?,
            Some(_) | None => {}
        }

        self.notes.insert(key, (precedence, bundle));
        self.by_link.get_or_insert_with(link, BTreeSet::new).insert(owner);
        Ok(())
    }

    /// Frees a slot for a note from `link` at the expense of the link with the most queued notes.
    /// Fails unless that link has at least two more notes than `link`.
    fn evict_for(&mut self, link: &MemberId) -> Result<(), NotQueued> {
        let queued = self.by_link.get(link).map_or(0, BTreeSet::len);
        let (fullest_link, owners) =
            self.by_link.iter().max_by_key(|(_, owners)| owners.len()).ok_or(NotQueued::Full)?;
        if owners.len() <= queued + 1 {
            return Err(NotQueued::Full);
        }

        let key = Key { owner: *owners.first().ok_or(NotQueued::Full)?, link: *fullest_link };
        self.remove(key);
        Ok(())
    }

    /// Removes a queued note, and returns it along with its link.
    fn remove(&mut self, key: Key) -> Option<(MemberId, PendingBundle)> {
        self.by_link.get_mut(&key.link)?.remove(&key.owner);
        self.notes.remove(&key).map(|(_, bundle)| (key.link, bundle))
    }

    /// Removes and returns the highest-precedence note of an owner that has a token again, along
    /// with its link.
    pub(crate) fn pop_due(
        &mut self,
        limit: RateLimit,
        now: Mono,
    ) -> Option<(MemberId, PendingBundle)> {
        let owner = self.owners().find(|owner| self.has_token(owner, limit, now))?;
        let (_, key) = self.queued_for(&owner).max()?;
        self.remove(key)
    }

    /// Returns the distinct owners of the queued notes. Seeks from one owner to the next, because
    /// this runs every turn and each owner may have one note per link.
    fn owners(&self) -> impl Iterator<Item = MemberId> {
        let first = self.notes.first_key_value().map(|(key, _)| key.owner);
        core::iter::successors(first, |owner| {
            let last = Key { owner: *owner, link: MemberId([255; 32]) };
            let next = self.notes.range((Bound::Excluded(last), Bound::Unbounded)).next();
            next.map(|(key, _)| key.owner)
        })
    }

    /// Returns the precedence and key of each of an owner's queued notes.
    fn queued_for(&self, owner: &MemberId) -> impl Iterator<Item = (Precedence, Key)> {
        let first = Key { owner: *owner, link: MemberId([0; 32]) };
        let last = Key { owner: *owner, link: MemberId([255; 32]) };
        self.notes.range(first..=last).map(|(key, (precedence, _))| (*precedence, *key))
    }

    /// Removes and returns all of an owner's queued notes, highest precedence first.
    pub(crate) fn take_about(&mut self, owner: &MemberId) -> Vec<(MemberId, PendingBundle)> {
        let mut keys: Vec<_> = self.queued_for(owner).collect();
        keys.sort_unstable();
        keys.into_iter().rev().filter_map(|(_, key)| self.remove(key)).collect()
    }

    /// Returns the earliest time at which a queued note can be processed.
    pub(crate) fn next(&self, limit: RateLimit) -> Option<Mono> {
        self.owners().map(|owner| self.bucket(&owner).ready_at(1, limit)).min()
    }

    pub(crate) fn on_link_down(&mut self, from: &MemberId) {
        for owner in self.by_link.remove(from).unwrap_or_default() {
            self.notes.remove(&Key { owner, link: *from });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::time::Duration;

    #[test]
    fn r24_limiter_allows_burst_then_one_note_per_refill() {
        let owner = MemberId([7; 32]);
        let limit = RateLimit::every(4, Duration::from_millis(400));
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
        assert!(notes.is_frequent(&owner, at(1_600)), "notes should be announced, not pushed (R7)");
        assert!(!notes.is_frequent(&owner, at(2_800)), "bucket should be full after four refills");
    }

    const OWNER: MemberId = MemberId([7; 32]);
    const LIMIT: RateLimit = RateLimit::every(4, Duration::from_millis(400));

    /// Notes in ascending order of precedence: three with the same epoch, and a forged one with a
    /// higher epoch.
    const NOTES: [Precedence; 4] = [
        Precedence(1, Reverse([3; 32])),
        Precedence(1, Reverse([2; 32])),
        Precedence(1, Reverse([1; 32])),
        Precedence(2, Reverse([9; 32])),
    ];
    const FORGED: u8 = 3;

    /// Exhaustively tests all sequences of five sends, in which any of three links queues any of
    /// the notes.
    #[test]
    fn r24_next_token_goes_to_best_valid_note() {
        let sends: Vec<(u8, u8)> =
            (0..3).flat_map(|link| (0..4).map(move |note| (link, note))).collect();

        for case in 0..sends.len().pow(5) {
            let mut limiter = NoteLimiter::default();
            for _ in 0..4 {
                limiter.spend(OWNER, LIMIT, Mono(0));
            }

            let sent: Vec<(u8, u8)> =
                (0..5).map(|at| sends[case / sends.len().pow(at) % sends.len()]).collect();
            for (link, note) in &sent {
                let bundle = PendingBundle::from_note(OWNER, &[*note], Mono(0));
                limiter
                    .enqueue(MemberId([*link; 32]), bundle, NOTES[usize::from(*note)], true)
                    .ok();
            }

            let due = limiter.next(LIMIT).expect("a note should be queued");
            assert_eq!(due, Mono(0) + LIMIT.period);
            assert!(limiter.pop_due(LIMIT, Mono(due.0 - 1)).is_none());

            // A forged note closes its link and consumes no token.
            let popped = core::iter::from_fn(|| limiter.pop_due(LIMIT, due));
            let first =
                popped.filter_map(|(_, bundle)| Some(bundle.note?[0])).find(|note| *note != FORGED);
            let from_correct = sent.iter().filter(|(link, _)| !sent.contains(&(*link, FORGED)));
            assert_eq!(first, from_correct.map(|(_, note)| *note).max(), "{sent:?}");
        }
    }

    #[test]
    fn r24_flooding_links_do_not_displace_other_links() {
        let mut limiter = NoteLimiter::default();
        let mut enqueue = |link: u8, number: usize| {
            let mut owner = OWNER;
            owner.0[..8].copy_from_slice(&(number as u64).to_le_bytes());
            limiter.enqueue(
                MemberId([link; 32]),
                PendingBundle::from_note(owner, &[], Mono(0)),
                NOTES[0],
                link < 100,
            )
        };

        let by_non_neighbours =
            (100..=255).flat_map(|link| (0..100).map(move |number| (link, number)));
        assert_eq!(
            by_non_neighbours.filter(|(link, number)| enqueue(*link, *number).is_ok()).count(),
            WAITING_NOTES_SHARED
        );

        for number in 0..WAITING_NOTES_MAX {
            _ = enqueue(1, number);
        }
        assert!((0..100).all(|number| enqueue(2, number).is_ok()));
        assert_eq!(enqueue(1, WAITING_NOTES_MAX), Err(NotQueued::Full));

        limiter.on_link_down(&MemberId([1; 32]));
        assert_eq!(limiter.len(), WAITING_NOTES_SHARED + 100);
    }

    #[test]
    fn r21_wills_from_unknown_senders_are_rate_limited() {
        let mut notes = NoteLimiter::default();
        let start = Mono(9);
        let mut admitted = |from: Mono, ms: u64| {
            let mut count = 0u32;
            for now in (0..=ms).map(|ms| from + Duration::from_millis(ms)) {
                if notes.admits_will(now) {
                    notes.on_will(now);
                    count += 1;
                }
            }
            count
        };

        assert_eq!(admitted(start, 0), 1);

        let span = Duration::from_secs(1);
        assert_eq!(
            admitted(start, 1_000),
            WILL_BURST - 1 + (span.as_millis() / WILL_EVERY.as_millis()) as u32
        );
        assert_eq!(admitted(start + WILL_EVERY * WILL_BURST * 2, 0), 1);
    }
}
