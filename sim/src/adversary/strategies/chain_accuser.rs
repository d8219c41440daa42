//! Accuses every member on every ring, starting with its own successor.
//!
//! *Goal*: become the closest predecessor of every member, which would work if accused members were
//! skipped on the rings. *Defence*: an accusation may only skip members that are skippable, not
//! members that are merely accused (R2). An invalid accusation costs no signature check.

use crate::{
    adversary::{Param, Strategy, StrategyInput, ring_map::RingMap},
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{MemberId, Mono};

pub(super) const STRATEGY: Strategy = Strategy { name: "chain-accuser", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"1s\"", "interval between accusation rounds"),
    ("reach", "100", "number of successors to accuse on each ring"),
    (
        "until",
        "\"0s\"",
        "if non-zero, duration of the attack; afterwards, not even unresponsive members are accused",
    ),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let span = input.duration(PARAMS, "until")?;
    Ok(Box::new(ChainAccuser {
        every: input.duration(PARAMS, "every")?,
        reach: input.number(PARAMS, "reach")? as usize,
        ids: input.ids.to_vec(),
        map: None,
        until: if span.is_zero() { Mono::NEVER } else { input.from + span },
    }))
}

#[derive(Debug)]
struct ChainAccuser {
    every: Duration,
    reach: usize,
    ids: Vec<MemberId>,
    map: Option<RingMap>,
    until: Mono,
}

impl Interceptor for ChainAccuser {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        ctx.now.mono < self.until || ctx.send_without_own_accusations(to, message)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        if ctx.now.mono >= self.until {
            return;
        }
        ctx.wake_at(ctx.now.mono + self.every);

        let map = self
            .map
            .get_or_insert_with(|| RingMap::new(core::mem::take(&mut self.ids), ctx.params));
        for ring in 0..map.k() {
            let mut bundles = Vec::new();
            for accused in map.after(ring, &ctx.id).take(self.reach) {
                if let Some(accusation) = ctx.accuse(accused, ring) {
                    bundles.push(Bundle::of(accused).accusation(&accusation));
                }
            }
            ctx.send_records_to_all(&bundles, &[]);
        }
    }
}
