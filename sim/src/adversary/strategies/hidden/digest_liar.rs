//! Puts a bogus view digest in every ping and pong, replies to every ping, and stalls many of the
//! resulting syncs.
//!
//! *Goal*: make every ping trigger a full sync, crowding out productive syncs. *Defence*: a sync
//! that yields no updates is charged to the peer. After three such syncs, further syncs back off
//! from 1 s to 60 s, and each has a deadline (R8).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use ifrit_core::{
    MemberId,
    internals::{DATAGRAM_PONG, DATAGRAM_QUIET_PING, FRAME_SYNC_RESPONSE},
};

pub(super) const STRATEGY: Strategy = Strategy { name: "digest-liar", params: PARAMS, make };

const PARAMS: &[Param] = &[("stall", "0.5", "fraction of sync responses to withhold")];

/// Byte range of the digest in pings and pongs, after the tag and token.
const DIGEST_AT: core::ops::Range<usize> = 9..25;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(DigestLiar { stall: input.rate(PARAMS, "stall")?, rng: Rng(input.seed) }))
}

#[derive(Debug)]
struct DigestLiar {
    stall: u32,
    rng: Rng,
}

impl DigestLiar {
    /// Sends a copy of a datagram with a random digest. Returns `false` if it is too short to hold
    /// a digest.
    fn send_bogus_digest(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        to: MemberId,
        bytes: &[u8],
    ) -> bool {
        let mut bytes = bytes.to_vec();
        let Some(digest) = bytes.get_mut(DIGEST_AT) else { return false };

        digest.copy_from_slice(&self.rng.bytes(16));
        ctx.send_datagram(to, bytes);
        true
    }
}

impl Interceptor for DigestLiar {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        match message {
            Message::Datagram(bytes) => !self.send_bogus_digest(ctx, to, bytes),
            Message::Frame(_, [FRAME_SYNC_RESPONSE, ..]) => !self.rng.chance(self.stall),
            Message::Frame(..) => true,
        }
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        if let Message::Datagram([DATAGRAM_QUIET_PING, rest @ ..]) = message {
            self.send_bogus_digest(ctx, from, &[&[DATAGRAM_PONG], rest].concat());
        }
        true
    }
}
