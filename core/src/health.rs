//! Degraded members (R8): a member whose own links are bad says so itself, and nobody else suffers from it.
//!
//! **R8.** Only the member itself can say that it is degraded, with a flag in its note. Then it is not live in any
//! view, nobody accuses it, and it accuses nobody. It is still pinged, and still takes part in gossip.
//!
//! Each member measures its own links: of the members that it watches and that are certainly alive, the share whose
//! last answer was late. A member that always answered in time and is silent now does not count. So crashes and
//! partitions, whose victims go down, degrade nobody. Each watched member counts once, however often it is pinged: a
//! silent liar has no more weight than any other. Pings and pongs carry the share in one byte.
//!
//! A member *becomes* degraded if all of this is true: it was accused or down at its current epoch, more than half of the
//! answers are late, and that is over twice the median that at least 3 ring neighbours last reported. It must be true for
//! [`Params::degraded_after`](crate::params::Params::degraded_after) longer than it is not. In this time a member pings
//! everybody that it watches at least once. So neither a restart, nor a healed partition, nor
//! any number of accusations is enough alone, and loss that affects all members degrades nobody. It *recovers* after a
//! time in which more than half of the watched members answered in time. No member counts the accusations of another
//! one: liars could drive any such count, and views would differ.

use crate::{
    api::config::RecoveryPolicy,
    detector::{Answers, Detector},
    id::MemberId,
    id_map::{IdMap, IdSet},
    limits::{STRAIN_REPORT_MAX_AGE, STRAIN_REPORTS_MIN, STRAIN_SHARED_MIN},
    time::Mono,
};
use alloc::vec::Vec;
use core::time::Duration;

/// The report of a member that knows too little.
const UNKNOWN: u8 = 255;

/// What a member reports about its own links: the percentage of late answers. [`UNKNOWN`] if there are too few for a
/// median.
pub(crate) fn report(answers: Answers) -> u8 {
    match answers.in_time + answers.late {
        known if (known as usize) < STRAIN_REPORTS_MIN => UNKNOWN,
        known => u8::try_from(answers.late * 100 / known).unwrap_or(UNKNOWN),
    }
}

/// Whether more than half of the answers are late, and over twice the neighbours' median. `None` if too little is known.
/// `median` is called only if needed, because it looks at all neighbours.
fn is_bad(answers: Answers, median: impl FnOnce() -> Option<u8>) -> Option<bool> {
    planted!(DegradedEasily => return Some(true));
    planted!(NeverDegraded => return Some(false));
    let known = answers.in_time + answers.late;
    match report(answers) {
        UNKNOWN => None,
        _ if answers.late * 2 <= known => Some(false),
        _ => median().map(|median| answers.late * 100 > 2 * u32::from(median) * known),
    }
}

/// Whether more than half of the watched members answer in time. If all members have trouble, it is enough to do no
/// worse than the neighbours.
///
/// To prevent this, liars would have to be half of the watched members. If more answers were required, a few liars
/// would be enough: they answer everybody except this member, which stays degraded forever, watches them, and cannot
/// accuse them.
fn is_good(answers: Answers, median: impl FnOnce() -> Option<u8>) -> bool {
    let is_as_good_as_others = || {
        let median = median();
        median.is_some_and(|median| median >= STRAIN_SHARED_MIN)
            && (answers.in_time + answers.late) * 2 >= answers.watched
            && is_bad(answers, || median) != Some(true)
    };
    answers.watched > 0 && (answers.in_time * 2 > answers.watched || is_as_good_as_others())
}

/// Whether this member is degraded, or about to be.
#[derive(Debug)]
pub(crate) struct Health {
    config: RecoveryPolicy,
    is_degraded: bool,
    /// When it was last accused or shown to be down, and its epoch then.
    accused: Option<(Mono, u64)>,
    /// For how long its links have been bad while it was accused.
    trouble: Option<Trouble>,
    /// Since when it is degraded and its links are good, without a break.
    good_since: Option<Mono>,
    /// How long its links must be good before it is live again ([`RecoveryPolicy`]).
    probation: Duration,
    recovered: Option<Mono>,
    /// What peers last reported of their own links, and when.
    reports: IdMap<(u8, Mono)>,
}

