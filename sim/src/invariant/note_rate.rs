//! Byzantine members cannot make correct ones write notes without limit (R3, R12): a correct member writes at
//! most one note per Δ/2, and four at once. In a run without disturbances, it answers at most 2·k·N
//! accusations in ten minutes: two on each ring of each correct member, the second of which disables the
//! ring.
//!
//! It does not judge runs in which a correct member has Byzantine predecessors on more rings than it may disable:
//! such a member may have to answer for ever (R17).

use super::{Findings, Invariant, ring_order::RingOrder};
use crate::world::snapshot::Snapshot;
use ifrit_core::{
    limits::{NOTE_BUCKET, RING_BACK_MIN},
    time::Mono,
};

#[derive(Debug, Default)]
pub(super) struct NoteRate {
    /// By member: its start, and its rebuttals since then.
    lives: Vec<(Option<Mono>, u64)>,
    /// Rebuttals before the last starts.
    past: u64,
}

impl Invariant for NoteRate {
    fn name(&self) -> &'static str {
        "note-rate"
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        self.lives.resize(snapshot.world.len(), (None, 0));
        for member in 0..snapshot.world.len() {
            if snapshot.correct_view(member).is_none() {
                continue;
            }
            let (counters, started) =
                (snapshot.world.member(member).counters(), snapshot.truth.facts[member].started);
            let (life, answers) = &mut self.lives[member];
            if *life != started {
                self.past += *answers;
            }
            (*life, *answers) = (started, counters.rebuttals);
            let lived = snapshot.now().since(started.unwrap_or(Mono(0)));
            let allowed =
                lived.as_nanos() / (snapshot.params.delta / 2).as_nanos() + u128::from(NOTE_BUCKET) + 1;
            let notes = counters.signed - counters.accusations;
            if u128::from(notes) > allowed {
                let detail = format!("{member} issued {notes} notes in {lived:?}, {allowed} are allowed");
                findings.violation(Some(member), detail);
            }
        }
    }

    fn on_end(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        let liars = snapshot.truth.facts.iter().filter(|fact| !fact.correct).count();
        let calm = snapshot.truth.last_disturbance == Mono(0) && snapshot.world.net.conditions.loss_ppm == 0;
        if !calm || !are_rings_kept(snapshot) {
            return;
        }
        let periods = snapshot.now().0 / RING_BACK_MIN.as_nanos() as u64 + 1;
        let correct = snapshot.truth.facts.len() - liars;
        let allowed = 2 * correct as u64 * u64::from(snapshot.params.rings) * periods;
        let answers = self.past + self.lives.iter().map(|(_, answers)| answers).sum::<u64>();
        if answers > allowed {
            let detail = format!("{liars} liars got {answers} answers, {allowed} are the bound");
            findings.violation(None, detail);
        }
    }
}

/// Whether each correct member may disable all rings on which a Byzantine member is directly before it.
pub(super) fn are_rings_kept(snapshot: &Snapshot<'_>) -> bool {
    let mut ring_order = RingOrder::default();
    ring_order.fill(snapshot);
    let mut correct = (0..snapshot.world.len()).filter(|member| snapshot.truth.facts[*member].correct);
    correct.all(|member| {
        let live = snapshot.view(member).map_or(usize::MAX, |view| view.live());
        ring_order.liars_before(snapshot, member).len()
            <= usize::from(snapshot.params.disabled_rings_max(live))
    })
}
