//! Never sends accusations, not even against crashed members.
//!
//! *Goal*: keep a crashed member in every view. *Defence*: each enabled ring has its own monitor,
//! and there are more enabled rings than tolerated attackers, so at least one monitor is correct
//! (R1). If all monitors are mute, an audit finds the crash (R15).

use crate::{
    adversary::{Strategy, StrategyInput},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy = Strategy {
    name: "mute-monitor",
    params: &[],
    make: |_: StrategyInput<'_>| Ok(Box::new(MuteMonitor)),
};

#[derive(Debug)]
struct MuteMonitor;

impl Interceptor for MuteMonitor {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        ctx.send_without_own_accusations(to, message)
    }
}
