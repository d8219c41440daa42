//! Makes others send as much as the rules allow. It signs large notes without end, accuses its successors on one
//! ring after the other, so that each accusation needs an answer of its own, and asks everybody for everything.
//!
//! *Gain*: a few bytes of one member cost each other member many. *Limited by*: an accusation costs its accuser
//! the ring (R3), one note of each member travels per Δ/2 (R12), and all that a peer asks for is counted (R13).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{Bundle, ask_root, want},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{event::Lane, id::MemberId, limits::TAGS_MAX};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const STRATEGY: Strategy = Strategy { name: "traffic-maker", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"450ms\"", "between two rounds"),
    ("notes", "true", "whether it signs notes"),
    ("accuse", "true", "whether it accuses its successors"),
    ("wait", "\"0s\"", "the mean time before each accusation, so that answers travel one by one"),
    ("ask", "true", "whether it asks for records"),
    ("links", "false", "whether it keeps a link to everybody, not only to its ring neighbours"),
];

/// It asks in one round of so many: the answers are long.
const ASKS_EVERY: u64 = 8;
/// How many members' records it asks for at a time.
const ASKED: usize = 100;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(TrafficMaker {
        every: input.span(PARAMS, "every")?,
        notes: input.flag(PARAMS, "notes")?,
        accuse: input.flag(PARAMS, "accuse")?,
        wait: input.span(PARAMS, "wait")?,
        ask: input.flag(PARAMS, "ask")?,
        links: input.flag(PARAMS, "links")?,
        ids: input.ids.to_vec(),
        epoch: 0,
        accused: BTreeMap::new(),
        compared: BTreeSet::new(),
        round: 0,
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct TrafficMaker {
    every: Duration,
    notes: bool,
    accuse: bool,
    wait: Duration,
    ask: bool,
    links: bool,
    ids: Vec<MemberId>,
    epoch: u64,
    /// By member: the epoch at which it was accused last.
    accused: BTreeMap<MemberId, u64>,
    /// The peers with which it has begun a comparison of views.
    compared: BTreeSet<MemberId>,
    round: u64,
    rng: Rng,
}

impl TrafficMaker {
    fn sign(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let tags = self.rng.bytes(TAGS_MAX);
        let note = ctx.note(|note| {
            self.epoch = self.epoch.max(note.epoch) + 1;
            (note.epoch, note.answers, note.tags) = (self.epoch, true, tags);
        });
        if let Some(note) = note {
            ctx.send_records_to_all(&[Bundle::of(ctx.id).note(&note)], &[]);
        }
    }

    /// Accuses everybody who has answered the last time, on one ring.
    fn accuse(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let mut bundles = Vec::new();
        for accused in ctx.neighbours() {
            let Some(seen) = ctx.sees(&accused) else { continue };
            let waits = self.rng.below(self.wait.as_millis() as usize + 1) > self.every.as_millis() as usize;
            if waits || self.accused.insert(accused, seen.epoch) == Some(seen.epoch) {
                continue;
            }
            let ring = ctx.rings_before(&accused).into_iter().find(|ring| seen.mask.enabled(*ring));
            let accusation = ring.and_then(|ring| ctx.accuse(accused, ring));
            bundles.extend(accusation.map(|accusation| Bundle::of(accused).accusation(&accusation)));
        }
        ctx.send_records_to_others(&bundles);
    }

    fn ask(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let some: BTreeSet<_> = (0..ASKED).filter_map(|_| self.rng.pick(&self.ids).copied()).collect();
        let frame = want(&some.into_iter().collect::<Vec<_>>());
        for to in ctx.peers {
            if self.compared.insert(*to) {
                // Its suppliers serve more to a peer that compares views.
                ctx.send_frame(*to, Lane::Sync, ask_root());
            }
            ctx.send_frame(*to, Lane::Records, frame.clone());
        }
    }
}

impl Interceptor for TrafficMaker {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        !self.notes || ctx.send_without_own_note(to, message)
    }

    fn on_receive(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !self.notes || !ctx.has_own_note(message)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        self.round += 1;
        if self.notes {
            self.sign(ctx);
        }
        if self.accuse {
            self.accuse(ctx);
        }
        if self.ask && self.round.is_multiple_of(ASKS_EVERY) {
            self.ask(ctx);
        }
        if self.links {
            let (me, peers) = (ctx.id, ctx.peers);
            let lacking = self.ids.iter().filter(|id| **id != me && !peers.contains(id));
            lacking.take(8).for_each(|id| ctx.dial(*id));
        }
    }
}
