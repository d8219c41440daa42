//! Advertises only Byzantine members to newcomers, plus an occasional new record to avoid being
//! dropped as a contact.
//!
//! *Goal*: prevent a new member that trusts a single contact from discovering the correct members,
//! or from joining at all. *Defence*: a new member requires several contacts that did not introduce
//! each other, and drops any contact that provides no updates (R9).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use ifrit_core::{MemberId, internals::FRAME_SYNC_RESPONSE};

pub(super) const STRATEGY: Strategy = Strategy { name: "false-contact", params: PARAMS, make };

const PARAMS: &[Param] = &[("drip", "0.02", "fraction of correct members' records to let through")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let drip = input.rate(PARAMS, "drip")?;
    Ok(Box::new(FalseContact { drip, colluders: input.colluder_ids(), rng: Rng(input.seed) }))
}

#[derive(Debug)]
struct FalseContact {
    drip: u32,
    colluders: Vec<MemberId>,
    rng: Rng,
}

impl Interceptor for FalseContact {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        if let Message::Frame(_, [FRAME_SYNC_RESPONSE, ..]) = message {
            return self.rng.chance(self.drip);
        }

        ctx.send_filtered(to, message, |bundle| {
            !self.colluders.contains(&bundle.id) && bundle.id != to && !self.rng.chance(self.drip)
        })
    }
}
