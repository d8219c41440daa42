//! Falls silent until it is accused, and then answers at the last moment. Before the answer, it sends notes
//! of its own that use up its rate limit.
//!
//! *Gain*: some members would declare it down and others would not, again and again, so their views of the
//! rings would differ. If timers fired while the answer waits, it would be removed although it answered in
//! time. *Stopped by*: a member processes everything that is queued about another before the timer takes
//! effect, even if that must wait for the rate limit (R4, R12).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{Bundle, read_records},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{crypto::Hash, id::MemberId, params::Params, time::Mono};

pub(super) const STRATEGY: Strategy = Strategy { name: "late-answerer", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("silent", "\"1500ms\"", "how long it loses every packet"),
    ("every", "\"6s\"", "between two silences"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let (silent, every) = (input.span(PARAMS, "silent")?, input.span(PARAMS, "every")?);
    let rng = Rng(input.seed);
    Ok(Box::new(LateAnswerer { silent, every, rng, next: input.from, phase: Phase::Calm, round: 0 }))
}

#[derive(Debug)]
struct LateAnswerer {
    silent: Duration,
    every: Duration,
    rng: Rng,
    /// When it falls silent again.
    next: Mono,
    phase: Phase,
    round: u64,
}

#[derive(Clone, Copy, Debug)]
enum Phase {
    Calm,
    /// It sends nothing until then.
    Silent(Mono),
    /// Its note with this epoch and hash was accused, and it will answer at this time.
    Waits(u64, Hash, Mono),
}

impl Interceptor for LateAnswerer {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(self.phase, Phase::Waits(..)) || !ctx.has_own_note(message)
    }

    fn on_receive(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        let accuses = |bundle: &Bundle| bundle.id == ctx.id && !bundle.accusations.is_empty();
        if let Message::Frame(_, frame) = message
            && !matches!(self.phase, Phase::Waits(..))
            && read_records(frame).is_some_and(|bundles| bundles.iter().any(accuses))
            && let Some(own) = ctx.note(|_| {})
        {
            // It does not know how old the accusation is, so it guesses.
            let steps = u32::try_from(self.rng.below(32)).expect("few");
            let wait = Params::derive(ctx.params).answer_time * (32 + steps) / 60;
            self.phase = Phase::Waits(own.epoch(), *own.hash(), ctx.now.mono + wait);
        }
        true
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let (now, delta) = (ctx.now.mono, Params::derive(ctx.params).delta);
        ctx.wake_at(now + delta / 16);
        match self.phase {
            Phase::Calm if now >= self.next => {
                ctx.drop_packets(1_000_000);
                (self.phase, self.next) = (Phase::Silent(now + self.silent), now + self.every);
            }
            Phase::Silent(until) if now >= until => {
                ctx.drop_packets(0);
                self.phase = Phase::Calm;
            }
            Phase::Waits(.., until) if now >= until => {
                self.phase = Phase::Calm;
                let answer = ctx.records_of(&ctx.id);
                ctx.send_records_to_all(answer.as_slice(), &[]);
            }
            Phase::Waits(epoch, hash, _) => {
                self.round += 1;
                let tags = self.round.to_be_bytes().to_vec();
                let another = ctx.note(|note| (note.epoch, note.tags) = (epoch, tags));
                // A note that superseded the accused one would restart the accusation's age.
                let another =
                    another.filter(|note| *note.hash() > hash).map(|note| Bundle::of(ctx.id).note(&note));
                ctx.send_records_to_all(another.as_slice(), &[]);
            }
            _ => {}
        }
    }
}
