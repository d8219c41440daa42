//! If a member is down, it has [`SUPPORTS`] valid accusations, and the first enabled rings without one make up for
//! those that it lacks (R6). So no single change of neighbours makes all the evidence invalid.
//!
//! It checks one observer per second, in turn. The run must have had no disturbance for twice the bound, and
//! the member must have crashed as long ago, because Byzantine members end their processes at any time. The
//! observer must be as healthy as the accuser: a member with a wrong clock refuses current notes (R9), and
//! keeps others at old epochs.

use super::{
    Findings, Invariant,
    ring_order::{RingOrder, state},
};
use crate::world::snapshot::Snapshot;
use ifrit_core::{
    limits::SUPPORTS,
    time::Mono,
    view::{State, Suspicion, View},
};

#[derive(Debug, Default)]
pub(super) struct Duty {
    ring_order: RingOrder,
    /// By member: since when it has been healthy and joined without interruption.
    ready: Vec<Option<Mono>>,
}

impl Invariant for Duty {
    fn name(&self) -> &'static str {
        "duty"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        self.ready.resize(snapshot.world.len(), None);
        for (member, since) in self.ready.iter_mut().enumerate() {
            let joined = snapshot.view(member).is_some_and(|view| view.joined());
            let ready = joined && snapshot.truth.is_healthy(member, snapshot.now());
            *since = ready.then(|| since.unwrap_or(snapshot.now()));
        }
        let calm = snapshot.truth.last_disturbance + snapshot.bound() * 2;
        if snapshot.now() < calm || snapshot.world.net.conditions.loss_ppm > 0 {
            return;
        }
        self.ring_order.fill(snapshot);
        for observer in snapshot.turn(1).filter(|observer| self.is_ready(*observer, snapshot)) {
            let Some(view) = snapshot.correct_view(observer) else { continue };
            let down = view
                .suspicions()
                .filter(|case| case.member.state == State::Down && case.quarantined_until.is_none());
            for case in down {
                self.look_at(snapshot, observer, &view, &case, findings);
            }
        }
    }
}

impl Duty {
    fn is_ready(&self, member: usize, snapshot: &Snapshot<'_>) -> bool {
        self.ready[member].is_some_and(|since| since + snapshot.bound() < snapshot.now())
    }

    fn look_at(
        &self,
        snapshot: &Snapshot<'_>,
        observer: usize,
        view: &View<'_>,
        case: &Suspicion,
        findings: &mut Findings,
    ) {
        let subject = snapshot.world.index(&case.member.id);
        let crashed = snapshot.truth.facts[subject].crashed;
        if crashed.is_none_or(|at| snapshot.now() < at + snapshot.bound() * 2) {
            return;
        }
        let valid = case.accusations.iter().filter(|charge| charge.valid);
        let accused_on: Vec<u8> = valid.map(|charge| charge.accusation.ring).collect();
        let without = case.member.mask.rings().filter(|ring| !accused_on.contains(ring));
        for ring in without.take(SUPPORTS.saturating_sub(accused_on.len())) {
            let live = |member: &usize| state(snapshot.world, view, *member).is_some_and(State::is_live);
            let Some(closest) = self.ring_order.before(ring, subject).find(live) else { continue };
            if self.is_ready(closest, snapshot) {
                let detail = format!(
                    "{observer} holds no accusation of {subject} on ring {ring}, which is the duty of {closest}"
                );
                findings.violation(Some(closest), detail);
            }
        }
    }
}
