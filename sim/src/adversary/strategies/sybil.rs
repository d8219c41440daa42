//! Introduces identities certified by a different CA that uses the same cluster id.
//!
//! *Goal*: create enough identities to surround a victim on every ring. *Defence*: a certificate
//! must be signed by this cluster's root. Sending any other certificate is misbehaviour (R22) and
//! closes the link.

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor},
};
use core::time::Duration;
use ifrit_core::{
    MemberId, Wall,
    crypto::{P256Signer, Signer},
    records::{Mask, NoteFields},
};
use ifrit_node::pki::Authority;

pub(super) const STRATEGY: Strategy = Strategy { name: "sybil", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("count", "10", "number of identities to create"),
    ("every", "\"500ms\"", "interval between rounds"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(Sybil {
        count: input.number(PARAMS, "count")?,
        every: input.duration(PARAMS, "every")?,
        rng: Rng(input.seed),
        identities: Vec::new(),
    }))
}

#[derive(Debug)]
struct Sybil {
    count: u64,
    every: Duration,
    rng: Rng,
    identities: Vec<Bundle>,
}

/// Validity period of the rogue CA and its certificates.
const VALIDITY: Duration = Duration::from_hours(30 * 24);

impl Sybil {
    fn key(&mut self) -> Option<P256Signer> {
        let mut scalar: [u8; 32] = self.rng.bytes(32).try_into().ok()?;
        scalar[0] &= 0x7f;
        P256Signer::from_scalar(&scalar)
    }

    fn create_identities(&mut self, ctx: &AdversaryCtx<'_>) -> Option<Vec<Bundle>> {
        let from = Wall::from_unix_millis(ctx.now.wall.as_unix_millis() - 3_600_000);
        let until = ctx.now.wall + VALIDITY;
        let mut spec = crate::world::default_spec();
        spec.members = ctx.params.members;
        spec.rings = Some(ctx.params.rings);
        let ca = Authority::create(self.key()?, ctx.params.id, &spec, from, until).ok()?;

        let count = self.count;
        let create = |serial| {
            let mut key = self.key()?;
            let id = MemberId(self.rng.bytes(32).try_into().ok()?);
            let certificate = ca.issue(&key.public_key(), id, from, until, serial);

            let fields = NoteFields {
                id,
                epoch: ctx.now.wall.as_unix_millis(),
                leaving: false,
                draining: false,
                rebuttal: true,
                mask: Mask::all(ctx.params.rings),
                addrs: Vec::new(),
                tags: Vec::new(),
                generation: None,
                values: None,
            };
            let note = fields.sign(ctx.params, &mut key);
            Some(Bundle::of(id).certificate(&certificate).note(&note))
        };
        (1..=count).map(create).collect()
    }
}

impl Interceptor for Sybil {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        if self.identities.is_empty() {
            self.identities = self.create_identities(ctx).unwrap_or_default();
        }
        ctx.send_records_to_all(&self.identities, &[]);
        ctx.redial();
    }
}
