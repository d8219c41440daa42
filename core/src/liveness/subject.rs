//! The observer's verdict on one member, and the reasons to probe that member (R12 to R16).
//!
//! A **live** member is reported down if it fails either of these:
//!
//! * A liveness check, which starts when the member is accused.
//! * An [`Audit`], which starts on the observer's own schedule, after an alarm, or after missed
//!   pings or a failed dial. An audit needs no record.
//!
//! A member that is **not live** is reported up if it passes a liveness check. That check starts
//! after each new note, and when the member is heard from. Unless the member is skippable, the
//! observer also sends it a *reprobe* every 5 s, which is one probe per route. An answer to a
//! reprobe starts a check.

use super::{
    Context, Shared,
    audit::{self, Audit},
    packet::{ANY_GENERATION, Nonce},
    prober::{Failed, Matched, Prober},
    relays,
    route::{Route, SentProbe, direct_routes},
    turns::Turns,
};
use crate::{
    MemberId, Mono,
    api::action::Notification,
    limits::{DIRECT_REPROBE_DELAY, FLAP_MEMORY, REPROBE_DELAY},
    membership::Ix,
    params::Params,
    records::{accusation::Accusation, note::Note},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use core::time::Duration;

/// The observer's conclusion about a member. The member is live only with [`Verdict::Up`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The member has not been reported up yet, or has left.
    Remembered,
    /// The member has not been reported up yet, and has failed a liveness check.
    Silent,
    /// The member is live.
    Up,
    /// The member was live, and has failed an audit or the liveness check after an accusation.
    Down,
}

/// The probe that an answer claims to answer.
#[derive(Clone, Copy, Debug)]
pub(super) enum Answered {
    LivenessCheck(Matched),
    Audit(SentProbe),
    Reprobe(SentProbe),
}

impl Answered {
    pub(super) fn probe(&self) -> &SentProbe {
        match self {
            Self::LivenessCheck(Matched { probe, .. })
            | Self::Audit(probe)
            | Self::Reprobe(probe) => probe,
        }
    }
}

/// Everything that the observer remembers about one member.
#[derive(Debug)]
pub(super) struct Subject {
    verdict: Verdict,
    /// Time at which the member last became live, or ceased to be live.
    since: Mono,
    /// Time of the member's last answer, or of the last data on a link that has since ended.
    heard: Option<Mono>,

    prober: Prober,
    /// Time at which the next liveness check is due.
    check_at: Option<Mono>,
    /// An accusation against the current note that has been valid at some time since the last check
    /// started. It causes the next check, even if it is invalid by then. An attacker therefore
    /// gains nothing by invalidating the accusation whenever a check is due (R12).
    accusation: Option<Arc<Accusation>>,

    audit: Option<Box<Audit>>,
    /// Time at which the next audit is due. No record cancels an audit (R15).
    audit_at: Option<Mono>,

    /// Time at which the next reprobe is due, and the unanswered probes of the last reprobe (R13).
    reprobe_at: Option<Mono>,
    reprobe_probes: Vec<SentProbe>,
    reprobe_turns: Turns,
    /// The relay whose turn it was in the last reprobe.
    relay_in_turn: Option<MemberId>,
    /// Whether the member was skippable at its last review. Only tracked while the member is not
    /// live.
    is_skippable: bool,

    /// Time at which the member last returned after being down in its current generation (R14).
    returned: Option<Mono>,
    /// Whether the application was last told that the member is accused.
    is_accused: bool,
    /// Time at which the application was told that only a relay reaches the member.
    relayed_since: Option<Mono>,
    /// Whether the member has restarted since it was last live.
    has_restarted: bool,
}

impl Subject {
    pub(super) fn new(verdict: Verdict, since: Mono, prober: Prober) -> Self {
        Self {
            verdict,
            since,
            heard: None,
            prober,
            check_at: None,
            accusation: None,
            audit: None,
            audit_at: None,
            reprobe_at: None,
            reprobe_probes: Vec::new(),
            reprobe_turns: Turns::default(),
            relay_in_turn: None,
            is_skippable: false,
            returned: None,
            is_accused: false,
            relayed_since: None,
            has_restarted: false,
        }
    }

