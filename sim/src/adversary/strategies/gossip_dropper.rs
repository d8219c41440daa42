//! Replies to pings but forwards nothing.
//!
//! *Goal*: stop updates from propagating. *Defence*: updates are sent to several random neighbours
//! (R7), every ping carries a view digest that can trigger a sync (R13), and not all of the 2k ring
//! neighbours are Byzantine.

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
    let (drop, joins) = (input.rate(PARAMS, "drop")?, input.flag(PARAMS, "joins")?);
    Ok(Box::new(GossipDropper { drop, joins, contact: None, rng: Rng(input.seed) }))
}

#[derive(Debug)]
struct GossipDropper {
    drop: u32,
    joins: bool,
    contact: Option<MemberId>,
    rng: Rng,
}

impl Interceptor for GossipDropper {
    fn on_send(&mut self, _: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        match message {
            Message::Frame(..) if self.joins && *self.contact.get_or_insert(to) == to => true,
            Message::Datagram(_) | Message::Frame(_, [FRAME_HELLO, ..]) => true,
            Message::Frame(..) => !self.rng.chance(self.drop),
        }
    }
}
