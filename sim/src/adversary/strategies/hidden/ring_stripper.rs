//! Tricks a victim into disabling the rings of its correct monitors, and then conceals the victim's
//! crash. The attacker pretends to have left and keeps accusing the correct members, so that the
//! victim must rebut accusations that skip them. It never validly accuses the victim, and it signs
//! a note every second to reset the age of all accusations that skip the attacker itself (R5).
//!
//! *Goal*: in a small cluster, leave no enabled ring on which a correct member directly precedes
//! the victim. *Defence*: only a valid accusation disables a ring (R4), and predecessors on
//! disabled rings raise an alarm (R16).

use crate::{
    adversary::{Param, Strategy, StrategyInput, ring_map::RingMap},
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::MemberId;

pub(super) const STRATEGY: Strategy = Strategy { name: "ring-stripper", params: PARAMS, make };

const PARAMS: &[Param] = &[("victim", "1", "index of the member whose crash is concealed")];
const ROUND: Duration = Duration::from_millis(250);
const ROUNDS_PER_NOTE: u64 = 4;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    let victim = input
        .ids
        .get(input.number(PARAMS, "victim")? as usize)
        .ok_or("`victim` must be a valid member index")?;

    Ok(Box::new(RingStripper {
        victim: *victim,
        ids: input.ids.to_vec(),
        colluders: input.colluder_ids(),
        rings: None,
        round: 0,
    }))
}

#[derive(Debug)]
struct RingStripper {
    victim: MemberId,
    ids: Vec<MemberId>,
    colluders: Vec<MemberId>,
    /// Rings on which a correct member directly precedes the victim.
    rings: Option<Vec<u8>>,
    round: u64,
}

impl Interceptor for RingStripper {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        ctx.send_without_own_accusations(to, message) && ctx.send_without_own_note(to, message)
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        !ctx.has_own_note(message)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + ROUND);
        self.round += 1;

        if self.round % ROUNDS_PER_NOTE == 1 {
            let note = ctx.note(|note| {
                note.epoch += 100 * self.round;
                note.leaving = true;
            });
            let bundle = note.map(|note| Bundle::of(ctx.id).note(&note));
            ctx.send_records_to_all(bundle.as_slice(), &[]);
        }

        let Self { victim, ids, colluders, rings, .. } = self;
        let rings = rings.get_or_insert_with(|| {
            let map = RingMap::new(ids.clone(), ctx.params);
            let is_correct =
                |ring: &u8| map.before(*ring, victim).is_some_and(|id| !colluders.contains(&id));
            (0..map.k()).filter(is_correct).collect()
        });

        let others =
            ctx.neighbours().into_iter().filter(|id| id != victim && !colluders.contains(id));
        let mut bundles: Vec<Bundle> = others.filter_map(|id| ctx.accusations_of(id)).collect();

        let mut against_victim = Bundle::of(*victim);
        for accusation in rings.iter().filter_map(|ring| ctx.accuse(*victim, *ring)) {
            against_victim = against_victim.accusation(&accusation);
        }
        if !against_victim.is_empty() {
            bundles.push(against_victim);
        }

        ctx.send_records_to_all(&bundles, &[]);
    }
}
