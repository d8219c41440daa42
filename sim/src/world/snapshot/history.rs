//! The conditions that each member was in throughout a run, from which the assumptions of the
//! guarantees are computed (R36).

use crate::world::net::{Impairment, PathEffect, PathFault};
use core::time::Duration;
use ifrit_core::{Mono, internals::PATH_DELAY_MAX};
use serde::{Deserialize, Serialize};
use std::{fmt, sync::Arc};

/// Greatest loss rate in each direction for which the guarantees hold, with a margin for rounding.
pub(crate) const LOSS_MAX: f64 = 0.2 + 1e-9;

/// An assumption of the accuracy guarantee that did not hold between an observer and a member. It
/// excuses the observer for reporting that member down while the member was running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Excuse {
    /// A cut or a partition dropped their packets in at least one direction.
    Cut,
    /// The member paused for longer than the patience.
    LongPause,
    /// More than 20 % of the packets between them were lost in either direction.
    Loss,
    /// Their packets were lost in bursts, rather than independently.
    Bursts,
    /// Their mean round trip took longer than the preset's max round-trip time.
    SlowNetwork,
    /// The observer's socket overflowed, or the member's while it was not paused. Or a packet
    /// waited for the member's CPU for longer than the max round-trip time.
    Overload,
    /// A link of either member or its site dropped a packet, or delayed one for more than half the
    /// max round-trip time. This counts only on a link that is too narrow, or until the cluster
    /// must have settled after a fault.
    Bandwidth,
}

impl Excuse {
    /// Says what has happened between the two members.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Cut => "their packets were cut off in at least one direction",
            Self::LongPause => "a pause was longer than the patience",
            Self::Loss => "more than 20 % of the packets between them were lost",
            Self::Bursts => "the packets between them were lost in bursts",
            Self::SlowNetwork => "their round trips took longer than the preset allows",
            Self::Overload => "a receive buffer overflowed, or packets waited too long for a CPU",
            Self::Bandwidth => "a link was saturated",
        }
    }
}

impl fmt::Display for Excuse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(match self {
            Self::Cut => "cut",
            Self::LongPause => "long pause",
            Self::Loss => "loss",
            Self::Bursts => "bursts of loss",
            Self::SlowNetwork => "slow network",
            Self::Overload => "overload",
            Self::Bandwidth => "saturated link",
        })
    }
}

/// The conditions at one member.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct MemberConditions {
    pub(crate) packets: Impairment,
    /// The member's side of the partition.
    pub(crate) group: u32,
    /// Whether the member is in a pause that is longer than the patience.
    pub(crate) is_paused: bool,
    /// Whether peers may reject its records, or it theirs: its certificate has expired, or its
    /// clock is off by more than the maximum clock skew.
    pub(crate) is_rejected: bool,
}

/// The conditions from one change until the next.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Period {
    pub(crate) network: Impairment,
    pub(crate) members: Vec<MemberConditions>,
    pub(crate) path_faults: Vec<Arc<PathFault>>,
}

impl Period {
    fn has_loss(&self) -> bool {
        let drops = |fault: &Arc<PathFault>| match fault.effect {
            PathEffect::Steady(impairment) => impairment.loss > 0.0,
            PathEffect::Cut | PathEffect::Bursts { .. } => true,
        };
        self.network.loss > 0.0
            || self.members.iter().any(|member| member.packets.loss > 0.0 || member.group != 0)
            || self.path_faults.iter().any(drops)
    }

    /// Returns an assumption of accuracy that fails. With the same member at both ends, the other
    /// end is flawless, but behind every path fault that concerns the member.
    pub(crate) fn excuse(
        &self,
        observer: usize,
        subject: usize,
        round_trip_max: Duration,
    ) -> Option<Excuse> {
        let near = self.members[observer];
        let far = self.members[subject];
        let shared = self.network.and(far.packets);
        let shared = if observer == subject { shared } else { shared.and(near.packets) };

        let mut is_cut = false;
        let mut has_bursts = false;
        let [forth, back] = [(observer, subject), (subject, observer)].map(|(from, to)| {
            let applies = |fault: &&Arc<PathFault>| {
                if from == to { fault.paths.concerns(from) } else { fault.paths.contains(from, to) }
            };

            let mut path = shared;
            for fault in self.path_faults.iter().filter(applies) {
                match fault.effect {
                    PathEffect::Cut => is_cut = true,
                    PathEffect::Steady(impairment) => path = path.and(impairment),
                    // Even if it never ended, a mild burst would be within the assumptions.
                    PathEffect::Bursts { loss, .. } if loss > LOSS_MAX => has_bursts = true,
                    PathEffect::Bursts { loss, .. } => {
                        path = path.and(Impairment { loss, delay: Duration::ZERO });
                    }
                }
            }
            path
        });

        let excuses = [
            (Excuse::Cut, is_cut || near.group != far.group),
            (Excuse::LongPause, far.is_paused),
            (Excuse::Loss, forth.loss.max(back.loss) > LOSS_MAX),
            (Excuse::Bursts, has_bursts),
            (Excuse::SlowNetwork, forth.delay + back.delay > round_trip_max),
        ];
        excuses.into_iter().find_map(|(excuse, applies)| applies.then_some(excuse))
    }
}

