//! Gets itself declared down, accepts a link from every member that redials it, and then stays
//! silent.
//!
//! *Goal*: keep a crashed member live for longer, by holding up the sync on each new link.
//! *Defence*: neither the age of an accusation (R5) nor a liveness check (R11) waits for a sync.

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use ifrit_core::{Lane, MemberId, Mono, params::Params};
use std::collections::BTreeMap;

pub(super) const STRATEGY: Strategy = Strategy { name: "freezer", params: PARAMS, make };

const PARAMS: &[Param] =
    &[("keeps", "4", "time to keep each link open, in multiples of the gossip time")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let keeps = input.number(PARAMS, "keeps")?.try_into().map_err(|_| "`keeps` is too large")?;
    Ok(Box::new(Freezer { keeps, since: BTreeMap::new() }))
}

#[derive(Debug)]
struct Freezer {
    keeps: u32,
    /// Time at which the link to each peer was established.
    since: BTreeMap<MemberId, Mono>,
}

impl Interceptor for Freezer {
    /// Drops all pongs, notes and responses.
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(
            message,
            Message::Datagram(_) | Message::Frame(Lane::Urgent | Lane::Sync | Lane::Records, _)
        )
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let now = ctx.now.mono;
        let gossip_time = Params::derive(ctx.params).gossip_time;
        ctx.wake_at(now + gossip_time / 8);

        self.since.retain(|id, _| ctx.peers.contains(id));
        for id in ctx.peers {
            let since = *self.since.entry(*id).or_insert(now);
            if now.since(since) >= gossip_time * self.keeps {
                ctx.close_link(*id);
                self.since.remove(id);
            }
        }
    }
}
