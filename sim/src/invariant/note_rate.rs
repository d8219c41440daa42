//! Byzantine members cannot force correct members to issue an unbounded number of notes (R4, R24):
//! a correct member issues at most two notes per gossip time, with a burst of four. In an
//! undisturbed run, at most two accusations per ring and correct member are rebutted in ten
//! minutes. The limit follows from rebuttals disabling rings.
//!
//! Runs in which a correct member has Byzantine predecessors on more rings than it may disable are
//! skipped, because such a member may have to rebut indefinitely (R36).

use super::{Findings, Invariant, Premise, premises::FAULT_FREE, ring_order::RingOrder};
use crate::world::snapshot::WorldSnapshot;
use ifrit_core::{
    Mono,
    internals::{NOTE_BUCKET, RING_DISABLE_MIN},
};

#[derive(Debug, Default)]
pub(super) struct NoteRate {
    /// Each member's latest generation.
    current: Vec<Generation>,
    /// Total number of rebuttals issued before the members' latest restarts.
    past: u64,
}

/// The start time of a member's generation, and the number of rebuttals since then.
#[derive(Clone, Copy, Debug, Default)]
struct Generation {
    started: Option<Mono>,
    rebuttals: u64,
}

impl Invariant for NoteRate {
    fn final_premises(&self) -> &'static [Premise] {
        FAULT_FREE
    }

    fn lacked(&self, snapshot: &WorldSnapshot<'_>) -> Option<&'static str> {
        (!can_disable_byzantine_rings(snapshot)).then_some("attackers within the rings' tolerance")
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        self.current.resize(snapshot.world.len(), Generation::default());
        for member in 0..snapshot.world.len() {
            if snapshot.correct_view(member).is_none() {
                continue;
            }

            let counters = snapshot.world.member(member).counters();
            let started = snapshot.truth.facts[member].started;
            let current = &mut self.current[member];
            if current.started != started {
                self.past += current.rebuttals;
            }
            *current = Generation { started, rebuttals: counters.rebuttals };

            let uptime = snapshot.now().since(started.unwrap_or(Mono::ORIGIN));
            let allowed = uptime.as_nanos() / (snapshot.params.gossip_time / 2).as_nanos()
                + u128::from(NOTE_BUCKET)
                + 1;
            let notes = counters.notes;
            if u128::from(notes) > allowed {
                let detail = format!(
                    "member {member} issued {notes} notes in {uptime:?}, exceeding the limit of {allowed}"
                );
                findings.violation(Some(member), detail);
            }
        }
    }

    fn on_end(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        if self.lacked(snapshot).is_some() {
            return;
        }

        let attackers = snapshot.truth.facts.iter().filter(|fact| !fact.correct).count();
        let periods = snapshot.now().as_nanos() / RING_DISABLE_MIN.as_nanos() as u64 + 1;
        let correct = snapshot.truth.facts.len() - attackers;
        let allowed = 2 * correct as u64 * u64::from(snapshot.params.rings) * periods;

        let rebuttals = self.past + self.current.iter().map(|run| run.rebuttals).sum::<u64>();
        if rebuttals > allowed {
            let detail = format!(
                "{attackers} attackers provoked {rebuttals} rebuttals, exceeding the bound of {allowed}"
            );
            findings.violation(None, detail);
        }
    }
}

/// Returns `true` if every correct member may disable all rings on which its direct predecessor is
/// Byzantine.
pub(super) fn can_disable_byzantine_rings(snapshot: &WorldSnapshot<'_>) -> bool {
    let mut ring_order = RingOrder::default();
    ring_order.fill(snapshot);

    let mut correct =
        (0..snapshot.world.len()).filter(|member| snapshot.truth.facts[*member].correct);
    correct.all(|member| {
        ring_order.byzantine_predecessors(snapshot, member).len()
            <= usize::from(snapshot.params.tolerance)
    })
}