/// All conditions of a run so far.
#[derive(Clone, Debug)]
pub struct ConditionHistory {
    /// The periods with their start times, oldest first.
    periods: Vec<(Mono, Period)>,
    /// Per member, the last time at which its uplink was saturated.
    saturated_at: Vec<Option<Mono>>,
    /// Per member, the last time at which a `cpu` entry left it unable to keep up with its packets.
    starved_at: Vec<Option<Mono>>,
    /// Per member, the time until which severed links may have cut it off.
    cut_until: Vec<Option<Mono>>,
    /// Per member, the start of its last long pause, and the time by which it has replaced any dead
    /// links afterwards.
    pauses: Vec<Option<(Mono, Mono)>>,
    round_trip_max: Duration,
}

impl ConditionHistory {
    /// Creates an empty history. The guarantees assume round trips of at most `round_trip_max`.
    pub(super) fn new(members: usize, round_trip_max: Duration) -> Self {
        Self {
            periods: Vec::new(),
            saturated_at: vec![None; members],
            starved_at: vec![None; members],
            cut_until: vec![None; members],
            pauses: vec![None; members],
            round_trip_max,
        }
    }

    /// Records the last time at which the uplink of `member` was saturated.
    pub(crate) fn record_saturation(&mut self, member: usize, at: Mono) {
        self.saturated_at[member] = self.saturated_at[member].max(Some(at));
    }

    /// Records the last time at which `member` was overloaded under the limit of a `cpu` entry.
    pub(crate) fn record_starvation(&mut self, member: usize, at: Option<Mono>) {
        self.starved_at[member] = at;
    }

    /// Records that `member` has only dead links, and may not have replaced them before `until`.
    pub(crate) fn record_cut(&mut self, member: usize, until: Mono) {
        self.cut_until[member] = Some(until);
    }

    /// Records a pause that begins at `from`, after which `member` may keep severed links until
    /// `until`.
    pub(crate) fn record_pause(&mut self, member: usize, from: Mono, until: Mono) {
        self.pauses[member] = Some((from, until));
    }

    /// Returns the time until which a severed link may separate two members. A pause of either
    /// prolongs it.
    fn severed_until(&self, a: usize, b: usize) -> Option<Mono> {
        let cut = self.cut_until[a].max(self.cut_until[b])?;
        let pauses = [self.pauses[a], self.pauses[b]].into_iter().flatten();
        Some(pauses.filter(|(from, _)| *from <= cut).map(|(_, until)| until).fold(cut, Mono::max))
    }

    /// Records the conditions that apply from `now` on.
    pub(crate) fn record(&mut self, now: Mono, period: Period) {
        if self.periods.last().is_none_or(|(_, last)| *last != period) {
            self.periods.push((now, period));
        }
    }

    fn since(&self, since: Mono) -> impl Iterator<Item = &Period> {
        let first = self.periods.partition_point(|(from, _)| *from <= since).saturating_sub(1);
        self.periods[first..].iter().map(|(_, period)| period)
    }

    /// Returns an assumption of accuracy that failed at some time since `since`, if any. With the
    /// same member at both ends, the other end is taken to be flawless.
    pub fn excuse(&self, observer: usize, subject: usize, since: Mono) -> Option<Excuse> {
        let excuse = |period: &Period| period.excuse(observer, subject, self.round_trip_max);
        let saturated_at = self.saturated_at[observer].max(self.saturated_at[subject]);
        let bandwidth = (saturated_at >= Some(since)).then_some(Excuse::Bandwidth);
        let cut_until = self.severed_until(observer, subject);
        let cut = (cut_until >= Some(since)).then_some(Excuse::Cut);

        self.since(since).filter_map(excuse).min().or(cut).or(bandwidth)
    }

    /// Returns the most that faults can have added to a round trip of `member` since `since`. A cut
    /// does not count, because it lets no response through.
    pub(crate) fn lateness(&self, member: usize, since: Mono) -> Duration {
        let excuse = |period: &Period| period.excuse(member, member, self.round_trip_max);
        let excuses = Vec::from_iter(self.since(since).filter_map(excuse));
        let is_slow = excuses.contains(&Excuse::SlowNetwork);

        // Each lost round adds to the delay of a path, so only latency alone has a lower bound.
        let is_unbounded =
            excuses.iter().any(|it| !matches!(it, Excuse::Cut | Excuse::SlowNetwork))
                || (is_slow && self.since(since).any(Period::has_loss))
                || self.saturated_at[member].max(self.starved_at[member]) >= Some(since);

        if is_unbounded {
            PATH_DELAY_MAX
        } else if is_slow {
            self.longest_delay(member, since) * 2
        } else {
            Duration::ZERO
        }
    }