    pub(super) fn verdict(&self) -> (Verdict, Mono) {
        (self.verdict, self.since)
    }

    pub(super) fn heard(&self) -> Option<Mono> {
        self.heard
    }

    pub(super) fn on_heard(&mut self, at: Mono) {
        self.heard = self.heard.max(Some(at));
    }

    /// Returns the relay through which a live member has last answered, unless it answered
    /// directly.
    pub(super) fn relay(&self) -> Option<MemberId> {
        self.prober.relay().filter(|_| self.is_live())
    }

    pub(super) fn prober(&mut self) -> &mut Prober {
        &mut self.prober
    }

    /// Returns the time at which [`Subject::poll`] is due.
    pub(super) fn next(&self) -> Option<Mono> {
        [self.next_check_step(), self.next_audit_step(), self.reprobe_at]
            .into_iter()
            .flatten()
            .min()
    }

    /// Returns `true` if the check after an accusation has needed more than one round. Audits do not
    /// count, or every member that responds late would slow down the checks of the others.
    pub(super) fn has_prolonged_check(&self) -> bool {
        self.prober.has_prolonged_check()
    }

    fn next_check_step(&self) -> Option<Mono> {
        self.prober.next().or(self.check_at)
    }

    fn next_audit_step(&self) -> Option<Mono> {
        self.audit.as_ref().map_or(self.audit_at, |audit| audit.next())
    }

    /// Returns the time at which the member's audit was queued for indirect probing, if it has
    /// reached that stage.
    pub(super) fn indirect_queued_at(&self) -> Option<Mono> {
        self.audit.as_ref()?.queued_at()
    }

    pub(super) fn admit_indirect(&mut self, now: Mono) {
        if let Some(audit) = &mut self.audit {
            audit.admit(now);
        }
    }

    /// Returns the time at which an accused member would fail its next check.
    pub(super) fn down_at(&self, params: &Params) -> Option<Mono> {
        if !self.is_live() {
            return None;
        }

        let scheduled = || Some(self.check_at? + params.check_duration());
        self.prober.fails_at(params).or_else(scheduled)
    }

    /// Returns `true` if the member is live, and nothing else about it needs to be remembered.
    pub(super) fn is_default(&self, now: Mono) -> bool {
        self.verdict == Verdict::Up
            && !self.is_accused
            && self.next().is_none()
            && self.audit.is_none()
            && self.prober.relay().is_none()
            && self.prober.is_idle(now)
            && !self.has_just_returned(now)
    }

    pub(super) fn is_live(&self) -> bool {
        self.verdict == Verdict::Up
    }

    fn has_just_returned(&self, now: Mono) -> bool {
        self.returned.is_some_and(|at| now.since(at) <= FLAP_MEMORY)
    }

    /// Returns `true` if the member has not been live since it became known or last left.
    fn is_unconfirmed(&self) -> bool {
        matches!(self.verdict, Verdict::Remembered | Verdict::Silent)
    }

    /// Returns `true` if the member was reported down in its current generation (R14).
    fn may_be_lossy(&self) -> bool {
        self.verdict == Verdict::Down && !self.has_restarted
    }

    // ---- reasons to probe ----

