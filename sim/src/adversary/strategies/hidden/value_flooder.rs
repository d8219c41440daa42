//! Changes its values as often as its budget allows, and gives each new set to a single member,
//! which has to pass it on. It also downloads the sets again from that member.
//!
//! *Goal*: fill the member's uplink, so that its answers to probes are late or lost. *Mitigation*:
//! the value rate bounds the changes (R29), and a peer may download only as much as has changed
//! (R30).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{values, values_want},
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::{Lane, MemberId, VALUES_MAX, internals::VALUES_CHANGE, params::Params};

pub(super) const STRATEGY: Strategy = Strategy { name: "value-flooder", params: PARAMS, make };

const PARAMS: &[Param] =
    &[("to", "0", "index of the member that gets the sets"), ("bytes", "4000", "size of each set")];

/// A sequence number above those with which the attacker's own core supersedes these sets (R32).
const FIRST_NUMBER: u64 = 1 << 62;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(ValueFlooder {
        to: input.member(PARAMS, "to")?.ok_or("`to` is required")?,
        bytes: (input.number(PARAMS, "bytes")? as usize).min(VALUES_MAX / 2),
        members: input.ids.len(),
        colluders: input.colluders.len(),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct ValueFlooder {
    to: MemberId,
    bytes: usize,
    members: usize,
    colluders: usize,
    rng: Rng,
}

impl ValueFlooder {
    /// Returns the time in which the budget refills by the cost of one set.
    fn interval(&self, ctx: &AdversaryCtx<'_>) -> Duration {
        let shares = Params::derive(ctx.params).value_shares(self.members);
        let cost = (VALUES_CHANGE + self.bytes) as u64;
        Duration::from_millis(1000 * cost * shares / u64::from(ctx.params.values_rate))
    }
}

impl Interceptor for ValueFlooder {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.interval(ctx));

        let value = self.rng.bytes(self.bytes);
        let number = FIRST_NUMBER + ctx.now.wall.as_unix_millis();
        let [announcement, set] =
            values(ctx.params, ctx.id, number, &[("value", &value)], ctx.signer);

        // The attacker cannot read a real node's traffic, so it does not wait for the request. That
        // is made by the time that the last packet of the set arrives.
        ctx.send_frame(self.to, Lane::Sync, announcement);
        ctx.send_frame(self.to, Lane::Sync, set);

        // Every colluder's change has raised this attacker's quota.
        for _ in 0..self.colluders {
            ctx.send_frame(self.to, Lane::Sync, values_want(ctx.id));
        }
    }
}
