//! Introduces members with certificates of another CA that uses the same network id.
//!
//! *Gain*: any number of identities, and with them all rings around a victim. *Stopped by*: a certificate
//! needs the signature of this network's root. Any other is misbehaviour (R10), and ends the link.

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::{
    crypto::{P256Signer, Signer},
    id::MemberId,
    mask::Mask,
    note::Fields,
    params::Wish,
    time::Wall,
};
use ifrit_node::pki::Authority;

pub(super) const STRATEGY: Strategy = Strategy { name: "sybil", params: PARAMS, make };

const PARAMS: &[Param] =
    &[("count", "10", "how many members it makes"), ("every", "\"500ms\"", "between two shows")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let (count, every) = (input.number(PARAMS, "count")?, input.span(PARAMS, "every")?);
    Ok(Box::new(Sybil { count, every, rng: Rng(input.seed), made: Vec::new() }))
}

#[derive(Debug)]
struct Sybil {
    count: u64,
    every: Duration,
    rng: Rng,
    made: Vec<Bundle>,
}

/// How long its CA and certificates are valid.
const VALIDITY: Duration = Duration::from_secs(30 * 24 * 3600);

impl Sybil {
    fn key(&mut self) -> Option<P256Signer> {
        let mut scalar: [u8; 32] = self.rng.bytes(32).try_into().ok()?;
        scalar[0] &= 0x7f;
        P256Signer::from_scalar(&scalar)
    }

    fn make(&mut self, ctx: &AdversaryCtx<'_>) -> Option<Vec<Bundle>> {
        let (from, until) = (Wall(ctx.now.wall.0 - 3_600_000), ctx.now.wall + VALIDITY);
        let wish = Wish { members: ctx.params.members, rings: Some(ctx.params.rings), ..Wish::default() };
        let ca = Authority::create(self.key()?, ctx.params.id, &wish, from, until).ok()?;
        let count = self.count;
        let one = |serial| {
            let (mut key, id) = (self.key()?, MemberId(self.rng.bytes(32).try_into().ok()?));
            let certificate = ca.issue(&key.public_key(), id, from, until, serial);
            let fields = Fields {
                id,
                epoch: ctx.now.wall.0,
                leaving: false,
                degraded: false,
                answers: true,
                mask: Mask::all(ctx.params.rings),
                addrs: Vec::new(),
                tags: Vec::new(),
            };
            Some(Bundle::of(id).certificate(&certificate).note(&fields.sign(ctx.params, &mut key)))
        };
        (1..=count).map(one).collect()
    }
}

impl Interceptor for Sybil {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);
        if self.made.is_empty() {
            self.made = self.make(ctx).unwrap_or_default();
        }
        ctx.send_records_to_all(&self.made, &[]);
        ctx.redial();
    }
}
