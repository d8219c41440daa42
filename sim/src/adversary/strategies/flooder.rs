//! Sends valid but redundant messages: records that every member already has, and requests for all
//! records.
//!
//! *Goal*: keep peers so busy that they only process a rebuttal after the timeout. *Defence*: a
//! known record costs no signature check (R22); each frame is charged to its sender, and reading is
//! paused on a link that exceeds its work budget (R23); each member is served a limited number of
//! bytes (R8); timers are paused during a flood (R5).

use crate::{
    adversary::{BUNDLES_PER_FRAME, Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{Bundle, pack_same, records, want},
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::{Lane, MemberId, internals::WANT_MAX};
use std::collections::BTreeSet;

pub(super) const STRATEGY: Strategy = Strategy { name: "flooder", params: PARAMS, make };

/// Maximum number of empty records per frame.
const EMPTY_MAX: usize = 1872;
/// Maximum number of members whose records are sent again in one round.
const KNOWN_MAX: usize = 100;

const PARAMS: &[Param] = &[
    ("every", "\"20ms\"", "interval between frames to each peer"),
    ("records", "20", "known records per frame"),
    ("wants", "50", "members requested per frame"),
    ("frames", "1", "frames of each kind per burst; frames that QUIC does not accept are dropped"),
    (
        "same",
        "false",
        "whether to use identical entries and empty records, so that 256 requests fit in 51 bytes",
    ),
    ("to", "", "if set, flood only this member"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(Flooder {
        every: input.duration(PARAMS, "every")?,
        records: input.number(PARAMS, "records")? as usize,
        wants: input.number(PARAMS, "wants")?.min(WANT_MAX as u64) as usize,
        frames: input.number(PARAMS, "frames")? as usize,
        same: input.flag(PARAMS, "same")?,
        to: input.member(PARAMS, "to")?,
        ids: input.ids.to_vec(),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct Flooder {
    every: Duration,
    records: usize,
    wants: usize,
    frames: usize,
    same: bool,
    to: Option<MemberId>,
    ids: Vec<MemberId>,
    rng: Rng,
}

impl Interceptor for Flooder {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        let target = self.to;
        let victims = ctx.peers.iter().filter(move |id| target.is_none_or(|target| target == **id));

        let mut frames = Vec::new();
        for round in 0..self.frames {
            if !self.same {
                frames = self.distinct_frames(ctx);
            } else if round == 0 {
                frames = self.identical_frames();
            }

            for to in victims.clone() {
                for (lane, frame) in &frames {
                    ctx.send_frame(*to, *lane, frame.clone());
                }
            }
        }
    }
}

impl Flooder {
    /// Samples distinct members, because a frame must not contain the same member twice.
    fn sample_ids(&mut self, count: usize) -> Vec<MemberId> {
        let sampled: BTreeSet<_> =
            (0..count).filter_map(|_| self.rng.pick(&self.ids).copied()).collect();
        sampled.into_iter().collect()
    }

    fn distinct_frames(&mut self, ctx: &AdversaryCtx<'_>) -> Vec<(Lane, Vec<u8>)> {
        let known: Vec<Bundle> = self
            .sample_ids(self.records.min(KNOWN_MAX))
            .iter()
            .filter_map(|id| ctx.records_of(id))
            .collect();
        let pages = known.chunks(BUNDLES_PER_FRAME).map(|page| (Lane::Urgent, records(page)));
        let mut frames: Vec<_> = pages.collect();

        let wanted = self.sample_ids(self.wants);
        frames.push((Lane::Records, want(&wanted)));
        frames
    }

    fn identical_frames(&mut self) -> Vec<(Lane, Vec<u8>)> {
        let id = self.sample_ids(1)[0];
        let mut frames = Vec::new();

        let record_count = self.records.min(EMPTY_MAX);
        if record_count > 0 {
            let empty = records(&vec![Bundle::of(id); record_count]);
            frames.push((Lane::Urgent, pack_same(&empty, record_count)));
        }
        if self.wants > 0 {
            let request = want(&vec![id; self.wants]);
            frames.push((Lane::Urgent, pack_same(&request, self.wants)));
        }
        frames
    }
}