    /// Handles a note that replaces `previous`, or the member's first note.
    pub(super) fn on_note(
        &mut self,
        ix: Ix,
        previous: Option<&Note>,
        shared: &mut Shared,
        ctx: &Context<'_>,
    ) {
        let note = &ctx.members.peer(ix).note;
        let member = note.id();
        let epoch = note.epoch();
        let now = ctx.now.mono;

        let is_newer = previous.is_none_or(|previous| previous.epoch() < epoch);
        let has_restarted =
            previous.is_some_and(|previous| previous.generation() != note.generation());
        let was_running = previous.is_some_and(|previous| !previous.leaving());

        if note.leaving() {
            if was_running || previous.is_none() {
                mark!(Left);
                shared.notify(match note.cause() {
                    Some(cause) => Notification::Died { member, cause },
                    None => Notification::Left { member },
                });
            }

            // Only the prober is kept, so that leaving does not reset the member's budgets.
            self.prober.cancel();
            let prober = core::mem::take(&mut self.prober);
            *self = Self::new(Verdict::Remembered, now, prober);
            return;
        }

        if is_newer {
            self.cancel_check();
            if let Some(audit) = &mut self.audit {
                audit.on_newer_note(now);
            }
        }
        if has_restarted {
            self.returned = None;
        }

        if self.is_live() {
            if is_newer && self.is_accused {
                self.is_accused = false;
                shared.notify(Notification::Rebutted { member, epoch });
            }
            if has_restarted {
                shared.notify(Notification::Restarted { member });
            }

            let is_updated = previous.is_some_and(|previous| {
                previous.addrs() != note.addrs()
                    || previous.tags() != note.tags()
                    || previous.draining() != note.draining()
            });
            if is_updated {
                shared.notify(Notification::Updated { member, epoch });
            }
            return;
        }

        if has_restarted && (!self.is_unconfirmed() || !was_running) {
            self.has_restarted = true;
        }

        // The exception is only for a member that was unknown or had left. A member that is down
        // must pass a check (R13).
        if !was_running && shared.has_just_started(ix, ctx) {
            self.report_up(note, shared, now);
        } else if is_newer || !was_running {
            self.check_at = Some(now);
        }
    }

    /// Checks a member that is not live at once, because it has been heard from. A check that is
    /// waiting after a probe train starts over.
    pub(super) fn on_contact(&mut self, now: Mono) {
        if !self.is_live() && self.prober.is_quiet() {
            self.prober.cancel();
            self.check_at = Some(now);
        }
    }

    /// Forgets the relay of a live member.
    pub(super) fn on_reached_directly(&mut self) {
        self.prober.on_reached(Route::Link);
        self.relayed_since = None;
    }

    /// Audits a live member as soon as no other audit of that member is running (R15).
    pub(super) fn on_audit(&mut self, now: Mono) {
        self.audit_at = Some(now);
    }

    /// Audits a live member, at most once per `cooldown` (R16). An alarm during the cooldown is
    /// deferred. If it were dropped, an attacker could suppress a true alarm by sending a false
    /// alarm first.
    pub(super) fn on_alarm(&mut self, cooldown: Duration, now: Mono) {
        if self.audit_at.is_none() {
            self.audit_at = Some(self.prober.reserve_alarm(cooldown, now));
        }
    }

    /// Schedules the probes that the member's current accusations call for. Also reports a live
    /// member that has become accused, or has been cleared.
    pub(super) fn review(&mut self, ix: Ix, shared: &mut Shared, ctx: &Context<'_>) {
        if ctx.members.peer(ix).note.leaving() {
            return;
        }

        if self.is_live() {
            self.review_live(ix, shared, ctx);
        } else {
            self.review_not_live(ix, ctx);
        }
    }

    /// Schedules a check if the member is accused, and reports when it becomes accused or is
    /// cleared (R12).
    fn review_live(&mut self, ix: Ix, shared: &mut Shared, ctx: &Context<'_>) {
        let members = ctx.members;
        let now = ctx.now.mono;

        let evidence = members.evidence(ix);
        if let Some(accusation) = evidence {
            self.accusation = Some(accusation.clone());
        }
        if self.accusation.is_some() && self.next_check_step().is_none() {
            // A rebuttal normally arrives within one push time, and then cancels the check before
            // any probe is sent.
            self.check_at = Some(now + members.params().push_time);
        }

        if self.is_accused != evidence.is_some() {
            self.is_accused = evidence.is_some();
            shared.notify(match evidence {
                Some(accusation) => Notification::Accused { accusation: accusation.clone() },
                None => Notification::Cleared { member: members.id(ix) },
            });
        }
    }

