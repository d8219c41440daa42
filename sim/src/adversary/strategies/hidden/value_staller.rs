//! Puts a bogus values digest in every pong, and ignores the values sync that follows.
//!
//! *Goal*: keep a newcomer from ever concluding that it has all values, which would work if it had
//! to agree with every peer. *Defence*: a newcomer waits only for the sets that their owners have
//! named, and for at most one detection bound (R31).

use crate::{
    adversary::{Strategy, StrategyInput},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use ifrit_core::{
    MemberId,
    internals::{DATAGRAM_PONG, DATAGRAM_QUIET_PING, FRAME_VALUES_SYNC_REQUEST},
};

pub(super) const STRATEGY: Strategy = Strategy {
    name: "value-staller",
    params: &[],
    make: |_: StrategyInput<'_>| Ok(Box::new(ValueStaller)),
};

/// Offset of the values digest in pongs, after the tag, token and view digest.
const VALUES_AT: usize = 1 + 8 + 16;

#[derive(Debug)]
struct ValueStaller;

/// Sends a pong with the token and view digest of `datagram`.
fn send_bogus_pong(ctx: &mut AdversaryCtx<'_>, to: MemberId, datagram: &[u8]) {
    if let Some(fields) = datagram.get(1..VALUES_AT) {
        ctx.send_datagram(to, [&[DATAGRAM_PONG], fields, b"junk"].concat());
    }
}

impl Interceptor for ValueStaller {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Datagram(pong @ [DATAGRAM_PONG, ..]) = message else { return true };
        send_bogus_pong(ctx, to, pong);
        false
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        if let Message::Datagram(ping @ [DATAGRAM_QUIET_PING, ..]) = message {
            send_bogus_pong(ctx, from, ping);
        }
        !matches!(message, Message::Frame(_, [FRAME_VALUES_SYNC_REQUEST, ..]))
    }
}
