//! Manipulates its ring mask to choose its accusers: it disables the rings of correct monitors,
//! keeps changing the mask, and sends illegal masks. One colluder then crashes, and the others do
//! not accuse it.
//!
//! *Goal*: keep the crashed member in every view by disabling the rings of all its correct
//! monitors. *Defence*: disabling more rings than the tolerance is misbehaviour, so a majority of
//! the rings stays enabled. If the number of Byzantine predecessors is within the tolerance, one of
//! these rings has a correct monitor. Otherwise, alarms and audits find the crash (R15, R16).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{MemberId, Mono, records::Mask};

pub(super) const STRATEGY: Strategy = Strategy { name: "mask-abuser", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"1s\"", "interval between notes"),
    ("illegal", "0.0", "fraction of notes that disable more rings than the tolerance allows"),
    ("crash", "\"30s\"", "delay until the `around` member, or else the first colluder, crashes"),
    ("around", "", "index of the member that crashes; the colluders directly precede it"),
    ("inside", "true", "whether the `around` member is itself Byzantine"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let first = input.colluders.first().map(|number| input.ids[*number]);
    let crashing = input.member(PARAMS, "around")?.or(first);

    Ok(Box::new(MaskAbuser {
        every: input.duration(PARAMS, "every")?,
        illegal: input.rate(PARAMS, "illegal")?,
        crash: input.duration(PARAMS, "crash")?,
        crashes: input.flag(PARAMS, "inside")? && crashing == Some(input.ids[input.me]),
        end: None,
        colluders: input.colluder_ids(),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct MaskAbuser {
    every: Duration,
    illegal: u32,
    crash: Duration,
    /// Whether this attacker is the one that crashes.
    crashes: bool,
    /// Time of the crash. Set on the first wakeup.
    end: Option<Mono>,
    colluders: Vec<MemberId>,
    rng: Rng,
}

impl MaskAbuser {
    /// Returns a mask that disables up to `disabled_max` randomly chosen rings with correct
    /// monitors.
    fn mask(&mut self, ctx: &AdversaryCtx<'_>, disabled_max: usize) -> Mask {
        let explained = ctx.member.and_then(|member| member.view().explain(&ctx.id));
        let monitors = explained.map(|explained| explained.monitors).unwrap_or_default();
        let mut correct_rings: Vec<u8> = monitors
            .into_iter()
            .filter(|(_, monitor)| !self.colluders.contains(monitor))
            .map(|(ring, _)| ring)
            .collect();

        let mut mask = Mask::all(ctx.params.rings);
        for _ in 0..disabled_max.min(correct_rings.len()) {
            let index = self.rng.below(correct_rings.len());
            mask.disable(correct_rings.swap_remove(index));
        }
        mask
    }
}

impl Interceptor for MaskAbuser {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        ctx.send_without_own_accusations(to, message)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        let end = *self.end.get_or_insert(ctx.now.mono + self.crash);
        if self.crashes && ctx.now.mono >= end {
            ctx.crash();
            return;
        }

        let t = usize::from(ctx.params.tolerance());
        let disabled_max = if self.rng.chance(self.illegal) { t + 1 } else { t };
        let mask = self.mask(ctx, disabled_max);

        let note = ctx.note(|note| {
            note.epoch += 1;
            note.mask = mask;
        });
        if let Some(note) = note {
            ctx.send_records_to_all(&[Bundle::of(ctx.id).note(&note)], &[]);
        }

        ctx.redial();
    }
}
