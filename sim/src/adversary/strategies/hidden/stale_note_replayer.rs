//! Replays old notes, preferring those of accused members.
//!
//! *Goal*: revive old accusations, addresses and masks by replacing a note with an older one.
//! *Defence*: epochs never decrease (R2, R19). An older note costs no signature check (R22), and
//! each frame is charged to its sender (R23).

use super::record_log::RecordLog;
use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{Bundle, read_records},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy =
    Strategy { name: "stale-note-replayer", params: PARAMS, make };

const PARAMS: &[Param] = &[("every", "\"200ms\"", "interval between rounds")];

/// Number of notes sent to each peer per round.
const BATCH_SIZE: usize = 20;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(Replayer {
        every: input.duration(PARAMS, "every")?,
        colluders: input.colluder_ids(),
        received: RecordLog::default(),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct Replayer {
    every: Duration,
    colluders: Vec<MemberId>,
    received: RecordLog,
    rng: Rng,
}

impl Interceptor for Replayer {
    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        for bundle in read_records(frame).unwrap_or_default() {
            if bundle.note.is_some() && bundle.id != ctx.id {
                self.received.insert(Bundle { accusations: Vec::new(), ..bundle });
            }
        }
        true
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        // Current notes become stale as soon as their owners rebut.
        for id in ctx.neighbours() {
            if let Some(old) = ctx.records_of(&id) {
                self.received.insert(old);
            }
        }

        let accused = ctx.accuse_successors(&self.colluders);
        for to in ctx.peers {
            let mut batch = self.received.sample(BATCH_SIZE, &mut self.rng, |_| true);
            batch.extend(
                self.received.sample(BATCH_SIZE, &mut self.rng, |old| accused.contains(&old.id)),
            );
            ctx.send_records(*to, &batch);
        }
    }
}
