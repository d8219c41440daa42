//! Runs the liveness checks of one member, within its probe budget (R10 to R14).
//!
//! A check is *decisive* if it can report the member down, which is the case if an accusation
//! caused it. Any other check is of a member that is not live, and can only report that member up.
//! The check within an audit is separate, and does not use this budget.

use super::{
    Context, Shared,
    packet::{ANY_GENERATION, Nonce},
    relays,
    route::{Route, SentProbe},
    schedule::{Schedule, Step},
};
use crate::{
    MemberId, Mono,
    limits::{RETURN_ANSWERS, RETURN_STREAK, TRAIN_ROUNDS},
    params::Params,
    records::{accusation::Accusation, note::Note},
    util::rate_limit::{RateLimit, TokenBucket},
};
use alloc::{collections::BTreeSet, sync::Arc, vec::Vec};
use core::{net::SocketAddr, time::Duration};

const ROUNDS: u64 = 2 * TRAIN_ROUNDS as u64;

/// The running check of one member, the budget that limits its checks, and the routes that have
/// reached the member.
#[derive(Debug, Default)]
pub(super) struct Prober {
    check: Option<LivenessCheck>,
    /// The address that answered last. The probe's nonce was sent only to that address, so the
    /// address belongs to the member.
    validated: Option<SocketAddr>,
    /// The relay that returned the latest answer, unless that answer came directly (R17).
    relay: Option<MemberId>,
    /// The budget for rounds on any route. It bounds the traffic that a member can cause by signing
    /// notes.
    rounds: TokenBucket,
    /// The budget for rounds to addresses other than `validated`, which may belong to a third
    /// party.
    unvalidated_rounds: TokenBucket,
    /// Earliest time at which an alarm may cause another audit (R16). Like the other budgets, it
    /// outlives the member's departure.
    cooldown_until: Mono,
}

#[derive(Debug)]
struct LivenessCheck {
    /// The accusation that caused the check, if the check is decisive. A decisive check skips no
    /// round and no address.
    accusation: Option<Arc<Accusation>>,
    /// The generation that must answer.
    ///
    /// Any generation keeps a live member live, because attackers may withhold the note of a new
    /// generation. To become live, a member must answer from the generation in its stored note.
    /// Otherwise, the values of a previous generation would reappear (R33).
    generation: u64,
    addrs: Vec<SocketAddr>,
    /// The member's relay and a random backup, which stay in use until the check ends. An attacker
    /// can displace the remembered relay with a late answer, which would otherwise break every
    /// streak of answers (R14).
    relays: BTreeSet<MemberId>,
    schedule: Schedule,
    outstanding: Vec<Matched>,
    rounds_sent: u8,
    /// Whether the member has been neither up nor down so far.
    is_first: bool,
    /// The time by which the first rounds of this check, and of those queued beside it, should have
    /// been answered.
    answers_due: Option<Mono>,
    /// The probes that were answered.
    answered: Vec<Matched>,
}

impl LivenessCheck {
    /// Returns `true` if the answers on `route` show that the route does not lose most packets
    /// (R14).
    fn is_reliable(&self, route: Route) -> bool {
        let on_route = self.answered.iter().filter(|matched| matched.probe.route == route);
        let rounds = on_route.fold(0u64, |rounds, matched| rounds | (1 << matched.round));

        // Each bit stands for a round, and remains set only if that round begins a streak of
        // answers.
        let streaks =
            (0..RETURN_STREAK).fold(u64::MAX, |streaks, shift| streaks & (rounds >> shift));
        streaks != 0 || rounds.count_ones() >= RETURN_ANSWERS
    }
}

/// A probe of the running check, and its round.
#[derive(Clone, Copy, Debug)]
pub(super) struct Matched {
    pub(super) probe: SentProbe,
    round: u8,
}

impl Matched {
    /// Returns `true` if the probe belongs to the last round of a check that has omitted none.
    pub(super) fn ends_full_check(&self) -> bool {
        u64::from(self.round) + 1 == ROUNDS
    }
}

/// A check that has failed, with the accusation that caused it, if any.
#[derive(Debug)]
pub(super) struct Failed(pub(super) Option<Arc<Accusation>>);

/// Returns a limit of `burst` checks, and then one check per ping interval.
fn limit(burst: u64, params: &Params) -> RateLimit {
    RateLimit { burst: burst * ROUNDS, tokens: ROUNDS, period: params.ping_interval() }
}

