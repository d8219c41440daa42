//! The truth about the members, whatever their views say: who is correct, runs, is reachable, or is
//! disturbed.

use core::time::Duration;
use ifrit_core::time::Mono;
use std::collections::BTreeMap;

/// The truth about one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberFacts {
    /// It keeps to the protocol during the whole run.
    pub correct: bool,
    /// When its process last started.
    pub started: Option<Mono>,
    /// The first epoch since its last start; 0 before any restart.
    pub born: u64,
    /// When its process crashed; `None` while it runs.
    pub crashed: Option<Mono>,
    /// When it left, or when all had forgotten it after its certificate ended.
    pub left: Option<Mono>,
    /// When its last disturbance ends: loss, a pause or latency of its own, a clock farther from others than
    /// the network allows, or an expired certificate. [`Mono::NEVER`] while no end is planned; `Mono(0)` if
    /// there was none.
    pub trouble: Mono,
    /// When its last pause ends that the network's patience forgives. That is no disturbance, but until then it cannot notice
    /// anything.
    pub paused: Mono,
    /// When that pause began.
    pub paused_from: Mono,
    /// When the last partition that names it ends. Partitions excuse nothing between members on the same side.
    pub cut: Mono,
    /// Its side of the present partition; all are on side 0 without one.
    pub group: u32,
    /// The first list of the CA that revokes it, if one does. It counts as a member that left then.
    pub revoked: Option<u64>,
    /// The latest list of the CA that it should have or soon get, because a member on its side got it. 0
    /// without one.
    pub list: u64,
}

impl MemberFacts {
    /// Whether its process runs; a paused one does.
    pub fn runs(&self) -> bool {
        self.started.is_some() && self.crashed.is_none()
    }
}

/// The truth about all members. The runner keeps it up to date.
#[derive(Clone, Debug)]
pub struct GroundTruth {
    /// By member.
    pub facts: Vec<MemberFacts>,
    /// The detection bound: for this long after its end, a disturbance still excuses violations.
    pub grace: Duration,
    /// When the last disturbance ends: of the timeline, or of an adversary that stops. `Mono(0)` if there is
    /// none.
    pub last_disturbance: Mono,
    /// In the present partition packets still pass from earlier groups to later ones.
    pub oneway: bool,
    /// Former partitions: when each ended, and the side of each member.
    pub former: Vec<(Mono, Vec<u32>)>,
    /// Until then messages may take longer than Δ, so nothing is promised to healthy members either.
    pub slow: Mono,
}

impl GroundTruth {
    /// The truth at `now`, when `running` of `members` have just started.
    pub(crate) fn new(
        members: usize,
        running: usize,
        now: Mono,
        grace: Duration,
        last_disturbance: Mono,
    ) -> Self {
        let fact = |member| MemberFacts {
            correct: true,
            started: (member < running).then_some(now),
            born: 0,
            crashed: None,
            left: None,
            trouble: Mono(0),
            paused: Mono(0),
            paused_from: Mono(0),
            cut: Mono(0),
            group: 0,
            revoked: None,
            list: 0,
        };
        let facts = (0..members).map(fact).collect();
        Self { facts, grace, last_disturbance, oneway: false, former: Vec::new(), slow: Mono(0) }
    }

    /// Whether a disturbance of `member` lasts, or ended less than the detection bound ago.
    pub fn is_disturbed(&self, member: usize, now: Mono) -> bool {
        let fact = &self.facts[member];
        self.lasts(fact.trouble, now) || self.lasts(fact.cut, now)
    }

    /// Whether messages may take longer than Δ, or could less than the detection bound ago.
    pub fn is_slow(&self, now: Mono) -> bool {
        self.lasts(self.slow, now)
    }

    fn lasts(&self, until: Mono, now: Mono) -> bool {
        until == Mono::NEVER || until != Mono(0) && now < until + self.grace
    }

    /// Correct, running, and not disturbed.
    pub fn is_healthy(&self, member: usize, now: Mono) -> bool {
        let fact = &self.facts[member];
        fact.correct && fact.runs() && fact.left.is_none() && !self.is_disturbed(member, now)
    }

    /// Whether `observer` is wrong to declare `subject` down because of a note of this epoch: both are well,
    /// on the same side of every partition, and the note is from the subject's present life.
    pub fn is_false_removal(&self, observer: usize, subject: usize, epoch: u64, now: Mono) -> bool {
        epoch >= self.facts[subject].born
            && self.is_well(observer, now)
            && self.is_well(subject, now)
            && self.are_together(observer, subject, now)
            && !self.was_cut_while_paused(subject, now)
    }

    /// Whether a partition began or ended during a recent pause of `member`. It may have cut all links over which the
    /// answer would travel, also within a side, and the pause has used up the time to make new ones.
    fn was_cut_while_paused(&self, member: usize, now: Mono) -> bool {
        let MemberFacts { paused_from, paused, .. } = self.facts[member];
        self.lasts(paused, now)
            && self.former.iter().any(|(changed, _)| (paused_from..=paused).contains(changed))
    }

    /// Correct, running, and without a disturbance of its own. A partition does not count: on its side all is
    /// promised.
    pub fn is_well(&self, member: usize, now: Mono) -> bool {
        let fact = &self.facts[member];
        fact.correct && fact.runs() && fact.left.is_none() && !self.lasts(fact.trouble, now)
    }

    /// Whether no partition is between the two, nor was less than the detection bound ago.
    fn are_together(&self, a: usize, b: usize, now: Mono) -> bool {
        let recent = self.former.iter().rev().take_while(|(ended, _)| now < *ended + self.grace);
        self.connected(a, b) && recent.map(|(_, sides)| (sides[a], sides[b])).all(|(a, b)| a == b)
    }

    /// Whether `observer` can know that `subject` is gone: a revocation is known only through a list.
    pub fn hears_of(&self, observer: usize, subject: usize) -> bool {
        let fact = &self.facts[subject];
        fact.crashed.is_some() || fact.revoked.is_none_or(|named| named <= self.facts[observer].list)
    }

    /// On each side, all members will get the latest list that a correct running member there has.
    pub(crate) fn spread_lists(&mut self) {
        let mut latest: BTreeMap<u32, u64> = BTreeMap::new();
        for fact in self.facts.iter().filter(|fact| fact.list > 0 && fact.correct && fact.runs()) {
            let list = latest.entry(fact.group).or_default();
            *list = fact.list.max(*list);
        }
        for fact in self.facts.iter_mut().filter(|_| !latest.is_empty()) {
            fact.list = fact.list.max(latest.get(&fact.group).copied().unwrap_or(0));
        }
    }

    /// Whether no partition is between the two, in either direction.
    pub fn connected(&self, a: usize, b: usize) -> bool {
        self.facts[a].group == self.facts[b].group
    }
}
