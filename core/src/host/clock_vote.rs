//! Determines whether the local wall clock is wrong (R20). Randomly chosen members vote, so that no
//! single faulty clock or Byzantine member decides the outcome.
//!
//! A vote starts when the local clock jumps or a peer's clock disagrees with it. A jump does not
//! expire any lease. After a jump, this member renews its note only if the vote does not find its
//! clock to be wrong. The application is notified only if the local clock is wrong, and only once.

use crate::{
    MemberId, Mono, Now, Rng, Wall,
    api::{action::Notification, input::Lane},
    links::Outbox,
    membership::Membership,
    util::id_map::IdSet,
    wire::Frame,
};
use alloc::vec::Vec;
use core::time::Duration;

/// Number of voters. If a tenth of all members are faulty, they win a majority in one vote out
/// of 370.
const VOTERS: usize = 7;
/// Minimum number of voters; with fewer, a single wrong clock could decide the vote. Voters are
/// scarce right after startup, when most links are not yet up. The vote is then retried, and only
/// the last attempt may go below this minimum.
const VOTERS_MIN: usize = 3;
/// Minimum interval between votes triggered by peers.
const VOTE_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between votes while the local clock is found wrong, so that the problem ends soon after
/// its cause.
const WRONG_VOTE_INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of attempts per vote. A vote is retried if at least half of the voters do not
/// respond, or there are too few voters.
const ATTEMPTS: u8 = 3;

/// The current vote on this member's clock.
#[derive(Debug, Default)]
pub(crate) struct ClockVote {
    /// The voters that have not responded yet.
    pending: Vec<MemberId>,
    /// Number of members queried.
    voters: usize,
    /// Whether enough members were queried, given the number of members.
    has_enough_voters: bool,
    /// Offset of each response from the local clock, in milliseconds.
    offsets: Vec<i64>,
    /// Deadline of the current vote, or `None` if no vote is in progress.
    until: Option<Mono>,
    attempts: u8,
    /// Whether a voter has agreed with the local clock in this vote.
    is_confirmed: bool,
    /// Whether the local clock has jumped. If so, the note is renewed once the vote confirms the
    /// clock.
    has_jumped: bool,
    /// Earliest time at which a peer can trigger another vote.
    next: Mono,
    /// Milliseconds by which the peers' clocks are ahead, while the local clock counts as wrong.
    /// Only evidence ends that: another vote, or a jump that corrects the clock. Losing the voters
    /// is no evidence, because a wrong clock breaks links.
    error_ms: Option<i64>,
    /// Whether several voters have found that error. A single one may be wrong itself, so its
    /// verdict leaves with it.
    is_corroborated: bool,
}

/// The result of a vote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClockStep {
    /// Too few members responded: call [`ClockVote::start_vote`] again.
    Retry,
    /// The vote is over.
    Done {
        /// Offset of the peers' clocks in milliseconds, if the local clock is wrong and the
        /// application has not been notified yet.
        report: Option<i64>,
        /// Whether to renew the note with a new timestamp, because the clock has jumped and is
        /// correct.
        renew: bool,
    },
}

/// The members that may vote, and the means to ask them.
pub(crate) struct Voters<'a> {
    pub(crate) members: &'a Membership,
    pub(crate) neighbours: &'a IdSet,
    pub(crate) out: &'a mut Outbox,
    pub(crate) rng: &'a mut Rng,
}

impl ClockVote {
    /// Starts a vote because the local clock has jumped forward by `jump_ms`.
    pub(crate) fn on_jump(&mut self, jump_ms: i64, voters: &mut Voters<'_>, now: Mono) {
        self.correct(jump_ms, voters.members.params().max_clock_skew);
        self.has_jumped = true;
        self.attempts = ATTEMPTS;
        self.ask(voters, now);
    }

    fn correct(&mut self, jump_ms: i64, max_clock_skew: Duration) {
        let remaining = self.error_ms.map(|error| error.saturating_sub(jump_ms));
        self.error_ms =
            remaining.filter(|ms| Duration::from_millis(ms.unsigned_abs()) > max_clock_skew);
    }

    /// Starts a vote because a peer's clock disagrees with the local one, unless the last vote is
    /// too recent.
    pub(crate) fn on_skew(&mut self, voters: &mut Voters<'_>, now: Mono) {
        if self.on_difference(now) {
            self.ask(voters, now);
        }
    }

    /// Handles a peer's wall-clock time, which the peer sends as its vote, or because the local
    /// note has shown that the two clocks differ.
    pub(crate) fn on_peer_time(
        &mut self,
        from: MemberId,
        wall: u64,
        voters: &mut Voters<'_>,
        now: Now,
    ) {
        let ahead_ms = Self::ahead(wall, now.wall);
        if Duration::from_millis(ahead_ms.unsigned_abs()) > voters.members.params().max_clock_skew {
            self.on_skew(voters, now.mono);
        } else if self.pending.contains(&from) {
            self.is_confirmed = true;
        }

        self.on_response(&from, ahead_ms);
    }

