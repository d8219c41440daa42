//! Hides live members from a newcomer. While the newcomer is joining, the attackers send it
//! accusations that skip live members, and it parks these accusations. The chain of accusations
//! starts at a *root*: an attacker that stays accused forever, because it keeps signing notes with
//! the same epoch and ever lower hashes.
//!
//! *Goal*: keep the newcomer from ever reporting the accused members up. They never learn of the
//! parked accusations, so none of them rebuts. *Defence*: a newcomer runs a liveness check of every
//! member, regardless of any accusations (R13).

use crate::{
    adversary::{Param, Strategy, StrategyInput, ring_map::RingMap},
    wire::{Bundle, announce, read_records, records},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{Lane, MemberId, records::Note};

pub(super) const STRATEGY: Strategy = Strategy { name: "presumer", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("roots", "3", "number of attackers that stay accused"),
    ("depth", "12", "greatest ring distance between an accuser and its victim"),
];

const ROUND: Duration = Duration::from_millis(25);
const ROUNDS_PER_NOTE: u64 = 60;
/// Rounds after the link to the newcomer at which to accuse, and to stop delaying its join.
const ACCUSE_AT: u64 = 40;
const RELEASE_AT: u64 = 60;
/// Number of notes that each root signs for its one epoch: enough for five minutes.
const TWINS: u32 = 200;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(Presumer {
        roots_max: input.number(PARAMS, "roots")? as usize,
        depth: input.number(PARAMS, "depth")? as usize,
        colluders: input.colluder_ids(),
        ids: input.ids.to_vec(),
        roots: None,
        twins: None,
        round: 0,
        linked_rounds: 0,
    }))
}

#[derive(Debug)]
struct Presumer {
    roots_max: usize,
    depth: usize,
    colluders: Vec<MemberId>,
    /// The last id is the newcomer's.
    ids: Vec<MemberId>,
    /// Attackers that directly follow another attacker on some ring.
    roots: Option<Vec<MemberId>>,
    /// Unsent notes of one epoch, lowest hash first. `None` unless this attacker is a root.
    twins: Option<Vec<Note>>,
    round: u64,
    /// Rounds for which this attacker has had a link to the newcomer.
    linked_rounds: u64,
}

impl Presumer {
    /// Returns the roots, and signs this attacker's notes if it is one of them.
    fn assign(&mut self, ctx: &mut AdversaryCtx<'_>) -> Vec<MemberId> {
        let map = RingMap::new(self.ids.clone(), ctx.params);
        let follows_colluder = |id: &MemberId| {
            let mut before = (0..map.k()).filter_map(|ring| map.before(ring, id));
            before.any(|other| self.colluders.contains(&other))
        };
        let roots = self.colluders.iter().copied().filter(follows_colluder);
        let roots: Vec<_> = roots.take(self.roots_max).collect();

        if roots.contains(&ctx.id) {
            let twin = |salt: u32| {
                ctx.note(|note| {
                    note.epoch += 100;
                    note.tags = salt.to_be_bytes().to_vec();
                })
            };
            let mut twins: Vec<Note> = (0..TWINS).filter_map(twin).collect();
            twins.sort_by_key(|note| *note.hash());
            self.twins = Some(twins);
        }
        roots
    }

    fn accuse(&self, ctx: &mut AdversaryCtx<'_>, newcomer: MemberId, roots: &[MemberId]) {
        let map = RingMap::new(self.ids.clone(), ctx.params);
        let mut bundles = Vec::new();
        for ring in 0..map.k() {
            let after: Vec<_> = map.after(ring, &ctx.id).take(self.depth).collect();
            for (distance, victim) in after.into_iter().enumerate() {
                let is_correct = !self.colluders.contains(&victim) && victim != newcomer;
                // A correct direct successor would be validly accused, and rebut.
                let is_target = if distance == 0 { roots.contains(&victim) } else { is_correct };
                if is_target && let Some(accusation) = ctx.accuse(victim, ring) {
                    bundles.push(Bundle::of(victim).accusation(&accusation));
                }
            }
        }

        ctx.send_records(newcomer, &bundles);
    }
}

/// Announces an unknown member, which delays the newcomer's join by an eighth of the gossip time.
fn delay_join(ctx: &mut AdversaryCtx<'_>, newcomer: MemberId) {
    ctx.send_frame(newcomer, Lane::Records, announce(&[MemberId([0xee; 32])], 0));
}

impl Interceptor for Presumer {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        self.twins.is_none() || ctx.send_without_own_note(to, message)
    }

    fn on_receive(
        &mut self,
        ctx: &mut AdversaryCtx<'_>,
        from: MemberId,
        message: Message<'_>,
    ) -> bool {
        if self.linked_rounds == 0 && self.ids.last() == Some(&from) {
            delay_join(ctx, from);
        }

        // A root's core must neither see its extra notes nor rebut the accusations against it.
        let Message::Frame(_, frame) = message else { return true };
        let is_about_me = |bundles: Vec<Bundle>| bundles.iter().any(|bundle| bundle.id == ctx.id);
        self.twins.is_none() || !read_records(frame).is_some_and(is_about_me)
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + ROUND);
        let roots = self.roots.take().unwrap_or_else(|| self.assign(ctx));

        if self.round.is_multiple_of(ROUNDS_PER_NOTE)
            && let Some(note) = self.twins.as_mut().and_then(Vec::pop)
        {
            let frame = records(&[Bundle::of(ctx.id).note(&note)]);
            for to in ctx.peers {
                ctx.send_frame(*to, Lane::Urgent, frame.clone());
            }
        }
        self.round += 1;

        let newcomer = self.ids[self.ids.len() - 1];
        if self.linked_rounds < RELEASE_AT && ctx.peers.contains(&newcomer) {
            self.linked_rounds += 1;
            delay_join(ctx, newcomer);
            if self.linked_rounds == ACCUSE_AT {
                self.accuse(ctx, newcomer, &roots);
            }
        } else if self.linked_rounds == 0 && ctx.sees(&newcomer).is_some() {
            ctx.dial(newcomer);
        }

        self.roots = Some(roots);
    }
}