/// A time of bad links.
#[derive(Clone, Copy, Debug)]
struct Trouble {
    /// When it began, or later: each moment in which the links were good cancels one in which they were bad. A moment in
    /// which too little was known changes nothing.
    since: Mono,
    checked: Mono,
    is_bad: bool,
}

impl Health {
    pub(crate) fn new(config: RecoveryPolicy) -> Self {
        Self {
            config,
            is_degraded: false,
            accused: None,
            trouble: None,
            good_since: None,
            probation: config.first,
            recovered: None,
            reports: IdMap::default(),
        }
    }

    /// R8: a degraded member accuses nobody, because the silence may be due to its own links.
    pub(crate) fn is_degraded(&self) -> bool {
        self.is_degraded
    }

    /// This member must answer an accusation, or a peer sees it as down at `epoch`.
    pub(crate) fn on_accused(&mut self, epoch: u64, now: Mono) {
        self.accused = Some((now, epoch));
    }

    /// A linked peer reports about its own links.
    pub(crate) fn on_report(&mut self, from: MemberId, percent: u8, now: Mono) {
        if percent <= 100 {
            self.reports.insert(from, (percent, now));
        }
    }

    pub(crate) fn on_link_down(&mut self, peer: &MemberId) {
        self.reports.remove(peer);
    }

    /// Checks this member's own links. Returns whether it became degraded, or recovered.
    pub(crate) fn poll(&mut self, detector: &Detector, epoch: u64, after: Duration, now: Mono) -> bool {
        if !self.is_degraded && self.accused.is_none() {
            return false;
        }
        self.judge(detector.answers(), detector.neighbours(), epoch, after, now)
    }

    fn judge(
        &mut self,
        answers: Answers,
        neighbours: &IdSet,
        epoch: u64,
        after: Duration,
        now: Mono,
    ) -> bool {
        if self.is_degraded {
            let since = *self.good_since.get_or_insert(now);
            if !is_good(answers, || self.median(neighbours, now)) {
                self.good_since = None;
            } else if now.since(since) >= self.probation {
                (self.is_degraded, self.recovered, self.accused) = (false, Some(now), None);
                self.good_since = planted!(Restless => self.good_since, else None);
                return true;
            }
            return false;
        }
        let is_accused = self.accused.is_some_and(|(at, then)| then == epoch || now.since(at) <= after);
        let is_bad = if is_accused { is_bad(answers, || self.median(neighbours, now)) } else { Some(false) };
        let Trouble { since, checked, .. } =
            self.trouble.unwrap_or(Trouble { since: now, checked: now, is_bad: false });
        let since = match is_bad {
            Some(true) => since,
            None => since + now.since(checked),
            Some(false) => since + now.since(checked) * 2,
        };
        let is_bad = is_bad == Some(true);
        self.trouble = (is_bad || since < now).then_some(Trouble { since, checked: now, is_bad });
        if is_bad && now.since(since) >= after {
            let is_relapse = self.recovered.is_some_and(|at| now.since(at) < self.config.longest);
            let doubled = (self.probation * 2).min(self.config.longest);
            self.probation = if is_relapse { doubled } else { self.config.first };
            (self.is_degraded, self.trouble, self.good_since) = (true, None, None);
            return true;
        }
        false
    }

    /// The median of what ring neighbours last reported; none from fewer than 3.
    fn median(&self, neighbours: &IdSet, now: Mono) -> Option<u8> {
        let recent = |id: &MemberId| {
            let (percent, at) = self.reports.get(id)?;
            (now.since(*at) <= STRAIN_REPORT_MAX_AGE).then_some(*percent)
        };
        let mut reports: Vec<u8> = neighbours.iter().filter_map(recent).collect();
        let middle = reports.len() / 2;
        (reports.len() >= STRAIN_REPORTS_MIN).then(|| *reports.select_nth_unstable(middle).1)
    }

