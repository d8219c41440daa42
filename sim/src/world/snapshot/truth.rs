//! The ground truth about members, independent of any view: which are correct, running, reachable
//! or disturbed.

use super::{ConditionHistory, Excuse, faults::FaultLog, ledger::Ledger, settling};
use core::time::Duration;
use ifrit_core::{
    Mono, Wall,
    internals::{PATH_DELAY_MAX, VALUES_BURST, VALUES_CHANGE},
    params::Params,
};
use std::collections::{BTreeMap, BTreeSet};

/// The ground truth about one member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberFacts {
    /// Whether the member follows the protocol for the whole run.
    pub correct: bool,
    /// Time at which the member's process last started.
    pub started: Option<Mono>,
    /// The member's last failure to start.
    pub refused: Option<FailedStart>,
    /// Time at which the member first joined after that start. `Mono::ORIGIN` in a converged world.
    pub joined: Option<Mono>,
    /// The member's first epoch since its last start, or 0 if it has never restarted.
    pub first_epoch: u64,
    /// Epoch of the member's latest note at the time of its last crash.
    pub last_epoch: u64,
    /// Time at which the member's disk was last erased.
    pub erased: Option<Mono>,
    /// Time at which the member last got a new address.
    pub moved: Option<Mono>,
    /// The value that the member last published in this run.
    pub published: Option<Publication>,
    /// Time by which its budget has paid for all values that it has published in this run (R29).
    pub values_paid: Mono,
    /// That time, as of the last value that its budget could not cover at once.
    pub values_overdrawn: Option<Mono>,
    /// Time at which the member's process crashed, or `None` while it is running.
    pub crashed: Option<Mono>,
    /// Time of the member's last crash. Unlike `crashed`, it is kept across a restart.
    pub last_crash: Option<Mono>,
    /// Whether the member's last restart counts as a pause within the patience.
    pub is_quick_restart: bool,
    /// Time at which the member left, or by which all views had dropped it after its certificate
    /// expired.
    pub left: Option<Mono>,
    /// End time of the member's last disturbance: packet loss, a pause, added latency, excessive
    /// clock skew, or an expired certificate. [`Mono::NEVER`] if no end is scheduled, and
    /// `Mono::ORIGIN` if there was no disturbance.
    pub disturbed_until: Mono,
    /// End time of the member's last pause. A pause within the cluster's patience is not a
    /// disturbance, but the member cannot detect anything until it ends.
    pub paused_until: Mono,
    /// [`World::overloaded_at`](crate::world::World::overloaded_at) as of the member's last
    /// removal, or the last overflow of that observer's socket, if it was later. Under a `cpu`
    /// entry, it is updated every second.
    pub overloaded_at: Option<Mono>,
    /// End time of the last period in which the member's lookups fail, or `Mono::ORIGIN` if there
    /// was none.
    pub dns_outage_until: Mono,
    /// Expiry time of the member's certificate, if it was issued during the run.
    pub expires: Option<Wall>,
    /// End time of the last partition that includes the member.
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
    /// Records a publication in a cluster of `members`, and charges it to the ordinary half of the
    /// member's budget (R29).
    pub(crate) fn publish(&mut self, publication: Publication, params: &Params, members: usize) {
        let refill_time = |bytes: usize| {
            let bytes = bytes as u64 * params.value_shares(members);
            Duration::from_millis(2000 * bytes / u64::from(params.values_rate))
        };

        // A second `VALUES_CHANGE` covers the key, the framing, and the set of a restart.
        let cost = 2 * VALUES_CHANGE + publication.len;
        self.values_paid = self.values_paid.max(publication.at) + refill_time(cost);
        if self.values_paid > publication.at + refill_time(VALUES_BURST as usize / 2) {
            self.values_overdrawn = Some(self.values_paid);
        }
        self.published = Some(publication);
    }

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

/// A value that a member has published under the key [`Publication::KEY`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Publication {
    /// Time of the publication.
    pub at: Mono,
    /// The byte of which the value consists.
    pub byte: u8,
    /// The length of the value.
    pub len: usize,
}

