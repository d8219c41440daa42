//! Network conditions: latency, loss and partitions.

use super::{
    order::PathOrder,
    paths::{PathFault, PathFaults},
};
use crate::rng::{CounterRng, Decision, below, exponential};
use core::time::Duration;
use ifrit_core::Mono;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Maximum time for which QUIC may delay an acknowledgement.
pub(super) const ACK_DELAY: Duration = Duration::from_millis(25);

/// Maximum number of consecutive losses considered. With exponential backoff, more would exceed any
/// gossip time.
const LOSSES_MAX: u32 = 16;

/// A distribution of one-way packet latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Latency {
    /// A constant latency.
    Fixed(Duration),
    /// Uniformly distributed between the two bounds.
    Uniform(Duration, Duration),
    /// Exponentially distributed above `min`, and capped at `max`.
    Exponential {
        /// The minimum latency.
        min: Duration,
        /// The mean latency, including `min`.
        mean: Duration,
        /// The maximum latency.
        max: Duration,
    },
}

impl Latency {
    /// Samples a latency from 64 random bits.
    pub fn sample(&self, bits: u64) -> Duration {
        match *self {
            Self::Fixed(value) => value,
            Self::Uniform(min, max) => {
                min + Duration::from_nanos(below(bits, nanos(max.saturating_sub(min)) + 1))
            }
            Self::Exponential { min, mean, max } => {
                let scale = u128::from(nanos(mean.saturating_sub(min)));
                let extra = ((scale * u128::from(exponential(bits))) >> 32) as u64;
                (min + Duration::from_nanos(extra)).min(max)
            }
        }
    }

    /// Returns this distribution shifted by `offset`.
    pub fn plus(self, offset: Duration) -> Self {
        match self {
            Self::Fixed(value) => Self::Fixed(value + offset),
            Self::Uniform(min, max) => Self::Uniform(min + offset, max + offset),
            Self::Exponential { min, mean, max } => {
                Self::Exponential { min: min + offset, mean: mean + offset, max: max + offset }
            }
        }
    }

    /// Returns the mean latency.
    pub fn mean(&self) -> Duration {
        match *self {
            Self::Fixed(value) => value,
            Self::Uniform(min, max) => (min + max) / 2,
            Self::Exponential { mean, .. } => mean,
        }
    }

    /// Returns the minimum latency.
    pub fn minimum(&self) -> Duration {
        match *self {
            Self::Fixed(least) | Self::Uniform(least, _) | Self::Exponential { min: least, .. } => {
                least
            }
        }
    }

    /// Returns the maximum latency.
    pub fn maximum(&self) -> Duration {
        match *self {
            Self::Fixed(most) | Self::Uniform(_, most) | Self::Exponential { max: most, .. } => {
                most
            }
        }
    }

    /// Returns QUIC's probe timeout: 1.5 round trips plus the peer's ack delay.
    pub fn probe_timeout(&self) -> Duration {
        self.mean() * 3 + ACK_DELAY
    }

    /// Returns `true` if messages arrive within `gossip_time` at the given loss rate. An accusation
    /// reaches the accused by two paths, directly and by gossip, and the probability that both are
    /// late must not exceed 0.001.
    pub fn delivers_within(&self, gossip_time: Duration, loss: f64) -> bool {
        let both_late = |losses: u32| loss.powi(2 * (losses as i32 + 1));
        let losses = (0..LOSSES_MAX).find(|losses| both_late(*losses) <= 0.001);
        losses.is_some_and(|losses| {
            self.probe_timeout() * (2u32.pow(losses) - 1) + self.maximum() <= gossip_time
        })
    }
}

fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX)
}

