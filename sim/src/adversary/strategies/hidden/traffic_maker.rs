//! Provokes as much traffic as the rules allow. It continuously signs large notes, accuses its
//! successors one ring at a time so that each accusation requires a separate rebuttal, and requests
//! all records from every peer.
//!
//! *Goal*: traffic amplification, where a few bytes from the attacker cause far more traffic at
//! every other member. *Mitigation*: the victim disables the accuser's ring (R4), only one note per
//! member is propagated in each half of a gossip time (R24), and all data that a peer requests is
//! metered (R8).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{Bundle, ask_root, want},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{Lane, MemberId, TAGS_MAX};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const STRATEGY: Strategy = Strategy { name: "traffic-maker", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"450ms\"", "interval between rounds"),
    ("notes", "true", "whether to sign notes"),
    ("accuse", "true", "whether to accuse successors"),
    ("wait", "\"0s\"", "mean delay before each accusation, so that rebuttals propagate separately"),
    ("ask", "true", "whether to request records"),
    ("links", "false", "whether to keep links to all members rather than just ring neighbours"),
];

/// Number of rounds between requests. Requests are infrequent because the responses are large.
const ROUNDS_PER_REQUEST: u64 = 8;
/// Number of members whose records are requested at a time.
const IDS_PER_REQUEST: usize = 100;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(TrafficMaker {
        every: input.duration(PARAMS, "every")?,
        notes: input.flag(PARAMS, "notes")?,
        accuse: input.flag(PARAMS, "accuse")?,
        wait: input.duration(PARAMS, "wait")?,
        ask: input.flag(PARAMS, "ask")?,
        links: input.flag(PARAMS, "links")?,
        ids: input.ids.to_vec(),
        epoch: 0,
        accused: BTreeMap::new(),
        synced: BTreeSet::new(),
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
    /// Epoch at which each member was last accused.
    accused: BTreeMap<MemberId, u64>,
    /// Peers with which a sync has been started.
    synced: BTreeSet<MemberId>,
    round: u64,
    rng: Rng,
}

impl TrafficMaker {
    fn sign(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let tags = self.rng.bytes(TAGS_MAX);
        let note = ctx.note(|note| {
            self.epoch = self.epoch.max(note.epoch) + 1;
            note.epoch = self.epoch;
            note.rebuttal = true;
            note.tags = tags;
        });

        if let Some(note) = note {
            ctx.send_records_to_all(&[Bundle::of(ctx.id).note(&note)], &[]);
        }
    }

    /// Accuses, on a single ring, each successor that has rebutted the previous accusation.
    fn accuse(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let mut bundles = Vec::new();
        for accused in ctx.neighbours() {
            let Some(seen) = ctx.sees(&accused) else { continue };
            let is_delayed = self.rng.below(self.wait.as_millis() as usize + 1)
                > self.every.as_millis() as usize;
            if is_delayed {
                continue;
            }

            let last_accused_epoch = self.accused.insert(accused, seen.epoch);
            if last_accused_epoch == Some(seen.epoch) {
                continue;
            }

            let ring = ctx.rings_before(&accused).into_iter().find(|ring| seen.mask.enabled(*ring));
            if let Some(accusation) = ring.and_then(|ring| ctx.accuse(accused, ring)) {
                bundles.push(Bundle::of(accused).accusation(&accusation));
            }
        }

        ctx.send_records_to_others(&bundles);
    }

    fn request_records(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let sampled: BTreeSet<_> =
            (0..IDS_PER_REQUEST).filter_map(|_| self.rng.pick(&self.ids).copied()).collect();
        let frame = want(&sampled.into_iter().collect::<Vec<_>>());

        for to in ctx.peers {
            let is_first_request = self.synced.insert(*to);
            if is_first_request {
                // Suppliers grant a larger quota to a peer that starts a sync.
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

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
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
        if self.ask && self.round.is_multiple_of(ROUNDS_PER_REQUEST) {
            self.request_records(ctx);
        }

        if self.links {
            let me = ctx.id;
            let peers = ctx.peers;
            let unconnected = self.ids.iter().filter(|id| **id != me && !peers.contains(id));
            for id in unconnected.take(8) {
                ctx.dial(*id);
            }
        }
    }
}
