//! Signs two different notes with the same epoch and sends each to half of its peers.
//!
//! *Goal*: make views diverge permanently. *Defence*: of two notes with the same epoch, the one
//! with the lower hash wins in every view. All accusations are then re-evaluated, and the rate
//! limit bounds how often that happens (R24).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::records::NoteFields;

pub(super) const STRATEGY: Strategy = Strategy { name: "equivocator", params: PARAMS, make };

const PARAMS: &[Param] = &[("every", "\"500ms\"", "interval between pairs of notes")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(Equivocator { every: input.duration(PARAMS, "every")?, round: 0 }))
}

#[derive(Debug)]
struct Equivocator {
    every: Duration,
    round: u64,
}

/// Makes the two notes conflict, in a different field each round.
fn diverge(note: &mut NoteFields, round: u64, half: bool) {
    note.tags = vec![u8::from(half)];
    match round % 4 {
        1 => note.leaving = half,
        2 => note.rebuttal = half,
        3 if note.mask.count() > 1 => {
            let ring = note.mask.rings().nth(usize::from(half));
            if let Some(ring) = ring {
                note.mask.disable(ring);
            }
        }
        _ => {}
    }
}

impl Interceptor for Equivocator {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        self.round += 1;

        let t = u32::from(ctx.params.tolerance());
        let notes = [false, true].map(|half| {
            ctx.note(|note| {
                note.epoch += 1;
                // Disabling more rings than the tolerance is misbehaviour, which `mask-abuser`
                // covers.
                let can_disable_ring = note.mask.count() > t + 1;
                diverge(note, if can_disable_ring { self.round } else { 0 }, half);
            })
        });

        let me = ctx.id;
        for (index, to) in ctx.peers.iter().enumerate() {
            if let Some(note) = &notes[index % 2] {
                ctx.send_records(*to, &[Bundle::of(me).note(note)]);
            }
        }
    }
}