    /// Returns the most that faults have added to the latency of `member` since `since`.
    pub(crate) fn longest_delay(&self, member: usize, since: Mono) -> Duration {
        let delay = |period: &Period| {
            let faults = period.path_faults.iter().filter(|fault| fault.paths.concerns(member));
            let on_paths = faults.map(|fault| match fault.effect {
                PathEffect::Steady(impairment) => impairment.delay,
                PathEffect::Cut | PathEffect::Bursts { .. } => Duration::ZERO,
            });
            period.network.delay + period.members[member].packets.delay + on_paths.sum::<Duration>()
        };
        self.since(since).map(delay).max().unwrap_or_default()
    }

    /// Returns `true` if `a` and `b` could exchange probes and records at all times since `since`.
    ///
    /// No [`Excuse`] may apply to them, and neither may have had a long pause or been starved of
    /// CPU time. Both need a valid certificate, and a clock within the maximum skew.
    pub fn could_talk(&self, a: usize, b: usize, since: Mono) -> bool {
        let is_absent = |member: MemberConditions| member.is_paused || member.is_rejected;
        let is_either_absent =
            |period: &Period| is_absent(period.members[a]) || is_absent(period.members[b]);
        let is_starved = self.starved_at[a].max(self.starved_at[b]) >= Some(since);
        self.excuse(a, b, since).is_none()
            && !is_starved
            && !self.since(since).any(is_either_absent)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_alone_explains_only_its_own_lateness() {
        let second = Duration::from_secs(1);
        let lateness = |loss, delay| {
            let mut history = ConditionHistory::new(2, Duration::from_millis(150));
            let mut members = vec![MemberConditions::default(); 2];
            members[0].packets = Impairment { loss, delay };
            let network = Impairment::default();
            history.record(Mono::ORIGIN, Period { network, members, path_faults: Vec::new() });
            [0, 1].map(|member| history.lateness(member, Mono::ORIGIN))
        };

        assert_eq!(lateness(0.1, Duration::ZERO), [Duration::ZERO; 2]);
        assert_eq!(lateness(0.0, second), [second * 2, Duration::ZERO]);
        assert_eq!(lateness(0.1, second), [PATH_DELAY_MAX, Duration::ZERO]);
    }

    #[test]
    fn only_conditions_beyond_the_assumptions_excuse() {
        let ms = Duration::from_millis;
        let excuse = |change: fn(&mut Period), since| {
            let mut history = ConditionHistory::new(3, ms(150));
            let network = Impairment { loss: 0.1, delay: ms(5) };
            let members = vec![MemberConditions::default(); 3];
            let calm = Period { network, members, path_faults: Vec::new() };
            let mut period = calm.clone();
            change(&mut period);
            history.record(Mono::from_nanos(10), period);
            history.record(Mono::from_nanos(20), calm);
            history.excuse(0, 1, Mono::from_nanos(since))
        };
        assert_eq!(excuse(|it| it.members[1].group = 1, 19), Some(Excuse::Cut));
        assert_eq!(excuse(|it| it.members[1].group = 1, 20), None, "it has ended");
        assert_eq!(excuse(|it| it.members[2].group = 1, 0), None, "a third member is cut off");
        assert_eq!(excuse(|it| it.members[1].is_paused = true, 0), Some(Excuse::LongPause));
        assert_eq!(excuse(|it| it.members[0].is_paused = true, 0), None, "the observer paused");
        assert_eq!(excuse(|it| it.members[1].is_rejected = true, 0), None);
        assert_eq!(excuse(|it| it.network.loss = 0.2, 0), None);
        assert_eq!(excuse(|it| it.members[0].packets.loss = 0.12, 0), Some(Excuse::Loss));
        assert_eq!(excuse(|it| it.network.delay = Duration::from_millis(75), 0), None);
        let far = |it: &mut Period| it.members[1].packets.delay = Duration::from_millis(71);
        assert_eq!(excuse(far, 0), Some(Excuse::SlowNetwork));

        fn cut(period: &mut Period, from: usize, to: usize) {
            let paths = crate::world::net::Paths::OneWay([from].into(), [to].into());
            period.path_faults.push(Arc::new(PathFault { paths, effect: PathEffect::Cut }));
        }
        assert_eq!(excuse(|it| cut(it, 1, 0), 0), Some(Excuse::Cut));
        assert_eq!(excuse(|it| cut(it, 1, 2), 0), None, "another link is cut");
    }
}
