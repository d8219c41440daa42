//! A view's state (valid accusations, skippable members and running timers) is the least fixpoint
//! of its records (R2, R3, R5). Recomputes the fixpoint for four members per second, round-robin.

use super::{
    Findings, Invariant,
    ring_order::{RingOrder, is_clear},
};
use crate::world::snapshot::WorldSnapshot;
use ifrit_core::view::{MemberView, State, StoredAccusation, Suspicion, View};
use std::collections::BTreeSet;

const MEMBERS_PER_SECOND: usize = 4;

#[derive(Debug, Default)]
pub(super) struct LeastFixpoint {
    ring_order: RingOrder,
}

impl Invariant for LeastFixpoint {
    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        self.ring_order.fill(snapshot);
        for observer in snapshot.round_robin(MEMBERS_PER_SECOND) {
            let Some(view) = snapshot.correct_view(observer) else { continue };

            let suspicions: Vec<_> = view.suspicions().collect();
            for suspicion in &suspicions {
                if let Some(problem) = self.find_inconsistency(snapshot, &view, suspicion) {
                    let subject = snapshot.world.index(&suspicion.member.id);
                    findings.pair(
                        observer,
                        subject,
                        format!("member {observer}, about member {subject}: {problem}"),
                    );
                }
            }

            let down = down(snapshot, &view);
            let least = self.least_fixpoint(snapshot, &view, &suspicions);
            if down != least {
                let detail = format!(
                    "member {observer} considers members {down:?} skippable, but its records support {least:?}"
                );
                findings.violation(Some(observer), detail);
            }
        }
    }
}

/// Returns the members that are skippable in `view` because of an accusation.
fn down(snapshot: &WorldSnapshot<'_>, view: &View<'_>) -> BTreeSet<usize> {
    let down = view.members().filter(|member| is_timed_out(view, member));
    down.map(|member| snapshot.world.index(&member.id)).collect()
}

/// Returns `true` if `member` is skippable because of an accusation, rather than its own note.
fn is_timed_out(view: &View<'_>, member: &MemberView) -> bool {
    view.is_skippable(&member.id) && member.state != State::Left && member.cause.is_none()
}

impl LeastFixpoint {
    /// Returns the members that an accusation skips.
    fn between(
        &self,
        snapshot: &WorldSnapshot<'_>,
        stored: &StoredAccusation,
    ) -> impl Iterator<Item = usize> {
        let accusation = &stored.accusation;
        let accuser = snapshot.world.index(&accusation.accuser);
        let accused = snapshot.world.index(&accusation.accused);
        self.ring_order.between(accusation.ring, accuser, accused)
    }

    /// Describes the first part of `suspicion` that does not follow from the records, if any.
    fn find_inconsistency(
        &self,
        snapshot: &WorldSnapshot<'_>,
        view: &View<'_>,
        suspicion: &Suspicion,
    ) -> Option<String> {
        for stored in &suspicion.accusations {
            let accusation = &stored.accusation;
            if accusation.epoch != suspicion.member.epoch {
                return Some(format!(
                    "accusation has epoch {}, but the member is at epoch {}",
                    accusation.epoch, suspicion.member.epoch
                ));
            }

            let clear = is_clear(snapshot.world, view, self.between(snapshot, stored));
            let valid = suspicion.member.mask.enabled(accusation.ring) && clear;
            if valid != stored.valid {
                let accuser = snapshot.world.index(&accusation.accuser);
                let ring = accusation.ring;
                return Some(format!(
                    "{accuser}'s accusation on ring {ring} is stored with valid = {}, expected {valid}",
                    stored.valid
                ));
            }
        }

        let oldest = suspicion.accusations.iter().filter_map(|stored| stored.since).min();
        let timer = oldest.map(|since| since + snapshot.params.rebuttal_timeout);
        let timer_is_running = !view.is_skippable(&suspicion.member.id);
        (timer_is_running && timer != suspicion.deadline)
            .then(|| format!("timer expires at {:?}, expected {timer:?}", suspicion.deadline))
    }

    /// Computes the least set of down members in which each has a valid accusation that skips only
    /// members that are in the set, unknown, or not live for another reason (R3).
    fn least_fixpoint(
        &self,
        snapshot: &WorldSnapshot<'_>,
        view: &View<'_>,
        suspicions: &[Suspicion],
    ) -> BTreeSet<usize> {
        let mut least = BTreeSet::new();
        loop {
            let supports = |member: usize| match view.member(&snapshot.world.id(member)) {
                Some(entry) if is_timed_out(view, &entry) => least.contains(&member),
                Some(entry) => view.is_skippable(&entry.id) || entry.state == State::Revoked,
                None => true,
            };
            let is_supported = |suspicion: &&Suspicion| {
                let mut valid = suspicion.accusations.iter().filter(|stored| stored.valid);
                valid.any(|stored| self.between(snapshot, stored).all(supports))
            };

            let down = suspicions.iter().filter(|suspicion| is_timed_out(view, &suspicion.member));
            let next: BTreeSet<_> = down
                .filter(is_supported)
                .map(|suspicion| snapshot.world.index(&suspicion.member.id))
                .collect();
            if next == least {
                return least;
            }
            least = next;
        }
    }
}