    /// Schedules a reprobe, unless the member is skippable (R13).
    fn review_not_live(&mut self, ix: Ix, ctx: &Context<'_>) {
        let now = ctx.now.mono;
        let was_skippable = self.is_skippable;
        self.is_skippable = ctx.members.is_skippable(ix);

        // A skippable member needs no reprobes. Healing makes it sign a new note, which starts a
        // check.
        if self.is_skippable {
            return;
        }

        if was_skippable && self.next_check_step().is_none() {
            // The accusations against the member have become invalid, for example because a
            // partition has healed. The member then has no reason to sign a new note, so only a
            // reprobe can find it.
            self.reprobe_at = Some(now);
            self.reprobe_turns = Turns::default();
        } else {
            self.reprobe_at.get_or_insert_with(|| now + REPROBE_DELAY);
        }
    }

    // ---- probing ----

    /// Performs a step that is due.
    pub(super) fn poll(&mut self, ix: Ix, shared: &mut Shared, ctx: &mut Context<'_>) {
        let now = ctx.now.mono;
        let is_due = |at: Option<Mono>| at.is_some_and(|at| at <= now);

        if is_due(self.next_check_step()) {
            self.poll_check(ix, shared, ctx);
        } else if is_due(self.next_audit_step()) {
            self.poll_audit(ix, shared, ctx);
        } else if is_due(self.reprobe_at) && self.is_live() {
            self.reprobe_direct_routes(ix, ctx);
        } else if is_due(self.reprobe_at) {
            self.reprobe(ix, shared, ctx);
        }
    }

    fn poll_check(&mut self, ix: Ix, shared: &mut Shared, ctx: &mut Context<'_>) {
        if self.prober.next().is_none() {
            self.check_at = None;
            self.start_check(ix, shared, ctx);
            return;
        }

        match self.prober.poll(&ctx.members.peer(ix).note, shared, ctx) {
            None => {}
            Some(Failed(Some(accusation))) => {
                shared.raise_alarm(accusation.accused, ctx);
                self.report_down(ix, Some(accusation), shared, ctx);
            }
            Some(Failed(None)) => {
                debug!("{} has failed its liveness check, and stays down", ctx.members.id(ix));
                self.check_at = None;
                if self.verdict == Verdict::Remembered {
                    self.verdict = Verdict::Silent;
                }
            }
        }
    }

    fn start_check(&mut self, ix: Ix, shared: &mut Shared, ctx: &Context<'_>) {
        let note = &ctx.members.peer(ix).note;
        let now = ctx.now.mono;

        let evidence = ctx.members.evidence(ix).filter(|_| self.is_live());
        let accusation = evidence.or(self.accusation.as_ref());
        if note.leaving() || (self.is_live() && accusation.is_none()) {
            return;
        }

        let ready = self.prober.ready_at(accusation.is_some(), note, ctx);
        if ready > now {
            mark!(R11Postponed);
            self.check_at = Some(ready);
            return;
        }

        let reason = if accusation.is_some() { "it is accused" } else { "it is not live yet" };
        debug!("starting a liveness check of {}: {reason}", note.id());

        let start = shared.reserve_start(now);
        self.prober.start(accusation.cloned(), note, start);

        // Members often return together, and nothing waits for such a check to fail.
        if self.verdict == Verdict::Down {
            self.prober.crowd();
        } else if self.verdict == Verdict::Remembered {
            self.prober.mark_as_first();
        }

        // An accusation that is still valid also causes the next check (R12).
        self.accusation = evidence.cloned();
    }

    fn cancel_check(&mut self) {
        self.prober.cancel();
        self.check_at = None;
        self.accusation = None;
    }

