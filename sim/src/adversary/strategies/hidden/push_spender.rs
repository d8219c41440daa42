//! Uses a decoy accusation to keep a victim from hearing of a second one in time.
//! Two Byzantine members are consecutive predecessors of the victim. They first flood an accusation
//! that is briefly valid everywhere except at the victim. The nearer attacker then gives a direct
//! accusation to a single member that has no link to the victim.
//!
//! *Goal*: use up the one push that each member makes per accused note (R7), so that the second
//! accusation ages before the victim hears of it. *Defence*: the observer reports a member down
//! only if its own probes go unanswered (R12).

use crate::{
    adversary::{Param, Strategy, StrategyInput, ring_map::RingMap},
    wire::{Bundle, announce, records, redirect},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{Lane, MemberId};

pub(super) const STRATEGY: Strategy = Strategy { name: "push-spender", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("spend", "true", "whether to send the first accusation; false gives a control run"),
    ("stall", "false", "whether to also announce records of the victims and never deliver them"),
];

const ROUND: Duration = Duration::from_millis(20);
/// The rounds of each step: 2 s, 2.02 s and 6 s after the start.
const NOTES_AT: u64 = 100;
const SPEND_AT: u64 = 101;
const ACCUSE_AT: u64 = 300;
const END_AT: u64 = 420;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(PushSpender {
        spends: input.flag(PARAMS, "spend")?,
        stalls: input.flag(PARAMS, "stall")?,
        colluders: input.colluder_ids(),
        ids: input.ids.to_vec(),
        plots: None,
        is_near: false,
        round: 0,
    }))
}

#[derive(Debug)]
struct PushSpender {
    spends: bool,
    stalls: bool,
    colluders: Vec<MemberId>,
    ids: Vec<MemberId>,
    plots: Option<Vec<Plot>>,
    /// Whether this attacker has started signing its own notes, as the nearer one of a plot.
    is_near: bool,
    round: u64,
}

/// Three consecutive members on a ring: two attackers and their victim.
#[derive(Clone, Copy, Debug)]
struct Plot {
    far: MemberId,
    near: MemberId,
    victim: MemberId,
    ring: u8,
    /// A correct member that is not a ring neighbour of the victim.
    observer: MemberId,
}

impl PushSpender {
    /// Assigns at most one victim to each attacker.
    fn assign(&self, ctx: &AdversaryCtx<'_>) -> Vec<Plot> {
        let map = RingMap::new(self.ids.clone(), ctx.params);
        let is_colluder = |id: &MemberId| self.colluders.contains(id);

        let mut plots: Vec<Plot> = Vec::new();
        for near in self.colluders.iter().copied() {
            let plot = (0..map.k()).find_map(|ring| {
                let far = map.before(ring, &near).filter(is_colluder)?;
                let victim = map.after(ring, &near).next().filter(|id| !is_colluder(id))?;

                let is_adjacent = |id: &MemberId, ring| {
                    map.before(ring, id) == Some(victim) || map.before(ring, &victim) == Some(*id)
                };
                let is_free = |id: &MemberId| {
                    *id != victim
                        && !is_colluder(id)
                        && plots.iter().all(|plot| plot.observer != *id)
                        && !(0..map.k()).any(|ring| is_adjacent(id, ring))
                };
                let observer = self.ids.iter().copied().find(is_free)?;

                let is_new = plots.iter().all(|plot| plot.victim != victim);
                is_new.then_some(Plot { far, near, victim, ring, observer })
            });
            plots.extend(plot);
        }
        plots
    }

    /// Takes the nearer attacker's step for the current round, if there is one.
    fn act_as_near(&mut self, ctx: &mut AdversaryCtx<'_>, plot: &Plot) {
        let me = ctx.id;
        match self.round {
            0 => {
                let peers = ctx.peers;
                for id in self.ids.iter().filter(|id| **id != me && !peers.contains(id)) {
                    ctx.dial(*id);
                }
            }
            NOTES_AT => {
                self.is_near = true;
                Self::send_notes(ctx, plot.victim);
            }
            ACCUSE_AT => {
                // A peer with an open request may send any record.
                let unknown = MemberId(me.0.map(|byte| !byte));
                ctx.send_frame(plot.observer, Lane::Urgent, redirect(&[unknown], 0));
                if let Some(bundle) = Self::accusation(ctx, plot) {
                    ctx.send_frame(plot.observer, Lane::Urgent, records(&[bundle]));
                }
            }
            _ => {}
        }
    }

    fn send_notes(ctx: &mut AdversaryCtx<'_>, victim: MemberId) {
        // The first four notes empty everybody's bucket, so that the fifth spreads slowly. Until
        // it arrives, the fourth lets accusations skip this attacker.
        for number in 1..=5 {
            let note = ctx.note(|note| {
                note.epoch += 100 * number;
                note.leaving = number == 4;
            });

            let bundle = note.map(|note| Bundle::of(ctx.id).note(&note));
            match number {
                5 => ctx.send_records(victim, bundle.as_slice()),
                _ => ctx.send_records_to_all(bundle.as_slice(), &[victim]),
            }
        }
    }

    fn accusation(ctx: &mut AdversaryCtx<'_>, plot: &Plot) -> Option<Bundle> {
        Some(Bundle::of(plot.victim).accusation(&ctx.accuse(plot.victim, plot.ring)?))
    }
}

impl Interceptor for PushSpender {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let is_stalling = self.stalls && (ACCUSE_AT..END_AT).contains(&self.round);
        if is_stalling && matches!(message, Message::Frame(Lane::Records, _)) {
            return false;
        }

        let me = ctx.id;
        let plots = self.plots.as_deref().unwrap_or_default();
        ctx.send_filtered(to, message, |bundle| {
            (self.is_near && bundle.id == me) || plots.iter().any(|plot| plot.victim == bundle.id)
        })
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        !(self.is_near && ctx.has_own_note(message))
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        let plots = self.plots.take().unwrap_or_else(|| self.assign(ctx));
        let me = ctx.id;
        for plot in plots.iter().filter(|plot| plot.near == me) {
            self.act_as_near(ctx, plot);
        }

        if self.round == SPEND_AT && self.spends {
            for plot in plots.iter().filter(|plot| plot.far == me) {
                let bundle = Self::accusation(ctx, plot);
                ctx.send_records_to_all(bundle.as_slice(), &[plot.victim]);
            }
        }

        let is_stalling = self.stalls && (ACCUSE_AT - 10..END_AT).contains(&self.round);
        if is_stalling && !plots.is_empty() && self.round.is_multiple_of(2) {
            let victims: Vec<_> = plots.iter().map(|plot| plot.victim).collect();
            for to in ctx.neighbours() {
                ctx.send_frame(to, Lane::Records, announce(&victims, self.round as u8));
            }
        }

        self.plots = Some(plots);
        self.round += 1;
        if self.round <= END_AT {
            ctx.wake_at(ctx.now.mono + ROUND);
        }
    }
}
