//! Makes an accusation valid in every view but that of its victim.
//! Two Byzantine members are consecutive predecessors of the victim. The nearer attacker appears
//! departed to every member except the victim, and the farther attacker sends an accusation that
//! skips the nearer attacker.
//!
//! *Goal*: make the accusation valid in every view in which the nearer attacker has left (R2),
//! while the victim considers that attacker live and does not rebut (R4). The rate limit keeps the
//! two sides from converging: in each half of a gossip time, each side accepts only the attacker's
//! note with the highest epoch, and that note always comes directly from the attacker (R24).
//! *Defence*: an accusation is no older than the newest note it depends on (R5).

use crate::{
    adversary::{Param, Strategy, StrategyInput, ring_map::RingMap},
    wire::Bundle,
    world::interceptor::{AdversaryCtx, Interceptor, Message},
};
use core::time::Duration;
use ifrit_core::{MemberId, params::Params};
use std::collections::BTreeSet;

pub(super) const STRATEGY: Strategy = Strategy { name: "two-faced", params: PARAMS, make };

const PARAMS: &[Param] = &[
    (
        "ahead",
        "\"0s\"",
        "if non-zero, send the victim a single note, dated so far ahead that only the victim accepts it",
    ),
    ("victims", "1000", "maximum number of victims, chosen in id order"),
    (
        "camp",
        "false",
        "whether to also deceive the victims' ring neighbours, so that accusations never reach the victims",
    ),
    ("lag", "4", "delay in ms between the first notes to other members and those to the victims"),
];

fn make(input: StrategyInput<'_>) -> Result<Box<dyn Interceptor>, String> {
    Ok(Box::new(TwoFaced {
        ahead: input.duration(PARAMS, "ahead")?,
        victims: input.number(PARAMS, "victims")? as usize,
        camp: input.flag(PARAMS, "camp")?,
        lag: Duration::from_millis(input.number(PARAMS, "lag")?),
        colluders: input.colluder_ids(),
        ids: input.ids.to_vec(),
        roles: None,
        epoch: 0,
        round: 0,
    }))
}

#[derive(Debug)]
struct TwoFaced {
    ahead: Duration,
    victims: usize,
    camp: bool,
    lag: Duration,
    colluders: Vec<MemberId>,
    ids: Vec<MemberId>,
    roles: Option<Roles>,
    epoch: u64,
    round: u64,
}

/// An attacker's roles, as determined by its ring positions.
#[derive(Debug, Default)]
struct Roles {
    /// Members to which the attacker must appear live.
    fooled: BTreeSet<MemberId>,
    /// Victims to accuse, each with the ring on which the accusation skips another colluder.
    accused: Vec<(MemberId, u8)>,
    /// Members from which these accusations are withheld.
    spared: Vec<MemberId>,
}

/// Three consecutive members on a ring: two attackers and their victim.
#[derive(Debug)]
struct Plot {
    far: MemberId,
    near: MemberId,
    victim: MemberId,
    ring: u8,
}

impl TwoFaced {
    /// Returns every position at which two colluders directly precede one of the chosen victims.
    fn plots(&self, map: &RingMap) -> Vec<Plot> {
        let is_colluder = |id: &MemberId| self.colluders.contains(id);
        let mut plots = Vec::new();
        for victim in self.ids.iter().copied().filter(|id| !is_colluder(id)) {
            for ring in 0..map.k() {
                if let Some(near) = map.before(ring, &victim).filter(is_colluder)
                    && let Some(far) = map.before(ring, &near).filter(is_colluder)
                {
                    plots.push(Plot { far, near, victim, ring });
                }
            }
        }

        let candidates: BTreeSet<MemberId> = plots.iter().map(|plot| plot.victim).collect();
        let victims: BTreeSet<MemberId> = candidates.into_iter().take(self.victims).collect();
        plots.retain(|plot| victims.contains(&plot.victim));
        plots
    }

