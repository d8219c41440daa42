//! Announces updates about every member, but never delivers them.
//!
//! *Goal*: make peers wait for the update, so that an accused member's newer note arrives too late.
//! *Defence*: rebuttals are pushed in full, and a request is retried with another member after an
//! eighth of the gossip time (R7).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::announce,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{
    Lane, MemberId,
    internals::{FRAME_RECORDS, FRAME_WANT},
};

pub(super) const STRATEGY: Strategy = Strategy { name: "stalling-announcer", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("every", "\"200ms\"", "interval between announcements"),
    ("accuse", "true", "whether to also send accusations"),
];

/// Maximum number of members per announcement.
const ANNOUNCED_MAX: usize = 200;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(StallingAnnouncer {
        every: input.duration(PARAMS, "every")?,
        accuse: input.flag(PARAMS, "accuse")?,
        ids: input.ids.to_vec(),
        colluders: input.colluder_ids(),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct StallingAnnouncer {
    every: Duration,
    accuse: bool,
    ids: Vec<MemberId>,
    colluders: Vec<MemberId>,
    rng: Rng,
}

impl Interceptor for StallingAnnouncer {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(Lane::Records, [FRAME_RECORDS, ..]))
    }

    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Frame(_, [FRAME_WANT, ..]))
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        let first = self.rng.below(self.ids.len());
        let count = ANNOUNCED_MAX.min(self.ids.len());
        let ids: Vec<_> = self.ids.iter().cycle().skip(first).take(count).copied().collect();

        let announcement = announce(&ids, self.rng.bits() as u8);
        for to in ctx.peers {
            ctx.send_frame(*to, Lane::Records, announcement.clone());
        }

        if self.accuse {
            ctx.accuse_successors(&self.colluders);
        }
    }
}
