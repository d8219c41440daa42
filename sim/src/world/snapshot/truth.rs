//! The ground truth about members, independent of any view: which are correct, running, reachable
//! or disturbed.

use core::time::Duration;
use ifrit_core::{Mono, params::Params};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeMap, fmt};

/// The ground truth about one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberFacts {
    /// Whether the member follows the protocol for the whole run.
    pub correct: bool,
    /// Time at which the member's process last started.
    pub started: Option<Mono>,
    /// Time at which the member first joined after that start.
    pub joined: Option<Mono>,
    /// The member's first epoch since its last start, or 0 if it has never restarted.
    pub first_epoch: u64,
    /// Epoch of the member's latest note at the time of its last crash.
    pub last_epoch: u64,
    /// Time at which the member's process crashed, or `None` while it is running.
    pub crashed: Option<Mono>,
    /// Time at which the member left, or by which all views had dropped it after its certificate
    /// expired.
    pub left: Option<Mono>,
    /// End time of the member's last disturbance: packet loss, a pause, added latency, excessive
    /// clock skew, or an expired certificate. [`Mono::NEVER`] if no end is scheduled, and `Mono(0)`
    /// if there was no disturbance.
    pub disturbed_until: Mono,
    /// End time of the member's last pause within the network's patience. Such a pause is not a
    /// disturbance, but the member cannot detect anything until it ends.
    pub paused_until: Mono,
    /// Start time of the member's last pause within the patience.
    pub paused_from: Mono,
    /// End time of the last partition that includes the member. A partition does not excuse
    /// removals within one side.
    pub partitioned_until: Mono,
    /// The member's side of the current partition, or 0 if there is no partition.
    pub group: u32,
    /// Sequence number of the first list that revokes the member, if any. From then on, the member
    /// counts as having left.
    pub revoked: Option<u64>,
    /// Sequence number of the latest revocation list that the member should already have or will
    /// soon receive from its side of the partition, or 0 if there is none.
    pub list: u64,
}

impl MemberFacts {
    /// Returns `true` if the member's process is running, even if paused.
    pub fn is_running(&self) -> bool {
        self.started.is_some() && self.crashed.is_none()
    }

    /// Returns `true` if the member is correct, running and has not left, whether or not it is
    /// disturbed.
    pub fn is_present(&self) -> bool {
        self.correct && self.is_running() && self.left.is_none()
    }
}

/// The reason why no guarantee applies when a correct, running member is declared down.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Excuse {
    /// A partition separates the observer from the member.
    Partition,
    /// The member is disturbed. See [`MemberFacts::disturbed_until`].
    SubjectDisturbed,
    /// The observer is disturbed.
    ObserverDisturbed,
    /// A partition or disturbance ended less than the rebuttal timeout + Δ ago.
    Grace,
    /// A partition began or ended while the member was recently paused. This may have broken every
    /// link that could carry the rebuttal, even within one side, and the pause used up the time
    /// needed to reconnect.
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
            Self::PauseAtPartition => "pause during partition change",
            Self::SlowNetwork => "slow network",
        })
    }
}

/// Classification of a removal, in which one member declares another down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removal {
    /// The observer or the subject is Byzantine or gone, or the note is from an earlier
    /// incarnation.
    Legitimate,
    /// Both members are correct and running, but an assumption of the guarantee does not hold.
    Excused(Excuse),
    /// The removal violates the guarantee (R17).
    False,
}

/// The ground truth about all members, kept up to date by the runner.
#[derive(Clone, Debug)]
pub struct GroundTruth {
    /// Facts about each member, by index.
    pub facts: Vec<MemberFacts>,
    /// The detection bound. Views may remain wrong for this long after a disturbance ends.
    pub grace: Duration,
    /// The rebuttal timeout + Δ. A disturbance still excuses a removal for this long after it ends.
    pub removal_grace: Duration,
    /// Time at which the last timeline disturbance or time-limited adversary ends, or `Mono(0)` if
    /// there is none.
    pub last_disturbance: Mono,
    /// Start time of the run, if all views were complete at that point.
    pub converged_start: Option<Mono>,
    /// Whether the current partition still lets packets pass from earlier groups to later groups.
    pub oneway: bool,
    /// Past partitions, each with its end time and the side of every member.
    pub past_partitions: Vec<(Mono, Vec<u32>)>,
    /// Time until which messages may take longer than Δ, so that no guarantee applies even to
    /// healthy members.
    pub slow_until: Mono,
}