    fn assign(&self, ctx: &AdversaryCtx<'_>) -> Roles {
        let map = RingMap::new(self.ids.clone(), ctx.params);
        let is_colluder = |id: &MemberId| self.colluders.contains(id);

        let mut roles = Roles::default();
        for Plot { far, near, victim, ring } in self.plots(&map) {
            let neighbours =
                |ring| map.before(ring, &victim).into_iter().chain(map.after(ring, &victim).next());
            let around =
                (0..map.k()).flat_map(neighbours).filter(|id| self.camp && !is_colluder(id));

            if near == ctx.id {
                roles.fooled.extend(around.chain([victim]));
            } else if far == ctx.id {
                roles.spared.extend(around.chain([victim]));
                roles.accused.push((victim, ring));
            }
        }
        roles
    }

    /// Signs and sends a new note for one side: the members to which the attacker must appear live,
    /// or all other members.
    fn send_note(&mut self, ctx: &mut AdversaryCtx<'_>, roles: &Roles, live: bool) {
        // An attacker that only accuses must stay live, or members would close its links.
        if roles.fooled.is_empty() {
            return;
        }

        // The first rounds only exhaust the rate limits.
        let is_leaving = !live && (self.round > 2 || !self.ahead.is_zero());
        let ahead = if live { self.ahead } else { Duration::ZERO };
        let max_clock_skew = Duration::from_secs(ctx.params.max_clock_skew_s.into());
        let now = ctx.now.wall;

        let note = ctx.note(|note| {
            self.epoch = note.epoch.max(self.epoch + 1);
            note.epoch = self.epoch;
            note.leaving = is_leaving;
            if !ahead.is_zero() {
                note.epoch = (now + max_clock_skew + ahead).as_unix_millis();
            }
        });
        let Some(note) = note else { return };

        let bundle = Bundle::of(ctx.id).note(&note);
        for to in ctx.peers.iter().filter(|to| roles.fooled.contains(to) == live) {
            ctx.send_records(*to, core::slice::from_ref(&bundle));
        }
    }

    /// Sends each side its notes. Returns the delay until the next round.
    fn run_round(&mut self, ctx: &mut AdversaryCtx<'_>, roles: &Roles) -> Duration {
        let refill = Params::derive(ctx.params).gossip_time / 4;
        match self.round {
            // Allow time for the links to the deceived side to be established.
            0 if self.camp => return refill * 8,
            0 => return Duration::ZERO,
            // One note is enough, because the other side rejects it.
            1 if !self.ahead.is_zero() => {
                self.send_note(ctx, roles, true);
                return refill * 24;
            }
            _ if !self.ahead.is_zero() => {
                if self.round % 8 == 2 {
                    self.send_note(ctx, roles, false);
                }
            }
            // Exhaust both sides' rate limits almost simultaneously, so that they accept subsequent
            // notes in lockstep.
            1 => {
                for _ in 0..4 {
                    self.send_note(ctx, roles, false);
                }
                return self.lag;
            }
            2 => {
                for _ in 0..4 {
                    self.send_note(ctx, roles, true);
                }
                return refill / 2;
            }
            // On each side, the newest note is the one received directly from the attacker.
            _ => {
                self.send_note(ctx, roles, false);
                self.send_note(ctx, roles, true);
            }
        }
        refill
    }
}

impl Interceptor for TwoFaced {
    fn on_send(&mut self, ctx: &mut AdversaryCtx<'_>, to: MemberId, message: Message<'_>) -> bool {
        let forges_notes = self.roles.as_ref().is_some_and(|roles| !roles.fooled.is_empty());
        !forges_notes || ctx.send_without_own_note(to, message)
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
        let roles = self.roles.take().unwrap_or_else(|| self.assign(ctx));
        if self.round.is_multiple_of(8) {
            for id in &roles.fooled {
                if !ctx.peers.contains(id) {
                    ctx.dial(*id);
                }
            }
        }

        let delay = self.run_round(ctx, &roles);
        if self.round > 2 {
            for (victim, ring) in &roles.accused {
                let accusation = ctx.accuse(*victim, *ring);
                let bundle =
                    accusation.map(|accusation| Bundle::of(*victim).accusation(&accusation));
                ctx.send_records_to_all(bundle.as_slice(), &roles.spared);
            }
        }

        self.roles = Some(roles);
        self.round += 1;
        ctx.wake_at(ctx.now.mono + delay);
    }
}
