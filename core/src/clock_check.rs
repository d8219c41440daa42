//! Finds out whose wall clock is wrong (R9): randomly chosen members vote, so neither one wrong clock nor one liar
//! decides.
//!
//! A vote starts when this member's clock jumps, and when a peer's clock differs from it. A jump ends no lease. After a
//! jump, this member renews its note only if the vote does not find its clock wrong. The application is notified only
//! if its own clock is wrong, and only once.

use crate::{
    api::event::Lane,
    id::MemberId,
    id_map::IdSet,
    links::Outbox,
    seed::Rng,
    time::{Mono, Now, Wall},
    wire::Frame,
};
use alloc::vec::Vec;
use core::time::Duration;

/// How many members vote. If a tenth of all are faulty, they have a majority of four in one of 370 votes.
const ASKED: usize = 7;
/// If fewer can vote, the only other clock may be the wrong one. That is so right after the start, when most links are not
/// up yet. Then the vote is repeated, and only the last attempt counts with so few.
const ASKED_MIN: usize = 3;
/// The minimum time between votes that peers can cause.
const VOTE_EVERY: Duration = Duration::from_secs(60);
/// Votes in a row, as long as at least half of the members do not answer, or too few can be asked.
const ATTEMPTS: u8 = 3;

/// The current vote on this member's clock.
#[derive(Debug, Default)]
pub(crate) struct ClockCheck {
    asked: Vec<MemberId>,
    /// How many members were asked.
    count: usize,
    /// Whether they are as many as can be expected.
    are_enough: bool,
    /// How far each answer is ahead of this clock, in ms.
    answers: Vec<i64>,
    /// When the vote ends; `None` without a vote.
    until: Option<Mono>,
    attempts: u8,
    /// This clock has jumped. The note is renewed if the vote confirms the clock.
    has_jumped: bool,
    /// The earliest time for a vote that a peer causes.
    next: Mono,
    /// The application was notified that this clock is wrong.
    is_reported: bool,
}

/// The result of a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ClockStep {
    /// Too few members have answered: call [`ClockCheck::ask`] again.
    AskAgain,
    /// The vote is over.
    Done {
        /// How many ms the other clocks are ahead, if this clock is wrong and the application was not notified yet.
        report: Option<i64>,
        /// The clock has jumped and is right: renew the note, with the new date.
        renew: bool,
    },
}

impl ClockCheck {
    /// Whether the wall clock has moved against the monotonic clock since `before`.
    pub(crate) fn has_jumped(before: Now, now: Now, allowance: Duration) -> bool {
        let wall = now.wall.0.abs_diff(before.wall.0);
        let mono = now.mono.since(before.mono).as_millis() as u64;
        Duration::from_millis(wall.abs_diff(mono)) > allowance / 2
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        self.until
    }

    /// This clock has jumped: a vote must follow.
    pub(crate) fn on_jump(&mut self) {
        self.has_jumped = true;
        self.attempts = ATTEMPTS;
    }

    /// A peer's clock differs from this one. Returns whether a vote must follow.
    pub(crate) fn on_difference(&mut self, now: Mono) -> bool {
        let starts = self.until.is_none() && self.next <= now;
        if starts {
            self.attempts = 1;
        }
        starts
    }

    /// Starts a vote among ring neighbours, because nobody can choose to be one. If too few have a link, all linked
    /// members can be asked. That happens to a member that rejects all notes because of their dates. `live`: how many others
    /// are live.
    pub(crate) fn ask(
        &mut self,
        neighbours: &IdSet,
        live: usize,
        out: &mut Outbox,
        rng: &mut Rng,
        until: Mono,
    ) {
        let linked = neighbours.iter().filter(|id| out.is_connected(id));
        let mut asked: Vec<MemberId> = linked.copied().collect();
        if asked.len() < ASKED {
            asked = out.peers().copied().collect();
        }
        rng.draw(&mut asked, ASKED);
        asked.iter().for_each(|peer| out.send(*peer, Lane::Urgent, Frame::ClockAsk.encode()));
        self.are_enough = asked.len() >= ASKED.min(live).max(ASKED_MIN);
        (self.count, self.asked) = (asked.len(), asked);
        self.answers.clear();
        self.until = Some(until);
    }

    pub(crate) fn ahead(theirs: u64, ours: Wall) -> i64 {
        i64::try_from(i128::from(theirs) - i128::from(ours.0)).unwrap_or(i64::MAX)
    }

