//! The truth about the members, whatever their views say: who is correct, runs, is reachable, or is
//! disturbed.

use core::time::Duration;
use ifrit_core::{params::Params, time::Mono};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// The truth about one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberFacts {
    /// It keeps to the protocol during the whole run.
    pub correct: bool,
    /// When its process last started.
    pub started: Option<Mono>,
    /// The first epoch since its last start; 0 before any restart.
    pub born: u64,
    /// The epoch of its last note when its process last crashed.
    pub last_epoch: u64,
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

    /// Whether it is correct, runs and has not left, disturbed or not.
    pub fn is_present(&self) -> bool {
        self.correct && self.runs() && self.left.is_none()
    }
}

/// Why nothing is promised to a correct running member that another one declares down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Excuse {
    /// A partition is between the two.
    Partition,
    /// The member is disturbed: see [`MemberFacts::trouble`].
    SubjectDisturbed,
    /// The observer is disturbed.
    ObserverDisturbed,
    /// One of those ended less than the answer time + Δ ago.
    Grace,
    /// A partition began or ended during a recent pause of the member. It may have cut all links over which the rebuttal
    /// would travel, also within a side, and the pause has used up the time to make new ones.
    PauseAtPartition,
    /// Messages may take longer than Δ.
    SlowNetwork,
}

impl fmt::Display for Excuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Partition => "partition",
            Self::SubjectDisturbed => "member disturbed",
            Self::ObserverDisturbed => "observer disturbed",
            Self::Grace => "just after a disturbance",
            Self::PauseAtPartition => "pause at a partition",
            Self::SlowNetwork => "slow network",
        })
    }
}

/// What it means that one member declares another down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// One of them is Byzantine or gone, or the note is from an earlier life.
    Legitimate,
    /// Both are correct and running, but an assumption of the guarantee does not hold.
    Excused(Excuse),
    /// It violates the guarantee (R17).
    False,
}

/// The truth about all members. The runner keeps it up to date.
#[derive(Clone, Debug)]
pub struct GroundTruth {
    /// By member.
    pub facts: Vec<MemberFacts>,
    /// The detection bound: for this long after the end of a disturbance, views may still be wrong.
    pub grace: Duration,
    /// The answer time + Δ: for this long after its end, a disturbance still excuses a removal.
    pub removal_grace: Duration,
    /// When the last disturbance ends: of the timeline, or of an adversary that stops. `Mono(0)` if there is
    /// none.
    pub last_disturbance: Mono,
    /// When the run began, if all views were complete then.
    pub converged_start: Option<Mono>,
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
        params: &Params,
        last_disturbance: Mono,
    ) -> Self {
        let fact = |member| MemberFacts {
            correct: true,
            started: (member < running).then_some(now),
            born: 0,
            last_epoch: 0,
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
        let (grace, removal_grace) = (params.detection, params.answer_time + params.delta);
        Self {
            facts,
            grace,
            removal_grace,
            last_disturbance,
            converged_start: None,
            oneway: false,
            former: Vec::new(),
            slow: Mono(0),
        }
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
        self.facts[member].is_present() && !self.is_disturbed(member, now)
    }

    /// Judges that `observer` declares `subject` down because of a note of this epoch.
    pub fn removal(&self, observer: usize, subject: usize, epoch: u64, now: Mono) -> Removal {
        let (judge, judged) = (&self.facts[observer], &self.facts[subject]);
        if epoch < judged.born || !judge.is_present() || !judged.is_present() {
            return Removal::Legitimate;
        }
        let is_recent = |until: Mono| until != Mono(0) && now.since(until) < self.removal_grace;
        let former = self.former.iter().rev().take_while(|(ended, _)| is_recent(*ended));
        let were_apart = former.clone().any(|(_, sides)| sides[observer] != sides[subject]);
        let in_pause = |(changed, _): &(Mono, _)| (judged.paused_from..=judged.paused).contains(changed);
        let excuses = [
            (Excuse::Partition, !self.connected(observer, subject)),
            (Excuse::SubjectDisturbed, judged.trouble > now),
            (Excuse::ObserverDisturbed, judge.trouble > now),
            (Excuse::Grace, were_apart || is_recent(judged.trouble) || is_recent(judge.trouble)),
            (Excuse::PauseAtPartition, is_recent(judged.paused) && self.former.iter().any(in_pause)),
            (Excuse::SlowNetwork, is_recent(self.slow)),
        ];
        excuses
            .into_iter()
            .find(|(_, applies)| *applies)
            .map_or(Removal::False, |(excuse, _)| Removal::Excused(excuse))
    }

    /// Correct, running, and without a disturbance of its own. A partition does not count: on its side all is
    /// promised.
    pub fn is_well(&self, member: usize, now: Mono) -> bool {
        let fact = &self.facts[member];
        fact.is_present() && !self.lasts(fact.trouble, now)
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