    fn poll_audit(&mut self, ix: Ix, shared: &mut Shared, ctx: &mut Context<'_>) {
        if !ctx.is_auditing {
            self.audit = None;
            self.audit_at = None;
            return;
        }

        let Some(audit) = &mut self.audit else {
            debug!("auditing {}", ctx.members.id(ix));
            self.audit_at = None;
            let start = shared.reserve_start(ctx.now.mono);
            self.audit = Some(Box::new(Audit::new(start)));
            return;
        };

        let note = &ctx.members.peer(ix).note;
        match audit.poll(note, &self.prober, shared, ctx) {
            None => {}
            Some(audit::Failed::LivenessCheck) => shared.raise_alarm(note.id(), ctx),
            Some(audit::Failed::Indirect) => {
                mark!(R15Down);
                self.report_down(ix, None, shared, ctx);
            }
        }
    }

    /// Sends one probe per route to a member that is not live (R13). The member may return without
    /// signing a note or opening a link, and only these probes then notice it.
    fn reprobe(&mut self, ix: Ix, shared: &Shared, ctx: &mut Context<'_>) {
        let note = &ctx.members.peer(ix).note;
        let member = note.id();
        let now = ctx.now.mono;

        if ctx.members.is_skippable(ix) {
            self.reprobe_at = None;
            self.reprobe_probes = Vec::new();
            return;
        }

        self.reprobe_at = Some(now + REPROBE_DELAY);

        // A late response shows that the direct path works. Probes through relays, or beside a check's
        // rounds, would only add to its load (R25).
        let is_late = !ctx.members.path_delay(&member, now).is_zero();
        if !self.reprobe_turns.take(ctx.members.params())
            || (is_late && self.prober.has_rounds_left())
        {
            return;
        }

        if !ctx.has_packets {
            ctx.dialer.maintain(member, ctx.members, ctx.out, now);
        }

        let mut routes = direct_routes(note, ctx);
        routes.extend(self.prober.relay().map(Route::Relay));
        if !is_late {
            routes.extend(shared.relays.guess(&member, ctx).into_iter().map(Route::Relay));
            self.relay_in_turn = relays::next_in_turn(self.relay_in_turn, &member, ctx);
            routes.extend(self.relay_in_turn.map(Route::Relay));
        }

        let probes =
            routes.into_iter().map(|route| SentProbe::send(&member, route, ANY_GENERATION, ctx));
        self.reprobe_probes = probes.collect();
    }

    /// Finds out whether a live member still needs its relay (R17). This cannot wait for the
    /// member's next audit, which may be hours away.
    fn reprobe_direct_routes(&mut self, ix: Ix, ctx: &mut Context<'_>) {
        self.reprobe_at = None;
        self.reprobe_probes = Vec::new();
        if self.relay().is_none() {
            return;
        }

        let note = &ctx.members.peer(ix).note;
        let member = note.id();
        let routes = direct_routes(note, ctx).into_iter();
        self.reprobe_probes =
            routes.map(|route| SentProbe::send(&member, route, ANY_GENERATION, ctx)).collect();
        self.reprobe_at = Some(self.next_direct_reprobe(ctx.now.mono));
    }

    /// Returns the time of the next such probe. The interval starts short and then doubles, because
    /// a full link or a brief outage can also let a relay's answer arrive first.
    fn next_direct_reprobe(&self, now: Mono) -> Mono {
        let relayed_for = now.since(self.relayed_since.unwrap_or(now));
        now + relayed_for.clamp(REPROBE_DELAY, DIRECT_REPROBE_DELAY)
    }

    // ---- answers and verdicts ----

    /// Removes and returns the unanswered probe with this nonce, so that at most one answer per
    /// probe is verified (R10).
    pub(super) fn take_probe(&mut self, nonce: &Nonce) -> Option<Answered> {
        if let Some(probe) = self.audit.as_mut().and_then(|audit| audit.take_probe(nonce)) {
            return Some(Answered::Audit(probe));
        }
        if let Some(at) = self.reprobe_probes.iter().position(|probe| probe.has_nonce(nonce)) {
            return Some(Answered::Reprobe(self.reprobe_probes.swap_remove(at)));
        }
        self.prober.take_probe(nonce).map(Answered::LivenessCheck)
    }

