//! Faults that depend on a packet's sender and receiver, or on the time at which it is sent.

use crate::rng::{CounterRng, Decision, exponential_duration};
use core::time::Duration;
use ifrit_core::Mono;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// What happens to packets.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct Impairment {
    pub(crate) loss: f64,
    /// Mean one-way delay.
    pub(crate) delay: Duration,
}

impl Impairment {
    /// Returns the effect of passing through both.
    pub(crate) fn and(self, other: Self) -> Self {
        Self { loss: 1.0 - (1.0 - self.loss) * (1.0 - other.loss), delay: self.delay + other.delay }
    }
}

/// A selection of packets by their senders and receivers.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Paths {
    All,
    /// To and from these members.
    At(BTreeSet<usize>),
    /// All that these members send.
    From(BTreeSet<usize>),
    /// All that these members receive.
    To(BTreeSet<usize>),
    /// From the first group to the second.
    OneWay(BTreeSet<usize>, BTreeSet<usize>),
    /// From either group to the other.
    Between(BTreeSet<usize>, BTreeSet<usize>),
}

impl Paths {
    pub(crate) fn contains(&self, source: usize, destination: usize) -> bool {
        let leads = |from: &BTreeSet<usize>, to: &BTreeSet<usize>| {
            from.contains(&source) && to.contains(&destination)
        };

        match self {
            Self::All => true,
            Self::At(members) => members.contains(&source) || members.contains(&destination),
            Self::From(members) => members.contains(&source),
            Self::To(members) => members.contains(&destination),
            Self::OneWay(from, to) => leads(from, to),
            Self::Between(first, second) => leads(first, second) || leads(second, first),
        }
    }

    /// Returns the groups of members that the selection names.
    pub(crate) fn groups(&self) -> Vec<&BTreeSet<usize>> {
        match self {
            Self::All => Vec::new(),
            Self::At(members) | Self::From(members) | Self::To(members) => vec![members],
            Self::OneWay(first, second) | Self::Between(first, second) => vec![first, second],
        }
    }

    /// Returns `true` if the selection names `member`, or is not about particular members.
    pub(crate) fn concerns(&self, member: usize) -> bool {
        match self {
            Self::All => true,
            Self::At(members) | Self::From(members) | Self::To(members) => {
                members.contains(&member)
            }
            Self::OneWay(first, second) | Self::Between(first, second) => {
                first.contains(&member) || second.contains(&member)
            }
        }
    }
}

/// Loss or delay of some packets.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct PathFault {
    pub(crate) paths: Paths,
    pub(crate) effect: PathEffect,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum PathEffect {
    Cut,
    /// Affects every packet independently.
    Steady(Impairment),
    /// The Gilbert-Elliott model, in continuous time: bursts, in which a fraction of the packets is
    /// lost, alternate with gaps. Both are exponentially distributed, with these means.
    ///
    /// With [`Paths::At`], each member has its own bursts. Otherwise all packets share them.
    Bursts {
        loss: f64,
        burst: Duration,
        gap: Duration,
    },
}

/// One sequence of bursts: the id of its fault, and its member, or 0 if the fault has only one.
type Chain = (u64, usize);

/// The path faults that are in force.
#[derive(Debug, Default)]
pub(super) struct PathFaults {
    faults: BTreeMap<u64, Arc<PathFault>>,
    /// The times at which bursts begin or end next, each with the number of earlier changes.
    changes: BTreeSet<(Mono, Chain, u64)>,
    bursting: BTreeSet<Chain>,
}

impl PathFaults {
    /// Replaces the faults, each of which has an id. Those that remain keep their bursts, and new
    /// ones start with a gap.
    pub(super) fn set(
        &mut self,
        faults: BTreeMap<u64, Arc<PathFault>>,
        rng: CounterRng,
        now: Mono,
    ) {
        let earlier = core::mem::replace(&mut self.faults, faults);
        self.bursting.retain(|(id, _)| self.faults.contains_key(id));

        let mut chains = Vec::new();
        for (id, fault) in self.faults.iter().filter(|(id, _)| !earlier.contains_key(id)) {
            match &fault.paths {
                Paths::At(members) => chains.extend(members.iter().map(|member| (*id, *member))),
                _ => chains.push((*id, 0)),
            }
        }
        for chain in chains {
            self.change(chain, 0, rng, now);
        }
    }

