//! Two Byzantine members stand next to each other before a victim. The nearer one signs three notes with one
//! epoch. By rising hash they say: degraded, live, live. All get the second, and later all but the victim get
//! the first. The colluder with the highest id sends the victim the third again and again.
//!
//! *Gain*: each repetition takes the owner's token at the victim (R12), so the first note waits there forever.
//! The farther one accuses the victim over the nearer one, and the victim sees no reason to answer (R3).
//! *Stopped by*: waiting notes are taken in the order in which they count: epoch, then lowest hash.

use crate::{
    adversary::{Param, Strategy, StrategyInput, ring_map::RingMap},
    wire::{Bundle, read_records},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{id::MemberId, note::Note};

pub(super) const STRATEGY: Strategy = Strategy { name: "twin-jammer", params: PARAMS, make };

const PARAMS: &[Param] = &[("jam", "true", "whether the third note is repeated")];
const ROUND: Duration = Duration::from_millis(100);

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(TwinJammer {
        jam: input.flag(PARAMS, "jam")?,
        colluders: input.colluder_ids(),
        ids: input.ids.to_vec(),
        plan: None,
        notes: Vec::new(),
        loser: None,
        round: 0,
    }))
}

#[derive(Clone, Copy, Debug)]
struct Plan {
    victim: MemberId,
    ring: u8,
    near: MemberId,
    far: MemberId,
    jammer: MemberId,
}

#[derive(Debug)]
struct TwinJammer {
    jam: bool,
    colluders: Vec<MemberId>,
    ids: Vec<MemberId>,
    plan: Option<Plan>,
    notes: Vec<Bundle>,
    loser: Option<Bundle>,
    round: u64,
}

impl TwinJammer {
    /// Of all possible victims, the one with the fewest ring neighbours whose id is above the jammer's.
    fn plan(&self, ctx: &AdversaryCtx<'_>) -> Option<Plan> {
        let map = RingMap::new(self.ids.clone(), ctx.params);
        let jammer = *self.colluders.iter().max()?;
        let before = |ring, id: &MemberId| map.before(ring, id).filter(|id| self.colluders.contains(id));
        let plan = |victim: MemberId, ring| {
            let near = before(ring, &victim)?;
            Some(Plan { victim, ring, near, far: before(ring, &near)?, jammer })
        };
        let above = |plan: &Plan| {
            let beside =
                |ring| map.before(ring, &plan.victim).into_iter().chain(map.after(ring, &plan.victim).next());
            (0..map.k()).flat_map(beside).filter(|id| *id > jammer).count()
        };
        let correct = self.ids.iter().copied().filter(|id| !self.colluders.contains(id));
        correct.flat_map(|victim| (0..map.k()).filter_map(move |ring| plan(victim, ring))).min_by_key(above)
    }

    /// Three notes of one epoch with rising hashes. The first tag is the place.
    fn sign(ctx: &mut AdversaryCtx<'_>) -> Option<Vec<Bundle>> {
        (0..=255).find_map(|salt| {
            let sign = |place: u8| {
                ctx.note(|note| {
                    (note.epoch, note.degraded, note.tags) =
                        (note.epoch + 100, place == 0, vec![place, salt]);
                })
            };
            let notes: Vec<Note> = (0..3).map(sign).collect::<Option<_>>()?;
            let rises = notes.windows(2).all(|pair| pair[0].hash() < pair[1].hash());
            rises.then(|| notes.iter().map(|note| Bundle::of(note.id()).note(note)).collect())
        })
    }

    fn speak(&mut self, ctx: &mut AdversaryCtx<'_>, plan: Plan) {
        match self.round {
            0 => {
                self.notes = Self::sign(ctx).expect("one salt in six fits");
                self.loser = Some(self.notes[2].clone());
                ctx.send_records_to_all(&self.notes[1..2], &[]);
                if plan.jammer != ctx.id {
                    ctx.dial(plan.jammer);
                }
            }
            10 if plan.jammer != ctx.id => ctx.send_records(plan.jammer, &self.notes[2..]),
            30 => ctx.send_records_to_all(&self.notes[..1], &[plan.victim]),
            _ => {}
        }
    }
}

impl Interceptor for TwinJammer {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let Some(plan) = self.plan else { return true };
        ctx.send_filtered(to, message, |bundle| bundle.id == plan.near && bundle.note.is_some())
    }

    fn on_receive(&mut self, ctx: &mut AdversaryCtx<'_>, _: MemberId, message: Message<'_>) -> bool {
        if let (None, Message::Frame(_, frame)) = (&self.loser, message) {
            let is_loser = |bundle: &Bundle| {
                let note = bundle.note.as_ref().and_then(|bytes| Note::parse(bytes, ctx.params).ok());
                note.is_some_and(|note| note.tags().first() == Some(&2))
            };
            self.loser = read_records(frame).into_iter().flatten().find(is_loser);
        }
        self.notes.is_empty() || !ctx.has_own_note(message)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        self.plan = self.plan.or_else(|| self.plan(ctx));
        let Some(plan) = self.plan else { return };
        ctx.wake_at(ctx.now.mono + ROUND);
        if ctx.id == plan.near {
            self.speak(ctx, plan);
        }
        if ctx.id == plan.jammer && self.jam && self.round > 10 {
            if !ctx.peers.contains(&plan.victim) {
                ctx.dial(plan.victim);
            } else if let Some(loser) = self.loser.clone() {
                // A stranger's records are read if a current accusation of the reader depends on them.
                let Some(pretext) = ctx.accuse(plan.victim, plan.ring) else { return };
                ctx.send_records(plan.victim, &[loser, Bundle::of(plan.victim).accusation(&pretext)]);
            }
        }
        if ctx.id == plan.far && self.round > 30 {
            let accusation = ctx.accuse(plan.victim, plan.ring);
            let bundle = accusation.map(|accusation| Bundle::of(plan.victim).accusation(&accusation));
            ctx.send_records_to_others(bundle.as_slice());
        }
        self.round += 1;
    }
}
