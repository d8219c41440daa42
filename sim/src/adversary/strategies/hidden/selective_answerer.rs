//! Falls silent until it is accused, and never rebuts. It then answers the probes of only some
//! observers, or only the last probe of each liveness check.
//!
//! *Goal*: be live in some correct views and down in others, so that they disagree on which
//! accusations are valid and their digests never converge. *Defence*: validity depends on the
//! records alone, and not on the outcome of a liveness check (R2, R12).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    wire::read_probe,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::{net::SocketAddr, time::Duration};
use ifrit_core::{MemberId, internals::DATAGRAM_PACKET};
use std::collections::BTreeMap;

pub(super) const STRATEGY: Strategy = Strategy { name: "selective-answerer", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("share", "0.5", "fraction of the observers that get answers"),
    ("ignore", "0", "number of an observer's probes to ignore before each answer"),
    ("silence", "\"1500ms\"", "time for which all packets are dropped, to provoke an accusation"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(SelectiveAnswerer {
        share_ppm: input.rate(PARAMS, "share")?,
        ignore: input.number(PARAMS, "ignore")?,
        silence: Some(input.duration(PARAMS, "silence")?),
        probes: BTreeMap::new(),
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct SelectiveAnswerer {
    share_ppm: u32,
    ignore: u64,
    /// `None` once the silence has begun.
    silence: Option<Duration>,
    /// Per observer, the number of probes received, or `None` if it gets no answers.
    probes: BTreeMap<SocketAddr, Option<u64>>,
    rng: Rng,
}

impl Interceptor for SelectiveAnswerer {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        !matches!(message, Message::Datagram([DATAGRAM_PACKET, ..]))
            && ctx.send_without_own_note(to, message)
    }

    fn on_packet(&mut self, _: &mut AdversaryCtx<'_>, from: SocketAddr, bytes: &[u8]) -> bool {
        if read_probe(bytes).is_none() {
            return true;
        }

        let probes =
            self.probes.entry(from).or_insert_with(|| self.rng.chance(self.share_ppm).then_some(0));
        let Some(count) = probes else { return false };

        *count += 1;
        count.is_multiple_of(self.ignore + 1)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        match self.silence.take() {
            Some(silence) => {
                ctx.drop_packets(1_000_000);
                ctx.wake_at(ctx.now.mono + silence);
            }
            None => ctx.drop_packets(0),
        }
    }
}
