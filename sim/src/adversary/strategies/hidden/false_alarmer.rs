//! Keeps sending alarms about every member.
//!
//! *Goal*: make correct members spend their bandwidth on audits, or use up a budget that the alarm
//! about a real crash needs. *Defence*: alarms cause at most one audit of each member per cooldown,
//! and an alarm that comes too early is deferred rather than dropped (R16).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::alarm,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::{Lane, MemberId, internals::ALARM_MAX};

pub(super) const STRATEGY: Strategy = Strategy { name: "false-alarmer", params: PARAMS, make };

const PARAMS: &[Param] = &[("every", "\"1s\"", "interval between alarms")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(FalseAlarmer { every: input.duration(PARAMS, "every")? }))
}

#[derive(Debug)]
struct FalseAlarmer {
    every: Duration,
}

impl Interceptor for FalseAlarmer {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        let Some(member) = ctx.member else { return };
        let everybody: Vec<MemberId> = member.view().live_members().collect();
        for frame in everybody.chunks(ALARM_MAX).map(alarm) {
            for peer in ctx.peers {
                ctx.send_frame(*peer, Lane::Records, frame.clone());
            }
        }
    }
}
