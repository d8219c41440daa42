//! The state of a view is the least fixpoint of its records: which accusations are valid, which members are
//! down, and which timers run (R1, R2, R4). It computes this again for four members per second, in turn.

use super::{
    Findings, Invariant,
    ring_order::{RingOrder, is_clear},
};
use crate::world::snapshot::Snapshot;
use ifrit_core::{
    time::Mono,
    view::{HeldAccusation, MemberView, State, Suspicion, View},
};
use std::collections::BTreeSet;

/// How many members per second.
const PER_LOOK: usize = 4;

#[derive(Debug, Default)]
pub(super) struct LeastFixpoint {
    ring_order: RingOrder,
}

impl Invariant for LeastFixpoint {
    fn name(&self) -> &'static str {
        "least-fixpoint"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        self.ring_order.fill(snapshot);
        for observer in snapshot.turn(PER_LOOK) {
            let Some(view) = snapshot.correct_view(observer) else { continue };
            let cases: Vec<_> = view.suspicions().collect();
            for case in &cases {
                if let Some(what) = self.wrong(snapshot, &view, case) {
                    let subject = snapshot.world.index(&case.member.id);
                    findings.violation(Some(subject), format!("{observer} on {subject}: {what}"));
                }
            }
            let down = down(snapshot, &view);
            let least = self.least(snapshot, &view, &cases);
            if down != least {
                let detail = format!("{observer} holds {down:?} down; its records support {least:?}");
                findings.violation(Some(observer), detail);
            }
        }
    }
}

fn down(snapshot: &Snapshot<'_>, view: &View<'_>) -> BTreeSet<usize> {
    let down = view.members().filter(is_down_by_accusation);
    down.map(|member| snapshot.world.index(&member.id)).collect()
}

/// A will (R25) needs no support.
fn is_down_by_accusation(member: &MemberView) -> bool {
    member.state == State::Down && member.cause.is_none()
}

impl LeastFixpoint {
    fn between(&self, snapshot: &Snapshot<'_>, charge: &HeldAccusation) -> impl Iterator<Item = usize> {
        let (accuser, accused) = (&charge.accusation.accuser, &charge.accusation.accused);
        self.ring_order.between(
            charge.accusation.ring,
            snapshot.world.index(accuser),
            snapshot.world.index(accused),
        )
    }

    /// What in this case does not follow from the records.
    fn wrong(&self, snapshot: &Snapshot<'_>, view: &View<'_>, case: &Suspicion) -> Option<String> {
        for charge in &case.accusations {
            let accusation = &charge.accusation;
            if accusation.epoch != case.member.epoch {
                return Some(format!("an accusation of epoch {} at {}", accusation.epoch, case.member.epoch));
            }
            let clear = is_clear(snapshot.world, view, self.between(snapshot, charge));
            let valid = case.member.mask.enabled(accusation.ring) && clear;
            if valid != charge.valid {
                let accuser = snapshot.world.index(&accusation.accuser);
                let ring = accusation.ring;
                return Some(format!(
                    "{accuser}'s accusation on ring {ring} is held valid: {}, is: {valid}",
                    charge.valid
                ));
            }
        }
        let oldest = case.accusations.iter().filter_map(|charge| charge.since).min();
        let timer = oldest.map(|since| since + snapshot.params.answer_time);
        let runs = !case.member.state.is_out();
        (runs && timer != case.deadline)
            .then(|| format!("its timer ends at {:?}, not at {timer:?}", case.deadline))
    }

    /// R2: the least set S of down members in which each is in quarantine, or has a valid accusation over
    /// members that are all in S, unknown, or out for another reason.
    fn least(&self, snapshot: &Snapshot<'_>, view: &View<'_>, cases: &[Suspicion]) -> BTreeSet<usize> {
        let mut least = BTreeSet::new();
        loop {
            let supports = |member: usize| match view.member(&snapshot.world.id(member)) {
                Some(held) if is_down_by_accusation(&held) => least.contains(&member),
                Some(held) => held.state.is_out(),
                None => true,
            };
            let joins = |case: &&Suspicion| {
                let mut valid = case.accusations.iter().filter(|charge| charge.valid);
                let held = case.quarantined_until.is_some_and(|until| until != Mono(0));
                held || valid.any(|charge| self.between(snapshot, charge).all(supports))
            };
            let down = cases.iter().filter(|case| is_down_by_accusation(&case.member));
            let more: BTreeSet<_> =
                down.filter(joins).map(|case| snapshot.world.index(&case.member.id)).collect();
            if more == least {
                return least;
            }
            least = more;
        }
    }
}
