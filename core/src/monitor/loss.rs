//! Finds out whether the local host loses packets on all of its paths, so that it can drain itself
//! (R38).
//!
//! Lost pings only start a *check*, because they are too few to judge each path. The check probes
//! every monitored member once per round, and keeps a score for each path: an answer adds one, and
//! a lost probe subtracts one. At 80 % loss, all scores fall to the limit within a few rounds.
//! Without loss, one score rises to the limit, and that single good path is a veto.
//!
//! ```text
//!  healthy ── many pings are lost ───► checking ── all paths bad ─► lossy
//!     ▲──────────── one good path ────────┘                           │
//!     ▲────────────── a score of 14 on one path ──────────────────────┘
//! ```
//!
//! A full link loses packets too, but its queue delays the answers that get through. A host is
//! therefore lossy only if most answers were prompt. That also excludes a partition, which lets no
//! answer through.

use super::statistics::RecentPings;
use crate::{MemberId, Mono, Rng, limits::TRAIN_ROUNDS, params::Params};
use alloc::{
    collections::{BTreeMap, VecDeque},
    vec::Vec,
};
use core::time::Duration;

/// Number of misses, among the latest pings to all monitored members, that starts a check.
const CHECK_MISSES: u32 = RecentPings::LEN / 2;
/// Score at which a path is good or, if negative, bad. A path that loses 75 % of its probes passes
/// as good once in 6,000 checks. One with the tolerated loss of 20 % in each direction fails once
/// in a hundred.
const SCORE_MAX: i32 = 8;
/// Number of probes after which a check ends if most of them were answered, because some path must
/// then be good.
const EARLY_VETO_PROBES: u32 = 16;
/// Number of consecutive rounds without loss after which a check ends, because the lost probes were
/// due to an outage.
const FULL_ROUNDS_VETO: u32 = 3;
/// Number of rounds after which a check ends undecided, so that a peer cannot keep it open by
/// answering every other probe.
const CHECK_ROUNDS_MAX: u32 = 256;
/// The most by which a longer route can explain a delay that accompanies heavy loss. A queue of
/// 100 ms therefore never passes for a lossy host.
const ROUTE_CHANGE_MAX: Duration = Duration::from_millis(90);
/// Number of paths up to which skippable members make up for too few monitored ones. More would only
/// add probes after a mass crash.
pub(super) const PATHS_MIN: usize = 8;
/// Number of further paths that a lossy member tries in each round.
const RECOVERY_PATHS: usize = 2;
/// A member does not drain itself if one live member in this many is already draining.
const DRAINING_SHARE: usize = 10;
/// Number of rounds during which a lossy member yields to others that have begun to drain at the
/// same time.
const RACE_ROUNDS: u32 = 64;
/// Number of consecutive unanswered probes after which a member counts as cut off or alone, rather
/// than lossy. At 80 % loss, that many are lost once in 30,000 times.
const SILENT_PROBES_MAX: usize = 256;

/// The judgement of the local host's paths.
#[derive(Debug, Default)]
pub(crate) struct LossDetector {
    /// The latest pings to all monitored members together.
    pings: RecentPings,
    are_all_silent: bool,
    state: State,
    /// The members whose probe of the current round is unanswered, and their scores before it.
    probed: BTreeMap<MemberId, Probed>,
    /// The probes of the current round that have not been sent yet, and when each is due.
    unsent: VecDeque<(Mono, MemberId)>,
    next_round: Mono,
    /// Number of probes since the last answer.
    silent_probes: usize,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Healthy,
    Checking(Tally),
    /// The member has been draining for this many rounds.
    Lossy(u32),
}

/// The probes of one check.
#[derive(Debug, Default)]
struct Tally {
    rounds: u32,
    sent: u32,
    prompt: u32,
    delayed: u32,
    /// Number of the latest rounds in which all paths that have ever answered did so.
    full_rounds: u32,
}

#[derive(Clone, Copy, Debug, Default)]
struct Probed {
    /// The answers minus the losses.
    score: i32,
    is_answered: bool,
    /// Whether any round was answered. A silent member may have crashed, which says nothing about
    /// the local host.
    is_heard: bool,
}

impl Probed {
    fn end_round(&mut self) {
        // Silence counts only up to the limit, so that a path is not bad when it returns.
        if !self.is_heard {
            self.score = self.score.max(-SCORE_MAX);
        }
        self.is_heard |= self.is_answered;
        let step = if core::mem::take(&mut self.is_answered) { 1 } else { -1 };
        self.score = self.score.saturating_add(step);
    }
}

/// The other live members that are draining.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Drained {
    pub(crate) total: usize,
    /// Number of those whose id is lower than the local member's.
    pub(crate) lower: usize,
    /// Number of all members that have not left.
    pub(crate) members: usize,
}

impl Drained {
    fn limit(&self) -> usize {
        (self.members / DRAINING_SHARE).max(1)
    }
}

