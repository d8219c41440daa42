//! Signs a stream of notes with increasing epochs, alternately leaving and rejoining.
//!
//! *Goal*: make every member verify and forward each note, since all are new and valid, and change
//! the ring neighbours each time. *Defence*: a member forwards only one note per owner in each half
//! of a gossip time, namely the pending note with the highest epoch (R24).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;

pub(super) const STRATEGY: Strategy = Strategy { name: "epoch-pumper", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"10ms\"", "interval between notes"),
    ("leap", "1", "epoch increment per note"),
    ("flap", "false", "whether to set the leaving flag in every other note"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(EpochPumper {
        every: input.duration(PARAMS, "every")?,
        leap: input.number(PARAMS, "leap")?,
        flap: input.flag(PARAMS, "flap")?,
        epoch: 0,
        leaves: false,
    }))
}

#[derive(Debug)]
struct EpochPumper {
    every: Duration,
    leap: u64,
    flap: bool,
    epoch: u64,
    leaves: bool,
}

impl Interceptor for EpochPumper {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        self.leaves = self.flap && !self.leaves;
        let note = ctx.note(|note| {
            self.epoch = self.epoch.max(note.epoch).saturating_add(self.leap);
            note.epoch = self.epoch;
            note.leaving = self.leaves;
            note.rebuttal = true;
        });

        if let Some(note) = note {
            ctx.send_records_to_all(&[Bundle::of(ctx.id).note(&note)], &[]);
        }
    }
}