impl Publication {
    /// The key of all values in scenarios.
    pub const KEY: &str = "value";

    /// Returns the value.
    pub fn value(&self) -> Vec<u8> {
        vec![self.byte; self.len]
    }
}

/// A start after which the process exited at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailedStart {
    /// Time of the start.
    pub at: Mono,
    /// Whether the member's certificate had expired by then.
    pub has_expired: bool,
    /// Whether its wall clock was wrong.
    pub is_skewed: bool,
}

/// Classification of a removal, in which one member declares another down.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalKind {
    /// The observer or the subject is Byzantine or gone, or the note is from before a restart that
    /// took longer than the patience.
    Legitimate,
    /// Both members are correct and running, but an assumption of the guarantee does not hold.
    Excused(Excuse),
    /// The removal violates the guarantee (R36).
    False,
}

/// The ground truth about all members, kept up to date by the runner.
#[derive(Clone, Debug)]
pub struct GroundTruth {
    /// Facts about each member, by index.
    pub facts: Vec<MemberFacts>,
    /// The detection bound. Views may remain wrong for this long after a disturbance ends.
    pub grace: Duration,
    /// Time before a removal in which its liveness check ran, allowing for a repeated probe train
    /// (R11).
    check_window: Duration,
    /// The network conditions and long pauses so far.
    pub history: ConditionHistory,
    /// The faults so far, as they concern the whole cluster.
    pub(crate) faults: FaultLog,
    /// Time at which the run started.
    pub(crate) origin: Mono,
    /// Time after the stress within which the cluster must settle.
    pub settling_time: Duration,
    /// The highest slowdown (R25) that a limit on CPU time has caused so far, or 1.
    pub cpu_slowdown: u32,
    /// Time for which a member can remember a late response (R25).
    pub(crate) delay_memory: Duration,
    /// The members whose packets an attacker on the path may withhold.
    pub(crate) tampered: BTreeSet<usize>,
    /// Whether members may forget each other, because the scenario lets leases or certificates end.
    pub may_forget: bool,
    /// The commands that the real CA has acknowledged, which must take effect.
    pub(crate) ledger: Ledger,
}

impl GroundTruth {
    /// Creates the ground truth at `now`, when the first `running` of `members` have just started.
    pub(crate) fn new(members: usize, running: usize, now: Mono, params: &Params) -> Self {
        let fact = |member| MemberFacts {
            correct: true,
            started: (member < running).then_some(now),
            refused: None,
            joined: None,
            first_epoch: 0,
            last_epoch: 0,
            erased: None,
            moved: None,
            published: None,
            values_paid: Mono::ORIGIN,
            values_overdrawn: None,
            crashed: None,
            last_crash: None,
            is_quick_restart: false,
            left: None,
            disturbed_until: Mono::ORIGIN,
            paused_until: Mono::ORIGIN,
            overloaded_at: None,
            dns_outage_until: Mono::ORIGIN,
            expires: None,
            partitioned_until: Mono::ORIGIN,
            group: 0,
            revoked: None,
            list: 0,
        };
        let facts = (0..members).map(fact).collect();

        Self {
            facts,
            grace: params.detection,
            check_window: params.crowded_check_duration() + params.train_duration(),
            history: ConditionHistory::new(members, params.max_round_trip),
            faults: FaultLog::default(),
            origin: now,
            settling_time: settling::bound(params),
            cpu_slowdown: 1,
            delay_memory: params.late_allowance(PATH_DELAY_MAX) + params.ping_interval(),
            tampered: BTreeSet::new(),
            may_forget: true,
            ledger: Ledger::default(),
        }
    }

    /// Returns the time by which two members may wait longer for each other, because the scenario has
    /// made their responses late shortly before `at` (R25). It is zero for all other pairs.
    pub fn late_allowance(&self, pair: [usize; 2], params: &Params, at: Mono) -> Duration {
        let lateness = |member: usize| {
            let fact = &self.facts[member];
            if !fact.correct || self.tampered.contains(&member) {
                return (Duration::ZERO, PATH_DELAY_MAX);
            }

            let has_paused = fact.paused_until != Mono::ORIGIN
                && at < fact.paused_until + params.late_allowance(params.patience);
            let pause = if has_paused { params.patience } else { Duration::ZERO };
            (pause, self.history.lateness(member, at - params.late_allowance(PATH_DELAY_MAX)))
        };

        // A response passes the paths of both, but only one of them is the responder.
        let [(pause, delay), (other_pause, other_delay)] = pair.map(lateness);
        params.late_allowance((delay + other_delay).max(pause).max(other_pause))
    }

