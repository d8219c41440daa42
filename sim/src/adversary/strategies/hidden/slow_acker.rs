//! Requests all records, reads them slowly, and delays its pongs.
//!
//! *Goal*: exhaust peers' memory with queued frames. *Defence*: each lane to a peer has a bounded
//! queue (R23).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    wire::want,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{Lane, MemberId, Mono, internals::DATAGRAM_PONG};
use std::collections::VecDeque;

pub(super) const STRATEGY: Strategy = Strategy { name: "slow-acker", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("delay", "\"120ms\"", "delay added to each pong"),
    ("linger", "\"30s\"", "delay before received frames are read"),
    ("every", "\"500ms\"", "interval between requests for all records"),
];

/// Interval between checks for pongs that are due.
const TICK: Duration = Duration::from_millis(10);
/// Number of members requested per frame.
const IDS_PER_REQUEST: usize = 250;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(SlowAcker {
        delay: input.duration(PARAMS, "delay")?,
        linger: input.duration(PARAMS, "linger")?,
        every: input.duration(PARAMS, "every")?,
        next: Mono::ORIGIN,
        ids: input.ids.to_vec(),
        pongs: VecDeque::new(),
    }))
}

#[derive(Debug)]
struct SlowAcker {
    delay: Duration,
    linger: Duration,
    every: Duration,
    /// Time of the next request for records.
    next: Mono,
    ids: Vec<MemberId>,
    pongs: VecDeque<DelayedPong>,
}

#[derive(Debug)]
struct DelayedPong {
    due: Mono,
    to: MemberId,
    bytes: Vec<u8>,
}

impl Interceptor for SlowAcker {
    fn read_delay(&self) -> Duration {
        self.linger
    }

    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        match message {
            Message::Datagram(bytes @ [DATAGRAM_PONG, ..]) => {
                let due = ctx.now.mono + self.delay;
                self.pongs.push_back(DelayedPong { due, to, bytes: bytes.to_vec() });
                false
            }
            Message::Datagram(_) | Message::Frame(..) => true,
        }
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + TICK);

        while let Some(pong) = self.pongs.pop_front_if(|pong| pong.due <= ctx.now.mono) {
            ctx.send_datagram(pong.to, pong.bytes);
        }

        if self.next <= ctx.now.mono {
            self.next = ctx.now.mono + self.every;
            for page in self.ids.chunks(IDS_PER_REQUEST) {
                let request = want(page);
                for to in ctx.peers {
                    ctx.send_frame(*to, Lane::Records, request.clone());
                }
            }
        }
    }
}
