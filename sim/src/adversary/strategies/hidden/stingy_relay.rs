//! Relays just enough answers to remain each observer's choice, but too few for a member to return.
//!
//! *Goal*: keep a member down at an observer that reaches it only through relays. *Defence*: every
//! round of a check also goes through a backup relay (R17).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::read_answer,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{MemberId, Mono, internals::DATAGRAM_PACKET};
use std::collections::BTreeMap;

pub(super) const STRATEGY: Strategy = Strategy { name: "stingy-relay", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("victim", "1", "index of the member whose answers are withheld"),
    (
        "delay",
        "\"2370ms\"",
        "delay of a train's third answer, which displaces other relays as the check ends",
    ),
];

/// Silence after which an answer is taken to belong to a new train.
const TRAIN_GAP: Duration = Duration::from_millis(200);

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(StingyRelay {
        victim: input.member(PARAMS, "victim")?.ok_or("`victim` is required")?,
        delay: input.duration(PARAMS, "delay")?,
        trains: BTreeMap::new(),
        delayed: Vec::new(),
    }))
}

#[derive(Debug)]
struct StingyRelay {
    victim: MemberId,
    delay: Duration,
    /// For each observer, the time of the last answer, and the number of answers in its train.
    trains: BTreeMap<MemberId, (Mono, u32)>,
    delayed: Vec<(Mono, MemberId, Vec<u8>)>,
}

impl Interceptor for StingyRelay {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Message::Datagram(datagram @ [DATAGRAM_PACKET, packet @ ..]) = message else {
            return true;
        };
        if read_answer(packet).is_none_or(|from| from != self.victim.0[..8]) {
            return true;
        }

        let now = ctx.now.mono;
        let (last, count) = self.trains.entry(to).or_default();
        *count = if now.since(*last) > TRAIN_GAP { 1 } else { *count + 1 };
        *last = now;

        if *count == 3 {
            self.delayed.push((now + self.delay, to, datagram.to_vec()));
            ctx.wake_at(self.delayed[0].0);
        }
        *count == 1
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let now = ctx.now.mono;
        for (_, to, datagram) in self.delayed.extract_if(.., |(due, ..)| *due <= now) {
            ctx.send_datagram(to, datagram);
        }

        if let Some((due, ..)) = self.delayed.first() {
            ctx.wake_at(*due);
        }
    }
}
