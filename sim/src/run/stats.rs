//! Collects the statistics of a run.

use super::outcome::{CrashDetection, Detection, Transitions, round};
use crate::world::{
    World,
    snapshot::{Excuse, GroundTruth, RemovalKind, Views},
};
use core::time::Duration;
use ifrit_core::{Mono, params::Params};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
pub(super) struct Stats {
    /// The members that were reported down while they were running.
    removed: BTreeSet<usize>,
    false_removals: u64,
    excused: BTreeMap<Excuse, u64>,
    /// Per observer, the subjects that it has seen as live since both started. The first sighting
    /// does not count as a state change.
    met: Views,
    /// Per observer, the subjects that it stopped seeing as live while they were disturbed.
    gone: Views,
    /// Number of state changes in which both observer and subject were healthy.
    healthy: u64,
    /// Per member, the time at which it joined after its last start. A member does not declare
    /// peers down until it has joined.
    joined: Vec<Option<Mono>>,
    /// Number of state changes, by disturbed subject and observer.
    disturbed: BTreeMap<usize, Vec<u16>>,
    /// The largest of those numbers.
    disturbed_max: u16,
    /// The crashes of the members that have not restarted.
    crashes: BTreeMap<usize, Crash>,
    /// All crashes so far.
    history: Vec<CrashDetection>,
    /// Start time of the run.
    origin: Mono,
    /// Detection latency for each pair of crashed member and observer.
    detected: Vec<Duration>,
    undetected: Vec<Undetected>,
    /// Longest time for which a crash had gone undetected when the member restarted.
    unnoticed_at_restart: Duration,
}

/// A crash that some members have yet to detect.
#[derive(Debug)]
struct Crash {
    at: Mono,
    /// Index in [`Stats::history`].
    index: usize,
    /// Per observer, whether it has yet to detect the crash.
    waiting: Vec<bool>,
}

/// The time for which a healthy observer has seen a crashed member as live.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Delay {
    /// Time since the crash or since the observer joined, whichever is later.
    pub(super) waited: Duration,
    pub(super) observer: usize,
    pub(super) member: usize,
}

/// A crash that some healthy members did not detect in time.
#[derive(Debug)]
pub(super) struct Undetected {
    pub(super) member: usize,
    pub(super) at: Mono,
    pub(super) observers: Vec<usize>,
}

impl Stats {
    pub(super) fn new(members: usize) -> Self {
        Self {
            removed: BTreeSet::new(),
            false_removals: 0,
            excused: BTreeMap::new(),
            met: Views::new(members),
            gone: Views::new(members),
            healthy: 0,
            joined: vec![None; members],
            disturbed: BTreeMap::new(),
            disturbed_max: 0,
            crashes: BTreeMap::new(),
            history: Vec::new(),
            origin: Mono::ORIGIN,
            detected: Vec::new(),
            undetected: Vec::new(),
            unnoticed_at_restart: Duration::ZERO,
        }
    }

    /// Records the views at the start of the run.
    pub(super) fn begin(&mut self, views: &Views, world: &World) {
        self.met = views.clone();
        self.origin = world.now();
        for member in 0..self.joined.len() {
            let joined = world.running_member(member).is_some_and(|member| member.view().joined());
            self.joined[member] = joined.then(|| world.now());
        }
    }

    /// Records a process start. The restart is not a first sighting for observers that still see
    /// the previous generation as live.
    pub(super) fn on_start(&mut self, member: usize, views: &Views, now: Mono) {
        self.joined[member] = None;
        self.crashes.remove(&member);
        for observer in 0..self.joined.len() {
            self.met.set(observer, member, views.live(observer, member), now);
        }
    }

    /// Records that a restart is about to end the wait for the detection of a crash. Returns the
    /// longest wait, if any observer is still waiting.
    pub(super) fn on_restart(
        &mut self,
        member: usize,
        truth: &GroundTruth,
        now: Mono,
    ) -> Option<Delay> {
        let waiting = Vec::from_iter(self.waiting(member, truth, now));
        let longest = waiting.iter().copied().max()?;

        self.history[self.crashes[&member].index].missed_by = waiting.len() as u64;
        self.unnoticed_at_restart = self.unnoticed_at_restart.max(longest.waited);
        Some(longest)
    }

