//! A down member has [`SUPPORTS`] valid accusations against it. Missing accusations are issued on
//! the first enabled rings that have none (R6), so a single change of neighbours cannot invalidate
//! all the evidence.
//!
//! Checks one observer per second, round-robin. The run must have been undisturbed for twice the
//! detection bound, and the crash must be at least that old, because Byzantine members can exit at
//! any time. Both the observer and the accuser must be healthy: a member with a skewed clock
//! rejects current notes (R20) and keeps stale epochs for its peers.

use super::{
    Findings, Invariant, Premise,
    premises::{LONG_CALM, NO_GRACE, STABLE_IDENTITIES},
    ring_order::{RingOrder, is_monitor},
};
use crate::world::snapshot::{FaultKind, WorldSnapshot};
use ifrit_core::{
    Mono,
    internals::SUPPORTS,
    view::{State, Suspicion, View},
};

const PREMISES: &[Premise] =
    &[STABLE_IDENTITIES, LONG_CALM, Premise::after(&[FaultKind::NetworkLoss], NO_GRACE)];

#[derive(Debug, Default)]
pub(super) struct Duty {
    ring_order: RingOrder,
    /// Time since which each member has been continuously healthy and joined.
    ready: Vec<Option<Mono>>,
}

impl Invariant for Duty {
    fn premises(&self) -> &'static [Premise] {
        PREMISES
    }

    fn final_premises(&self) -> &'static [Premise] {
        PREMISES
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        self.ready.resize(snapshot.world.len(), None);
        for (member, since) in self.ready.iter_mut().enumerate() {
            let joined = snapshot.view(member).is_some_and(|view| view.joined());
            let ready = joined && snapshot.truth.is_healthy(member, snapshot.now());
            *since = ready.then(|| since.unwrap_or(snapshot.now()));
        }

        if !snapshot.meets(PREMISES) {
            return;
        }

        self.ring_order.fill(snapshot);
        for observer in
            snapshot.round_robin(1).filter(|observer| self.is_ready(*observer, snapshot))
        {
            let Some(view) = snapshot.correct_view(observer) else { continue };
            let down = view.suspicions().filter(|suspicion| {
                view.is_skippable(&suspicion.member.id) && suspicion.member.state == State::Down
            });
            for suspicion in down {
                self.check(snapshot, observer, &view, &suspicion, findings);
            }
        }
    }
}

impl Duty {
    fn is_ready(&self, member: usize, snapshot: &WorldSnapshot<'_>) -> bool {
        self.ready[member].is_some_and(|since| since + snapshot.bound() < snapshot.now())
    }

    /// Reports the ready monitors that should have accused a long-crashed member, but have not.
    fn check(
        &self,
        snapshot: &WorldSnapshot<'_>,
        observer: usize,
        view: &View<'_>,
        suspicion: &Suspicion,
        findings: &mut Findings,
    ) {
        let subject = snapshot.world.index(&suspicion.member.id);
        let crashed = snapshot.truth.facts[subject].crashed;
        if crashed.is_none_or(|at| snapshot.now() < at + snapshot.bound() * 2) {
            return;
        }

        let valid = suspicion.accusations.iter().filter(|stored| stored.valid);
        let accused_on: Vec<u8> = valid.map(|stored| stored.accusation.ring).collect();
        let uncovered = suspicion.member.mask.rings().filter(|ring| !accused_on.contains(ring));

        for ring in uncovered.take(SUPPORTS.saturating_sub(accused_on.len())) {
            let can_monitor = |member: &usize| is_monitor(snapshot.world, view, *member);
            let Some(closest) = self.ring_order.before(ring, subject).find(can_monitor) else {
                continue;
            };
            if self.is_ready(closest, snapshot) {
                let detail = format!(
                    "member {observer} has no accusation against member {subject} on ring {ring}; member {closest} should have issued one"
                );
                findings.pair(closest, subject, detail);
            }
        }
    }
}
