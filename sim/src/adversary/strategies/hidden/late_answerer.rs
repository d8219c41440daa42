//! Goes silent until it is accused, then rebuts at the last moment, after sending other notes to
//! exhaust its own rate limit.
//!
//! *Goal*: be repeatedly declared down by only some members, so that their views of the rings
//! diverge. If timers fired while the rebuttal was queued, a member would be removed despite
//! rebutting in time. *Defence*: all queued records about a member are processed before its timer
//! takes effect, even if that means waiting for the rate limit (R5, R24).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{Bundle, read_records},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{MemberId, Mono, crypto::Hash, params::Params};

pub(super) const STRATEGY: Strategy = Strategy { name: "late-answerer", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("silent", "\"1500ms\"", "duration for which all packets are dropped"),
    ("every", "\"6s\"", "interval between silent periods"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(LateAnswerer {
        silent: input.duration(PARAMS, "silent")?,
        every: input.duration(PARAMS, "every")?,
        rng: Rng(input.seed),
        next: input.from,
        phase: Phase::Idle,
        round: 0,
    }))
}

#[derive(Debug)]
struct LateAnswerer {
    silent: Duration,
    every: Duration,
    rng: Rng,
    /// Start of the next silent period.
    next: Mono,
    phase: Phase,
    round: u64,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Idle,
    /// Sending nothing until the given time.
    Silent(Mono),
    /// The note with this epoch and hash was accused, and its rebuttal is held back.
    Delaying {
        epoch: u64,
        hash: Hash,
        until: Mono,
    },
}

impl Interceptor for LateAnswerer {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(self.phase, Phase::Delaying { .. }) || !ctx.has_own_note(message)
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        let accuses = |bundle: &Bundle| bundle.id == ctx.id && !bundle.accusations.is_empty();
        if let Message::Frame(_, frame) = message
            && !matches!(self.phase, Phase::Delaying { .. })
            && read_records(frame).is_some_and(|bundles| bundles.iter().any(accuses))
            && let Some(own) = ctx.note(|_| {})
        {
            // The age of the accusation is unknown, so pick a random delay.
            let steps = u32::try_from(self.rng.below(32)).expect("value is below 32");
            let delay = Params::derive(ctx.params).rebuttal_timeout * (32 + steps) / 60;
            self.phase = Phase::Delaying {
                epoch: own.epoch(),
                hash: *own.hash(),
                until: ctx.now.mono + delay,
            };
        }
        true
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let now = ctx.now.mono;
        let gossip_time = Params::derive(ctx.params).gossip_time;
        ctx.wake_at(now + gossip_time / 16);

        match self.phase {
            Phase::Idle if now >= self.next => {
                ctx.drop_packets(1_000_000);
                self.phase = Phase::Silent(now + self.silent);
                self.next = now + self.every;
            }
            Phase::Silent(until) if now >= until => {
                ctx.drop_packets(0);
                self.phase = Phase::Idle;
            }
            Phase::Delaying { until, .. } if now >= until => {
                self.phase = Phase::Idle;
                let rebuttal = ctx.records_of(&ctx.id);
                ctx.send_records_to_all(rebuttal.as_slice(), &[]);
            }
            Phase::Delaying { epoch, hash, .. } => {
                self.round += 1;
                let tags = self.round.to_be_bytes().to_vec();
                let twin = ctx.note(|note| {
                    note.epoch = epoch;
                    note.tags = tags;
                });

                // A note that superseded the accused note would reset the accusation's age.
                let bundle = twin
                    .filter(|note| *note.hash() > hash)
                    .map(|note| Bundle::of(ctx.id).note(&note));
                ctx.send_records_to_all(bundle.as_slice(), &[]);
            }
            _ => {}
        }
    }
}
