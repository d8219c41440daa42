//! Sends accusations, drops the rebuttals instead of forwarding them, and hides them from its own
//! core, which therefore declares the accused down.
//!
//! *Goal*: get the accused declared down, which would work if rebuttals had to pass through the
//! attacker. *Defence*: rebuttals are pushed to several neighbours (R7). Twice per gossip time,
//! each ring neighbour is also queried for newer notes from accused members (R8). Every ring
//! provides two such neighbours.

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::{Bundle, read_records},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{MemberId, params::ClusterParams, records::Note};

pub(super) const STRATEGY: Strategy =
    Strategy { name: "rebuttal-suppressor", params: PARAMS, make };

const PARAMS: &[Param] = &[("every", "\"200ms\"", "interval between accusation rounds")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(Suppressor {
        every: input.duration(PARAMS, "every")?,
        colluders: input.colluder_ids(),
    }))
}

#[derive(Debug)]
struct Suppressor {
    every: Duration,
    colluders: Vec<MemberId>,
}

impl Suppressor {
    fn is_rebuttal(&self, params: &ClusterParams, bundle: &Bundle) -> bool {
        let note = bundle.note.as_ref().and_then(|note| Note::parse(note, params).ok());
        !self.colluders.contains(&bundle.id) && note.is_some_and(|note| note.is_rebuttal())
    }
}

impl Interceptor for Suppressor {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let params = ctx.params;
        ctx.send_filtered(to, message, |bundle| self.is_rebuttal(params, bundle))
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        !read_records(frame).is_some_and(|bundles| {
            bundles.iter().any(|bundle| self.is_rebuttal(ctx.params, bundle))
        })
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        ctx.accuse_successors(&self.colluders);
    }
}
