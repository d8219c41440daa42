//! Sends the probes of one member's tests, and matches their answers (R27, R28).

use super::{
    Context, Path,
    packet::{self, ANY_RUN, Challenge, Nonce},
    schedule::{Schedule, Step},
};
use crate::{
    Mono,
    limits::{ADDRS_MAX, RETURN_ANSWERS, VOLLEY},
    params::Params,
    records::{accusation::Accusation, note::Note},
    util::rate_limit::{RateLimit, TokenBucket},
};
use alloc::{sync::Arc, vec::Vec};
use core::net::SocketAddr;

const ROUNDS: u64 = 2 * VOLLEY as u64;

/// The running test of one member, and the budget that limits its tests.
#[derive(Debug, Default)]
pub(super) struct Prober {
    test: Option<Test>,
    /// The address that answered last. Only that address saw the nonce, so the member owns it.
    validated: Option<SocketAddr>,
    /// Rounds on any path. Bounds the traffic that a member can cause by signing notes.
    rounds: TokenBucket,
    /// Rounds to other addresses, which may belong to a third party.
    unvalidated_rounds: TokenBucket,
}

#[derive(Debug)]
struct Test {
    /// The cause of a test that can report its subject down. Such a test skips no round and no address.
    accusation: Option<Arc<Accusation>>,
    /// Any run keeps a member up, because attackers may withhold its new note. Only the known run
    /// gets it listed, or the values of a previous run would reappear (R24).
    run: u64,
    addrs: Vec<SocketAddr>,
    schedule: Schedule,
    /// Each unanswered probe: its nonce, its round, and its index in `addrs` unless it used the link.
    /// Every path has its own nonces, so that one cannot spend another's.
    outstanding: Vec<(Nonce, u8, Option<u8>)>,
    rounds_sent: u8,
    /// For each address and then the link, one bit for each round that was answered.
    answered: [u64; ADDRS_MAX + 1],
}

/// A probe that has been answered, subject to the signature.
#[derive(Clone, Copy, Debug)]
pub(super) struct Matched {
    round: u8,
    path: usize,
    pub(super) addr: Option<SocketAddr>,
    pub(super) run: u64,
}

/// A test that has failed.
#[derive(Debug)]
pub(super) struct Failed(pub(super) Option<Arc<Accusation>>);

/// Returns a limit of `burst` tests, and then one per ping interval.
fn limit(burst: u64, params: &Params) -> RateLimit {
    RateLimit { burst: burst * ROUNDS, tokens: ROUNDS, period: params.ping_interval() }
}

impl Prober {
    /// Returns the time at which the budget allows a test. One that can report its subject down
    /// waits until all its rounds are covered, so a budget delays a verdict but never weakens it.
    pub(super) fn ready_at(&self, is_decisive: bool, note: &Note, ctx: &Context<'_>) -> Mono {
        let params = ctx.members.params();
        let needed = if is_decisive { ROUNDS } else { RETURN_ANSWERS.into() };
        let ready = self.rounds.ready_at(needed, limit(2, params));
        let is_covered = match is_decisive {
            true => note.addrs().iter().all(|addr| Some(*addr) == self.validated),
            false => self.is_validated(note) || ctx.out.is_connected(&note.id()),
        };
        if is_covered {
            return ready;
        }
        ready.max(self.unvalidated_rounds.ready_at(needed, limit(1, params)))
    }

    /// Returns `true` if one of the addresses in `note` has answered.
    pub(super) fn is_validated(&self, note: &Note) -> bool {
        self.validated.is_some_and(|addr| note.addrs().contains(&addr))
    }

    pub(super) fn start(&mut self, accusation: Option<Arc<Accusation>>, note: &Note, at: Mono) {
        self.test = Some(Test {
            run: if accusation.is_some() { ANY_RUN } else { note.run() },
            accusation,
            addrs: note.addrs(),
            schedule: Schedule::new(at),
            outstanding: Vec::new(),
            rounds_sent: 0,
            answered: [0; ADDRS_MAX + 1],
        });
    }

    pub(super) fn cancel(&mut self) {
        self.test = None;
    }

    /// Returns the time of the next step, if a test is running.
    pub(super) fn next(&self) -> Option<Mono> {
        self.test.as_ref().map(|test| test.schedule.next())
    }

