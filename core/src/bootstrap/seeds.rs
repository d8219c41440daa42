//! Seeds: addresses that the driver obtained from the CA or the operator (R9).

use crate::{MemberId, Mono, Rng, api::config, limits::SEEDS_MAX};
use alloc::vec::Vec;
use core::time::Duration;

#[derive(Debug)]
pub(super) struct Seeds {
    seeds: Vec<Seed>,
    /// Whether the application has been notified that no seed is reachable.
    is_reported: bool,
}

#[derive(Clone, Debug)]
struct Seed {
    state: State,
    next: Mono,
    /// Doubles with each retry, within the [`Backoff`] range. A full sync with the seed resets it.
    backoff: Duration,
    /// Whether at least one attempt has completed.
    was_tried: bool,
    /// Whether the last completed attempt led to the local member.
    is_me: bool,
    /// Time of the last dial.
    dialed: Mono,
}

/// The range of the interval between dials to one seed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Backoff {
    pub(super) first: Duration,
    pub(super) max: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Idle,
    Dialing,
    Up(MemberId),
}

impl Seeds {
    pub(super) fn new(seeds: config::Seeds, now: Mono) -> Self {
        let mut new = Self { seeds: Vec::new(), is_reported: false };
        new.replace(seeds, now);
        new
    }

    pub(super) fn replace(&mut self, seeds: config::Seeds, now: Mono) {
        let fresh = Seed {
            state: State::Idle,
            next: now,
            backoff: Duration::ZERO,
            was_tried: false,
            is_me: false,
            dialed: now,
        };
        self.seeds = alloc::vec![fresh; usize::from(seeds.count).min(SEEDS_MAX)];
    }

    /// See [`Bootstrap::assert_invariants`](super::Bootstrap::assert_invariants).
    pub(super) fn assert_invariants(&self) {
        debug_assert!(self.seeds.len() <= SEEDS_MAX, "there are too many seeds");
    }

    /// Returns `true` if the seed index is valid. A driver may still report on a seed that has been
    /// replaced.
    pub(super) fn exists(&self, seed: u16) -> bool {
        usize::from(seed) < self.seeds.len()
    }

    fn index_of(&self, member: &MemberId) -> Option<usize> {
        self.seeds.iter().position(|seed| seed.state == State::Up(*member))
    }

    /// Handles a seed that was reached and identified as `member`. The backoff is only reset once
    /// the seed has been useful, because a seed may accept links and close them immediately.
    pub(super) fn on_up(&mut self, seed: u16, member: MemberId, is_me: bool) {
        let seed = &mut self.seeds[usize::from(seed)];
        seed.state = State::Up(member);
        seed.is_me = is_me;
    }

    /// Returns `true` if there are seeds, and each of them is the local member.
    pub(super) fn are_all_me(&self) -> bool {
        !self.seeds.is_empty() && self.seeds.iter().all(|seed| seed.is_me)
    }

    /// Handles a failed dial to a seed. Returns `true` if no seed is reachable.
    pub(super) fn on_down(
        &mut self,
        seed: u16,
        backoff: Backoff,
        rng: &mut Rng,
        now: Mono,
    ) -> bool {
        let seed = &mut self.seeds[usize::from(seed)];
        seed.is_me = false;

        // The failed dial has been sending packets all along, so its duration counts as backoff.
        seed.schedule_retry(backoff, rng, seed.dialed);
        seed.next = seed.next.max(now);

        let is_down = |seed: &Seed| seed.was_tried && !matches!(seed.state, State::Up(_));
        self.seeds.iter().all(is_down)
    }

    /// Returns `true` on the first call, so that the application is warned only once.
    pub(super) fn take_report(&mut self) -> bool {
        !core::mem::replace(&mut self.is_reported, true)
    }

    /// Resets a seed's backoff after a full sync with it.
    pub(super) fn on_useful(&mut self, member: &MemberId) {
        if let Some(at) = self.index_of(member) {
            self.seeds[at].backoff = Duration::ZERO;
        }
    }

    /// Handles the loss of a seed that is still needed.
    pub(super) fn on_lost(
        &mut self,
        member: &MemberId,
        backoff: Backoff,
        rng: &mut Rng,
        now: Mono,
    ) {
        if let Some(at) = self.index_of(member) {
            self.seeds[at].schedule_retry(backoff, rng, now);
        }
    }

    /// Returns the seeds to dial now, and the time at which the next seed is due.
    pub(super) fn poll(
        &mut self,
        is_found: impl Fn(&MemberId) -> bool,
        backoff: Backoff,
        rng: &mut Rng,
        now: Mono,
    ) -> (Vec<u16>, Option<Mono>) {
        let mut due = Vec::new();
        let mut next: Option<Mono> = None;

        for (at, seed) in self.seeds.iter_mut().enumerate() {
            // Retry if the seed went down or its link was refused locally. A seed that led to the
            // local member is retried too, because its name may have other addresses by now.
            if matches!(&seed.state, State::Up(member) if seed.is_me || !is_found(member)) {
                seed.schedule_retry(backoff, rng, now);
            }
            // The cluster may have shrunk since the retry was scheduled.
            seed.next = seed.next.min(now + backoff.max);

            if seed.state != State::Idle {
                continue;
            }

            if seed.next <= now {
                if seed.was_tried {
                    mark!(R9Seed);
                }
                seed.state = State::Dialing;
                seed.dialed = now;
                seed.backoff = seed.backoff.max(backoff.first);
                due.push(at as u16);
            } else {
                next = Some(next.map_or(seed.next, |next| next.min(seed.next)));
            }
        }

        (due, next)
    }

    /// Returns `true` if the first dial of any seed has no result yet.
    pub(super) fn has_untried(&self) -> bool {
        self.seeds.iter().any(|seed| !seed.was_tried && !matches!(seed.state, State::Up(_)))
    }

    /// Returns `true` if most seeds are synced, or lead to the local member.
    pub(super) fn has_majority(&self, is_synced: impl Fn(&MemberId) -> bool) -> bool {
        let is_synced = |seed: &&Seed| {
            seed.is_me || matches!(&seed.state, State::Up(member) if is_synced(member))
        };
        2 * self.seeds.iter().filter(is_synced).count() > self.seeds.len()
    }
}

impl Seed {
    /// Schedules a retry with exponential backoff and jitter, so that the newcomers refused by a
    /// busy seed do not all retry at once.
    fn schedule_retry(&mut self, Backoff { first, max }: Backoff, rng: &mut Rng, since: Mono) {
        self.state = State::Idle;
        self.was_tried = true;
        self.backoff = (self.backoff * 2).clamp(first, max);

        let min_delay = self.backoff / 8;
        let jitter = rng.below((self.backoff - min_delay).as_nanos() as u64);
        self.next = since + min_delay + Duration::from_nanos(jitter);
    }
}
