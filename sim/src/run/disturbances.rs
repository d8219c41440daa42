//! Disturbances that last: loss, latency, pauses, partitions, wrong clocks. Several may overlap.

use crate::{
    scenario::ppm,
    world::{World, net::Latency, snapshot::GroundTruth},
};
use core::time::Duration;
use ifrit_core::{params::Params, time::Mono};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Debug)]
pub(super) struct Disturbance {
    /// The members that count as disturbed. `None`: the disturbance affects everybody, and nobody counts as
    /// disturbed.
    pub(super) members: Option<Vec<usize>>,
    pub(super) what: DisturbanceKind,
    /// [`Mono::NEVER`] if no end is planned.
    pub(super) until: Mono,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum DisturbanceKind {
    Pause,
    Loss(f64),
    Delay(Duration),
    /// How many ms the wall clock is ahead.
    Skew(i64),
    Partition {
        groups: Vec<Vec<usize>>,
        oneway: bool,
    },
    Expired,
}

/// All present disturbances.
#[derive(Debug)]
pub(super) struct Disturbances {
    latency: Latency,
    loss: f64,
    /// By how many ms clocks may differ.
    allowance: u64,
    delta: Duration,
    active: BTreeMap<u64, Disturbance>,
    begun: u64,
    /// By member: when its last disturbance ended, and the last partition that named it.
    ended: Vec<(Mono, Mono)>,
    cut: Option<u64>,
    /// Members whose clocks differ from others by more than the network allows.
    far: BTreeSet<usize>,
    /// By member: whether its view and others' view of it count; see [`expected`](crate::expected).
    pub(super) blurred: Vec<bool>,
}

impl Disturbances {
    pub(super) fn new(latency: Latency, loss: f64, members: usize, params: &Params) -> Self {
        Self {
            latency,
            loss,
            allowance: params.allowance.as_millis() as u64,
            delta: params.delta,
            active: BTreeMap::new(),
            begun: 0,
            ended: vec![(Mono(0), Mono(0)); members],
            cut: None,
            far: BTreeSet::new(),
            blurred: vec![false; members],
        }
    }

    /// Starts a disturbance, and returns its number.
    pub(super) fn begin(&mut self, disturbance: Disturbance) -> u64 {
        self.begun += 1;
        self.active.insert(self.begun, disturbance);
        self.begun
    }

    /// Ends a disturbance, if it still lasts.
    pub(super) fn end(&mut self, number: u64, now: Mono) -> Option<Disturbance> {
        let disturbance = self.active.remove(&number)?;
        for member in disturbance.members.iter().flatten() {
            match disturbance.what {
                DisturbanceKind::Partition { .. } => self.ended[*member].1 = now,
                DisturbanceKind::Skew(_) => {}
                _ => self.ended[*member].0 = now,
            }
        }
        Some(disturbance)
    }

    /// The numbers of the present disturbances of one kind, for one member or for any.
    pub(super) fn lasting(&self, member: Option<usize>, is: impl Fn(&DisturbanceKind) -> bool) -> Vec<u64> {
        let concerns = |disturbance: &Disturbance| {
            member.is_none_or(|member| disturbance.members.iter().flatten().any(|other| *other == member))
        };
        let found =
            self.active.iter().filter(|(_, disturbance)| is(&disturbance.what) && concerns(disturbance));
        found.map(|(number, _)| *number).collect()
    }

