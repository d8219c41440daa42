//! Two members accuse each other, withhold their rebuttals for a while, and reverse the order of
//! the accusations for every second peer.
//!
//! *Goal*: make views depend permanently on arrival order, which would work if the accuser's state
//! mattered or accusations could support each other. *Defence*: the accuser's state is irrelevant,
//! and the set of valid accusations is the least fixpoint (R3). The accused rebuts any accusation
//! that may be valid in some view (R4).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{MemberId, Mono};

pub(super) const STRATEGY: Strategy = Strategy { name: "mutual-accusers", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"500ms\"", "interval between accusation rounds"),
    ("silent", "\"10s\"", "length of the alternating periods with and without rebuttals"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(MutualAccuser {
        every: input.duration(PARAMS, "every")?,
        silent: input.duration(PARAMS, "silent")?,
        colluders: input.colluder_ids(),
        switch_at: Mono::ORIGIN,
        rebuts: true,
    }))
}

#[derive(Debug)]
struct MutualAccuser {
    every: Duration,
    silent: Duration,
    colluders: Vec<MemberId>,
    /// Time at which the attacker next switches between withholding and sending rebuttals.
    switch_at: Mono,
    rebuts: bool,
}

impl Interceptor for MutualAccuser {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        if ctx.now.mono >= self.switch_at {
            self.rebuts = !self.rebuts;
            self.switch_at = ctx.now.mono + self.silent;
        }

        let others = ctx.neighbours().into_iter().filter(|id| !self.colluders.contains(id));
        let accused: Vec<_> = self.colluders.iter().copied().chain(others).collect();
        let mut bundles: Vec<_> =
            accused.into_iter().filter_map(|accused| ctx.accusations_of(accused)).collect();

        for to in ctx.peers {
            for bundle in &bundles {
                ctx.send_records(*to, core::slice::from_ref(bundle));
            }
            bundles.reverse();
        }
    }

    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        self.rebuts || !ctx.has_own_note(message)
    }
}
