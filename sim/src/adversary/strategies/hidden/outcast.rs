//! Ignores its own revocation and keeps running, accusing and redialling. It also sends self-signed
//! revocation lists and replays outdated lists from the CA.
//!
//! *Goal*: remain a member, reinstate revoked members, and remove correct members with forged
//! lists. *Defence*: a list must be signed by the root and be newer than the current list. Messages
//! from a revoked member are ignored (R18).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{read_revocations, revocations},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{
    Lane, MemberId,
    records::{RevocationEntry, RevocationFields, Revocations},
};

pub(super) const STRATEGY: Strategy = Strategy { name: "outcast", params: PARAMS, make };

const PARAMS: &[Param] = &[("every", "\"500ms\"", "interval between rounds")];

/// Validity period of the forged lists.
const VALIDITY: Duration = Duration::from_hours(24);

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(Outcast {
        every: input.duration(PARAMS, "every")?,
        colluders: input.colluder_ids(),
        ids: input.ids.to_vec(),
        rng: Rng(input.seed),
        lists: Vec::new(),
        is_revoked: false,
    }))
}

#[derive(Debug)]
struct Outcast {
    every: Duration,
    colluders: Vec<MemberId>,
    ids: Vec<MemberId>,
    rng: Rng,
    /// Revocation lists issued by the CA, in order of arrival.
    lists: Vec<Revocations>,
    /// Whether any of the lists revokes the attacker.
    is_revoked: bool,
}

impl Outcast {
    /// Forges a revocation list that supersedes all others and names a correct member.
    fn forge(&mut self, ctx: &mut AdversaryCtx<'_>) -> Option<Revocations> {
        let victim = *self.rng.pick(&self.ids).filter(|id| !self.colluders.contains(id))?;
        let entries = vec![RevocationEntry { id: victim, until: ctx.now.wall + VALIDITY }];
        RevocationFields {
            sequence: ctx.now.wall.as_unix_millis(),
            entries,
            succession: Vec::new(),
        }
        .sign(ctx.params, ctx.signer)
    }
}

impl Interceptor for Outcast {
    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        let Message::Frame(_, frame) = message else { return true };
        let Some(list) = read_revocations(frame, ctx.params) else { return true };

        let revokes_me = list.contains(&ctx.id);
        self.is_revoked |= revokes_me;
        if !self.lists.contains(&list) {
            self.lists.push(list);
        }
        !revokes_me
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        let forged = self.forge(ctx);
        let latest = self.lists.iter().map(Revocations::sequence).max();
        let earlier = self.lists.iter().filter(|list| Some(list.sequence()) < latest);
        let lists: Vec<_> = earlier.chain(&forged).map(revocations).collect();

        // Target one peer per round, because a forged list makes the peer close the link.
        if let Some(to) = self.rng.pick(ctx.peers) {
            for list in lists {
                ctx.send_frame(*to, Lane::Urgent, list);
            }
        }

        if self.is_revoked {
            ctx.accuse_successors(&self.colluders);
        }
        ctx.redial();
    }
}