    /// Handles the answer of a peer. It counts only if the peer was asked.
    pub(crate) fn on_answer(&mut self, from: &MemberId, ahead_ms: i64) {
        if let Some(at) = self.asked.iter().position(|asked| asked == from) {
            self.asked.swap_remove(at);
            self.answers.push(ahead_ms);
        }
    }

    /// Ends a vote that is complete or has timed out.
    pub(crate) fn poll(&mut self, allowance: Duration, now: Mono) -> Option<ClockStep> {
        let is_complete = self.asked.is_empty() && (self.are_enough || self.attempts >= ATTEMPTS);
        self.until.filter(|until| *until <= now || is_complete)?;
        let counts = self.answers.len() * 2 > self.count;
        if (!counts || !self.are_enough) && self.attempts < ATTEMPTS {
            self.attempts += 1;
            return Some(ClockStep::AskAgain);
        }
        self.until = None;
        self.next = now + VOTE_EVERY;
        let ahead = if counts { most_say(&mut self.answers, allowance) } else { None };
        let (is_wrong, report) = (ahead.is_some(), ahead.filter(|_| !self.is_reported));
        if counts {
            self.is_reported = is_wrong;
        }
        let renew = core::mem::take(&mut self.has_jumped) && !is_wrong;
        Some(ClockStep::Done { report, renew })
    }
}

/// How far other clocks are ahead of this one, if more than half of the answers put them more than `allowance` ahead, or
/// more than half behind. Wrong clocks may differ from this one in both directions.
fn most_say(answers: &mut [i64], allowance: Duration) -> Option<i64> {
    answers.sort_unstable();
    let (below, above) = (answers[(answers.len() - 1) / 2], answers[answers.len() / 2]);
    let is_off = |ahead: i64| Duration::from_millis(ahead.unsigned_abs()) > allowance;
    let agree = is_off(below) && is_off(above) && below.signum() == above.signum();
    agree.then_some(if below > 0 { below } else { above })
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALLOWANCE: Duration = Duration::from_secs(600);
    const HOUR: i64 = 3_600_000;

    fn peer(n: u8) -> MemberId {
        MemberId([n; 32])
    }

    /// A vote among `peers` neighbours. The first ones give these answers.
    fn vote(peers: u8, live: usize, answers: &[i64]) -> ClockCheck {
        let mut out = Outbox::default();
        (0..peers).for_each(|n| out.link_up(peer(n)));
        let mut check = ClockCheck::default();
        assert!(check.on_difference(Mono(0)));
        let neighbours = (0..peers).map(peer).collect();
        check.ask(&neighbours, live, &mut out, &mut crate::seed::Seed([0; 32]).rng(), Mono(10));
        for ahead in answers {
            let from = check.asked[0];
            check.on_answer(&from, *ahead);
        }
        check
    }

    #[test]
    fn r9_the_majority_says_whose_clock_is_wrong_and_it_is_reported_once() {
        let mut right = vote(7, 9, &[0, 0, 0, 0, HOUR, HOUR, HOUR]);
        assert_eq!(right.poll(ALLOWANCE, Mono(1)), Some(ClockStep::Done { report: None, renew: false }));
        let mut wrong = vote(7, 9, &[0, 0, 0, HOUR, HOUR, HOUR, HOUR]);
        let report = Some(HOUR);
        assert_eq!(wrong.poll(ALLOWANCE, Mono(1)), Some(ClockStep::Done { report, renew: false }));
        assert!(!wrong.on_difference(Mono(2)), "peers cause a vote a minute");
        for undecided in [&[-HOUR, 0, HOUR][..], &[-HOUR, -HOUR, HOUR, HOUR], &[0, 0, HOUR, HOUR]] {
            assert_eq!(most_say(&mut undecided.to_vec(), ALLOWANCE), None);
        }
    }

    #[test]
    fn r9_a_vote_waits_for_its_answers_and_then_asks_again() {
        let mut check = vote(7, 9, &[HOUR; 3]);
        assert_eq!(check.poll(ALLOWANCE, Mono(9)), None);
        assert_eq!(check.poll(ALLOWANCE, Mono(10)), Some(ClockStep::AskAgain));
        assert_eq!(
            vote(2, 2, &[HOUR; 2]).poll(ALLOWANCE, Mono(10)),
            Some(ClockStep::AskAgain),
            "of two nothing is known"
        );
        let mut starting = vote(3, 5, &[HOUR, HOUR, 0]);
        assert_eq!(
            starting.poll(ALLOWANCE, Mono(9)),
            None,
            "two of five clocks are wrong, but three have no link yet"
        );
        assert_eq!(starting.poll(ALLOWANCE, Mono(10)), Some(ClockStep::AskAgain));
    }
}
