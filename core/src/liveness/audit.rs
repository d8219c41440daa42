//! An *audit* decides whether a live member is still running, without any accusation (R15 to R17).
//!
//! An audit has three stages. Each stage begins only if no probe has been answered so far:
//!
//! ```text
//!  single probes ──► liveness check ── raises an alarm ──► indirect probing, through relays ──► down
//! ```
//!
//! Any answer ends the audit, even a late answer to a probe from an earlier stage. No record can
//! cancel an audit. An audit therefore shares no probes with the liveness checks in
//! [`prober`](super::prober), which records start and cancel.

use super::{
    Context, Shared,
    packet::{ANY_GENERATION, Nonce},
    prober::Prober,
    relays::reachable_successors,
    route::{self, Route, SentProbe},
    schedule::{Schedule, Step},
};
use crate::{
    MemberId, Mono,
    limits::{AUDIT_SINGLE_PROBES, INDIRECT_RELAYS_MAX, TRAIN_ROUNDS},
    records::note::Note,
};
use alloc::{collections::BTreeSet, vec::Vec};
use core::time::Duration;

/// Number of relays in each round of indirect probing, so that one probe train uses every relay.
const RELAYS_PER_ROUND: usize = INDIRECT_RELAYS_MAX / TRAIN_ROUNDS;

#[derive(Debug)]
pub(super) struct Audit {
    stage: Stage,
    outstanding: Vec<SentProbe>,
    /// Whether a newer note has already restarted this audit.
    has_restarted: bool,
}

#[derive(Debug)]
enum Stage {
    /// The first of these probes is nearly always answered.
    SingleProbes {
        sent: u32,
        next: Mono,
    },
    LivenessCheck(Schedule),
    /// The audit has waited since this time for other audits to finish their indirect stage.
    Queued(Mono),
    Indirect(Indirect),
}

#[derive(Debug)]
struct Indirect {
    queued_at: Mono,
    schedule: Schedule,
    /// The relays that take turns. They are chosen in the first round.
    relays: Vec<MemberId>,
    /// A successor of the audited member, which is a relay in every round and is dialled. It is
    /// also chosen in the first round.
    successor: Option<MemberId>,
}

/// A stage that has ended without an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Failed {
    /// The audit continues with indirect probing.
    LivenessCheck,
    /// The audit has failed.
    Indirect,
}

impl Audit {
    pub(super) fn new(start: Mono) -> Self {
        let stage = Stage::SingleProbes { sent: 0, next: start };
        Self { stage, outstanding: Vec::new(), has_restarted: false }
    }

    /// Returns the time of the next step, or `None` while the audit is queued for indirect probing.
    pub(super) fn next(&self) -> Option<Mono> {
        match &self.stage {
            Stage::SingleProbes { next, .. } => Some(*next),
            Stage::LivenessCheck(schedule) | Stage::Indirect(Indirect { schedule, .. }) => {
                Some(schedule.next())
            }
            Stage::Queued(_) => None,
        }
    }

    /// Returns the time at which the audit was queued for indirect probing, if it has reached that
    /// stage.
    pub(super) fn queued_at(&self) -> Option<Mono> {
        match self.stage {
            Stage::Queued(queued_at) | Stage::Indirect(Indirect { queued_at, .. }) => {
                Some(queued_at)
            }
            Stage::SingleProbes { .. } | Stage::LivenessCheck(_) => None,
        }
    }

    /// Starts the indirect stage, if the audit is queued for it.
    pub(super) fn admit(&mut self, now: Mono) {
        if let Stage::Queued(queued_at) = self.stage {
            let schedule = Schedule::spread(now);
            let indirect = Indirect { queued_at, schedule, relays: Vec::new(), successor: None };
            self.stage = Stage::Indirect(indirect);
        }
    }

    /// Restarts the audit, because the member may just have returned (R15).
    ///
    /// An audit restarts only once. A note does not prove when it was signed, so attackers could
    /// withhold a member's notes and release them one by one after its crash.
    pub(super) fn on_newer_note(&mut self, now: Mono) {
        let has_missed_answers = !matches!(self.stage, Stage::SingleProbes { .. });
        if has_missed_answers && !self.has_restarted {
            self.has_restarted = true;
            self.stage = Stage::SingleProbes { sent: 0, next: now };
        }
    }

