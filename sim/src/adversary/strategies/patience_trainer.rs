//! Drops a large fraction of its packets to raise its monitors' failure threshold, and then
//! crashes.
//!
//! *Goal*: stay in every view for minutes after crashing, which would work if the failed-ping
//! threshold depended on the loss to the monitored member. *Defence*: the threshold depends on the
//! median loss to all *other* members and never exceeds 16 failed pings (R1).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::Mono;

pub(super) const STRATEGY: Strategy = Strategy { name: "patience-trainer", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("drop", "0.5", "fraction of incoming and outgoing packets to drop"),
    ("train", "\"30s\"", "duration of the packet loss before the crash"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(PatienceTrainer {
        drop: input.rate(PARAMS, "drop")?,
        train: input.duration(PARAMS, "train")?,
        end: None,
    }))
}

#[derive(Debug)]
struct PatienceTrainer {
    drop: u32,
    train: Duration,
    end: Option<Mono>,
}

impl Interceptor for PatienceTrainer {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let end = *self.end.get_or_insert(ctx.now.mono + self.train);
        if ctx.now.mono < end {
            ctx.drop_packets(self.drop);
            ctx.wake_at(end);
        } else {
            ctx.crash();
        }
    }
}
