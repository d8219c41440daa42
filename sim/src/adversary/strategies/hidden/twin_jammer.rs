//! Keeps a victim from learning of a departure that everybody else has seen, by replaying a
//! conflicting note. Two Byzantine members are consecutive predecessors of the victim. The nearer
//! attacker signs three notes with the same epoch, of which the first (lowest hash) declares it
//! departed and the other two declare it live. It sends the second note to all members, and later
//! the first to all but the victim. The colluder with the highest id keeps replaying the third note
//! to the victim.
//!
//! *Goal*: keep the victim from processing the first note, since each replay consumes the owner's
//! rate-limit token (R24). The farther attacker then sends an accusation that skips the nearer
//! attacker, which needs no rebuttal in the victim's view (R4). *Defence*: pending notes are
//! processed in order of precedence: by epoch, then by lowest hash.

use crate::{
    adversary::{Param, Strategy, StrategyInput, ring_map::RingMap},
    wire::{Bundle, read_records},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{MemberId, records::Note};

pub(super) const STRATEGY: Strategy = Strategy { name: "twin-jammer", params: PARAMS, make };

const PARAMS: &[Param] = &[("jam", "true", "whether to replay the third note")];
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
    /// The three notes, lowest hash first. Empty unless this is the nearer attacker.
    notes: Vec<Bundle>,
    /// The third note, which the other two supersede.
    loser: Option<Bundle>,
    round: u64,
}

impl TwinJammer {
    /// Plans an attack on the victim with the fewest ring neighbours whose id is greater than the
    /// jammer's.
    fn plan(&self, ctx: &AdversaryCtx<'_>) -> Option<Plan> {
        let map = RingMap::new(self.ids.clone(), ctx.params);
        let jammer = *self.colluders.iter().max()?;

        let before =
            |ring, id: &MemberId| map.before(ring, id).filter(|id| self.colluders.contains(id));
        let plan = |victim: MemberId, ring| {
            let near = before(ring, &victim)?;
            Some(Plan { victim, ring, near, far: before(ring, &near)?, jammer })
        };

        let neighbours_above_jammer = |plan: &Plan| {
            let beside = |ring| {
                map.before(ring, &plan.victim)
                    .into_iter()
                    .chain(map.after(ring, &plan.victim).next())
            };
            (0..map.k()).flat_map(beside).filter(|id| *id > jammer).count()
        };

        let correct = self.ids.iter().copied().filter(|id| !self.colluders.contains(id));
        correct
            .flat_map(|victim| (0..map.k()).filter_map(move |ring| plan(victim, ring)))
            .min_by_key(neighbours_above_jammer)
    }

    /// Signs three notes with the same epoch and increasing hashes. The first tag byte is the
    /// note's index.
    fn sign(ctx: &mut AdversaryCtx<'_>) -> Option<Vec<Bundle>> {
        (0..=255).find_map(|salt| {
            let sign = |index: u8| {
                ctx.note(|note| {
                    note.epoch += 100;
                    note.leaving = index == 0;
                    note.tags = vec![index, salt];
                })
            };
            let notes: Vec<Note> = (0..3).map(sign).collect::<Option<_>>()?;

            let is_ascending = notes.array_windows().all(|[a, b]| a.hash() < b.hash());
            is_ascending
                .then(|| notes.iter().map(|note| Bundle::of(note.id()).note(note)).collect())
        })
    }

    fn send_notes(&mut self, ctx: &mut AdversaryCtx<'_>, plan: Plan) {
        match self.round {
            0 => {
                self.notes = Self::sign(ctx).expect("one in six salts yields ascending hashes");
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

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        _: MemberId,
        message: Message<'_>,
    ) -> bool {
        if self.loser.is_none()
            && let Message::Frame(_, frame) = message
        {
            let is_loser = |bundle: &Bundle| {
                let note =
                    bundle.note.as_ref().and_then(|bytes| Note::parse(bytes, ctx.params).ok());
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
            self.send_notes(ctx, plan);
        }

        if ctx.id == plan.jammer && self.jam && self.round > 10 {
            if !ctx.peers.contains(&plan.victim) {
                ctx.dial(plan.victim);
            } else if let Some(loser) = self.loser.clone() {
                // Records from an unknown peer are only processed if a current accusation against
                // the receiver depends on them.
                let Some(pretext) = ctx.accuse(plan.victim, plan.ring) else { return };
                let pretext = Bundle::of(plan.victim).accusation(&pretext);
                ctx.send_records(plan.victim, &[loser, pretext]);
            }
        }

        if ctx.id == plan.far && self.round > 30 {
            let accusation = ctx.accuse(plan.victim, plan.ring);
            let bundle =
                accusation.map(|accusation| Bundle::of(plan.victim).accusation(&accusation));
            ctx.send_records_to_others(bundle.as_slice());
        }

        self.round += 1;
    }
}
