//! Claims in its pings and pongs that either all or none of its own pings fail, and accuses its
//! ring successors.
//!
//! *Goal*: make a healthy member declare itself degraded, or stop a degraded member from doing so,
//! which would work if a single neighbour's report were trusted. *Defence*: a member assesses its
//! connectivity from its own pings. Peer reports can only prevent degradation, and only if nearly
//! all of them agree (R8).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy = Strategy { name: "hardship-liar", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("strain", "0", "late percentage to report; peers ignore values above 100"),
    ("every", "\"500ms\"", "interval between accusation rounds"),
];

/// Offset of the late percentage in pings and pongs, after the tag, token and digest.
const LATE_PERCENT_AT: usize = 1 + 8 + 16;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let (late_percent, every) = (input.number(PARAMS, "strain")?, input.duration(PARAMS, "every")?);
    let late_percent =
        u8::try_from(late_percent).map_err(|_| "`strain` must be at most 255".to_owned())?;
    Ok(Box::new(HardshipLiar { late_percent, every, colluders: input.colluder_ids() }))
}

#[derive(Debug)]
struct HardshipLiar {
    late_percent: u8,
    every: Duration,
    colluders: Vec<MemberId>,
}

impl Interceptor for HardshipLiar {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Datagram(bytes) = message else { return true };
        let mut bytes = bytes.to_vec();
        match bytes.get_mut(LATE_PERCENT_AT) {
            Some(late_percent) => *late_percent = self.late_percent,
            None => return true,
        }
        ctx.send_datagram(to, bytes);
        false
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        ctx.accuse_successors(&self.colluders);
    }
}
