//! Surrounds a victim with colluders that precede it on many rings, accuse it, and drop all records
//! about it or addressed to it.
//!
//! *Goal*: remove the victim from every view, or leave only Byzantine members in the victim's view.
//! *Defence*: if the number of colluders is within the tolerance, the victim rebuts and disables
//! their rings (R4), and its other neighbours forward its notes (R7, R8). With more colluders
//! around one victim, there is no guarantee (R36): the victim has to keep rebutting.

use crate::{
    adversary::{Param, Strategy, StrategyInput, ring_map::RingMap},
    wire::hello,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{Lane, MemberId, internals::FRAME_RECORDS};

pub(super) const STRATEGY: Strategy = Strategy { name: "eclipse", params: PARAMS, make };

const PARAMS: &[Param] = &[
    (
        "around",
        "",
        "victim that the colluders directly precede; defaults to the member preceded by the most colluders",
    ),
    ("every", "\"200ms\"", "interval between accusation rounds"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(Eclipse {
        victim: input.member(PARAMS, "around")?,
        every: input.duration(PARAMS, "every")?,
        colluders: input.colluder_ids(),
        ids: input.ids.to_vec(),
    }))
}

#[derive(Debug)]
struct Eclipse {
    victim: Option<MemberId>,
    every: Duration,
    colluders: Vec<MemberId>,
    ids: Vec<MemberId>,
}

impl Eclipse {
    /// Returns the member with the most colluders as direct predecessors. Ties go to the lowest id.
    fn pick_victim(&self, ctx: &AdversaryCtx<'_>) -> Option<MemberId> {
        let map = RingMap::new(self.ids.clone(), ctx.params);
        let mut followers: Vec<MemberId> = Vec::new();
        for colluder in &self.colluders {
            let successors = (0..map.k()).filter_map(|ring| map.after(ring, colluder).next());
            followers.extend(successors.filter(|id| !self.colluders.contains(id)));
        }

        let count = |id: &MemberId| followers.iter().filter(|other| *other == id).count();
        followers.iter().max_by_key(|id| (count(id), core::cmp::Reverse(**id))).copied()
    }
}

impl Interceptor for Eclipse {
    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + self.every);

        self.victim = self.victim.or_else(|| self.pick_victim(ctx));
        let Some(victim) = self.victim else { return };

        if let Some(accusations) = ctx.accusations_of(victim) {
            ctx.send_records_to_others(&[accusations]);
        }

        // Claim that the victim is skippable at this epoch, which makes it sign a note (R4).
        let epoch = ctx.sees(&victim).map_or(0, |seen| seen.epoch);
        ctx.send_frame(victim, Lane::Urgent, hello(epoch));
    }

    /// Drops records about the victim, and all records addressed to it.
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Some(victim) = self.victim else { return true };
        match message {
            Message::Frame(_, frame) if to == victim => frame.first() != Some(&FRAME_RECORDS),
            _ => ctx.send_filtered(to, message, |bundle| bundle.id == victim),
        }
    }
}