    pub(super) fn unnoticed_at_restart(&self) -> Duration {
        self.unnoticed_at_restart
    }

    /// Records that a member has joined, meaning that enough contacts have confirmed its view.
    pub(super) fn on_join(&mut self, member: usize, now: Mono) {
        self.joined[member].get_or_insert(now);
    }

    /// Records a process exit. If it was a crash, other members are expected to detect it.
    pub(super) fn on_exit(
        &mut self,
        member: usize,
        has_crashed: bool,
        truth: &GroundTruth,
        views: &Views,
        now: Mono,
    ) {
        self.met.clear(member, now);
        for crash in self.crashes.values_mut() {
            crash.waiting[member] = false;
        }

        if has_crashed {
            let should_detect = |observer: usize| {
                observer != member
                    && truth.is_healthy(observer, now)
                    && views.live(observer, member)
            };
            let waiting = (0..truth.facts.len()).map(should_detect).collect();
            self.crashes.insert(member, Crash { at: now, index: self.history.len(), waiting });

            let at_s = round(now.since(self.origin).as_secs_f64());
            self.history.push(CrashDetection { member, at_s, ..CrashDetection::default() });
        }
    }

    /// Records that `observer` declared `subject` down based on a note with the given epoch. If the
    /// note is from an earlier generation, the removal is legitimate and `observer` has yet to see
    /// the current generation.
    pub(super) fn down(
        &mut self,
        observer: usize,
        subject: usize,
        epoch: u64,
        truth: &GroundTruth,
        now: Mono,
    ) {
        let kind = truth.removal(observer, subject, epoch, now);
        match kind {
            RemovalKind::Legitimate => {}
            RemovalKind::Excused(excuse) => *self.excused.entry(excuse).or_default() += 1,
            RemovalKind::False => self.false_removals += 1,
        }
        if kind != RemovalKind::Legitimate {
            self.removed.insert(subject);
        }

        if epoch < truth.facts[subject].first_epoch {
            self.met.set(observer, subject, false, now);
        }
    }

    /// Records that `observer` changed the state of `subject`.
    pub(super) fn changed(
        &mut self,
        observer: usize,
        subject: usize,
        live: bool,
        truth: &GroundTruth,
        now: Mono,
    ) {
        // Records from an earlier generation are irrelevant to the current generation.
        let first_sight = if live {
            self.met.set(observer, subject, true, now)
        } else {
            !self.met.live(observer, subject)
        };
        if first_sight || !truth.facts[observer].is_present() {
            return;
        }

        // If a member went down while disturbed, attribute its return to the same disturbance,
        // however late it is.
        let is_disturbed = truth.is_disturbed(subject, now);
        let gone_changed = self.gone.set(observer, subject, !live && is_disturbed, now);
        let returns = gone_changed && live;

        let fact = &truth.facts[subject];
        if truth.is_healthy(observer, now) && truth.is_healthy(subject, now) && !returns {
            self.healthy += 1;
        } else if fact.correct && fact.is_running() && (is_disturbed || returns) {
            let seen = self.disturbed.entry(subject).or_insert_with(|| vec![0; truth.facts.len()]);
            seen[observer] = seen[observer].saturating_add(1);
            self.disturbed_max = self.disturbed_max.max(seen[observer]);
        }
    }

    /// Records that `observer` no longer sees `member` as live. Returns the delay if it has thereby
    /// detected a crash.
    pub(super) fn record_detection(
        &mut self,
        observer: usize,
        member: usize,
        truth: &GroundTruth,
        now: Mono,
    ) -> Option<Delay> {
        let crash = self.crashes.get_mut(&member)?;
        let was_waiting = core::mem::take(&mut crash.waiting[observer]);
        let joined =
            self.joined[observer].filter(|_| was_waiting && truth.is_healthy(observer, now))?;

        let waited = now.since(crash.at.max(joined));
        self.detected.push(waited);

        let waited_s = round(waited.as_secs_f64());
        let entry = &mut self.history[crash.index];
        entry.detected_by += 1;
        entry.first_s = Some(entry.first_s.unwrap_or(waited_s).min(waited_s));
        entry.last_s = Some(entry.last_s.unwrap_or(waited_s).max(waited_s));
        Some(Delay { waited, observer, member })
    }

