//! Ongoing disturbances: loss, latency, cuts, pauses, partitions, clock skew, limits of hosts
//! and DNS outages. Disturbances may overlap.

use crate::{
    scenario::{Scenario, ppm},
    world::{
        Capacity, Cpu, World,
        net::{Impairment, Latency, PathEffect, PathFault},
        snapshot::{
            FaultKind, GroundTruth, MemberConditions, MemberFacts, Period, history,
            settling::{self, LinkRule},
        },
    },
};
use core::time::Duration;
use ifrit_core::{Mono, params::Params};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// Highest loss rate of a network that counts as healthy.
const HEALTHY_LOSS_MAX: f64 = 0.05;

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

    /// Tells the ground truth which members the `cpu` entries have overloaded. A backlog outlasts
    /// its entry.
    pub(super) fn record_starvation(&self, world: &World, truth: &mut GroundTruth) {
        for member in self.throttled.iter().copied() {
            truth.facts[member].overloaded_at = world.overloaded_at(member);
            truth.history.record_starvation(member, world.overloaded_at(member));
        }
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

    /// Returns the kinds of fault that the network's conditions and the active disturbances amount
    /// to, each with its cause.
    pub(super) fn faults(&self, world: &World) -> Vec<(FaultKind, &'static str)> {
        let mut faults = Vec::new();
        let (mut of_loss, mut of_latency) = ("links.loss", "links.latency");

        for Disturbance { kind, .. } in self.active.values() {
            let fault = match (kind, kind.impairment()) {
                (DisturbanceKind::Pause, _) => continue,
                (DisturbanceKind::Bandwidth(rate), _) if self.is_wide(*rate) => continue,
                (_, None) => FaultKind::Outage,
                (_, Some(impairment)) => {
                    *if impairment.loss > 0.0 { &mut of_loss } else { &mut of_latency } =
                        kind.action();
                    FaultKind::Impairment
                }
            };
            faults.push((fault, kind.action()));
        }

        let loss = self.loss + self.impairments().map(|impairment| impairment.loss).sum::<f64>();
        let network_loss = f64::from(world.net.conditions.loss_ppm) / 1e6;
        let latency = world.net.conditions.latency;
        let Params { gossip_time, max_round_trip, .. } = self.params;

        let conditions = [
            (FaultKind::Loss, of_loss, loss > 0.0),
            (FaultKind::NetworkLoss, of_loss, network_loss > 0.0),
            (FaultKind::HeavyLoss, of_loss, loss > settling::LOSS_MAX),
            (FaultKind::Impairment, of_loss, self.loss > HEALTHY_LOSS_MAX),
            (FaultKind::UnusableNetwork, of_loss, network_loss > history::LOSS_MAX),
            (FaultKind::UnusableNetwork, of_latency, latency.mean() * 2 > max_round_trip),
            (FaultKind::LongRoundTrips, of_latency, self.longest_round_trip() > max_round_trip),
            // With longer round trips, the gossip time may be too short for a probe and its response.
            (FaultKind::SlowNetwork, of_latency, latency.mean() * 2 > gossip_time / 2),
            (FaultKind::SlowNetwork, of_loss, !latency.delivers_within(gossip_time, network_loss)),
        ];
        faults.extend(
            conditions
                .into_iter()
                .filter(|(.., applies)| *applies)
                .map(|(kind, cause, _)| (kind, cause)),
        );

        let is_own = |it: &&Disturbance| match it.kind {
            DisturbanceKind::Skew(_) => !self.skewed.is_empty(),
            DisturbanceKind::Path(_) => !self.impaired.is_empty(),
            _ => it.members.as_ref().is_some_and(|members| !members.is_empty()),
        };
        let own = self.active.values().find(is_own);
        faults.extend(own.map(|it| (FaultKind::DisturbedMember, it.kind.action())));
        faults
    }

    /// Returns `true` if accuracy holds for a host with an uplink of this `rate`.
    pub(super) fn is_wide(&self, rate: u64) -> bool {
        let peers = self.ended.len() - 1;
        self.link_rule.is_some_and(|rule| rule.admits(Capacity::of_host(rate), peers))
    }

    /// Returns an upper bound on any round trip, apart from queues and reordering.
    fn longest_round_trip(&self) -> Duration {
        let added: Duration = self.impairments().map(|impairment| impairment.delay).sum();
        (self.latency.maximum() + added) * 2
    }

    /// Returns the most by which a round trip can exceed the shortest one, apart from queues and
    /// reordering.
    pub(super) fn delay_variation(&self) -> Duration {
        self.longest_round_trip() - self.latency.minimum() * 2
    }

    /// Returns the most that each steady loss or delay does to a packet.
    fn impairments(&self) -> impl Iterator<Item = Impairment> {
        self.active.values().filter_map(|Disturbance { members, kind, .. }| {
            let once = kind.impairment()?;
            // A packet may pass two such members.
            Some(if members.is_some() { once.and(once) } else { once })
        })
    }

    /// Returns the active path faults with their ids.
    fn path_faults(&self) -> impl Iterator<Item = (u64, Arc<PathFault>)> {
        self.active.iter().filter_map(|(number, disturbance)| match &disturbance.kind {
            DisturbanceKind::Path(fault) => Some((*number, Arc::clone(fault))),
            _ => None,
        })
    }

    /// Marks the members as disturbed for which a path fault breaks an assumption.
    fn mark_impaired(&mut self, period: &Period, truth: &mut GroundTruth, now: Mono) {
        let is_impaired = |member: &usize| {
            period.path_faults.iter().any(|fault| fault.paths.concerns(*member))
                && period.excuse(*member, *member, self.params.max_round_trip).is_some()
        };
        let impaired: BTreeSet<_> = (0..period.members.len()).filter(is_impaired).collect();

        for member in self.impaired.difference(&impaired) {
            self.ended[*member].disturbance = now;
            let fact = &mut truth.facts[*member];
            fact.disturbed_until = fact.disturbed_until.max(now);
        }
        for member in &impaired {
            truth.facts[*member].disturbed_until = Mono::NEVER;
        }
        self.impaired = impaired;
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

    /// Works out which members are exempt, and until when each is disturbed or partitioned.
    fn mark_disturbed(&mut self, truth: &mut GroundTruth, now: Mono) {
        let skewed = self.skewed_members();
        for member in self.skewed.difference(&skewed) {
            self.ended[*member].disturbance = now;
        }
        self.skewed = skewed;

        self.exempt.fill(false);
        for (fact, ended) in truth.facts.iter_mut().zip(&self.ended) {
            fact.disturbed_until = ended.disturbance;
            fact.partitioned_until = ended.partition;
        }

        for member in &self.skewed {
            self.exempt[*member] = true;
            truth.facts[*member].disturbed_until = Mono::NEVER;
        }

        for disturbance in self.active.values() {
            if matches!(disturbance.kind, DisturbanceKind::Skew(_)) {
                continue;
            }

            for member in disturbance.members.iter().flatten() {
                let fact = &mut truth.facts[*member];
                if let DisturbanceKind::Partition { .. } = disturbance.kind {
                    fact.partitioned_until = fact.partitioned_until.max(disturbance.until);
                } else {
                    fact.disturbed_until = fact.disturbed_until.max(disturbance.until);
                    self.exempt[*member] = true;
                }
            }
        }
    }

    /// Returns the members whose clocks violate the protocol's assumptions: they differ by more
    /// than the maximum clock skew from the true time or from another clock that is within bounds.
    /// Smaller clock errors do not excuse a violation.
    fn skewed_members(&self) -> BTreeSet<usize> {
        let skews = self.active.values().filter_map(|disturbance| match disturbance.kind {
            DisturbanceKind::Skew(ahead) => Some((disturbance.members.iter().flatten(), ahead)),
            _ => None,
        });
        let clocks: Vec<_> = skews
            .flat_map(|(members, ahead)| members.map(move |member| (*member, ahead)))
            .collect();

        // The range of the clocks that are within bounds, which includes the true time.
        let near = || {
            clocks
                .iter()
                .map(|(_, ahead)| *ahead)
                .filter(|ahead| ahead.unsigned_abs() <= self.max_clock_skew)
        };
        let slowest = near().min().unwrap_or(0).min(0);
        let fastest = near().max().unwrap_or(0).max(0);

        let is_far =
            |ahead: i64| ahead.abs_diff(slowest).max(ahead.abs_diff(fastest)) > self.max_clock_skew;
        clocks.iter().filter(|(_, ahead)| is_far(*ahead)).map(|(member, _)| *member).collect()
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
