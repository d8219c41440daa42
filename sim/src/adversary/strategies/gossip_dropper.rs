//! Replies to pings but forwards nothing.
//!
//! *Goal*: stop updates from propagating. *Defence*: updates are sent to several random neighbours
//! (R7), every ping carries a view digest that can trigger a sync (R8), and not all of a member's
//! ring neighbours, two per ring, are Byzantine.

use crate::{
    adversary::{Param, Strategy, StrategyInput},
    rng::Rng,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use ifrit_core::{MemberId, internals::FRAME_HELLO};

pub(super) const STRATEGY: Strategy = Strategy { name: "gossip-dropper", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("drop", "1.0", "fraction of outgoing frames to drop"),
    ("joins", "false", "drop nothing on the first link, so that a newcomer is discovered"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(GossipDropper {
        drop: input.rate(PARAMS, "drop")?,
        joins: input.flag(PARAMS, "joins")?,
        contact: None,
        rng: Rng(input.seed),
    }))
}

#[derive(Debug)]
struct GossipDropper {
    drop: u32,
    joins: bool,
    /// The recipient of the first frame, if `joins` is set.
    contact: Option<MemberId>,
    rng: Rng,
}

impl Interceptor for GossipDropper {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        if self.joins && matches!(message, Message::Frame(..)) {
            let contact = *self.contact.get_or_insert(to);
            if to == contact {
                return true;
            }
        }

        match message {
            Message::Datagram(_) | Message::Frame(_, [FRAME_HELLO, ..]) => true,
            Message::Frame(..) => !self.rng.chance(self.drop),
        }
    }
}
