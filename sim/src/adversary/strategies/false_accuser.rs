//! Accuses live members, both on rings where the attacker is their predecessor and on rings where
//! it is not.
//!
//! *Goal*: get a running victim declared down. *Defence*: the victim rebuts and disables the
//! accuser's ring. It may disable as many rings as the tolerance allows. The probability that it
//! has more Byzantine predecessors than that is at most the cluster's accepted risk (R4). An
//! accusation is only valid if it comes from the closest predecessor (R2).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy = Strategy { name: "false-accuser", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"100ms\"", "interval between accusation rounds"),
    ("others", "2", "number of members accused per round on rings where the accusation is invalid"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(FalseAccuser {
        every: input.duration(PARAMS, "every")?,
        others: input.number(PARAMS, "others")?,
        ids: input.ids.to_vec(),
        colluders: input.colluder_ids(),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct FalseAccuser {
    every: Duration,
    others: u64,
    ids: Vec<MemberId>,
    colluders: Vec<MemberId>,
    rng: Rng,
}

impl Interceptor for FalseAccuser {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        ctx.accuse_successors(&self.colluders);

        for _ in 0..self.others {
            let ring = self.rng.below(usize::from(ctx.params.rings)) as u8;
            let Some(accused) = self.rng.pick(&self.ids).filter(|id| !self.colluders.contains(id))
            else {
                continue;
            };
            if let Some(accusation) = ctx.accuse(*accused, ring) {
                ctx.send_records_to_others(&[Bundle::of(*accused).accusation(&accusation)]);
            }
        }
    }
}
