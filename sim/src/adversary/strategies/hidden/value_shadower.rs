//! Announces newer values for every correct member, but only delivers outdated sets. It answers
//! each request with a set that is older than any other, and then announces again. It also gives
//! its own values to a single member, the *reader*, so that the reader has a set that its correct
//! peers lack.
//!
//! *Goal*: occupy a reader's requests, and make it penalise correct peers, so that it never obtains
//! the real values. *Defence*: nothing that one peer sends cancels, delays or penalises a request
//! to another peer (R31).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::{read_values_wanted, unsigned_values, values, values_announce},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{Lane, MemberId, internals::VALUES_ASKED_PER_PEER};

pub(super) const STRATEGY: Strategy = Strategy { name: "value-shadower", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("reader", "0", "index of the member from which values are hidden"),
    ("every", "\"100ms\"", "interval between rounds of responses and announcements"),
];

/// A sequence number above that of any real set.
const NUMBER: u64 = 1 << 62;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let reader = input.member(PARAMS, "reader")?.ok_or("`reader` is required")?;
    let colluders = input.colluder_ids();
    let correct = input.ids.iter().filter(|id| **id != reader && !colluders.contains(id));

    // A reader has only a few requests in flight per peer, so colluders divide the owners.
    let rank = input.colluders.iter().position(|member| *member == input.me).unwrap_or(0);
    let owners = correct.skip(rank).step_by(colluders.len()).take(VALUES_ASKED_PER_PEER - 1);

    Ok(Box::new(ValueShadower {
        reader,
        every: input.duration(PARAMS, "every")?,
        owners: owners.copied().collect(),
        wanted: Vec::new(),
        own: None,
    }))
}

#[derive(Debug)]
struct ValueShadower {
    reader: MemberId,
    every: Duration,
    /// The members whose values are hidden.
    owners: Vec<MemberId>,
    /// Short ids of the sets that the reader has requested since the last round.
    wanted: Vec<[u8; 8]>,
    /// The frames that announce and contain the attacker's own set.
    own: Option<[Vec<u8>; 2]>,
}

impl Interceptor for ValueShadower {
    fn on_receive(
        &mut self,
        _: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let Some(wanted) = read_values_wanted(frame) else { return true };
        if from == self.reader {
            self.wanted.extend(wanted);
        }
        false
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        let wanted = core::mem::take(&mut self.wanted);
        let is_wanted = |id: &MemberId| wanted.iter().any(|short| id.0.starts_with(short));

        let [announcement, set] = self.own.get_or_insert_with(|| {
            values(
                ctx.params,
                ctx.id,
                ctx.now.wall.as_unix_millis(),
                &[("value", b"1")],
                ctx.signer,
            )
        });
        let own = if is_wanted(&ctx.id) { set } else { announcement };
        ctx.send_frame(self.reader, Lane::Sync, own.clone());

        for owner in self.owners.iter().filter(|owner| is_wanted(owner)) {
            ctx.send_frame(self.reader, Lane::Sync, unsigned_values(ctx.params, *owner, 0));
        }
        if !self.owners.is_empty() {
            ctx.send_frame(self.reader, Lane::Sync, values_announce(&self.owners, NUMBER));
        }
    }
}
