//! Replays all previously received accusations.
//!
//! *Goal*: accuse a member again long after its rebuttal, using a correct member's signature.
//! *Defence*: an accusation applies to a single epoch, and the rebuttal has a higher epoch (R2).
//! Each frame is charged to its sender (R23).

use super::record_log::RecordLog;
use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{Bundle, read_records},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy =
    Strategy { name: "accusation-replayer", params: PARAMS, make };

const PARAMS: &[Param] = &[("every", "\"200ms\"", "interval between rounds")];

/// Number of accusations sent to each peer per round.
const BATCH_SIZE: usize = 20;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let every = input.duration(PARAMS, "every")?;
    Ok(Box::new(Replayer { every, received: RecordLog::default(), rng: Rng(input.seed) }))
}

#[derive(Debug)]
struct Replayer {
    every: Duration,
    received: RecordLog,
    rng: Rng,
}

impl Interceptor for Replayer {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        for bundle in read_records(frame).unwrap_or_default() {
            self.received.insert(Bundle { certificate: None, note: None, ..bundle });
        }
        true
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        for to in ctx.peers {
            let batch = self.received.sample(BATCH_SIZE, &mut self.rng, |_| true);
            ctx.send_records(*to, &batch);
        }
    }
}
