//! Accuracy (R36): no correct member reports a correct, running member as down, unless an
//! assumption failed between the two while the observer was checking the member's liveness.
//! [`Excuse`] lists the assumptions. Attackers, clocks, rings, gossip and the observer's own pauses
//! are not among them.
//!
//! Each falsely removed member is reported once. So is each removal on a network that is too slow,
//! as an excused violation, because the operator can correct it.

use super::{
    Findings, Invariant, Premise,
    premises::USABLE_NETWORK,
    ring_order::{RingOrder, Row},
};
use crate::world::{
    Observation,
    snapshot::{Excuse, RemovalKind, WorldSnapshot},
};
use ifrit_core::Notification;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct FalseRemoval {
    ring_order: RingOrder,
    /// Members reported so far, and whether each removal was excused.
    seen: BTreeSet<(usize, bool)>,
}

impl Invariant for FalseRemoval {
    fn premises(&self) -> &'static [Premise] {
        &[USABLE_NETWORK]
    }

    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        findings: &mut Findings,
    ) {
        let Notification::Down { member, epoch, .. } = observation.notice else { return };
        let observer = observation.observer;
        let subject = snapshot.world.index(&member);
        let now = snapshot.now();

        let is_excused = match snapshot.truth.removal(observer, subject, epoch, now) {
            RemovalKind::False => false,
            RemovalKind::Excused(Excuse::SlowNetwork) => true,
            RemovalKind::Excused(_) | RemovalKind::Legitimate => return,
        };
        let is_new = self.seen.insert((subject, is_excused));
        if !is_new {
            return;
        }

        let attackers = self.ring_order.fill(snapshot).byzantine_predecessors(snapshot, subject);
        let t = snapshot.params.tolerance;
        let describe = |(ring, attackers): &Row| format!("{attackers:?} on ring {ring}");
        let positions: Vec<_> = attackers.iter().map(describe).collect();
        let predecessors = match &positions[..] {
            [] => "no Byzantine predecessors".into(),
            positions => format!("Byzantine predecessors: {}; tolerance {t}", positions.join(", ")),
        };

        let excuse = if is_excused { "; round trips exceed the max round-trip time" } else { "" };
        let detail = format!(
            "member {observer} falsely reports member {subject} down; {predecessors}{excuse}"
        );
        if is_excused {
            findings.excused(Some(subject), detail);
        } else {
            findings.pair(observer, subject, detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::{
        Setup, World,
        net::Impairment,
        snapshot::{GroundTruth, MemberConditions, Period, Views},
    };
    use ifrit_core::Mono;
    use std::{sync::Arc, time::Duration};

    /// Returns the findings when member 1 declares member 2 down on ring 0. `attackers` lists the
    /// Byzantine predecessors of member 2 by ring and distance.
    fn findings(attackers: &[(u8, isize)], change: impl FnOnce(&mut Period)) -> Findings {
        let mut world = World::converged(Setup::new(16, 1).rings(7));
        let mut truth = GroundTruth::new(16, 16, Mono::ORIGIN, &world.params());
        for (ring, steps) in attackers {
            truth.facts[world.along(*ring, 2, -steps)].correct = false;
        }
        truth.facts[1].correct = true;
        let members = vec![MemberConditions::default(); 16];
        let mut period =
            Period { network: Impairment::default(), members, path_faults: Vec::new() };
        change(&mut period);
        truth.history.record(Mono::ORIGIN, period);
        let accusation = Arc::new(world.accuse(world.along(0, 2, -2), 2, 0));
        let (views, params) = (Views::full(16, world.now()), world.params());
        let snapshot =
            WorldSnapshot { world: &world, truth: &truth, views: &views, params: &params };
        let mut findings = Findings::default();
        let notice = Notification::Down {
            member: accusation.accused,
            epoch: accusation.epoch,
            accusation: Some(accusation),
        };
        let observation = Observation { at: world.now(), observer: 1, notice };
        FalseRemoval::default().on_notice(&snapshot, &observation, &mut findings);
        findings
    }

    #[test]
    fn false_removal_report_lists_byzantine_predecessors() {
        let findings = findings(&[(0, 1), (0, 2)], |_| {});
        assert_eq!((findings.violations.len(), findings.excused.len()), (1, 0));
        assert!(findings.violations[0].detail.contains("on ring 0"), "{findings:?}");
    }

    #[test]
    fn false_removal_is_tolerated_on_slow_network_but_not_under_attack() {
        let slow = findings(&[], |period| period.network.delay = Duration::from_millis(80));
        assert_eq!((slow.violations.len(), slow.excused.len()), (0, 1), "{slow:?}");
        let everywhere: Vec<_> = (0..7).map(|ring| (ring, 1)).collect();
        assert_eq!(findings(&everywhere, |_| {}).violations.len(), 1);
    }

    #[test]
    fn partition_excuses_only_cross_partition_removals() {
        let cut = |sides: [u32; 2]| {
            findings(&[], |period| [period.members[1].group, period.members[2].group] = sides)
        };
        assert_eq!(cut([1, 1]).violations.len(), 1);
        assert_eq!(cut([0, 1]).violations.len(), 0);
    }
}