/// Decides whether and when each packet arrives.
#[derive(Debug)]
pub struct Conditions {
    rng: CounterRng,
    /// One-way packet latency.
    pub latency: Latency,
    /// Loss rate for all packets, in ppm.
    pub loss_ppm: u32,
    /// Per member, the loss rate of its incoming and outgoing packets, in ppm.
    pub member_loss_ppm: Vec<u32>,
    /// Per member, the fraction of its packets dropped by its adversary, in ppm. Compounds with the
    /// other loss rates.
    pub adversary_loss_ppm: Vec<u32>,
    /// Per member, the extra latency of its packets in both directions.
    pub member_delay: Vec<Duration>,
    /// Per member, the time by which its adversary delays its outgoing packets.
    pub adversary_delay: Vec<Duration>,
    /// Packet duplication rate, in ppm. Only full nodes see duplicates: simulated links drop them,
    /// as QUIC does.
    pub duplicate_ppm: u32,
    /// Fraction of packets delayed so that later packets overtake them, in ppm.
    pub reorder_ppm: u32,
    /// Whether a packet with a short latency waits for the earlier packets of its path.
    pub is_ordered: bool,
    order: PathOrder,
    /// Local delay before each dial starts.
    pub dial_delay: Duration,
    /// Per member, its partition group. Packets only pass within a group.
    groups: Vec<u32>,
    /// Whether packets also pass from earlier groups to later groups.
    oneway: bool,
    /// Blocked (source, destination) pairs.
    cuts: BTreeSet<(usize, usize)>,
    path_faults: PathFaults,
}

impl Conditions {
    /// Creates conditions for `members` members, with no faults other than the given latency and
    /// loss.
    pub fn new(rng: CounterRng, members: usize, latency: Latency, loss_ppm: u32) -> Self {
        Self {
            rng,
            latency,
            loss_ppm,
            member_loss_ppm: vec![0; members],
            adversary_loss_ppm: vec![0; members],
            member_delay: vec![Duration::ZERO; members],
            adversary_delay: vec![Duration::ZERO; members],
            duplicate_ppm: 0,
            reorder_ppm: 0,
            is_ordered: false,
            order: PathOrder::default(),
            dial_delay: Duration::ZERO,
            groups: vec![0; members],
            oneway: false,
            cuts: BTreeSet::new(),
            path_faults: PathFaults::default(),
        }
    }

    /// Partitions the network into groups. Unlisted members form an additional group. With
    /// `oneway`, packets still pass from earlier groups to later groups.
    pub fn partition(&mut self, groups: &[Vec<usize>], oneway: bool) {
        self.groups.fill(u32::try_from(groups.len()).unwrap_or(u32::MAX));
        for (number, group) in (0..).zip(groups) {
            for member in group {
                self.groups[*member] = number;
            }
        }
        self.oneway = oneway;
    }

    /// Removes the partition and unblocks all pairs.
    pub fn heal(&mut self) {
        self.groups.fill(0);
        self.cuts.clear();
    }

    /// Drops all packets from `source` to `destination` from now on.
    pub fn cut(&mut self, source: usize, destination: usize) {
        self.cuts.insert((source, destination));
    }

    /// Replaces the path faults, each of which has an id that it keeps while it lasts.
    pub(crate) fn set_path_faults(&mut self, faults: BTreeMap<u64, Arc<PathFault>>, now: Mono) {
        self.path_faults.set(faults, self.rng, now);
    }

    /// Adds a path fault without bursts, which lasts until the faults are replaced.
    pub(crate) fn add_path_fault(&mut self, fault: PathFault) {
        self.path_faults.add(fault);
    }

    /// Begins and ends the bursts of loss that are due by `now`.
    pub(in crate::world) fn advance(&mut self, now: Mono) {
        self.path_faults.advance(self.rng, now);
        self.order.evict_idle(now);
    }

    /// Returns `true` if packets from `source` can reach `destination` at all.
    pub fn passes(&self, source: usize, destination: usize) -> bool {
        let from = self.groups[source];
        let to = self.groups[destination];
        let passes_partition = from == to || (self.oneway && from < to);
        passes_partition
            && !self.cuts.contains(&(source, destination))
            && self.path_faults.impairment(source, destination).loss < 1.0
    }

    /// Returns the independent loss rates on a path, each in ppm.
    fn losses(&self, source: usize, destination: usize) -> [u32; 6] {
        [
            (self.path_faults.impairment(source, destination).loss * 1e6) as u32,
            self.loss_ppm,
            self.member_loss_ppm[source],
            self.member_loss_ppm[destination],
            self.adversary_loss_ppm[source],
            self.adversary_loss_ppm[destination],
        ]
    }

