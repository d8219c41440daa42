//! Sends value frames of every kind in random order: false announcements and requests, replays of
//! the frames that it has received, unsigned sets, and versions of its own set that only some peers
//! get. It also ignores half of the requests, and corrupts a few frames.
//!
//! *Goal*: find any sequence of frames that delays another member's values. *Defence*: requests,
//! penalties and budgets are kept per peer (R31).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{read_values, read_values_wanted, unsigned_values, values, values_announce},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{
    Lane, MemberId,
    internals::{
        FRAME_VALUES, FRAME_VALUES_ANNOUNCE, FRAME_VALUES_PUSH, FRAME_VALUES_SYNC_REQUEST,
        FRAME_VALUES_SYNC_RESPONSE, FRAME_VALUES_WANT,
    },
};

pub(super) const STRATEGY: Strategy = Strategy { name: "value-fuzzer", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"100ms\"", "interval between frames to each peer"),
    ("corrupt", "0.002", "fraction of frames with a flipped bit, which may cost the link"),
];

/// Maximum number of frames kept for replay.
const FRAMES_MAX: usize = 256;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(ValueFuzzer {
        every: input.duration(PARAMS, "every")?,
        corrupt_ppm: input.rate(PARAMS, "corrupt")?,
        ids: input.ids.to_vec(),
        frames: Vec::new(),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct ValueFuzzer {
    every: Duration,
    corrupt_ppm: u32,
    ids: Vec<MemberId>,
    /// A sample of the value frames seen so far.
    frames: Vec<Vec<u8>>,
    rng: Rng,
}

impl ValueFuzzer {
    fn keep(&mut self, frame: Vec<u8>) {
        if self.frames.len() == FRAMES_MAX {
            self.frames.swap_remove(self.rng.below(FRAMES_MAX));
        }
        self.frames.push(frame);
    }

    /// Returns a random frame. It is about `owner`, unless it is a replay or the attacker's own
    /// set.
    fn frame(&mut self, ctx: &mut AdversaryCtx<'_>, owner: MemberId) -> Option<Vec<u8>> {
        let stored = ctx.member?.view().values_number(&owner);
        let number = [0, stored, stored.saturating_add(1), u64::MAX][self.rng.below(4)];
        let retag = |tag, frame: &[u8]| [&[tag], &frame[1..]].concat();

        Some(match self.rng.below(8) {
            0 | 1 => values_announce(&[owner], number),
            2 => retag(FRAME_VALUES_WANT, &values_announce(&[owner], number)),
            // Newer unsigned sets would mostly get the attacker disconnected.
            3 => unsigned_values(ctx.params, owner, self.rng.below(2) as u64),
            4 => {
                let value = self.rng.bytes(4);
                let [announcement, set] = values(
                    ctx.params,
                    ctx.id,
                    ctx.now.wall.as_unix_millis(),
                    &[("value", &value)],
                    ctx.signer,
                );
                // A push is a set preceded by the number of its base.
                let push = [&[FRAME_VALUES_PUSH, 0], &set[1..]].concat();
                self.keep(set);
                if self.rng.chance(500_000) { push } else { announcement }
            }
            _ => self.rng.pick(&self.frames)?.clone(),
        })
    }

    fn send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, owner: MemberId) {
        let Some(mut frame) = self.frame(ctx, owner) else { return };
        if self.rng.chance(self.corrupt_ppm) {
            let index = self.rng.below(frame.len());
            frame[index] ^= 1 << self.rng.below(8);
        }
        ctx.send_frame(to, Lane::Sync, frame);
    }
}

impl Interceptor for ValueFuzzer {
    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        let Message::Frame(_, frame @ [tag, ..]) = message else { return true };
        match *tag {
            // The core must not supersede the sets that the attacker has signed in its name.
            FRAME_VALUES
                if read_values(frame).is_some_and(|(id, ..)| ctx.id.0.starts_with(&id)) =>
            {
                return false;
            }
            FRAME_VALUES | FRAME_VALUES_ANNOUNCE | FRAME_VALUES_SYNC_RESPONSE => {
                self.keep(frame.to_vec())
            }
            FRAME_VALUES_WANT | FRAME_VALUES_SYNC_REQUEST if self.rng.chance(500_000) => {
                self.keep(frame.to_vec());
                for short in read_values_wanted(frame).unwrap_or_default() {
                    if let Some(owner) = self.ids.iter().find(|id| id.0.starts_with(&short)) {
                        self.send(ctx, from, *owner);
                    }
                }
                return false;
            }
            _ => {}
        }
        true
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        ctx.redial();
        for to in ctx.peers {
            let owner = self.ids[self.rng.below(self.ids.len())];
            self.send(ctx, *to, owner);
        }
    }
}
