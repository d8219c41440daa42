//! Floods a victim with probes, and keeps accusing it on the rings where it can.
//!
//! *Goal*: keep the victim busy signing answers, or crowd out the probes of correct observers, so
//! that it fails their liveness checks. *Defence*: one signature answers a whole batch, and no
//! probe is dropped or counted against a quota (R10).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::probe,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy = Strategy { name: "probe-flooder", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("victim", "1", "index of the member to flood"),
    ("rate", "1000", "number of probes per second"),
];

const ROUND: Duration = Duration::from_millis(10);
const ROUNDS_PER_SECOND: u64 = 100;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(ProbeFlooder {
        victim: input.member(PARAMS, "victim")?.ok_or("`victim` is required")?,
        per_round: input.number(PARAMS, "rate")?.div_ceil(ROUNDS_PER_SECOND),
        round: 0,
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct ProbeFlooder {
    victim: MemberId,
    per_round: u64,
    round: u64,
    rng: Rng,
}

impl Interceptor for ProbeFlooder {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + ROUND);
        self.round += 1;

        let Some(addr) = ctx.sees(&self.victim).and_then(|seen| seen.addrs.first().copied()) else {
            return;
        };
        for _ in 0..self.per_round {
            let nonce = u128::from(self.rng.bits()).to_be_bytes();
            ctx.send_packet(addr, probe(ctx.params, &self.victim, &nonce));
        }

        if self.round.is_multiple_of(ROUNDS_PER_SECOND) {
            let accusations = ctx.accusations_of(self.victim);
            ctx.send_records_to_others(accusations.as_slice());
        }
    }
}