    /// Returns `true` if packets from `source` to `destination` may be lost.
    pub fn is_lossy(&self, source: usize, destination: usize) -> bool {
        self.losses(source, destination).into_iter().any(|ppm| ppm > 0)
    }

    /// Returns `true` if the `n`-th packet from `source` to `destination` is lost.
    pub fn loses(&self, source: usize, destination: usize, n: u64) -> bool {
        let mut surviving_ppm = 1_000_000u64;
        for ppm in self.losses(source, destination) {
            surviving_ppm = surviving_ppm * (1_000_000 - u64::from(ppm.min(1_000_000))) / 1_000_000;
        }
        let ppm = 1_000_000 - u32::try_from(surviving_ppm).expect("value is at most 10⁶");

        !self.passes(source, destination)
            || self.rng.chance(ppm, Decision::Loss, source, destination, n)
    }

    /// Returns `true` if the `n`-th packet from `source` to `destination` is duplicated.
    pub fn duplicates(&self, source: usize, destination: usize, n: u64) -> bool {
        self.rng.chance(self.duplicate_ppm, Decision::Duplicate, source, destination, n)
    }

    /// Returns the latency of the `n`-th packet from `source` to `destination`.
    pub fn transit_time(&self, source: usize, destination: usize, n: u64) -> Duration {
        let draw = |n| self.draw_latency(source, destination, n);
        let is_reordered =
            self.rng.chance(self.reorder_ppm, Decision::Reorder, source, destination, n);
        let extra = if is_reordered { draw(!n) + self.latency.mean() * 2 } else { Duration::ZERO };
        let added = self.member_delay[source]
            + self.member_delay[destination]
            + self.adversary_delay[source]
            + self.path_faults.impairment(source, destination).delay;
        draw(n) + extra + added
    }

    /// Returns the longest time for which reordering holds a packet back.
    pub(crate) fn reordering_delay_max(&self) -> Duration {
        if self.reorder_ppm == 0 {
            return Duration::ZERO;
        }
        self.latency.maximum() + self.latency.mean() * 2
    }

    fn draw_latency(&self, source: usize, destination: usize, n: u64) -> Duration {
        self.latency.sample(self.rng.bits(Decision::Latency, source, destination, n))
    }

    /// Returns the arrival time of the `n`-th packet from `source` to `destination`, which leaves
    /// at `sent`.
    pub(super) fn arrival(
        &mut self,
        source: usize,
        destination: usize,
        n: u64,
        sent: Mono,
    ) -> Mono {
        let at = sent + self.transit_time(source, destination, n);
        if !self.is_ordered {
            return at;
        }

        // Only the drawn latency is ordered, and only within its range. A packet that a fault has
        // delayed therefore holds up no others once the fault has ended.
        let drawn = self.draw_latency(source, destination, n);
        let slack = self.latency.maximum().saturating_sub(drawn);
        at + self.order.hold((source, destination), sent + drawn, slack)
    }

    /// Returns QUIC's probe timeout.
    pub fn probe_timeout(&self) -> Duration {
        self.latency.probe_timeout()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ordered_path_reorders_only_on_request() {
        let ms = Duration::from_millis;
        let is_sorted = |is_ordered, reorder_ppm| {
            let mut conditions =
                Conditions::new(CounterRng::new(1), 2, Latency::Uniform(ms(1), ms(5)), 0);
            conditions.is_ordered = is_ordered;
            conditions.reorder_ppm = reorder_ppm;
            (0..1000).map(|n| conditions.arrival(0, 1, n, Mono::from_nanos(n * 10_000))).is_sorted()
        };
        assert_eq!(
            [is_sorted(true, 0), is_sorted(false, 0), is_sorted(true, 10_000)],
            [true, false, false]
        );
    }

    #[test]
    fn ordered_path_is_fast_again_as_soon_as_a_delay_ends() {
        let ms = Duration::from_millis;
        let mut conditions = Conditions::new(CounterRng::new(1), 2, Latency::Fixed(ms(60_000)), 0);
        conditions.is_ordered = true;
        conditions.arrival(0, 1, 0, Mono::ORIGIN);

        conditions.latency = Latency::Uniform(ms(1), ms(5));
        assert!(conditions.arrival(0, 1, 1, Mono::ORIGIN) <= Mono::ORIGIN + ms(5));
    }
}