/// Returns `true` if a round trip shows no queue on a path with this `shortest` one. The link may
/// have been full since before this member started, so the max round-trip time applies too.
pub(super) fn is_prompt(round_trip: Duration, shortest: Option<Duration>, params: &Params) -> bool {
    round_trip <= params.max_round_trip
        && shortest.is_none_or(|shortest| round_trip <= shortest + ROUTE_CHANGE_MAX)
}

impl LossDetector {
    pub(crate) fn on_ping(&mut self, is_missed: bool) {
        self.pings.add(is_missed);
    }

    /// Starts a check, because no monitored member responds. Heavy loss leaves too few pings to count.
    pub(crate) fn on_all_silent(&mut self) {
        self.are_all_silent = true;
    }

    pub(crate) fn is_lossy(&self) -> bool {
        matches!(self.state, State::Lossy(_))
    }

    /// Returns the time at which the next probe or round is due.
    pub(crate) fn next(&self) -> Option<Mono> {
        self.unsent.front().map(|(at, _)| *at).or_else(|| self.next_round())
    }

    pub(crate) fn next_round(&self) -> Option<Mono> {
        let has_cause = self.are_all_silent || self.pings.missed() >= CHECK_MISSES;
        let is_idle = matches!(self.state, State::Healthy) && !has_cause;
        (!is_idle).then_some(self.next_round)
    }

    /// Handles the answer to a probe.
    pub(crate) fn on_answer(&mut self, from: &MemberId, is_prompt: bool) {
        let Some(probed) = self.probed.get_mut(from) else { return };
        probed.is_answered = true;
        self.silent_probes = 0;

        if let State::Checking(tally) = &mut self.state {
            *if is_prompt { &mut tally.prompt } else { &mut tally.delayed } += 1;
        }
    }

    /// Returns a member whose probe is due.
    pub(crate) fn poll_probe(&mut self, now: Mono) -> Option<MemberId> {
        self.unsent.front().filter(|(at, _)| *at <= now)?;
        self.unsent.pop_front().map(|(_, id)| id)
    }

    /// Ends a round, and schedules the probes of the next one.
    pub(crate) fn end_round(
        &mut self,
        mut monitored: Vec<MemberId>,
        drained: Drained,
        params: &Params,
        rng: &mut Rng,
        now: Mono,
    ) {
        // A round lasts long enough for an answer that has waited in the queues of a full link.
        let round = params.stretch(params.ping_period.max(params.max_round_trip * 2));
        self.next_round = now + round;

        // A slow member cannot tell a lost answer from one that it has not read yet. With a single
        // path, the fault may be at the other end.
        let may_drain =
            params.slowdown == 1 && monitored.len() > 1 && drained.total < drained.limit();

        // Silence must also end the state if no member is left to probe.
        self.silent_probes += self.probed.len().max(RECOVERY_PATHS);

        match &mut self.state {
            _ if self.silent_probes > SILENT_PROBES_MAX => self.reset(),
            State::Healthy | State::Checking(_) if !may_drain => self.reset(),
            State::Healthy => {
                self.state = State::Checking(Tally::default());
                self.probed.extend(monitored.iter().map(|id| (*id, Probed::default())));
            }
            State::Checking(_) => self.score_check(),
            State::Lossy(rounds) if *rounds < RACE_ROUNDS && drained.lower >= drained.limit() => {
                self.reset()
            }
            State::Lossy(rounds) => {
                *rounds = rounds.saturating_add(1);
                rng.sample(&mut monitored, RECOVERY_PATHS);
                self.score_recovery(monitored);
            }
        }

        // In a burst, the probes would queue behind each other, and a narrow link would look full.
        let spacing = round / 2 / self.probed.len().max(1) as u32;
        self.unsent = (0..).map(|n| now + spacing * n).zip(self.probed.keys().copied()).collect();
    }

    fn score_check(&mut self) {
        let State::Checking(tally) = &mut self.state else { return };

        let is_full = self.probed.values().any(|probed| probed.is_answered)
            && self.probed.values().all(|probed| probed.is_answered || !probed.is_heard);
        tally.rounds += 1;
        tally.full_rounds = if is_full { tally.full_rounds + 1 } else { 0 };

        for probed in self.probed.values_mut() {
            probed.end_round();
            tally.sent = tally.sent.saturating_add(1);
        }

        let answered = tally.prompt.saturating_add(tally.delayed);
        let is_vetoed = self.probed.values().any(|probed| probed.score >= SCORE_MAX)
            || tally.full_rounds >= FULL_ROUNDS_VETO
            || (tally.sent >= EARLY_VETO_PROBES && answered > tally.sent / 2);
        let is_decided = self.probed.values().all(|probed| probed.score <= -SCORE_MAX)
            && self.probed.values().filter(|probed| probed.is_heard).count() > 1;

        if !is_vetoed && is_decided && tally.prompt > tally.delayed {
            self.state = State::Lossy(0);
            self.probed.clear();
        } else if is_vetoed || is_decided || tally.rounds >= CHECK_ROUNDS_MAX {
            self.reset();
        }
    }

