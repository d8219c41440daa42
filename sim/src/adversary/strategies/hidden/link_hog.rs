//! Holds a link to every member, periodically closing and reopening some of them.
//!
//! *Goal*: leave no link capacity for new members and monitors. *Defence*: capacity is reserved for
//! ring neighbours, unneeded links are evicted in favour of new ones, and each member is limited to
//! one link (R1).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::{MemberId, internals::DATAGRAM_PING};

pub(super) const STRATEGY: Strategy = Strategy { name: "link-hog", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"500ms\"", "interval between rounds"),
    ("dials", "50", "members dialled per round"),
    ("churn", "0.05", "fraction of links to close per round"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(LinkHog {
        every: input.duration(PARAMS, "every")?,
        dials: input.number(PARAMS, "dials")? as usize,
        churn: input.rate(PARAMS, "churn")?,
        others: input
            .ids
            .iter()
            .enumerate()
            .filter(|(index, _)| *index != input.me)
            .map(|(_, id)| *id)
            .collect(),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct LinkHog {
    every: Duration,
    dials: usize,
    churn: u32,
    others: Vec<MemberId>,
    rng: Rng,
}

impl Interceptor for LinkHog {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        for to in ctx.peers {
            if self.rng.chance(self.churn) {
                ctx.close_link(*to);
                continue;
            }

            // Send a ping with a random payload.
            let mut ping = self.rng.bytes(26);
            ping[0] = DATAGRAM_PING;
            ctx.send_datagram(*to, ping);
        }

        let unconnected: Vec<_> = self.others.iter().filter(|id| !ctx.peers.contains(id)).collect();
        for id in unconnected.into_iter().take(self.dials) {
            ctx.dial(*id);
        }
    }
}
