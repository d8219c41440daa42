//! Flips one bit in outgoing messages.
//!
//! *Goal*: none; this models faulty hardware. It must neither corrupt other members' views nor
//! cause them to blame a third member. *Defence*: signatures, strict decoding, and closing the link
//! to the sender (R22).

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy = Strategy { name: "bit-flipper", params: PARAMS, make };

const PARAMS: &[Param] = &[("rate", "1.0", "fraction of outgoing packets to corrupt")];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(BitFlipper { rate: input.rate(PARAMS, "rate")?, rng: Rng(input.seed) }))
}

#[derive(Debug)]
struct BitFlipper {
    rate: u32,
    rng: Rng,
}

impl BitFlipper {
    fn flipped(&mut self, bytes: &[u8]) -> Vec<u8> {
        let mut bytes = bytes.to_vec();
        let index = self.rng.below(bytes.len().max(1));
        if let Some(byte) = bytes.get_mut(index) {
            *byte ^= 1 << self.rng.below(8);
        }
        bytes
    }
}

impl Interceptor for BitFlipper {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        if !self.rng.chance(self.rate) {
            return true;
        }

        match message {
            Message::Datagram(bytes) => ctx.send_datagram(to, self.flipped(bytes)),
            Message::Frame(lane, bytes) => ctx.send_frame(to, lane, self.flipped(bytes)),
        }
        false
    }
}