impl Prober {
    /// Returns the time at which the budget allows a check.
    ///
    /// A decisive check waits until the budget covers all its rounds. The budget can therefore
    /// delay a verdict, but never makes the verdict less reliable. Any other check waits only for
    /// enough rounds to get a streak of answers (R14).
    pub(super) fn ready_at(&self, is_decisive: bool, note: &Note, ctx: &Context<'_>) -> Mono {
        let params = ctx.members.params();
        let needed = if is_decisive { ROUNDS } else { RETURN_STREAK.into() };
        let ready = self.rounds.ready_at(needed, limit(2, params));

        let has_validated_route = if is_decisive {
            note.addrs().iter().all(|addr| Some(*addr) == self.validated)
        } else {
            self.is_validated(note) || self.relay.is_some() || ctx.out.is_connected(&note.id())
        };
        if has_validated_route {
            return ready;
        }

        ready.max(self.unvalidated_rounds.ready_at(needed, limit(1, params)))
    }

    /// Returns `true` if one of the addresses in `note` has answered.
    pub(super) fn is_validated(&self, note: &Note) -> bool {
        self.validated.is_some_and(|addr| note.addrs().contains(&addr))
    }

    pub(super) fn relay(&self) -> Option<MemberId> {
        self.relay
    }

    pub(super) fn start(&mut self, accusation: Option<Arc<Accusation>>, note: &Note, at: Mono) {
        self.check = Some(LivenessCheck {
            generation: if accusation.is_some() { ANY_GENERATION } else { note.generation() },
            accusation,
            addrs: note.addrs(),
            relays: BTreeSet::new(),
            schedule: Schedule::new(at),
            outstanding: Vec::new(),
            rounds_sent: 0,
            is_first: false,
            answers_due: None,
            answered: Vec::new(),
        });
    }

    /// Slows down the running check from the start, as if others ran beside it.
    pub(super) fn crowd(&mut self) {
        if let Some(check) = &mut self.check {
            check.schedule.crowd_if(true);
        }
    }

    pub(super) fn mark_as_first(&mut self) {
        if let Some(check) = &mut self.check {
            check.is_first = check.accusation.is_none();
        }
    }

    pub(super) fn cancel(&mut self) {
        self.check = None;
    }

    /// Returns the time of the next step, if a check is running.
    pub(super) fn next(&self) -> Option<Mono> {
        self.check.as_ref().map(|check| check.schedule.next())
    }

    pub(super) fn fails_at(&self, params: &Params) -> Option<Mono> {
        self.check.as_ref().map(|check| check.schedule.fails_at(params))
    }

    /// Returns `true` if no check is running, or if the check is waiting after a probe train.
    pub(super) fn is_quiet(&self) -> bool {
        self.check.as_ref().is_none_or(|check| check.schedule.is_after_train())
    }

    pub(super) fn has_rounds_left(&self) -> bool {
        self.check.as_ref().is_some_and(|check| !check.schedule.has_sent_all())
    }

    pub(super) fn has_prolonged_check(&self) -> bool {
        let decisive = self.check.as_ref().filter(|check| check.accusation.is_some());
        decisive.is_some_and(|check| check.schedule.is_prolonged())
    }

    /// Returns `true` if a new prober would allow no more checks or audits than this prober, which
    /// can then be dropped.
    pub(super) fn is_idle(&self, now: Mono) -> bool {
        let is_refilled = self.rounds.is_full(now) && self.unvalidated_rounds.is_full(now);
        self.check.is_none() && is_refilled && !self.is_cooling_down(now)
    }

    pub(super) fn is_cooling_down(&self, now: Mono) -> bool {
        now < self.cooldown_until
    }

    /// Returns the time at which an alarm may cause an audit. The next cooldown begins at that
    /// time.
    pub(super) fn reserve_alarm(&mut self, cooldown: Duration, now: Mono) -> Mono {
        // A periodic audit may have replaced the audit that was reserved last, whose turn is then
        // unused.
        let reserved = self.cooldown_until - cooldown;
        if reserved > now {
            return reserved;
        }

        let due = now.max(self.cooldown_until);
        self.cooldown_until = due + cooldown;
        due
    }

    /// Sends a round of probes or ends the check, if either is due.
    pub(super) fn poll(
        &mut self,
        note: &Note,
        shared: &Shared,
        ctx: &mut Context<'_>,
    ) -> Option<Failed> {
        let check = self.check.as_mut()?;
        check.schedule.crowd_if(shared.is_crowded(ctx));

        // While most answers are missing, they are on their way or late. Further probes would only delay
        // them, so the first train waits until they are due, and then omits all but its last round (R11).
        let (params, now) = (ctx.members.params(), ctx.now.mono);
        let holds_back = check.is_first && shared.are_most_silent(ctx.members);
        if holds_back && check.answers_due.is_some_and(|due| now < due) {
            check.schedule.postpone(params, now);
            return None;
        }

        match check.schedule.poll(params, ctx.members.path_delay(&note.id(), now), now)? {
            Step::Send => {
                check
                    .answers_due
                    .get_or_insert_with(|| shared.backlog_ends(now) + params.max_round_trip);

                let is_repetition = (1..TRAIN_ROUNDS - 1).contains(&check.schedule.latest_round());
                if !(holds_back && is_repetition) {
                    self.send_round(&note.id(), shared, ctx);
                }
                None
            }
            Step::Failed => self.check.take().map(|check| Failed(check.accusation)),
        }
    }

