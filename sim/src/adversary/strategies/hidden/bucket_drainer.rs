//! Forges notes in its victims' names, with the highest epochs and garbage signatures.
//!
//! *Goal*: delay the genuine rebuttal past the timeout by exhausting the victim's rate limit or
//! displacing its next note. *Defence*: only notes with a valid signature count against the rate
//! limit, and pending notes are stored per link (R24). An invalid signature closes the link.

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy = Strategy { name: "bucket-drainer", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"200ms\"", "interval between rounds"),
    ("copies", "5", "garbage notes per victim, peer and round"),
];

/// Byte range of the epoch in a note body, after the version, domain, cluster and id.
const EPOCH_AT: core::ops::Range<usize> = 42..50;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(BucketDrainer {
        every: input.duration(PARAMS, "every")?,
        copies: input.number(PARAMS, "copies")?,
        colluders: input.colluder_ids(),
    }))
}

#[derive(Debug)]
struct BucketDrainer {
    every: Duration,
    copies: u64,
    colluders: Vec<MemberId>,
}

impl Interceptor for BucketDrainer {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        let victims = ctx.accuse_successors(&self.colluders);
        let mut garbage = Vec::new();
        for victim in victims {
            let Some(Bundle { note: Some(note), .. }) = ctx.records_of(&victim) else { continue };
            for copy in 0..self.copies {
                let mut note = note.clone();
                note[EPOCH_AT].copy_from_slice(&(u64::MAX - copy).to_be_bytes());
                garbage.push(Bundle { note: Some(note), ..Bundle::of(victim) });
            }
        }

        ctx.send_records_to_others(&garbage);
        ctx.redial();
    }
}
