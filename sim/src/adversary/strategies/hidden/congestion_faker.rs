//! Responds promptly at first, and then delays all of its packets.
//!
//! *Goal*: make its peers slow down, so that they detect crashes later. *Defence*: a delay belongs to
//! one path, so it slows down only the detection of the attacker's own crash (R25).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::Mono;

pub(super) const STRATEGY: Strategy = Strategy { name: "congestion-faker", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("delay", "\"1s\"", "delay added to each packet that it sends"),
    ("prompt", "\"16s\"", "time for which it first responds promptly"),
];

/// Interval between wake-ups, one of which ends the delay once the attack is over.
const TICK: Duration = Duration::from_millis(100);

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(CongestionFaker {
        delay: input.duration(PARAMS, "delay")?,
        prompt: input.duration(PARAMS, "prompt")?,
        began: None,
    }))
}

#[derive(Debug)]
struct CongestionFaker {
    delay: Duration,
    prompt: Duration,
    began: Option<Mono>,
}

impl Interceptor for CongestionFaker {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + TICK);

        let began = *self.began.get_or_insert(ctx.now.mono);
        if ctx.now.mono >= began + self.prompt {
            ctx.delay_packets(self.delay);
        }
    }
}
