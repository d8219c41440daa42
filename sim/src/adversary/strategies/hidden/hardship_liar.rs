//! Pretends to have poor links by dropping some of its pings, pongs and answers, and accuses its
//! ring successors.
//!
//! *Goal*: make a healthy member look as if it were flapping, or make the observers more tolerant
//! of a member that really flaps. *Defence*: an observer delays a member's return only if that
//! member has failed the observer's own liveness checks (R14). The number of probes in a liveness
//! check is fixed (R11).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy = Strategy { name: "hardship-liar", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("strain", "0", "percentage of datagrams and packets to drop"),
    ("every", "\"500ms\"", "interval between accusation rounds"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(HardshipLiar {
        strain: input.number(PARAMS, "strain")?.min(100),
        pending: 0,
        every: input.duration(PARAMS, "every")?,
        colluders: input.colluder_ids(),
    }))
}

#[derive(Debug)]
struct HardshipLiar {
    strain: u64,
    /// Hundredths of a packet that have yet to be dropped.
    pending: u64,
    every: Duration,
    colluders: Vec<MemberId>,
}

impl HardshipLiar {
    /// Counts a packet, and returns `false` if it is one of the evenly spaced packets to drop.
    fn passes(&mut self) -> bool {
        let pending = self.pending + self.strain;
        self.pending = pending % 100;
        pending < 100
    }
}

impl Interceptor for HardshipLiar {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        matches!(message, Message::Frame(..)) || self.passes()
    }

    fn on_send_packet(&mut self, _: &mut AdversaryCtx<'_>, _: SocketAddr, _: &[u8]) -> bool {
        self.passes()
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        ctx.accuse_successors(&self.colluders);
    }
}
