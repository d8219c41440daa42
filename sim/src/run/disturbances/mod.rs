//! Ongoing disturbances: loss, latency, cuts, pauses, partitions, clock skew, limits of hosts
//! and DNS outages. Disturbances may overlap.

mod assumptions;

use crate::{
    scenario::{Scenario, ppm},
    world::{
        Cpu, World,
        net::{Impairment, Latency, PathEffect, PathFault},
        snapshot::{GroundTruth, MemberConditions, MemberFacts, Period, settling::LinkRule},
    },
};
use core::time::Duration;
use ifrit_core::{Mono, params::Params};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

#[derive(Clone, Debug)]
pub(super) struct Disturbance {
    /// The members that count as disturbed, or `None` if the disturbance is not a member's own.
    pub(super) members: Option<Vec<usize>>,
    pub(super) kind: DisturbanceKind,
    /// End time, or [`Mono::NEVER`] if no end is scheduled.
    pub(super) until: Mono,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum DisturbanceKind {
    Pause,
    Loss(f64),
    Delay(Duration),
    /// Exempts nobody, because the members have other paths. It disturbs those that it concerns
    /// only if it breaks an assumption of the guarantees.
    Path(Arc<PathFault>),
    /// Offset of the wall clock in milliseconds, positive if it is ahead.
    Skew(i64),
    Partition {
        groups: Vec<Vec<usize>>,
        oneway: bool,
    },
    /// The fraction of a core that each member may use.
    Cpu(f64),
    /// The bytes per second that each member can send.
    Bandwidth(u64),
    /// The lookups of these members fail. That exempts nobody, because only joins need them.
    DnsOutage(Vec<usize>),
    Expired,
}

impl DisturbanceKind {
    /// Returns the action of a scenario that causes it.
    pub(super) fn action(&self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::Loss(_) => "loss",
            Self::Delay(_) => "latency",
            Self::Path(fault) => match fault.effect {
                PathEffect::Cut => "cut",
                PathEffect::Steady(Impairment { loss: 0.0, .. }) => "latency",
                PathEffect::Steady(_) | PathEffect::Bursts { .. } => "loss",
            },
            Self::Skew(_) => "skew",
            Self::Partition { .. } => "partition",
            Self::Cpu(_) => "cpu",
            Self::Bandwidth(_) => "bandwidth",
            Self::DnsOutage(_) => "dns-outage",
            Self::Expired => "certificate",
        }
    }

    /// Returns the effect of a steady loss or delay.
    fn impairment(&self) -> Option<Impairment> {
        match *self {
            Self::Loss(loss) => Some(Impairment { loss, delay: Duration::ZERO }),
            Self::Delay(delay) => Some(Impairment { loss: 0.0, delay }),
            Self::Path(ref fault) => match fault.effect {
                PathEffect::Steady(impairment) => Some(impairment),
                PathEffect::Cut | PathEffect::Bursts { .. } => None,
            },
            _ => None,
        }
    }
}

#[derive(Debug)]
pub(super) struct Disturbances {
    latency: Latency,
    loss: f64,
    /// The limits of all members throughout the run.
    limits: HostLimits,
    /// Maximum clock skew in milliseconds.
    max_clock_skew: u64,
    link_rule: Option<LinkRule>,
    params: Params,
    active: BTreeMap<u64, Disturbance>,
    /// Number of disturbances begun so far, which is also the id of the latest.
    begun: u64,
    /// Per member, when it was last disturbed and partitioned.
    ended: Vec<Ended>,
    /// Id of the partition that is in force.
    partition: Option<u64>,
    /// Members whose clocks differ from other clocks by more than the maximum clock skew.
    skewed: BTreeSet<usize>,
    /// Members that a path fault disturbs.
    impaired: BTreeSet<usize>,
    /// Members that a `cpu` entry has limited at some time.
    throttled: BTreeSet<usize>,
    /// Per member, whether its view and its state in other views are exempt from checks. See
    /// [`Expected`](crate::Expected).
    pub(super) exempt: Vec<bool>,
}