    /// Brings the world and the truth up to date.
    pub(super) fn apply(&mut self, world: &mut World, truth: &mut GroundTruth) {
        self.disturb(truth, world.now());
        let mut delay = Duration::ZERO;
        let mut survives = 1.0 - self.loss;
        let mut by_member = vec![(1.0, Duration::ZERO); truth.facts.len()];
        for disturbance in self.active.values() {
            match (&disturbance.what, &disturbance.members) {
                (DisturbanceKind::Loss(rate), None) => survives *= 1.0 - rate,
                (DisturbanceKind::Delay(add), None) => delay += *add,
                (DisturbanceKind::Loss(rate), Some(members)) => {
                    members.iter().for_each(|member| by_member[*member].0 *= 1.0 - rate);
                }
                (DisturbanceKind::Delay(add), Some(members)) => {
                    members.iter().for_each(|member| by_member[*member].1 += *add);
                }
                _ => {}
            }
        }
        world.net.conditions.loss_ppm = ppm(1.0 - survives);
        world.net.conditions.latency = self.latency.plus(delay);
        // With longer round trips than these, Δ may be too short for a probe and its answer.
        let is_long = world.net.conditions.latency.mean() * 2 > self.delta / 2;
        if is_long || !world.net.conditions.latency.keeps(self.delta, 1.0 - survives) {
            truth.slow = Mono::NEVER;
        } else if truth.slow == Mono::NEVER {
            truth.slow = world.now();
        }
        for (member, (survives, delay)) in by_member.into_iter().enumerate() {
            world.net.conditions.member_loss_ppm[member] = ppm(1.0 - survives);
            world.net.conditions.member_delay[member] = delay;
        }
        self.cut(world, truth);
    }

    fn disturb(&mut self, truth: &mut GroundTruth, now: Mono) {
        let far = self.far();
        for member in core::mem::replace(&mut self.far, far).difference(&self.far) {
            self.ended[*member].0 = now;
        }
        self.blurred.fill(false);
        for (fact, ended) in truth.facts.iter_mut().zip(&self.ended) {
            (fact.trouble, fact.cut) = *ended;
        }
        for member in &self.far {
            self.blurred[*member] = true;
            truth.facts[*member].trouble = Mono::NEVER;
        }
        for disturbance in
            self.active.values().filter(|disturbance| !matches!(disturbance.what, DisturbanceKind::Skew(_)))
        {
            for member in disturbance.members.iter().flatten() {
                let fact = &mut truth.facts[*member];
                if let DisturbanceKind::Partition { .. } = disturbance.what {
                    fact.cut = fact.cut.max(disturbance.until);
                } else {
                    fact.trouble = fact.trouble.max(disturbance.until);
                    self.blurred[*member] = true;
                }
            }
        }
    }

    /// Members whose clocks are outside of what the protocol promises: wrong by more than the allowance, or
    /// farther than that from another clock that is within it. Other wrong clocks excuse no violation.
    fn far(&self) -> BTreeSet<usize> {
        let skews = self.active.values().filter_map(|disturbance| match disturbance.what {
            DisturbanceKind::Skew(ahead) => Some((disturbance.members.iter().flatten(), ahead)),
            _ => None,
        });
        let clocks: Vec<_> =
            skews.flat_map(|(members, ahead)| members.map(move |member| (*member, ahead))).collect();
        let near =
            || clocks.iter().map(|(_, ahead)| *ahead).filter(|ahead| ahead.unsigned_abs() <= self.allowance);
        let (first, last) = (near().min().unwrap_or(0).min(0), near().max().unwrap_or(0).max(0));
        let is_far = |ahead: i64| ahead.abs_diff(first).max(ahead.abs_diff(last)) > self.allowance;
        clocks.iter().filter(|(_, ahead)| is_far(*ahead)).map(|(member, _)| *member).collect()
    }

    /// Only the latest partition is in force.
    fn cut(&mut self, world: &mut World, truth: &mut GroundTruth) {
        let latest = self.active.iter().rev().find_map(|(number, disturbance)| match &disturbance.what {
            DisturbanceKind::Partition { groups, oneway } => Some((*number, groups, *oneway)),
            _ => None,
        });
        let number = latest.map(|(number, ..)| number);
        if number == self.cut {
            return;
        }
        self.cut = number;
        truth.former.push((world.now(), truth.facts.iter().map(|fact| fact.group).collect()));
        world.heal();
        truth.facts.iter_mut().for_each(|fact| fact.group = 0);
        truth.oneway = false;
        if let Some((_, groups, oneway)) = latest {
            world.partition(groups, oneway);
            truth.oneway = oneway;
            let last = u32::try_from(groups.len()).expect("few groups");
            truth.facts.iter_mut().for_each(|fact| fact.group = last);
            for (number, group) in (0..).zip(groups) {
                group.iter().for_each(|member| truth.facts[*member].group = number);
            }
        }
    }
}