    pub(super) fn fails_at(&self, params: &Params) -> Option<Mono> {
        self.test.as_ref().map(|test| test.schedule.fails_at(params))
    }

    /// Returns `true` if no test is running, or if it waits for its second volley.
    pub(super) fn is_quiet(&self) -> bool {
        self.test.as_ref().is_none_or(|test| test.schedule.is_between_volleys())
    }

    /// Returns `true` if a new prober would allow no more tests than this one.
    pub(super) fn is_idle(&self, now: Mono) -> bool {
        self.test.is_none() && self.rounds.is_full(now) && self.unvalidated_rounds.is_full(now)
    }

    /// Sends a round of probes or ends the test, if either is due.
    pub(super) fn poll(&mut self, note: &Note, ctx: &mut Context<'_>) -> Option<Failed> {
        match self.test.as_mut()?.schedule.poll(ctx.members.params(), ctx.now.mono)? {
            Step::Send => self.send_round(note, ctx),
            Step::Failed => return self.test.take().map(|test| Failed(test.accusation)),
        }
        None
    }

    fn send_round(&mut self, note: &Note, ctx: &mut Context<'_>) {
        let Some(test) = &mut self.test else { return };
        let (id, params, now) = (note.id(), ctx.members.params(), ctx.now.mono);
        let is_decisive = test.accusation.is_some();
        if !is_decisive && !self.rounds.has(1, limit(2, params), now) {
            return;
        }
        let mut paths = Vec::new();
        if ctx.has_packets {
            let is_validated = |addr: &SocketAddr| Some(*addr) == self.validated;
            let to_all = !test.addrs.iter().all(is_validated)
                && (is_decisive || self.unvalidated_rounds.has(1, limit(1, params), now));
            self.unvalidated_rounds.take(to_all.into(), limit(1, params), now);
            let addrs = test.addrs.iter().zip(0..).filter(|(addr, _)| to_all || is_validated(addr));
            paths.extend(addrs.map(|(addr, index)| (Path::Addr(*addr, None), Some(index))));
        } else {
            // The test's budget replaces the dial backoff, or a test could fail without any dial.
            if is_decisive && !ctx.out.is_connected(&id) {
                self.unvalidated_rounds.take(1, limit(1, params), now);
                ctx.dialer.reset_backoff(&id);
            }
            ctx.dialer.dial(id, ctx.members, ctx.out, now);
        }
        // The addresses get a head start, so that one of them is validated.
        if ctx.out.is_connected(&id) && (test.rounds_sent > 0 || paths.is_empty()) {
            paths.push((Path::Link(id), None));
        }
        if paths.is_empty() {
            return;
        }
        for (path, index) in paths {
            let nonce = packet::nonce(ctx.rng);
            test.outstanding.push((nonce, test.rounds_sent, index));
            path.send(
                packet::probe(&id, &Challenge { nonce, run: test.run }, ctx.network),
                ctx.out,
            );
        }
        test.rounds_sent += 1;
        self.rounds.take(1, limit(2, params), now);
    }

    /// Spends an outstanding nonce, which entitles one answer to a signature check.
    pub(super) fn take_probe(&mut self, nonce: &Nonce) -> Option<Matched> {
        let test = self.test.as_mut()?;
        planted!(AnyNonce => return Some(Matched { round: 0, path: 0, addr: None, run: test.run }));
        let at = test.outstanding.iter().position(|(sent, ..)| sent == nonce)?;
        let (_, round, index) = test.outstanding.swap_remove(at);
        Some(Matched {
            round,
            path: index.map_or(ADDRS_MAX, usize::from),
            addr: index.map(|index| test.addrs[usize::from(index)]),
            run: test.run,
        })
    }

    /// Records a verified answer. Ends the test and returns `true` once `needed` consecutive rounds
    /// have been answered on one path.
    pub(super) fn on_answer(&mut self, probe: Matched, needed: u8) -> bool {
        self.validated = probe.addr.or(self.validated);
        let has_passed = |test: &mut Test| {
            let answered = &mut test.answered[probe.path];
            *answered |= 1 << probe.round;
            (0..needed).fold(u64::MAX, |streaks, shift| streaks & *answered >> shift) != 0
        };
        self.test.take_if(has_passed).is_some()
    }
}
