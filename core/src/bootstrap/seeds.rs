//! Seeds: addresses that the driver got from the CA or the operator (R16).

use super::DIAL_DELTAS;
use crate::{
    api::config,
    id::MemberId,
    limits::{DIAL_WAIT_MAX, SEEDS_MAX},
    params::Params,
    seed::Rng,
    time::Mono,
};
use alloc::vec::Vec;
use core::time::Duration;

#[derive(Debug)]
pub(super) struct Seeds {
    seeds: Vec<Seed>,
    /// Whether the application was notified that no seed answers.
    is_reported: bool,
}

#[derive(Clone, Debug)]
struct Seed {
    state: State,
    next: Mono,
    wait: Duration,
    /// Whether at least one attempt has ended.
    was_tried: bool,
    /// When it was last dialled.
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
        let fresh =
            Seed { state: State::Idle, next: now, wait: Duration::ZERO, was_tried: false, dialed: now };
        self.seeds = alloc::vec![fresh; usize::from(seeds.count).min(SEEDS_MAX)];
    }

    /// Whether there is such a seed. A driver may still report one that was replaced.
    pub(super) fn exists(&self, seed: u16) -> bool {
        usize::from(seed) < self.seeds.len()
    }

    pub(super) fn contains(&self, member: &MemberId) -> bool {
        self.place_of(member).is_some()
    }

    fn place_of(&self, member: &MemberId) -> Option<usize> {
        self.seeds.iter().position(|seed| seed.state == State::Up(*member))
    }

    /// A seed was reached: it is `member`. Its wait is reset only when it was useful, not when it accepts a link: it
    /// may close each one at once.
    pub(super) fn on_up(&mut self, seed: u16, member: MemberId, is_me: bool, now: Mono) {
        let seed = &mut self.seeds[usize::from(seed)];
        seed.state = State::Up(member);
        if is_me {
            (seed.state, seed.was_tried) = (State::Idle, true);
            seed.next = now + DIAL_WAIT_MAX;
        }
    }

    /// A seed could not be reached. Returns whether none can be reached now, and that was not reported yet.
    pub(super) fn on_down(&mut self, seed: u16, params: &Params, rng: &mut Rng, now: Mono) -> bool {
        self.put_off(usize::from(seed), params, rng, now);
        self.seeds.iter().all(|seed| seed.was_tried && !matches!(seed.state, State::Up(_)))
            && !self.is_reported
    }

    pub(super) fn on_reported(&mut self) {
        self.is_reported = true;
    }

    /// The whole view was compared with this member.
    pub(super) fn on_useful(&mut self, member: &MemberId) {
        if let Some(at) = self.place_of(member) {
            self.seeds[at].wait = Duration::ZERO;
        }
    }

    /// The link to a seed that is still needed has ended.
    pub(super) fn on_lost(&mut self, member: &MemberId, params: &Params, rng: &mut Rng, now: Mono) {
        if let Some(at) = self.place_of(member) {
            self.put_off(at, params, rng, now);
        }
    }

    /// Waits grow, and are random. Otherwise all newcomers that a busy seed refused return at the same time.
    fn put_off(&mut self, at: usize, params: &Params, rng: &mut Rng, now: Mono) {
        let first = params.seed_wait.min(DIAL_WAIT_MAX);
        let seed = &mut self.seeds[at];
        (seed.state, seed.was_tried) = (State::Idle, true);
        seed.wait = (seed.wait * 2).clamp(first, DIAL_WAIT_MAX);
        let least = seed.wait / 8;
        let more = rng.below((seed.wait - least).as_nanos() as u64);
        seed.next = now + least + Duration::from_nanos(more);
    }

    /// Whether a seed is one of these members.
    pub(super) fn is_any_found(&self, is_found: impl Fn(&MemberId) -> bool) -> bool {
        self.seeds.iter().any(|seed| matches!(&seed.state, State::Up(member) if is_found(member)))
    }

    /// The seeds to dial now, and when the next one is due.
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
                // Its link was refused here, because of its certificate's time for example, or it went down.
                self.put_off(at, params, rng, now);
            }
            let seed = &mut self.seeds[at];
            if seed.state != State::Idle {
                continue;
            }
            if seed.next <= now {
                if seed.was_tried {
                    mark!(R16Seed);
                }
                (seed.state, seed.dialed) = (State::Dialing, now);
                seed.wait = seed.wait.max(params.seed_wait);
                due.push(at as u16);
            } else {
                next = Some(next.map_or(seed.next, |next: Mono| next.min(seed.next)));
            }
        }
        (due, next)
    }

    /// Whether each seed was tried, and none that answers is still waited for. A seed that gives no sign is waited for
    /// as long as the four messages of a dial may take, Δ each, and not until the dial is given up.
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
                    || seed.was_tried && seed.wait >= DIAL_WAIT_MAX / 8
            }
        })
    }
}