    /// Keeps probing the paths that answer at least half of their probes, and tries `further` ones.
    fn score_recovery(&mut self, further: Vec<MemberId>) {
        self.probed.values_mut().for_each(Probed::end_round);
        self.probed.retain(|_, probed| probed.score >= 0);

        if self.probed.values().any(|probed| probed.score >= TRAIN_ROUNDS as i32) {
            self.reset();
            return;
        }

        for id in further {
            self.probed.entry(id).or_default();
        }
    }

    fn reset(&mut self) {
        *self = Self { next_round: self.next_round, ..Self::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        RngSeed,
        membership::fixture::{RINGS, cluster},
    };

    const NOBODY: Drained = Drained { total: 0, lower: 0, members: 12 };

    /// Runs 100 rounds among 11 monitored members, all of whose pings are missed. `answer` returns
    /// the round trip of a member's answer in a round, or `None` if it is lost.
    fn run(detector: &mut LossDetector, drained: Drained, answer: impl Fn(u8, u8) -> Option<u64>) {
        let params = Params::derive(&cluster(RINGS));
        let mut rng = RngSeed([1; 32]).rng();
        (0..CHECK_MISSES).for_each(|_| detector.on_ping(true));

        for round in 0..100 {
            let Some(now) = detector.next() else { return };
            let monitored = Vec::from_iter((0..11).map(|n| MemberId([n; 32])));
            detector.end_round(monitored, drained, &params, &mut rng, now);
            while let Some(id) = detector.poll_probe(detector.next_round) {
                if let Some(delay) = answer(id.0[0], round) {
                    let round_trip = Duration::from_millis(delay);
                    detector.on_answer(&id, is_prompt(round_trip, Some(Duration::ZERO), &params));
                }
            }
        }
    }

    fn one_in_five(member: u8, round: u8) -> Option<u64> {
        (member + round).is_multiple_of(5).then_some(0)
    }

    fn is_lossy(drained: Drained, answer: impl Fn(u8, u8) -> Option<u64>) -> bool {
        let mut detector = LossDetector::default();
        run(&mut detector, drained, answer);
        detector.is_lossy()
    }

    #[test]
    fn r38_loss_on_all_paths_drains_until_it_ends() {
        let mut detector = LossDetector::default();
        for _ in 0..2 {
            run(&mut detector, NOBODY, one_in_five);
            assert!(detector.is_lossy());

            run(&mut detector, NOBODY, |_, _| Some(0));
            assert_eq!(detector.next(), None);
        }
    }

    #[test]
    fn r38_one_good_path_is_a_veto() {
        assert!(!is_lossy(NOBODY, |member, round| one_in_five(member, round)
            .or_else(|| (member == 3).then_some(0))));
    }

    #[test]
    fn r38_attacker_cannot_outlast_the_paths_that_an_outage_has_hit() {
        let attacker = |round: u8| round < 20 && round.is_multiple_of(2);
        let mut detector = LossDetector::default();
        run(&mut detector, NOBODY, |member, round| {
            assert!(round < 30, "the recovered paths must end the check");
            (if member == 3 { attacker(round) } else { round >= 10 }).then_some(0)
        });
        assert!(!detector.is_lossy());
    }

    #[test]
    fn r38_attacker_cannot_keep_a_check_open() {
        let mut detector = LossDetector::default();
        let mut rounds = 0;
        while rounds == 0 || matches!(detector.state, State::Checking(_)) {
            assert!(rounds <= CHECK_ROUNDS_MAX, "the check must end");
            run(&mut detector, NOBODY, |member, round| {
                (member == 3 && round % 2 == 0).then_some(0)
            });
            rounds += 100;
        }
        assert!(!detector.is_lossy());
    }

    #[test]
    fn r38_draining_ends_at_the_tolerated_loss() {
        let mut detector = LossDetector { state: State::Lossy(0), ..LossDetector::default() };
        run(&mut detector, NOBODY, |_, round| (round % 3 != 2).then_some(0));
        assert!(!detector.is_lossy());
    }

    #[test]
    fn r38_full_link_or_partition_does_not_drain() {
        assert!(!is_lossy(NOBODY, |member, round| one_in_five(member, round).map(|_| 100)));
        assert!(!is_lossy(NOBODY, |_, _| None));
    }

    #[test]
    fn r38_only_a_tenth_of_the_members_drain() {
        let another = Drained { total: 1, lower: 1, ..NOBODY };
        assert!(!is_lossy(another, one_in_five));

        let mut detector = LossDetector { state: State::Lossy(0), ..LossDetector::default() };
        run(&mut detector, another, one_in_five);
        assert!(!detector.is_lossy(), "the member with the higher id must yield");
    }
}
