//! Advertises a victim's address as its own.
//!
//! *Goal*: make all of the attacker's ring neighbours dial the victim indefinitely. *Defence*: a
//! member gets at most one dial round every 5 s, with increasing backoff, regardless of its note. A
//! note has at most four addresses (R24).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy = Strategy { name: "reflector", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("victim", "0", "index of the member whose address is advertised"),
    ("every", "\"1s\"", "interval between notes"),
    ("churn", "0.2", "fraction of links to close per note, to force redials"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(Reflector {
        victim: input.member(PARAMS, "victim")?,
        every: input.duration(PARAMS, "every")?,
        churn: input.rate(PARAMS, "churn")?,
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct Reflector {
    victim: Option<MemberId>,
    every: Duration,
    churn: u32,
    rng: Rng,
}

impl Interceptor for Reflector {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        let seen = self.victim.and_then(|victim| ctx.sees(&victim));
        let Some(first) = seen.and_then(|seen| seen.addrs.first().copied()) else { return };

        // Four ports on the same host count as four addresses.
        let addrs: Vec<_> =
            (0..4).map(|offset| SocketAddr::new(first.ip(), first.port() + offset)).collect();
        let note = ctx.note(|note| {
            note.epoch += 1;
            note.addrs = addrs;
        });
        if let Some(note) = note {
            ctx.send_records_to_all(&[Bundle::of(ctx.id).note(&note)], &[]);
        }

        for to in ctx.peers {
            if self.rng.chance(self.churn) {
                ctx.close_link(*to);
            }
        }
    }
}