    /// Advances the vote, and reports a wrong clock. Returns `true` if the local note needs a new
    /// timestamp.
    pub(crate) fn poll(&mut self, has_links: bool, voters: &mut Voters<'_>, now: Mono) -> bool {
        if !has_links && !self.is_corroborated {
            self.error_ms = None;
        }

        // A clock can become right without a jump, if it is slewed or the peers' clocks are set.
        if self.is_wrong() && has_links {
            self.on_skew(voters, now);
        }

        match self.tally(voters.members.params().max_clock_skew, now) {
            Some(ClockStep::Done { report, renew }) => {
                if let Some(ahead_ms) = report {
                    mark!(R20ToldClock);
                    voters.out.notify(Notification::ClockWrong { ahead_ms });
                }
                renew
            }
            Some(ClockStep::Retry) => {
                self.ask(voters, now);
                false
            }
            None => false,
        }
    }

    /// Starts one attempt, which lasts at most the gossip time.
    fn ask(&mut self, voters: &mut Voters<'_>, now: Mono) {
        let until = now + voters.members.gossip_time();
        let others = voters.members.non_skippable().saturating_sub(1);
        self.start_vote(voters.neighbours, others, voters.out, voters.rng, until);
    }

    /// Returns the milliseconds by which the wall clock has jumped since `before`, if it has.
    pub(crate) fn jump(before: Now, now: Now, max_clock_skew: Duration) -> Option<i64> {
        let jump_ms = now.wall.ahead_of(before.wall + now.mono.since(before.mono));
        (Duration::from_millis(jump_ms.unsigned_abs()) > max_clock_skew / 2).then_some(jump_ms)
    }

    pub(crate) fn next(&self) -> Option<Mono> {
        self.until
    }

    /// Returns `true` if a vote has found the local clock to be wrong, and nothing has corrected
    /// it.
    pub(crate) fn is_wrong(&self) -> bool {
        self.error_ms.is_some()
    }

    /// Returns the time by which a vote has found the local clock to be ahead.
    pub(crate) fn lead(&self) -> Duration {
        Duration::from_millis(self.error_ms.unwrap_or(0).min(0).unsigned_abs())
    }

    /// Returns `true` during a vote in which nobody has confirmed the local clock yet.
    pub(crate) fn is_in_doubt(&self) -> bool {
        self.until.is_some() && !self.is_confirmed
    }

    /// Handles a peer whose clock disagrees with the local clock. Returns `true` if the caller must
    /// start a vote.
    fn on_difference(&mut self, now: Mono) -> bool {
        let starts = self.until.is_none() && self.next <= now;
        if starts {
            self.attempts = 1;
        }
        starts
    }

    /// Starts a vote among the ring neighbours, since attackers cannot choose their ring positions.
    /// If too few of them have a link, as happens when this member rejects all notes because of
    /// their timestamps, any linked member may be queried. `others` is the number of other members
    /// that are not skippable.
    fn start_vote(
        &mut self,
        neighbours: &IdSet,
        others: usize,
        out: &mut Outbox,
        rng: &mut Rng,
        until: Mono,
    ) {
        let linked = neighbours.iter().filter(|id| out.is_connected(id));
        let mut voters: Vec<MemberId> = linked.copied().collect();
        if voters.len() < VOTERS {
            voters = out.peers().copied().collect();
        }
        rng.sample(&mut voters, VOTERS);

        for peer in &voters {
            out.send(*peer, Lane::Urgent, Frame::ClockRequest.encode());
        }

        self.has_enough_voters = voters.len() >= VOTERS.min(others).max(VOTERS_MIN);
        self.voters = voters.len();
        self.pending = voters;
        self.offsets.clear();
        self.until = Some(until);
    }

    /// Returns how far a peer's clock is ahead of the local clock, in milliseconds.
    fn ahead(theirs: u64, ours: Wall) -> i64 {
        i64::try_from(i128::from(theirs) - i128::from(ours.0)).unwrap_or(i64::MAX)
    }

    /// Handles a peer's response. Unsolicited responses are ignored.
    fn on_response(&mut self, from: &MemberId, ahead_ms: i64) {
        if let Some(at) = self.pending.iter().position(|asked| asked == from) {
            self.pending.swap_remove(at);
            self.offsets.push(ahead_ms);
        }
    }

    /// Ends a vote that is complete or has timed out.
    fn tally(&mut self, max_clock_skew: Duration, now: Mono) -> Option<ClockStep> {
        let until = self.until?;
        let is_complete =
            self.pending.is_empty() && (self.has_enough_voters || self.attempts >= ATTEMPTS);
        if now < until && !is_complete {
            return None;
        }

        let has_quorum = self.offsets.len() * 2 > self.voters;
        if (!has_quorum || !self.has_enough_voters) && self.attempts < ATTEMPTS {
            self.attempts += 1;
            return Some(ClockStep::Retry);
        }

        self.until = None;
        self.is_confirmed = false;

        let ahead =
            if has_quorum { majority_offset(&mut self.offsets, max_clock_skew) } else { None };
        let is_wrong = ahead.is_some();
        let report = if self.is_wrong() { None } else { ahead };
        if has_quorum {
            self.is_corroborated =
                self.offsets.len() > 1 || (self.is_corroborated && self.is_wrong());
            self.error_ms = ahead;
        }

        self.next = now + if self.is_wrong() { WRONG_VOTE_INTERVAL } else { VOTE_INTERVAL };

        let renew = self.has_jumped && !is_wrong;
        self.has_jumped = false;
        Some(ClockStep::Done { report, renew })
    }
}