/// The resources of a member's host. `None` means unlimited.
#[derive(Clone, Copy, Debug)]
struct HostLimits {
    cpu_share: Option<f64>,
    bandwidth: Option<u64>,
}

impl HostLimits {
    fn tighten(&mut self, kind: &DisturbanceKind) {
        match *kind {
            DisturbanceKind::Cpu(share) => {
                self.cpu_share = Some(share.min(self.cpu_share.unwrap_or(share)))
            }
            DisturbanceKind::Bandwidth(rate) => {
                self.bandwidth = Some(rate.min(self.bandwidth.unwrap_or(rate)))
            }
            _ => {}
        }
    }
}

/// The end times of a member's last disturbance and of the last partition that included it.
#[derive(Clone, Copy, Debug)]
struct Ended {
    disturbance: Mono,
    partition: Mono,
}

impl Disturbances {
    pub(super) fn new(scenario: &Scenario, members: usize, params: &Params) -> Self {
        let cpu_share = if let Some(Cpu::Share(share)) = scenario.cpu { Some(share) } else { None };
        Self {
            latency: scenario.links.latency,
            loss: scenario.links.loss,
            limits: HostLimits { cpu_share, bandwidth: scenario.links.bandwidth },
            max_clock_skew: params.max_clock_skew.as_millis() as u64,
            link_rule: LinkRule::wide(scenario.preset, params),
            params: *params,
            active: BTreeMap::new(),
            begun: 0,
            ended: vec![Ended { disturbance: Mono::ORIGIN, partition: Mono::ORIGIN }; members],
            partition: None,
            skewed: BTreeSet::new(),
            impaired: BTreeSet::new(),
            throttled: BTreeSet::new(),
            exempt: vec![false; members],
        }
    }

    /// Starts a disturbance and returns its id.
    pub(super) fn begin(&mut self, disturbance: Disturbance) -> u64 {
        if let DisturbanceKind::Cpu(_) = disturbance.kind {
            let all = || (0..self.ended.len()).collect();
            self.throttled.extend(disturbance.members.clone().unwrap_or_else(all));
        }

        self.begun += 1;
        self.active.insert(self.begun, disturbance);
        self.begun
    }

    /// Ends a disturbance if it is still active.
    pub(super) fn end(&mut self, number: u64, now: Mono) -> Option<Disturbance> {
        let disturbance = self.active.remove(&number)?;
        for member in disturbance.members.iter().flatten() {
            match disturbance.kind {
                DisturbanceKind::Partition { .. } => self.ended[*member].partition = now,
                // Only some skews disturb a member, so `mark_disturbed` records their end.
                DisturbanceKind::Skew(_) => {}
                _ => self.ended[*member].disturbance = now,
            }
        }
        Some(disturbance)
    }

    /// Returns the ids of the active disturbances of a given kind that affect `member`, or any
    /// member if `None`.
    pub(super) fn find_active(
        &self,
        member: Option<usize>,
        is_kind: impl Fn(&DisturbanceKind) -> bool,
    ) -> Vec<u64> {
        let concerns = |disturbance: &Disturbance| {
            member.is_none_or(|member| {
                disturbance.members.iter().flatten().any(|other| *other == member)
            })
        };

        self.active
            .iter()
            .filter(|(_, disturbance)| is_kind(&disturbance.kind) && concerns(disturbance))
            .map(|(number, _)| *number)
            .collect()
    }

    /// Applies the active disturbances to the world and the ground truth.
    pub(super) fn apply(&mut self, world: &mut World, truth: &mut GroundTruth) {
        self.mark_disturbed(truth, world.now());
        self.apply_partition(world, truth);
        self.apply_limits(world);
        self.apply_dns_outages(world, truth);

        let mut period = self.conditions(truth);
        let network = period.network;
        world.net.conditions.loss_ppm = ppm(network.loss);
        world.net.conditions.latency = self.latency.plus(network.delay);
        for (member, conditions) in period.members.iter().enumerate() {
            world.net.conditions.member_loss_ppm[member] = ppm(conditions.packets.loss);
            world.net.conditions.member_delay[member] = conditions.packets.delay;
        }

        let now = world.now();
        world.net.conditions.set_path_faults(self.path_faults().collect(), now);

        // The history records the whole delay, including the links' own latency.
        period.network.delay = world.net.conditions.latency.mean();
        self.mark_impaired(&period, truth, now);
        truth.history.record(now, period);
    }