    /// When [`Health::poll`] must be called, if nothing else happens before.
    pub(crate) fn next(&self, after: Duration) -> Option<Mono> {
        let degrades = self.trouble.filter(|trouble| trouble.is_bad).map(|trouble| trouble.since + after);
        degrades.or_else(|| self.good_since.map(|since| since + self.probation))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core::ops::Range;

    const AFTER: Duration = Duration::from_secs(10);
    const BAD: Answers = Answers { watched: 10, in_time: 2, late: 6 };
    const GOOD: Answers = Answers { watched: 10, in_time: 10, late: 0 };

    fn at(seconds: u64) -> Mono {
        Mono(0) + Duration::from_secs(seconds)
    }

    /// Judges once a second, while three neighbours report `median`. Gives the seconds at which something changed.
    fn judge(health: &mut Health, own: Answers, median: Option<u8>, seconds: Range<u64>) -> Vec<u64> {
        let neighbours = IdSet::from_iter([1, 2, 3].map(|n| MemberId([n; 32])));
        let mut has_changed = |now: &u64| {
            let reports = neighbours.iter().zip(median.into_iter().cycle());
            reports.for_each(|(id, median)| health.on_report(*id, median, at(*now)));
            health.judge(own, &neighbours, 1, AFTER, at(*now))
        };
        seconds.filter(|now| has_changed(now)).collect()
    }

    #[test]
    fn r8_degraded_takes_accusations_and_strain_for_a_time_and_a_median_of_half_as_much() {
        let fresh = || Health::new(RecoveryPolicy::default());
        assert_eq!(judge(&mut fresh(), BAD, Some(0), 0..60), [], "nobody accuses it");
        let accused = |median, own| {
            let mut health = fresh();
            health.on_accused(1, at(0));
            judge(&mut health, own, median, 0..20)
        };
        assert_eq!(accused(Some(0), BAD), [10]);
        assert_eq!(accused(Some(37), BAD), [10], "75 is over twice 37");
        assert_eq!(accused(Some(38), BAD), [], "75 is not over twice 38");
        assert_eq!(accused(None, BAD), [], "too few neighbours told");
        assert_eq!(accused(Some(0), GOOD), []);
        assert_eq!(
            accused(Some(0), Answers { watched: 9, in_time: 3, late: 3 }),
            [],
            "half is not more than half"
        );
        assert_eq!(
            accused(Some(0), Answers { watched: 9, in_time: 0, late: 2 }),
            [],
            "of two nothing is known"
        );
        let mut health = fresh();
        health.on_accused(1, at(0));
        assert_eq!(judge(&mut health, BAD, Some(0), 0..9), []);
        assert_eq!(judge(&mut health, GOOD, Some(0), 9..10), []);
        assert_eq!(judge(&mut health, BAD, Some(0), 10..25), [12], "good links cancel as much time");
    }

    #[test]
    fn r8_probation_doubles_up_to_the_longest_and_starts_over_after_it() {
        let longest = Duration::from_secs(100);
        let mut health = Health::new(RecoveryPolicy { first: Duration::from_secs(30), longest });
        let mut now = 0;
        let mut served = Vec::new();
        for pause in [0, 0, 0, 0, 101] {
            now += pause;
            health.on_accused(1, at(now));
            let set = judge(&mut health, BAD, Some(0), now..now + 20)[0];
            // Bad pings in between count from the beginning.
            assert_eq!(judge(&mut health, GOOD, Some(0), set + 1..set + 6), []);
            assert_eq!(judge(&mut health, BAD, Some(0), set + 6..set + 7), []);
            let cleared = judge(&mut health, GOOD, Some(0), set + 7..set + 200)[0];
            served.push(cleared - set - 7);
            now = cleared + 1;
        }
        assert_eq!(served, [30, 60, 100, 100, 30]);
    }

    #[test]
    fn r8_a_member_that_is_live_again_asks_to_be_woken_for_nothing() {
        let mut health = Health::new(RecoveryPolicy::default());
        health.on_accused(1, at(0));
        assert_eq!(judge(&mut health, BAD, Some(0), 0..20), [10], "degraded");
        assert_eq!(judge(&mut health, GOOD, Some(0), 20..200).len(), 1, "live again");
        assert_eq!(health.next(AFTER), None, "a moment in the past wakes the loop at once, for ever");
    }

    #[test]
    fn r8_good_pings_are_more_than_half_or_no_worse_than_the_neighbours() {
        let is_good = |in_time, late, median| is_good(Answers { watched: 20, in_time, late }, || median);
        assert!(is_good(11, 9, None) && !is_good(10, 1, Some(0)));
        assert!(!is_good(5, 15, Some(0)) && is_good(5, 15, Some(60)), "trouble that all share");
        assert!(!super::is_good(Answers::default(), || None), "of nobody nothing is known");
    }
}
