//! Judges which of the protocol's assumptions the disturbances break, and for which members.

use super::{Disturbance, DisturbanceKind, Disturbances};
use crate::world::{
    Capacity, World,
    net::Impairment,
    snapshot::{
        FaultKind, GroundTruth, Period, history,
        settling::{self},
    },
};
use core::time::Duration;
use ifrit_core::{Mono, params::Params};
use std::collections::BTreeSet;

/// Highest loss rate of a network that counts as healthy.
const HEALTHY_LOSS_MAX: f64 = 0.05;

impl Disturbances {
    /// Tells the ground truth which members the `cpu` entries have overloaded. A backlog outlasts
    /// its entry.
    pub(in crate::run) fn record_starvation(&self, world: &World, truth: &mut GroundTruth) {
        for member in self.throttled.iter().copied() {
            truth.facts[member].overloaded_at = world.overloaded_at(member);
            truth.history.record_starvation(member, world.overloaded_at(member));
        }
    }

    /// Returns the kinds of fault that the network's conditions and the active disturbances amount
    /// to, each with its cause.
    pub(in crate::run) fn faults(&self, world: &World) -> Vec<(FaultKind, &'static str)> {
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
    pub(in crate::run) fn is_wide(&self, rate: u64) -> bool {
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
    pub(in crate::run) fn delay_variation(&self) -> Duration {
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

    /// Marks the members as disturbed for which a path fault breaks an assumption.
    pub(super) fn mark_impaired(&mut self, period: &Period, truth: &mut GroundTruth, now: Mono) {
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

    /// Works out which members are exempt, and until when each is disturbed or partitioned.
    pub(super) fn mark_disturbed(&mut self, truth: &mut GroundTruth, now: Mono) {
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
}