    /// Returns the active path faults with their ids.
    fn path_faults(&self) -> impl Iterator<Item = (u64, Arc<PathFault>)> {
        self.active.iter().filter_map(|(number, disturbance)| match &disturbance.kind {
            DisturbanceKind::Path(fault) => Some((*number, Arc::clone(fault))),
            _ => None,
        })
    }

    /// Combines the active disturbances. The network's delay is only what they add to the links.
    fn conditions(&self, truth: &GroundTruth) -> Period {
        let mut network = Impairment { loss: self.loss, delay: Duration::ZERO };
        let conditions =
            |fact: &MemberFacts| MemberConditions { group: fact.group, ..Default::default() };
        let mut members: Vec<_> = truth.facts.iter().map(conditions).collect();
        for member in &self.skewed {
            members[*member].is_rejected = true;
        }

        for Disturbance { members: affected, kind, .. } in self.active.values() {
            let packets = match *kind {
                DisturbanceKind::Loss(loss) => Impairment { loss, delay: Duration::ZERO },
                DisturbanceKind::Delay(delay) => Impairment { loss: 0.0, delay },
                _ => Impairment::default(),
            };

            if affected.is_none() {
                network = network.and(packets);
            }
            for member in affected.iter().flatten() {
                let member = &mut members[*member];
                member.packets = member.packets.and(packets);
                member.is_paused |= *kind == DisturbanceKind::Pause;
                member.is_rejected |= *kind == DisturbanceKind::Expired;
            }
        }

        let path_faults = self.path_faults().map(|(_, fault)| fault).collect();
        Period { network, members, path_faults }
    }

    /// Gives each member the tightest of the limits that apply to it.
    fn apply_limits(&self, world: &mut World) {
        let mut limits = vec![self.limits; world.len()];
        for Disturbance { members, kind, .. } in self.active.values() {
            match members {
                Some(members) => members.iter().for_each(|member| limits[*member].tighten(kind)),
                None => limits.iter_mut().for_each(|limits| limits.tighten(kind)),
            }
        }

        for (member, limits) in limits.into_iter().enumerate() {
            world.set_cpu_share(member, limits.cpu_share);
            world.set_bandwidth(member, limits.bandwidth);
        }
    }

    fn apply_dns_outages(&self, world: &World, truth: &mut GroundTruth) {
        let mut failing = BTreeSet::new();
        for disturbance in self.active.values() {
            let DisturbanceKind::DnsOutage(members) = &disturbance.kind else { continue };
            for member in members.iter().copied() {
                let until = &mut truth.facts[member].dns_outage_until;
                *until = disturbance.until.max(*until);
                failing.insert(member);
            }
        }
        world.fail_lookups(failing);
    }

    /// Applies the most recent partition, which overrides any earlier partitions.
    fn apply_partition(&mut self, world: &mut World, truth: &mut GroundTruth) {
        let latest =
            self.active.iter().rev().find_map(|(number, disturbance)| match &disturbance.kind {
                DisturbanceKind::Partition { groups, oneway } => Some((*number, groups, *oneway)),
                _ => None,
            });
        let number = latest.map(|(number, ..)| number);
        if number == self.partition {
            return;
        }
        self.partition = number;

        world.heal();
        for fact in &mut truth.facts {
            fact.group = 0;
        }

        let Some((_, groups, oneway)) = latest else { return };
        world.partition(groups, oneway);

        // The members that no group lists form a final group.
        let last = u32::try_from(groups.len()).expect("group count fits in u32");
        for fact in &mut truth.facts {
            fact.group = last;
        }
        for (number, group) in (0..).zip(groups) {
            for member in group {
                truth.facts[*member].group = number;
            }
        }
    }
}
