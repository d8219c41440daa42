//! No correct member declares another one down that is correct, running, connected and undisturbed (R17). A pause that
//! is not longer than the network's patience is no disturbance: it removes nobody, whatever liars say meanwhile (R4).
//!
//! Each such member is reported once. [`Excuse`] lists what excuses a removal. The number of Byzantine members does not.

use super::{
    Findings, Invariant,
    ring_order::{RingOrder, Row},
};
use crate::world::{
    Observation,
    snapshot::{Excuse, Removal, Snapshot},
};
use ifrit_core::action::Notification;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct FalseRemoval {
    ring_order: RingOrder,
    /// The members reported so far, and whether each was excused.
    seen: BTreeSet<(usize, bool)>,
}

impl Invariant for FalseRemoval {
    fn name(&self) -> &'static str {
        "false-removal"
    }

    fn on_notice(&mut self, snapshot: &Snapshot<'_>, what: &Observation, findings: &mut Findings) {
        let Notification::Down { accusation } = &what.notice else { return };
        let (observer, subject) = (what.observer, snapshot.world.index(&accusation.accused));
        let now = snapshot.now();
        let is_excused = match snapshot.truth.removal(observer, subject, accusation.epoch, now) {
            Removal::False => false,
            Removal::Excused(Excuse::SlowNetwork) => true,
            Removal::Excused(_) | Removal::Legitimate => return,
        };
        if !self.seen.insert((subject, is_excused)) {
            return;
        }
        let liars = self.ring_order.fill(snapshot).liars_before(snapshot, subject);
        let t = snapshot.params.tolerance;
        let stand = |(ring, liars): &Row| format!("{liars:?} on ring {ring}");
        let stand: Vec<_> = liars.iter().map(stand).collect();
        let before = match &stand[..] {
            [] => "no liars before it".into(),
            stand => format!("liars before it: {}; t = {t}", stand.join(", ")),
        };
        let why = if is_excused { "; messages may take longer than Δ" } else { "" };
        let detail = format!("{observer} reports it down, wrongly; {before}{why}");
        if is_excused {
            findings.excused(Some(subject), detail);
        } else {
            findings.violation(Some(subject), detail);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::{
        Setup, World,
        snapshot::{GroundTruth, Views},
    };
    use ifrit_core::time::Mono;
    use std::sync::Arc;

    /// The findings when 1 declares 2 down on ring 0. The members at these places before 2 are Byzantine.
    fn findings(liars: &[(u8, isize)], change: impl FnOnce(&mut GroundTruth)) -> Findings {
        let mut world = World::converged(Setup::new(16, 1).rings(7));
        let mut truth = GroundTruth::new(16, 16, Mono(0), &world.params(), Mono(0));
        for (ring, steps) in liars {
            truth.facts[world.along(*ring, 2, -steps)].correct = false;
        }
        truth.facts[1].correct = true;
        change(&mut truth);
        let accusation = Arc::new(world.accuse(world.along(0, 2, -2), 2, 0));
        let (views, params) = (Views::full(16, world.now()), world.params());
        let snapshot = Snapshot { world: &world, truth: &truth, views: &views, params: &params };
        let mut findings = Findings::default();
        let told = Observation { at: world.now(), observer: 1, notice: Notification::Down { accusation } };
        FalseRemoval::default().on_notice(&snapshot, &told, &mut findings);
        findings
    }

    #[test]
    fn a_false_removal_is_blamed_and_names_the_liars_before_its_victim() {
        let findings = findings(&[(0, 1), (0, 2)], |_| {});
        assert_eq!((findings.violations.len(), findings.excused.len()), (1, 0));
        assert!(findings.violations[0].detail.contains("on ring 0"), "{findings:?}");
    }

    #[test]
    fn slow_messages_are_an_excuse_and_liars_on_all_rings_are_none() {
        let slow = findings(&[], |truth| truth.slow = Mono::NEVER);
        assert_eq!((slow.violations.len(), slow.excused.len()), (0, 1), "{slow:?}");
        let everywhere: Vec<_> = (0..7).map(|ring| (ring, 1)).collect();
        assert_eq!(findings(&everywhere, |_| {}).violations.len(), 1);
    }

    #[test]
    fn a_partition_excuses_only_those_that_it_cuts_from_each_other() {
        let cut = |sides: [u32; 2]| {
            findings(&[], |truth| {
                (truth.facts[1].cut, truth.facts[2].cut) = (Mono::NEVER, Mono::NEVER);
                (truth.facts[1].group, truth.facts[2].group) = (sides[0], sides[1]);
            })
        };
        assert_eq!(cut([1, 1]).violations.len(), 1);
        assert_eq!(cut([0, 1]).violations.len(), 0);
        assert_eq!(findings(&[], |truth| truth.facts[2].trouble = Mono::NEVER).violations.len(), 0);
    }
}
