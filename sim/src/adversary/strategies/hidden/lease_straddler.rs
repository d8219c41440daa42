//! A Byzantine newcomer back-dates its note, so that its lease has expired on a clock that is
//! slightly ahead, and is valid on all others. Its colluders send the member with that clock
//! accusations that skip the newcomer, and then accusations that skip the earlier victims.
//!
//! *Goal*: make an accusation valid in one view, while every member that could carry it to the
//! accused rejects it (R2, R20). *Defence*: the observer reports a member down only if its own
//! probes go unanswered (R12).

use crate::{
    adversary::{Param, Strategy, StrategyInput, ring_map::RingMap},
    wire::{Bundle, redirect},
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{Lane, MemberId};

pub(super) const STRATEGY: Strategy = Strategy { name: "lease-straddler", params: PARAMS, make };

const PARAMS: &[Param] = &[
    ("observer", "1", "index of the member whose clock is ahead"),
    ("left", "\"4s\"", "remaining lease of the newcomer's notes; less than the observer's lead"),
    ("depth", "2", "greatest ring distance between an accuser and its victim"),
];

const ROUND: Duration = Duration::from_millis(100);
const ROUNDS_PER_ACTION: u64 = 10;

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(LeaseStraddler {
        observer: input.member(PARAMS, "observer")?.ok_or("`observer` is required")?,
        left: input.duration(PARAMS, "left")?,
        depth: input.number(PARAMS, "depth")? as usize,
        // The member with the highest index joins during the run.
        is_newcomer: input.me + 1 == input.ids.len(),
        colluders: input.colluder_ids(),
        ids: input.ids.to_vec(),
        victims: None,
        note: None,
        round: 0,
    }))
}

#[derive(Debug)]
struct LeaseStraddler {
    observer: MemberId,
    left: Duration,
    depth: usize,
    is_newcomer: bool,
    colluders: Vec<MemberId>,
    ids: Vec<MemberId>,
    /// The members to accuse, each with the ring. Computed on first use.
    victims: Option<Vec<(MemberId, u8)>>,
    /// The newcomer's latest back-dated note.
    note: Option<Bundle>,
    round: u64,
}

impl LeaseStraddler {
    /// Periodically signs and sends a note whose lease is about to end.
    fn straddle(&mut self, ctx: &mut AdversaryCtx<'_>) {
        if self.round % ROUNDS_PER_ACTION != 1 {
            return;
        }

        let lease_ms = u64::from(ctx.params.lease_s) * 1000;
        let epoch = (ctx.now.wall + self.left).as_unix_millis().saturating_sub(lease_ms);
        let note = ctx.note(|note| {
            note.epoch = epoch;
            note.generation = None;
        });

        let id = ctx.id;
        self.note = note.and_then(|note| Some(ctx.records_of(&id)?.note(&note)));
        ctx.send_records_to_all(self.note.as_slice(), &[]);
    }

    fn accuse(&mut self, ctx: &mut AdversaryCtx<'_>) {
        if !ctx.peers.contains(&self.observer) {
            ctx.dial(self.observer);
            return;
        }
        if self.round % ROUNDS_PER_ACTION != 1 {
            return;
        }

        let Self { ids, colluders, depth, victims, observer, .. } = self;
        let victims = victims.get_or_insert_with(|| {
            let map = RingMap::new(ids.clone(), ctx.params);
            let mut victims = Vec::new();
            for ring in 0..map.k() {
                // Accusations against direct successors would reach them and be rebutted.
                let far = map.after(ring, &ctx.id).take(*depth).skip(1);
                let far = far.filter(|id| !colluders.contains(id) && id != observer);
                victims.extend(far.map(|id| (id, ring)));
            }
            victims
        });

        let accusations = victims.iter().filter_map(|(victim, ring)| ctx.accuse(*victim, *ring));
        let bundles: Vec<_> = accusations
            .map(|accusation| Bundle::of(accusation.accused).accusation(&accusation))
            .collect();

        // A peer with an open request may send any record, even if it is not a ring neighbour.
        let mut unknown = ctx.id;
        unknown.0[0] ^= 0xff;
        unknown.0[1] = self.round as u8;
        ctx.send_frame(*observer, Lane::Urgent, redirect(&[unknown], 0));
        ctx.send_records(*observer, &bundles);
    }
}

impl Interceptor for LeaseStraddler {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        if !self.is_newcomer || ctx.send_without_own_note(to, message) {
            return true;
        }
        ctx.send_records(to, self.note.as_slice());
        false
    }

    fn on_wake(&mut self, ctx: &mut AdversaryCtx<'_>) {
        ctx.wake_at(ctx.now.mono + ROUND);
        self.round += 1;
        if self.is_newcomer { self.straddle(ctx) } else { self.accuse(ctx) }
    }
}
