//! Sends random bytes and redials whenever a peer closes the link.
//!
//! *Goal*: cause a crash or unbounded work. *Defence*: frames are decoded strictly, limits are
//! checked before any allocation, and the first invalid frame closes the link (R22). The cost of a
//! handshake limits further attempts.

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::Lane;

pub(super) const STRATEGY: Strategy = Strategy { name: "junk-flooder", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"100ms\"", "interval between rounds"),
    ("size", "1000", "maximum frame size in bytes"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(JunkFlooder {
        every: input.duration(PARAMS, "every")?,
        size: input.number(PARAMS, "size")?.clamp(1, 100_000) as usize,
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct JunkFlooder {
    every: Duration,
    size: usize,
    rng: Rng,
}

impl Interceptor for JunkFlooder {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        for to in ctx.peers {
            let lane = Lane::ALL[self.rng.below(Lane::ALL.len())];
            let len = self.rng.below(self.size) + 1;
            let mut junk = self.rng.bytes(len);
            // Half of the frames start with a valid tag.
            if self.rng.chance(500_000) {
                junk[0] %= 10;
            }

            match self.rng.below(4) {
                0 => ctx.send_datagram(*to, junk.into_iter().take(200).collect()),
                _ => ctx.send_frame(*to, lane, junk),
            }
        }

        ctx.redial();
    }
}