    /// Finishes the run and returns the crashes that were not detected in time.
    pub(super) fn end(&mut self, truth: &GroundTruth, params: &Params, now: Mono) -> &[Undetected] {
        for (member, crash) in &self.crashes {
            let waiting = Vec::from_iter(self.waiting(*member, truth, now));
            self.history[crash.index].missed_by = waiting.len() as u64;

            // Members cannot be expected to have detected a very recent crash.
            let late = waiting.iter().filter(|delay| {
                let pair = [*member, delay.observer];
                delay.waited >= truth.grace + truth.late_allowance(pair, params, now - delay.waited)
            });
            let observers: Vec<_> = late.map(|delay| delay.observer).collect();
            if !observers.is_empty() {
                self.undetected.push(Undetected { member: *member, at: crash.at, observers });
            }
        }
        &self.undetected
    }

    /// Returns the longest time for which a healthy member has failed to detect a crash.
    pub(super) fn unnoticed(&self, truth: &GroundTruth, now: Mono) -> Option<Delay> {
        self.crashes.keys().flat_map(|member| self.waiting(*member, truth, now)).max()
    }

    /// Returns the healthy, joined members that have not detected the crash of `member`.
    fn waiting(
        &self,
        member: usize,
        truth: &GroundTruth,
        now: Mono,
    ) -> impl Iterator<Item = Delay> {
        let crash = self.crashes.get(&member);
        (0..self.joined.len()).filter_map(move |observer| {
            let crash = crash.filter(|crash| crash.waiting[observer])?;
            let joined = self.joined[observer].filter(|_| truth.is_healthy(observer, now))?;
            Some(Delay { waited: now.since(crash.at.max(joined)), observer, member })
        })
    }

    pub(super) fn crashes(&self) -> Vec<CrashDetection> {
        self.history.clone()
    }

    pub(super) fn removals(&self) -> u64 {
        self.false_removals + self.excused.values().sum::<u64>()
    }

    pub(super) fn removed_members(&self) -> u64 {
        self.removed.len() as u64
    }

    pub(super) fn false_removals(&self) -> u64 {
        self.false_removals
    }

    pub(super) fn excused_removals(&self) -> BTreeMap<Excuse, u64> {
        self.excused.clone()
    }

    pub(super) fn transitions(&self) -> Transitions {
        Transitions { healthy: self.healthy, disturbed_max: self.disturbed_max.into() }
    }

    pub(super) fn detection(&mut self) -> Detection {
        self.detected.sort_unstable();
        let at = |share: f64| quantile(&self.detected, share).map(|span| round(span.as_secs_f64()));
        Detection {
            first_s: at(0.0),
            p50_s: at(0.5),
            p99_s: at(0.99),
            all_s: if self.undetected.is_empty() { at(1.0) } else { None },
        }
    }
}

/// Returns a quantile of `sorted`, using the nearest-rank method.
pub(super) fn quantile<T: Copy>(sorted: &[T], share: f64) -> Option<T> {
    let rank = (sorted.len() as f64 * share).ceil() as usize;
    sorted.get(rank.saturating_sub(1)).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn detection_time_starts_at_later_of_crash_and_join() {
        let at = |seconds| Mono::ORIGIN + Duration::from_secs(seconds);
        let mut truth =
            GroundTruth::new(3, 3, at(0), &World::converged(crate::Setup::new(3, 1)).params());
        let (views, mut stats) = (Views::full(3, at(0)), Stats::new(3));
        stats.on_join(0, at(1));
        truth.facts[2].crashed = Some(at(10));
        stats.on_exit(2, true, &truth, &views, at(10));
        assert_eq!(
            stats.unnoticed(&truth, at(20)),
            Some(Delay { waited: Duration::from_secs(10), observer: 0, member: 2 })
        );
        stats.record_detection(0, 2, &truth, at(14));
        assert_eq!(stats.unnoticed(&truth, at(20)), None, "member 1 has not joined");
        stats.on_join(1, at(30));
        stats.record_detection(1, 2, &truth, at(33));
        let found = stats.detection();
        assert_eq!((found.first_s, found.all_s), (Some(3.0), Some(4.0)));
    }
}