    /// Returns `true` if `member` is disturbed, or was disturbed less than the detection bound ago.
    pub fn is_disturbed(&self, member: usize, now: Mono) -> bool {
        let fact = &self.facts[member];
        self.is_in_effect(fact.disturbed_until, now)
            || self.is_in_effect(fact.partitioned_until, now)
    }

    fn is_in_effect(&self, until: Mono, now: Mono) -> bool {
        until == Mono::NEVER || (until != Mono::ORIGIN && now < until + self.grace)
    }

    /// Returns `true` if `member` is correct, running and not disturbed.
    pub fn is_healthy(&self, member: usize, now: Mono) -> bool {
        self.facts[member].is_present() && !self.is_disturbed(member, now)
    }

    /// Returns `true` if ever since `since`, `member` has been correct, running and joined, and
    /// able to [talk](ConditionHistory::could_talk) to a flawless peer.
    pub fn is_steady(&self, member: usize, since: Mono) -> bool {
        let fact = &self.facts[member];
        fact.is_present()
            && fact.joined.is_some_and(|at| at <= since)
            && self.history.could_talk(member, member, since)
    }

    /// Returns `true` if `member` has been [steady](Self::is_steady) since `since`, without even a
    /// short pause.
    pub fn is_awake(&self, member: usize, since: Mono) -> bool {
        self.facts[member].paused_until <= since && self.is_steady(member, since)
    }

    /// Returns `true` if a member that starts now was down for at most the patience, at the same
    /// address, and had run for a whole liveness check before. Accuracy covers one such
    /// interruption.
    pub(crate) fn is_quick_restart(&self, member: usize, patience: Duration, now: Mono) -> bool {
        let fact = &self.facts[member];
        let (Some(started), Some(crashed)) = (fact.started, fact.crashed) else { return false };
        let is_same_host = fact.moved.max(fact.erased) < Some(started);
        is_same_host && now.since(crashed) <= patience && crashed.since(started) > self.check_window
    }

    /// Classifies the removal of `subject` by `observer`, based on a note with the given epoch.
    pub fn removal(&self, observer: usize, subject: usize, epoch: u64, now: Mono) -> RemovalKind {
        let observer_facts = &self.facts[observer];
        let subject_facts = &self.facts[subject];
        let has_paused_too = subject_facts.paused_until >= now - self.check_window;
        let must_survive = subject_facts.is_quick_restart && !has_paused_too;
        let has_ended = epoch < subject_facts.first_epoch && !must_survive;
        if has_ended || !observer_facts.is_present() || !subject_facts.is_present() {
            return RemovalKind::Legitimate;
        }

        let excuse = self.excuse(observer, subject, now);
        excuse.map_or(RemovalKind::False, RemovalKind::Excused)
    }

    /// Returns an assumption of accuracy that would not have held during a liveness check of
    /// `subject` that ends at `now`, if any.
    pub fn excuse(&self, observer: usize, subject: usize, now: Mono) -> Option<Excuse> {
        let since = now - self.check_window;
        let overload =
            (self.facts[subject].overloaded_at >= Some(since)).then_some(Excuse::Overload);
        self.history.excuse(observer, subject, since).or(overload)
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
            || fact.revoked.is_none_or(|first_list| first_list <= self.facts[observer].list)
    }

    /// Propagates the latest revocation list of any correct, running member to all members on the
    /// same side of the partition.
    pub(crate) fn spread_lists(&mut self) {
        let can_spread = |fact: &&MemberFacts| fact.list > 0 && fact.correct && fact.is_running();
        let mut latest: BTreeMap<u32, u64> = BTreeMap::new();
        for fact in self.facts.iter().filter(can_spread) {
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