impl GroundTruth {
    /// Creates the ground truth at `now`, when the first `running` of `members` have just started.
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
            joined: None,
            first_epoch: 0,
            last_epoch: 0,
            crashed: None,
            left: None,
            disturbed_until: Mono(0),
            paused_until: Mono(0),
            paused_from: Mono(0),
            partitioned_until: Mono(0),
            group: 0,
            revoked: None,
            list: 0,
        };
        let facts = (0..members).map(fact).collect();
        let (grace, removal_grace) = (params.detection, params.rebuttal_timeout + params.delta);
        Self {
            facts,
            grace,
            removal_grace,
            last_disturbance,
            converged_start: None,
            oneway: false,
            past_partitions: Vec::new(),
            slow_until: Mono(0),
        }
    }

    /// Returns `true` if `member` is disturbed, or was disturbed less than the detection bound ago.
    pub fn is_disturbed(&self, member: usize, now: Mono) -> bool {
        let fact = &self.facts[member];
        self.is_in_effect(fact.disturbed_until, now)
            || self.is_in_effect(fact.partitioned_until, now)
    }

    /// Returns `true` if messages may take longer than Δ, or if such a period ended less than the
    /// detection bound ago.
    pub fn is_slow(&self, now: Mono) -> bool {
        self.is_in_effect(self.slow_until, now)
    }

    fn is_in_effect(&self, until: Mono, now: Mono) -> bool {
        until == Mono::NEVER || until != Mono(0) && now < until + self.grace
    }

    /// Returns `true` if `member` is correct, running and not disturbed.
    pub fn is_healthy(&self, member: usize, now: Mono) -> bool {
        self.facts[member].is_present() && !self.is_disturbed(member, now)
    }

    /// Returns `true` if `member` has been healthy and joined ever since `since`.
    pub fn is_steady(&self, member: usize, since: Mono) -> bool {
        self.is_healthy(member, since) && self.facts[member].joined.is_some_and(|at| at <= since)
    }

    /// Classifies the removal of `subject` by `observer`, based on a note with the given epoch.
    pub fn removal(&self, observer: usize, subject: usize, epoch: u64, now: Mono) -> Removal {
        let (observer_facts, subject_facts) = (&self.facts[observer], &self.facts[subject]);
        if epoch < subject_facts.first_epoch
            || !observer_facts.is_present()
            || !subject_facts.is_present()
        {
            return Removal::Legitimate;
        }
        let is_recent = |until: Mono| until != Mono(0) && now.since(until) < self.removal_grace;
        let former = self.past_partitions.iter().rev().take_while(|(ended, _)| is_recent(*ended));
        let were_apart = former.clone().any(|(_, sides)| sides[observer] != sides[subject]);
        let in_pause = |(changed, _): &(Mono, _)| {
            (subject_facts.paused_from..=subject_facts.paused_until).contains(changed)
        };
        let excuses = [
            (Excuse::Partition, !self.connected(observer, subject)),
            (Excuse::SubjectDisturbed, subject_facts.disturbed_until > now),
            (Excuse::ObserverDisturbed, observer_facts.disturbed_until > now),
            (
                Excuse::Grace,
                were_apart
                    || is_recent(subject_facts.disturbed_until)
                    || is_recent(observer_facts.disturbed_until),
            ),
            (
                Excuse::PauseAtPartition,
                is_recent(subject_facts.paused_until) && self.past_partitions.iter().any(in_pause),
            ),
            (Excuse::SlowNetwork, is_recent(self.slow_until)),
        ];
        excuses
            .into_iter()
            .find(|(_, applies)| *applies)
            .map_or(Removal::False, |(excuse, _)| Removal::Excused(excuse))
    }

    /// Returns `true` if `member` is correct, running and has no disturbance of its own. Partitions
    /// do not count, because all guarantees hold within each side.
    pub fn is_well(&self, member: usize, now: Mono) -> bool {
        let fact = &self.facts[member];
        fact.is_present() && !self.is_in_effect(fact.disturbed_until, now)
    }

    /// Returns `true` if `observer` can know that `subject` is gone. A revocation is only known
    /// through a revocation list.
    pub fn can_detect_departure(&self, observer: usize, subject: usize) -> bool {
        let fact = &self.facts[subject];
        fact.crashed.is_some()
            || fact.revoked.is_none_or(|named| named <= self.facts[observer].list)
    }

    /// Propagates the latest revocation list of any correct, running member to all members on the
    /// same side of the partition.
    pub(crate) fn spread_lists(&mut self) {
        let mut latest: BTreeMap<u32, u64> = BTreeMap::new();
        for fact in
            self.facts.iter().filter(|fact| fact.list > 0 && fact.correct && fact.is_running())
        {
            let list = latest.entry(fact.group).or_default();
            *list = fact.list.max(*list);
        }
        if latest.is_empty() {
            return;
        }
        for fact in &mut self.facts {
            fact.list = fact.list.max(latest.get(&fact.group).copied().unwrap_or(0));
        }
    }

    /// Returns `true` if no partition separates `a` and `b` in either direction.
    pub fn connected(&self, a: usize, b: usize) -> bool {
        self.facts[a].group == self.facts[b].group
    }
}