    fn send_round(&mut self, member: &MemberId, shared: &Shared, ctx: &mut Context<'_>) {
        let Some(check) = &mut self.check else { return };
        let params = ctx.members.params();
        let now = ctx.now.mono;

        // A decisive check skips no round, because it has waited for its whole budget (R11).
        let is_decisive = check.accusation.is_some();
        if !is_decisive && !self.rounds.has(1, limit(2, params), now) {
            return;
        }

        let mut routes = Vec::new();
        if ctx.has_packets {
            let is_validated = |addr: &SocketAddr| Some(*addr) == self.validated;
            let to_all = !check.addrs.iter().all(is_validated)
                && (is_decisive || self.unvalidated_rounds.has(1, limit(1, params), now));
            self.unvalidated_rounds.take(to_all.into(), limit(1, params), now);

            let addrs = check.addrs.iter().filter(|addr| to_all || is_validated(addr));
            routes.extend(addrs.copied().map(Route::Addr));
        } else if is_decisive && !ctx.out.is_connected(member) {
            // The probe budget limits this dial instead of the dial backoff. Otherwise, a check
            // could fail without any dial.
            self.unvalidated_rounds.take(1, limit(1, params), now);
            ctx.dial(*member);
        } else {
            ctx.dialer.maintain(*member, ctx.members, ctx.out, now);
        }

        // A member that only its link reaches may need a streak of answers there (R14).
        let is_proven = check.answered.iter().any(|matched| matched.probe.route == Route::Link);
        let uses_link = check.schedule.uses_link() || is_proven || routes.is_empty();
        if uses_link && ctx.out.is_connected(member) {
            routes.push(Route::Link);
        }

        // An ordinary crash must put no load on relays, so an accused member gets further relays
        // only if it depends on a relay, which may be an attacker. If the accusation does not make
        // the member skippable, a reprobe tries them later.
        let is_accused =
            ctx.members.ix(member).is_some_and(|ix| ctx.members.suspicion(ix).is_some());
        let needs_relays = self.relay.is_some() || !(is_decisive || is_accused);

        // The backup takes part from the first round, because the budget may not last until the
        // second train.
        if let Some(relay) = self.relay
            && check.relays.len() < 2
        {
            let backup = relays::random(member, Some(relay), ctx);
            check.relays = backup.into_iter().chain([relay]).collect();
        }

        let mut relays = check.relays.clone();
        if needs_relays && check.schedule.latest_round() >= TRAIN_ROUNDS {
            relays.extend(shared.relays.guess(member, ctx));
        }
        routes.extend(relays.into_iter().map(Route::Relay));

        if routes.is_empty() {
            return;
        }

        for route in routes {
            let probe = SentProbe::send(member, route, check.generation, ctx);
            check.outstanding.push(Matched { probe, round: check.rounds_sent });
        }
        check.rounds_sent += 1;
        self.rounds.take(1, limit(2, params), now);
    }

    /// Removes and returns the unanswered probe with this nonce, so that at most one answer per
    /// probe is verified (R10).
    pub(super) fn take_probe(&mut self, nonce: &Nonce) -> Option<Matched> {
        let check = self.check.as_mut()?;

        let at = check.outstanding.iter().position(|sent| sent.probe.has_nonce(nonce))?;
        Some(check.outstanding.swap_remove(at))
    }

    /// Remembers the route of a verified answer to any probe.
    pub(super) fn on_reached(&mut self, route: Route) {
        self.relay = None;
        match route {
            Route::Addr(addr) => self.validated = Some(addr),
            Route::Link => {}
            Route::Relay(relay) => self.relay = Some(relay),
        }
    }

    /// Records a verified answer. If the check has passed, ends it and returns `true`. One answer
    /// is enough, unless the member `may_be_lossy` (R14).
    pub(super) fn on_answer(
        &mut self,
        matched: Matched,
        may_be_lossy: bool,
        params: &Params,
    ) -> bool {
        let Some(check) = &mut self.check else { return false };
        check.answered.push(matched);

        let has_passed = !may_be_lossy || check.is_reliable(matched.probe.route);
        if has_passed {
            self.check = None;
        } else if matched.round + 1 == check.rounds_sent {
            check.schedule.on_round_answered(params);
        }
        has_passed
    }
}