    /// Adds a fault without bursts.
    pub(super) fn add(&mut self, fault: PathFault) {
        let id = self.faults.last_key_value().map_or(0, |(last, _)| last + 1);
        self.faults.insert(id, Arc::new(fault));
    }

    /// Begins and ends the bursts that are due by `now`.
    pub(super) fn advance(&mut self, rng: CounterRng, now: Mono) {
        while let Some(&(at, chain, nth)) = self.changes.first()
            && at <= now
        {
            self.changes.pop_first();
            self.change(chain, nth, rng, at);
        }
    }

    /// Begins a gap if `nth` is even, or else a burst. Does nothing unless the fault has bursts.
    fn change(&mut self, chain @ (id, member): Chain, nth: u64, rng: CounterRng, at: Mono) {
        let effect = self.faults.get(&id).map(|fault| fault.effect);
        let Some(PathEffect::Bursts { burst, gap, .. }) = effect else { return };

        let mean = if nth.is_multiple_of(2) {
            self.bursting.remove(&chain);
            gap
        } else {
            self.bursting.insert(chain);
            burst
        };

        let bits = rng.bits(Decision::Burst, id as usize, member, nth);
        self.changes.insert((at + exponential_duration(mean, bits), chain, nth + 1));
    }

    /// Returns what happens now to a packet from `source` to `destination`.
    pub(super) fn impairment(&self, source: usize, destination: usize) -> Impairment {
        let lossy = |loss| Impairment { loss, delay: Duration::ZERO };
        let mut total = Impairment::default();

        for (id, fault) in &self.faults {
            if !fault.paths.contains(source, destination) {
                continue;
            }

            let chains: &[usize] =
                if matches!(fault.paths, Paths::At(_)) { &[source, destination] } else { &[0] };
            let bursts = chains.iter().filter(|member| self.bursting.contains(&(*id, **member)));
            total = match fault.effect {
                PathEffect::Cut => total.and(lossy(1.0)),
                PathEffect::Steady(impairment) => total.and(impairment),
                PathEffect::Bursts { loss, .. } => {
                    bursts.fold(total, |sum, _| sum.and(lossy(loss)))
                }
            };
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_select_senders_and_receivers() {
        let pairs = |paths: Paths| {
            let all = [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)];
            Vec::from_iter(all.into_iter().filter(|(from, to)| paths.contains(*from, *to)))
        };

        assert_eq!(pairs(Paths::At([0].into())), [(0, 1), (1, 0), (0, 2), (2, 0)]);
        assert_eq!(pairs(Paths::From([0, 1].into())), [(0, 1), (1, 0), (0, 2), (1, 2)]);
        assert_eq!(pairs(Paths::To([0].into())), [(1, 0), (2, 0)]);
        assert_eq!(pairs(Paths::OneWay([0].into(), [1].into())), [(0, 1)]);
        assert_eq!(pairs(Paths::Between([0].into(), [1].into())), [(0, 1), (1, 0)]);
    }

    #[test]
    fn bursts_have_their_mean_lengths_and_are_independent_per_member() {
        let ms = Duration::from_millis;
        let rng = CounterRng::new(1);
        let effect = PathEffect::Bursts { loss: 1.0, burst: ms(100), gap: ms(300) };
        let fault = PathFault { paths: Paths::At([0, 1].into()), effect };
        let mut faults = PathFaults::default();
        faults.set([(1, Arc::new(fault))].into(), rng, Mono::ORIGIN);

        let sample = |at| {
            faults.advance(rng, Mono::ORIGIN + ms(at));
            [0, 1].map(|member| faults.impairment(member, 2).loss > 0.0)
        };
        let samples: Vec<_> = (0..2_000_000).map(sample).collect();

        let lost = samples.iter().filter(|[first, _]| *first).count();
        let bursts = samples.array_windows().filter(|[a, b]| !a[0] && b[0]).count();
        let both = samples.iter().filter(|sample| **sample == [true, true]).count();
        assert!((480_000..520_000).contains(&lost), "a quarter of the time: {lost}");
        assert!((96..104).contains(&(lost / bursts)), "{bursts} bursts");
        assert!((110_000..140_000).contains(&both), "a sixteenth of the time: {both}");

        faults.set(BTreeMap::new(), rng, Mono::ORIGIN + ms(2_000_000));
        assert_eq!(faults.impairment(0, 2), Impairment::default());
    }
}