    /// Handles a verified answer.
    pub(super) fn on_answer(
        &mut self,
        ix: Ix,
        answered: Answered,
        shared: &mut Shared,
        ctx: &Context<'_>,
    ) {
        let route = answered.probe().route;
        self.on_heard(ctx.now.mono);
        self.prober.on_reached(route);
        if let Route::Relay(relay) = route {
            mark!(R17Relayed);
            shared.relays.on_answer(relay);
        }

        match answered {
            Answered::Audit(_) => {
                debug!("{} has passed its audit by {route:?}", ctx.members.id(ix));
                self.audit = None;
            }
            Answered::Reprobe(_) => {
                self.reprobe_probes = Vec::new();
                self.on_contact(ctx.now.mono);
            }
            Answered::LivenessCheck(matched) => {
                let may_be_lossy = self.may_be_lossy();
                if self.prober.on_answer(matched, may_be_lossy, ctx.members.params()) {
                    mark!(R11Passed);
                    debug!("{} has passed its liveness check by {route:?}", ctx.members.id(ix));
                    self.on_alive(ix, shared, ctx);
                } else if matched.ends_full_check() {
                    // More rounds may complete a streak (R14). Repeating a shorter check would keep
                    // the budget from ever covering a full one.
                    self.on_contact(ctx.now.mono);
                }
            }
        }

        if self.relay().is_none() {
            self.relayed_since = None;
            return;
        }

        if self.relayed_since.is_none() {
            self.relayed_since = Some(ctx.now.mono);
            shared.notify(Notification::Unreachable { member: ctx.members.id(ix) });
        }
        let next = self.next_direct_reprobe(ctx.now.mono);
        self.reprobe_at = Some(self.reprobe_at.map_or(next, |at| at.min(next)));
    }

    fn on_alive(&mut self, ix: Ix, shared: &mut Shared, ctx: &Context<'_>) {
        let members = ctx.members;
        let now = ctx.now.mono;
        if !self.is_live() {
            self.report_up(&members.peer(ix).note, shared, now);
        }

        // A member that passes a check despite an accusation is checked again after one ping
        // interval (R12).
        let accusation = members.evidence(ix).or(self.accusation.as_ref());
        self.check_at = accusation.map(|_| now + members.params().ping_interval());
        self.review(ix, shared, ctx);
    }

    /// **Reports a member up** (R13).
    fn report_up(&mut self, note: &Note, shared: &mut Shared, now: Mono) {
        let member = note.id();
        if self.may_be_lossy() {
            self.returned = Some(now);
        }

        self.verdict = Verdict::Up;
        self.since = now;
        self.cancel_check();
        self.reprobe_at = None;
        self.reprobe_probes = Vec::new();
        self.is_skippable = false;

        shared.notify(Notification::Up { member, epoch: note.epoch() });
        if self.has_restarted {
            self.has_restarted = false;
            shared.notify(Notification::Restarted { member });
        }
    }

    /// **Reports a member down** (R12), because it has failed the liveness check that `accusation`
    /// caused, or has failed an audit.
    fn report_down(
        &mut self,
        ix: Ix,
        accusation: Option<Arc<Accusation>>,
        shared: &mut Shared,
        ctx: &Context<'_>,
    ) {
        mark!(R12Down);
        let note = &ctx.members.peer(ix).note;
        let member = note.id();
        let epoch = note.epoch();
        let now = ctx.now.mono;

        self.verdict = Verdict::Down;
        self.since = now;
        self.is_accused = false;
        self.cancel_check();
        self.audit = None;
        self.audit_at = None;
        self.reprobe_at = None;

        shared.notify(Notification::Down { member, epoch, accusation });
        if self.has_just_returned(now) {
            shared.notify(Notification::Flapping { member });
        }
        self.review(ix, shared, ctx);
    }
}
