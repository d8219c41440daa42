//! Drops all packets for a moment, and from then on withholds its pongs from a victim. It keeps
//! pinging and accusing the victim.
//!
//! *Goal*: while a victim's other peers are down, convince it that its own links are at fault, so
//! that it stops accusing and a later crash stays hidden. *Defence*: a member monitors and accuses
//! however poor its links seem (R1).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{MemberId, internals::DATAGRAM_PONG};

pub(super) const STRATEGY: Strategy = Strategy { name: "isolator", params: PARAMS, make };

const PARAMS: &[Param] = &[("victim", "1", "index of the member to isolate")];

const ROUND: Duration = Duration::from_millis(500);

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let victim = input.member(PARAMS, "victim")?.ok_or("`victim` is required")?;
    Ok(Box::new(Isolator { victim, round: 0 }))
}

#[derive(Debug)]
struct Isolator {
    victim: MemberId,
    round: u64,
}

impl Interceptor for Isolator {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Datagram(bytes) = message else {
            return ctx.send_without_own_accusations(to, message);
        };
        to != self.victim || bytes.first() != Some(&DATAGRAM_PONG)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + ROUND);

        // One second of silence in every ten causes a miss. Acknowledgements do not end the
        // isolation that follows.
        match self.round % 20 {
            0 => ctx.drop_packets(1_000_000),
            1 => {}
            2 => ctx.drop_packets(0),
            _ => {
                let bundle = ctx.accusations_of(self.victim);
                ctx.send_records(self.victim, bundle.as_slice());
            }
        }
        self.round += 1;
    }
}
