//! Floods its peers with probes that they should relay, and relays none itself.
//!
//! *Goal*: use up the relays, so that members that cannot reach each other report each other down,
//! or use them to amplify a flood. *Defence*: every observer has its own share of a relay's
//! capacity, and a relay sends only one packet for each packet that it receives (R17).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::{is_relayed_probe, relayed_probe},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{MemberId, internals::DATAGRAM_PACKET};

pub(super) const STRATEGY: Strategy = Strategy { name: "relay-flooder", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("victim", "1", "index of the member to which the probes should be relayed"),
    ("rate", "200", "number of probes per second and peer"),
];

const ROUND: Duration = Duration::from_millis(50);
const ROUNDS_PER_SECOND: u64 = 20;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(RelayFlooder {
        victim: input.member(PARAMS, "victim")?.ok_or("`victim` is required")?,
        per_round: input.number(PARAMS, "rate")?.div_ceil(ROUNDS_PER_SECOND),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct RelayFlooder {
    victim: MemberId,
    per_round: u64,
    rng: Rng,
}

impl Interceptor for RelayFlooder {
    fn on_receive(&mut self, _: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Datagram([DATAGRAM_PACKET, packet @ ..]) if is_relayed_probe(packet))
    }

    fn on_packet(&mut self, _: &mut AdversaryCtx<'_>, _: SocketAddr, bytes: &[u8]) -> bool {
        !is_relayed_probe(bytes)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + ROUND);

        for peer in ctx.peers.iter().filter(|peer| **peer != self.victim) {
            for _ in 0..self.per_round {
                let nonce = u128::from(self.rng.bits()).to_be_bytes();
                let probe = relayed_probe(ctx.params, &ctx.id, &self.victim, &nonce);
                ctx.send_datagram(*peer, [&[DATAGRAM_PACKET], &probe[..]].concat());
            }
        }
    }
}
