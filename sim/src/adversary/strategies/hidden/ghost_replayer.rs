//! Replays old records of departed members to members that never knew them.
//!
//! *Goal*: make new members treat crashed members as live. Enough of these ghosts would mask the
//! real members. *Defence*: a note is valid for one lease, during which all members store and serve
//! the latest records (R20). A new member queries several contacts (R9).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::MemberId;
use std::collections::BTreeMap;

pub(super) const STRATEGY: Strategy = Strategy { name: "ghost-replayer", params: PARAMS, make };

const PARAMS: &[Param] = &[("every", "\"200ms\"", "interval between rounds")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(GhostReplayer {
        every: input.duration(PARAMS, "every")?,
        colluders: input.colluder_ids(),
        alive: BTreeMap::new(),
    }))
}

#[derive(Debug)]
struct GhostReplayer {
    every: Duration,
    colluders: Vec<MemberId>,
    /// Each member's records from when it was live.
    alive: BTreeMap<MemberId, Bundle>,
}

impl Interceptor for GhostReplayer {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        let Some(member) = ctx.member else { return };

        let mut living = Vec::new();
        let mut ghosts = Vec::new();
        for seen in member.view().members().filter(|seen| !self.colluders.contains(&seen.id)) {
            if !seen.state.is_live() {
                ghosts.extend(self.alive.get(&seen.id).cloned());
            } else if !self.alive.contains_key(&seen.id) {
                living.extend(ctx.records_of(&seen.id));
            }
        }

        let forgotten = self.alive.values().filter(|old| member.view().state_of(&old.id).is_none());
        ghosts.extend(forgotten.cloned());
        self.alive.extend(living.into_iter().map(|bundle| (bundle.id, bundle)));

        if !ghosts.is_empty() {
            ctx.send_records_to_all(&ghosts, &[]);
        }
    }
}
