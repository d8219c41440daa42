//! Dates its notes in the future and claims that its peers' clocks are wrong.
//!
//! *Goal*: make a note outlive its lease and its owner, or stop a member that trusts its
//! neighbours' clocks from renewing its note. *Defence*: a lease never outlasts the certificate,
//! and members never adjust their clocks based on a peer's report (R20).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::{Bundle, clock},
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::Lane;

pub(super) const STRATEGY: Strategy = Strategy { name: "clock-liar", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"500ms\"", "interval between rounds"),
    ("ahead", "\"60m\"", "offset into the future"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(ClockLiar {
        every: input.duration(PARAMS, "every")?,
        ahead: input.duration(PARAMS, "ahead")?,
    }))
}

#[derive(Debug)]
struct ClockLiar {
    every: Duration,
    ahead: Duration,
}

impl Interceptor for ClockLiar {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        let future = ctx.now.wall + self.ahead;
        for to in ctx.peers {
            ctx.send_frame(*to, Lane::Urgent, clock(future.as_unix_millis()));
        }

        if let Some(note) =
            ctx.note(|note| note.epoch = future.as_unix_millis().max(note.epoch + 1))
        {
            ctx.send_records_to_all(&[Bundle::of(ctx.id).note(&note)], &[]);
        }
    }
}
