//! Races each rebuttal with a copy that has a garbage signature.
//!
//! *Goal*: get the genuine rebuttal ignored and the accused declared down, which would work if a
//! failed signature check blocklisted the body. *Defence*: a failure is cached only for that
//! combination of body and signature, and closes the link to the sender (R22).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::{Bundle, read_records},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy = Strategy { name: "signature-racer", params: PARAMS, make };

const PARAMS: &[Param] =
    &[("every", "\"500ms\"", "interval between rounds of accusations and dials")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(SignatureRacer {
        every: input.duration(PARAMS, "every")?,
        colluders: input.colluder_ids(),
    }))
}

#[derive(Debug)]
struct SignatureRacer {
    every: Duration,
    colluders: Vec<MemberId>,
}

impl Interceptor for SignatureRacer {
    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        // Ignore colluders, which would otherwise corrupt and resend each other's copies forever.
        if self.colluders.contains(&from) {
            return true;
        }

        let received = read_records(frame).unwrap_or_default();
        let garbage: Vec<_> = received
            .into_iter()
            .filter(|bundle| !self.colluders.contains(&bundle.id))
            .filter_map(garble)
            .collect();
        if !garbage.is_empty() {
            ctx.send_records_to_all(&garbage, &[from]);
        }
        true
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        ctx.accuse_successors(&self.colluders);
        ctx.redial();
    }
}

/// Corrupts the note's signature, which occupies its last 64 bytes.
fn garble(bundle: Bundle) -> Option<Bundle> {
    let mut note = bundle.note?;
    let middle = note.len() - 40;
    note[middle] ^= 0x55;
    Some(Bundle { note: Some(note), accusations: Vec::new(), ..bundle })
}
