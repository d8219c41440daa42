//! Seeds: addresses that the driver obtained from the CA or the operator (R16).

use super::DIAL_DELTAS;
use crate::{
    MemberId, Mono, Rng,
    api::config,
    limits::{DIAL_BACKOFF_MAX, SEEDS_MAX},
    params::Params,
};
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
    backoff: Duration,
    /// Whether at least one attempt has completed.
    was_tried: bool,
    /// Time of the last dial.
    dialed: Mono,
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
            dialed: now,
        };
        self.seeds = alloc::vec![fresh; usize::from(seeds.count).min(SEEDS_MAX)];
    }

    /// Returns `true` if the seed index is valid. A driver may still report on a seed that has been
    /// replaced.
    pub(super) fn exists(&self, seed: u16) -> bool {
        usize::from(seed) < self.seeds.len()
    }

    pub(super) fn contains(&self, member: &MemberId) -> bool {
        self.index_of(member).is_some()
    }

    pub(super) fn is_only(&self, member: &MemberId) -> bool {
        self.seeds.len() == 1 && self.contains(member)
    }

    fn index_of(&self, member: &MemberId) -> Option<usize> {
        self.seeds.iter().position(|seed| seed.state == State::Up(*member))
    }

    /// Handles a seed that was reached and identified as `member`. The backoff is only reset once
    /// the seed has been useful, because a seed may accept links and close them immediately.
    pub(super) fn on_up(&mut self, seed: u16, member: MemberId, is_me: bool, now: Mono) {
        let seed = &mut self.seeds[usize::from(seed)];
        seed.state = State::Up(member);
        if is_me {
            seed.state = State::Idle;
            seed.was_tried = true;
            seed.next = now + DIAL_BACKOFF_MAX;
        }
    }

    /// Handles a failed dial to a seed. Returns `true` if no seed is reachable and this has not
    /// been reported yet.
    pub(super) fn on_down(&mut self, seed: u16, params: &Params, rng: &mut Rng, now: Mono) -> bool {
        self.schedule_retry(usize::from(seed), params, rng, now);
        self.seeds.iter().all(|seed| seed.was_tried && !matches!(seed.state, State::Up(_)))
            && !self.is_reported
    }

    pub(super) fn on_reported(&mut self) {
        self.is_reported = true;
    }

    /// Resets a seed's backoff after a full sync with it.
    pub(super) fn on_useful(&mut self, member: &MemberId) {
        if let Some(at) = self.index_of(member) {
            self.seeds[at].backoff = Duration::ZERO;
        }
    }

    /// Handles the loss of the link to a seed that is still needed.
    pub(super) fn on_lost(&mut self, member: &MemberId, params: &Params, rng: &mut Rng, now: Mono) {
        if let Some(at) = self.index_of(member) {
            self.schedule_retry(at, params, rng, now);
        }
    }

    /// Schedules a retry with exponential backoff and jitter, so that the newcomers refused by a
    /// busy seed do not all retry at once.
    fn schedule_retry(&mut self, at: usize, params: &Params, rng: &mut Rng, now: Mono) {
        let first = params.seed_backoff.min(DIAL_BACKOFF_MAX);
        let seed = &mut self.seeds[at];
        seed.state = State::Idle;
        seed.was_tried = true;
        seed.backoff = (seed.backoff * 2).clamp(first, DIAL_BACKOFF_MAX);
        let min_delay = seed.backoff / 8;
        let jitter = rng.below((seed.backoff - min_delay).as_nanos() as u64);
        seed.next = now + min_delay + Duration::from_nanos(jitter);
    }

    /// Returns `true` if any seed is a member that satisfies `is_found`.
    pub(super) fn is_any_found(&self, is_found: impl Fn(&MemberId) -> bool) -> bool {
        self.seeds.iter().any(|seed| matches!(&seed.state, State::Up(member) if is_found(member)))
    }

    /// Returns the seeds to dial now, and the time at which the next seed is due.
    pub(super) fn poll(
        &mut self,
        is_found: impl Fn(&MemberId) -> bool,
        params: &Params,
        rng: &mut Rng,
        now: Mono,
    ) -> (Vec<u16>, Option<Mono>) {
        let (mut due, mut next) = (Vec::new(), None);
        for at in 0..self.seeds.len() {
            if matches!(&self.seeds[at].state, State::Up(member) if !is_found(member)) {
                // The link was refused locally (for example because of the certificate's validity
                // period), or the seed went down.
                self.schedule_retry(at, params, rng, now);
            }
            let seed = &mut self.seeds[at];
            if seed.state != State::Idle {
                continue;
            }
            if seed.next <= now {
                if seed.was_tried {
                    mark!(R16Seed);
                }
                seed.state = State::Dialing;
                seed.dialed = now;
                seed.backoff = seed.backoff.max(params.seed_backoff);
                due.push(at as u16);
            } else {
                next = Some(next.map_or(seed.next, |next: Mono| next.min(seed.next)));
            }
        }
        (due, next)
    }

    /// Returns `true` if every seed has been tried and the join is not waiting for any seed that
    /// responded. An unresponsive seed is given 4Δ (Δ for each message of a dial) rather than the
    /// full dial timeout.
    pub(super) fn is_settled(
        &self,
        waits_for: impl Fn(&MemberId) -> bool,
        delta: Duration,
        now: Mono,
    ) -> bool {
        self.seeds.iter().all(|seed| match &seed.state {
            State::Up(member) => !waits_for(member),
            State::Idle => seed.was_tried,
            State::Dialing => {
                now.since(seed.dialed) >= delta * DIAL_DELTAS
                    || seed.was_tried && seed.backoff >= DIAL_BACKOFF_MAX / 8
            }
        })
    }
}