/// Returns the offset of the peers' clocks if a majority is more than `max_clock_skew` ahead of the
/// local clock, or a majority is that far behind. Faulty clocks may deviate in either direction.
fn majority_offset(offsets: &mut [i64], max_clock_skew: Duration) -> Option<i64> {
    offsets.sort_unstable();
    // The two medians, which are the same for an odd number of offsets.
    let below = offsets[(offsets.len() - 1) / 2];
    let above = offsets[offsets.len() / 2];

    let is_off = |ahead: i64| Duration::from_millis(ahead.unsigned_abs()) > max_clock_skew;
    let agree = is_off(below) && is_off(above) && below.signum() == above.signum();
    agree.then_some(if below > 0 { below } else { above })
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX_CLOCK_SKEW: Duration = Duration::from_secs(600);
    const HOUR: i64 = 3_600_000;

    fn peer(n: u8) -> MemberId {
        MemberId([n; 32])
    }

    #[test]
    fn clock_that_goes_back_by_the_length_of_a_suspend_has_jumped() {
        let hour = Duration::from_secs(3600);
        let before = Now { mono: Mono(0), wall: crate::Wall(0) + 2 * hour };
        let after = Now { mono: Mono(0) + hour, wall: crate::Wall(0) + hour };
        assert_eq!(ClockVote::jump(before, after, MAX_CLOCK_SKEW), Some(-2 * HOUR));
    }

    /// Starts a vote among `peers` neighbours, and records `answers` as their responses.
    fn voting(peers: u8, others: usize, answers: &[i64]) -> ClockVote {
        let mut out = Outbox::default();
        for n in 0..peers {
            out.link_up(peer(n));
        }
        let mut vote = ClockVote::default();
        assert!(vote.on_difference(Mono(0)));
        let neighbours = (0..peers).map(peer).collect();
        vote.start_vote(
            &neighbours,
            others,
            &mut out,
            &mut crate::types::seed::RngSeed([0; 32]).rng(),
            Mono(10),
        );
        for ahead in answers {
            let from = vote.pending[0];
            vote.on_response(&from, *ahead);
        }
        vote
    }

    #[test]
    fn r20_majority_vote_reports_wrong_clock_once() {
        let mut right = voting(7, 9, &[0, 0, 0, 0, HOUR, HOUR, HOUR]);
        assert_eq!(
            right.tally(MAX_CLOCK_SKEW, Mono(1)),
            Some(ClockStep::Done { report: None, renew: false })
        );

        let mut wrong = voting(7, 9, &[0, 0, 0, HOUR, HOUR, HOUR, HOUR]);
        let report = Some(HOUR);
        assert_eq!(
            wrong.tally(MAX_CLOCK_SKEW, Mono(1)),
            Some(ClockStep::Done { report, renew: false })
        );
        assert!(!wrong.on_difference(Mono(2)), "peers can trigger at most one vote per minute");

        for undecided in [&[-HOUR, 0, HOUR][..], &[-HOUR, -HOUR, HOUR, HOUR], &[0, 0, HOUR, HOUR]] {
            assert_eq!(majority_offset(&mut undecided.to_vec(), MAX_CLOCK_SKEW), None);
        }
    }

    #[test]
    fn r20_verdict_outlasts_the_voters_until_the_clock_is_set() {
        let mut vote = voting(3, 3, &[HOUR; 3]);
        vote.tally(MAX_CLOCK_SKEW, Mono(1));
        assert!(vote.is_wrong());

        vote.tally(MAX_CLOCK_SKEW, Mono::NEVER);
        vote.correct(HOUR / 2, MAX_CLOCK_SKEW);
        assert!(vote.is_wrong());

        vote.correct(HOUR / 2, MAX_CLOCK_SKEW);
        assert!(!vote.is_wrong());
    }

    #[test]
    fn r20_vote_waits_for_responses_then_retries() {
        let mut vote = voting(7, 9, &[HOUR; 3]);
        assert_eq!(vote.tally(MAX_CLOCK_SKEW, Mono(9)), None);
        assert_eq!(vote.tally(MAX_CLOCK_SKEW, Mono(10)), Some(ClockStep::Retry));

        assert_eq!(
            voting(2, 2, &[HOUR; 2]).tally(MAX_CLOCK_SKEW, Mono(10)),
            Some(ClockStep::Retry),
            "two voters are not enough"
        );

        let mut starting = voting(3, 5, &[HOUR, HOUR, 0]);
        assert_eq!(
            starting.tally(MAX_CLOCK_SKEW, Mono(9)),
            None,
            "only three of five members are connected"
        );
        assert_eq!(starting.tally(MAX_CLOCK_SKEW, Mono(10)), Some(ClockStep::Retry));
    }
}
