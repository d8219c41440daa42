//! Reports to every peer that the peer is down in the attacker's view.
//!
//! *Goal*: exhaust every member's note renewals, so that a real partition takes minutes to heal.
//! *Defence*: renewals are limited per peer, to a burst of two and then one every 10 minutes (R4).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::hello,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::Lane;

pub(super) const STRATEGY: Strategy = Strategy { name: "heal-drainer", params: PARAMS, make };

const PARAMS: &[Param] = &[("every", "\"200ms\"", "interval between rounds")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(HealDrainer { every: input.duration(PARAMS, "every")? }))
}

#[derive(Debug)]
struct HealDrainer {
    every: Duration,
}

impl Interceptor for HealDrainer {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        for to in ctx.peers {
            if let Some(seen) = ctx.sees(to) {
                ctx.send_frame(*to, Lane::Urgent, hello(seen.epoch));
            }
        }
    }
}
