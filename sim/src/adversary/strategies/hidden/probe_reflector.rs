//! Keeps signing notes that advertise changing ports on a victim's host, and answers no probe. The
//! attackers accuse each other, so that every note starts a liveness check at every member.
//!
//! *Goal*: aim the probes of the whole cluster at the victim. *Defence*: addresses that have never
//! answered get one liveness check per observer and ping interval, however many notes name them
//! (R11).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::{Bundle, read_probe},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{MemberId, internals::DATAGRAM_PACKET};

pub(super) const STRATEGY: Strategy = Strategy { name: "probe-reflector", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("victim", "1", "index of the member whose host is advertised"),
    ("every", "\"1s\"", "interval between notes"),
];

/// The advertised ports are `FIRST_PORT` and the next few.
const FIRST_PORT: u16 = 9000;
const PORTS: u64 = 8;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(ProbeReflector {
        victim: input.member(PARAMS, "victim")?.ok_or("`victim` is required")?,
        every: input.duration(PARAMS, "every")?,
        colluders: input.colluder_ids(),
        round: 0,
    }))
}

#[derive(Debug)]
struct ProbeReflector {
    victim: MemberId,
    every: Duration,
    colluders: Vec<MemberId>,
    round: u64,
}

impl ProbeReflector {
    /// Signs and sends a note that advertises four ports on the victim's host.
    fn send_note(&self, ctx: &mut AdversaryCtx<'_>) {
        let Some(victim) = ctx.sees(&self.victim) else { return };
        let Some(host) = victim.addrs.first().map(SocketAddr::ip) else { return };

        let addr =
            |index| SocketAddr::new(host, FIRST_PORT + ((self.round + index) % PORTS) as u16);
        let epoch = ctx.now.wall.as_unix_millis();
        let note = ctx.note(|note| {
            note.epoch = epoch.max(note.epoch + 1);
            note.addrs = (0..4).map(addr).collect();
        });

        if let Some(note) = note {
            ctx.send_records_to_all(&[Bundle::of(ctx.id).note(&note)], &[]);
        }
    }
}

impl Interceptor for ProbeReflector {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Datagram([DATAGRAM_PACKET, ..]))
            && ctx.send_without_own_note(to, message)
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        !ctx.has_own_note(message)
    }

    fn on_packet(&mut self, _: &mut AdversaryCtx<'_>, _: SocketAddr, bytes: &[u8]) -> bool {
        read_probe(bytes).is_none()
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every / 2);
        self.round += 1;

        if self.round % 2 == 1 {
            self.send_note(ctx);
        } else {
            let others = self.colluders.iter().filter(|id| **id != ctx.id).collect::<Vec<_>>();
            let bundles: Vec<_> =
                others.into_iter().filter_map(|id| ctx.accusations_of(*id)).collect();
            ctx.send_records_to_others(&bundles);
        }
    }
}
