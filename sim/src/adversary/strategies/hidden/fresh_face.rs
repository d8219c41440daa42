//! Accuses members whose clocks are behind, while dating its own notes so far ahead that the
//! victims reject them.
//!
//! *Goal*: make the accusation valid in every view except the victim's, where the accuser is
//! unknown and no rebuttal is issued. *Defence*: a known member's note is never rejected because of
//! its date (R20), and an accusation is no older than the newest note it depends on (R5).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{MemberId, Mono};

pub(super) const STRATEGY: Strategy = Strategy { name: "fresh-face", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("margin", "\"5s\"", "notes are dated ahead by the max clock skew minus this margin"),
    ("every", "\"1s\"", "interval between notes"),
    ("accuses", "\"250ms\"", "interval between accusation rounds"),
    ("wait", "\"6s\"", "delay between the first note and the first accusation"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(FreshFace {
        margin: input.duration(PARAMS, "margin")?,
        every: input.duration(PARAMS, "every")?,
        accuses: input.duration(PARAMS, "accuses")?,
        wait: input.duration(PARAMS, "wait")?,
        colluders: input.colluder_ids(),
        epoch: 0,
        started: None,
        next: Mono::ORIGIN,
    }))
}

#[derive(Debug)]
struct FreshFace {
    margin: Duration,
    every: Duration,
    accuses: Duration,
    wait: Duration,
    colluders: Vec<MemberId>,
    epoch: u64,
    started: Option<Mono>,
    /// Time of the next note.
    next: Mono,
}

impl FreshFace {
    /// Returns the attacker's certificate with a note that is rejected only by members whose clocks
    /// are behind by more than the margin.
    fn postdated_bundle(&mut self, ctx: &mut AdversaryCtx<'_>) -> Option<Bundle> {
        let max_clock_skew = Duration::from_secs(ctx.params.max_clock_skew_s.into());
        let date = ctx.now.wall + max_clock_skew.saturating_sub(self.margin);
        self.epoch = date.as_unix_millis().max(self.epoch + 1);

        let epoch = self.epoch;
        let note = ctx.note(|note| note.epoch = epoch)?;
        Some(ctx.records_of(&ctx.id)?.note(&note))
    }
}

impl Interceptor for FreshFace {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        ctx.send_without_own_note(to, message)
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        !ctx.has_own_note(message)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let now = ctx.now.mono;
        ctx.wake_at(now + self.accuses);
        let started = *self.started.get_or_insert(now);

        if self.next <= now {
            self.next = now + self.every;
            let bundle = self.postdated_bundle(ctx);
            ctx.send_records_to_all(bundle.as_slice(), &[]);
        }

        if now.since(started) > self.wait {
            ctx.accuse_successors(&self.colluders);
        }
    }
}