    /// Performs the step that is due.
    pub(super) fn poll(
        &mut self,
        note: &Note,
        prober: &Prober,
        shared: &Shared,
        ctx: &mut Context<'_>,
    ) -> Option<Failed> {
        let params = ctx.members.params();
        let now = ctx.now.mono;
        let member = note.id();
        let known_relay = prober.relay();
        let path_delay = ctx.members.path_delay(&member, now);

        let mut routes = match &mut self.stage {
            Stage::SingleProbes { sent, next } if *sent < AUDIT_SINGLE_PROBES => {
                // This stage outlasts the max round-trip time, so that a distant member does not
                // cost a whole probe train in every audit.
                let delay = if *sent == 0 { path_delay } else { Duration::ZERO };
                *next = now + params.slow_rtt() / AUDIT_SINGLE_PROBES + delay;
                *sent += 1;

                // A member that needs a relay is probed on all direct routes first. Otherwise the
                // relay's answers would conceal that a direct route works again.
                let max_routes = if known_relay.is_some() { usize::MAX } else { 1 };
                open_direct_routes(note, ctx).into_iter().take(max_routes).collect()
            }
            Stage::SingleProbes { .. } => {
                // Wait for a running liveness check to end. After an ordinary crash, that check
                // reports the member down, which ends this audit.
                let start = prober.fails_at(params).map_or(now, |at| at.max(now));
                self.stage = Stage::LivenessCheck(Schedule::new(start));
                return None;
            }
            Stage::LivenessCheck(schedule) => {
                schedule.crowd_if(shared.is_crowded(ctx));
                if schedule.poll(params, path_delay, now)? == Step::Failed {
                    self.stage = Stage::Queued(now);
                    return Some(Failed::LivenessCheck);
                }

                let mut routes = open_direct_routes(note, ctx);
                if routes.len() > 1 && !schedule.uses_link() {
                    routes.retain(|route| *route != Route::Link);
                }
                routes
            }
            Stage::Queued(_) => return None,
            // Other audits queue for this stage, so a late member must not draw it out.
            Stage::Indirect(indirect) => {
                match indirect.schedule.poll(params, Duration::ZERO, now)? {
                    Step::Send => {
                        let relays = indirect.round(&member, known_relay, shared, ctx);
                        [open_direct_routes(note, ctx), relays].concat()
                    }
                    Step::Failed => return Some(Failed::Indirect),
                }
            }
        };

        if !matches!(self.stage, Stage::SingleProbes { .. }) {
            routes.extend(known_relay.map(Route::Relay));
        }

        for route in routes {
            self.outstanding.push(SentProbe::send(&member, route, ANY_GENERATION, ctx));
        }
        None
    }

    /// Removes and returns the unanswered probe with this nonce, so that at most one answer per
    /// probe is verified (R10).
    pub(super) fn take_probe(&mut self, nonce: &Nonce) -> Option<SentProbe> {
        let at = self.outstanding.iter().position(|probe| probe.has_nonce(nonce))?;
        Some(self.outstanding.swap_remove(at))
    }
}

impl Indirect {
    /// Returns the relays of the current round, apart from `known_relay`. Both probe trains use the
    /// relays in the same order, so a tolerated pause covers at most one of a relay's two turns.
    fn round(
        &mut self,
        member: &MemberId,
        known_relay: Option<MemberId>,
        shared: &Shared,
        ctx: &mut Context<'_>,
    ) -> Vec<Route> {
        let round = self.schedule.latest_round();
        if round == 0 {
            mark!(R17Indirect);
            self.relays = shared.relays.all(member, &shared.not_live, ctx);
            let successors = reachable_successors(member, ctx);
            self.successor = ctx.rng.choose(&successors).copied();
        }

        // One of the likely relays may be the only route to the member, so they are used in every
        // round. They and the member are dialled in time for the second train. A link hides the
        // probes from an eavesdropper, and also works for an observer without an address.
        let likely = [shared.relays.latest_for(member), self.successor].into_iter().flatten();
        if round == TRAIN_ROUNDS - 1 {
            for peer in likely.clone().chain(known_relay).chain([*member]) {
                ctx.dial(peer);
            }
        }

        let first_turn = (round % TRAIN_ROUNDS) * RELAYS_PER_ROUND;
        let turn_count = RELAYS_PER_ROUND.min(self.relays.len());
        let turns = self.relays.iter().cycle().skip(first_turn).take(turn_count).copied();

        let relays: BTreeSet<MemberId> = likely.chain(turns).collect();
        relays.into_iter().filter(|relay| Some(*relay) != known_relay).map(Route::Relay).collect()
    }
}

/// Returns the member's direct routes. On a transport without packets, this also dials the member.
fn open_direct_routes(note: &Note, ctx: &mut Context<'_>) -> Vec<Route> {
    if !ctx.has_packets {
        ctx.dial(note.id());
    }

    route::direct_routes(note, ctx)
}
