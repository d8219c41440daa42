//! What the observer concludes about one member, and when it probes that member (R12 to R14, R15, R16).
//!
//! | the member is | its records cause | regardless of records |
//! |---|---|---|
//! | listed | a test while it is accused: down if that fails | a [`Check`] after an audit or alarm: down if that fails |
//! | not listed | a test after each new note: up if that passes | a retest every 5 s: a test if that is answered |

use super::{
    Context, Shared,
    check::{self, Check},
    packet::{ANY_RUN, Nonce},
    prober::{Failed, Matched, Prober},
    route::{Probe, Route, direct_routes},
};
use crate::{
    MemberId, Mono,
    api::action::Notification,
    limits::{DIRECT_RETEST_DELAY, FLAP_MEMORY, RETEST_DELAY},
    membership::Ix,
    params::Params,
    records::{accusation::Accusation, note::Note},
};
use alloc::{boxed::Box, sync::Arc, vec::Vec};
use core::time::Duration;

/// The observer's conclusion. Only [`Verdict::Up`] is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The member has not been listed yet, or has left.
    Unconfirmed,
    /// The member has not been listed yet, and has failed a test.
    Silent,
    Up,
    /// The member was listed, and has failed a check or the test after an accusation.
    Down,
}

/// The probe that an answer claims to answer.
#[derive(Clone, Copy, Debug)]
pub(super) enum Answered {
    Test(Matched),
    Check(Probe),
    Retest(Probe),
}

impl Answered {
    pub(super) fn probe(&self) -> &Probe {
        match self {
            Self::Test(Matched { probe, .. }) | Self::Check(probe) | Self::Retest(probe) => probe,
        }
    }
}

#[derive(Debug)]
pub(super) struct Subject {
    verdict: Verdict,
    /// Time at which the member was last listed or unlisted.
    since: Mono,
    /// Time of the member's last answer, or of the last packet on a link that has since ended.
    heard: Option<Mono>,

    prober: Prober,
    /// Time at which the next test is due.
    test_at: Option<Mono>,
    /// An accusation against the current note that has been valid since the last test started. It causes
    /// the next test, so an attacker gains nothing by making it invalid whenever a test is due (R12).
    accusation: Option<Arc<Accusation>>,

    check: Option<Box<Check>>,
    /// Time at which the next check is due. No record clears it (R15).
    check_at: Option<Mono>,

    /// Time at which the next retest is due, and the unanswered probes of the last one (R13).
    retest_at: Option<Mono>,
    retest_probes: Vec<Probe>,
    /// Whether the member was skippable at its last review while unlisted.
    is_skippable: bool,

    /// Time at which the member last returned after being down in its current run (R14).
    returned: Option<Mono>,
    /// Whether the application was last told that the member is accused.
    is_accused: bool,
    /// Whether the application was told that only a relay reaches the member.
    is_relayed: bool,
    /// Whether the member has restarted since it was last listed.
    has_restarted: bool,
}

impl Subject {
    pub(super) fn new(verdict: Verdict, since: Mono, prober: Prober) -> Self {
        Self {
            verdict,
            since,
            heard: None,
            prober,
            test_at: None,
            accusation: None,
            check: None,
            check_at: None,
            retest_at: None,
            retest_probes: Vec::new(),
            is_skippable: false,
            returned: None,
            is_accused: false,
            is_relayed: false,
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

    /// Returns the relay through which a listed member has last answered, unless it answered directly.
    pub(super) fn relay(&self) -> Option<MemberId> {
        self.prober.relay().filter(|_| self.is_listed())
    }

    pub(super) fn prober(&mut self) -> &mut Prober {
        &mut self.prober
    }

    /// Returns the time at which [`Subject::poll`] is due.
    pub(super) fn next(&self) -> Option<Mono> {
        [self.next_test_step(), self.next_check_step(), self.retest_at].into_iter().flatten().min()
    }

    fn next_test_step(&self) -> Option<Mono> {
        self.prober.next().or(self.test_at)
    }

    fn next_check_step(&self) -> Option<Mono> {
        self.check.as_ref().map_or(self.check_at, |check| check.next())
    }

    /// Returns the member's place among the searches, if its check has reached that stage.
    pub(super) fn search_queued_at(&self) -> Option<Mono> {
        self.check.as_ref()?.queued_at()
    }

    pub(super) fn admit_search(&mut self, now: Mono) {
        if let Some(check) = &mut self.check {
            check.admit(now);
        }
    }

    /// Returns the time at which an accused member fails its next test.
    pub(super) fn down_at(&self, params: &Params) -> Option<Mono> {
        if !self.is_listed() {
            return None;
        }

        let scheduled = || Some(self.test_at? + params.test_duration());
        self.prober.fails_at(params).or_else(scheduled)
    }

    /// Returns `true` if the member is up, and nothing else about it needs to be remembered.
    pub(super) fn is_default(&self, now: Mono) -> bool {
        self.verdict == Verdict::Up
            && !self.is_accused
            && self.next().is_none()
            && self.check.is_none()
            && self.prober.relay().is_none()
            && self.prober.is_idle(now)
            && !self.has_just_returned(now)
    }

    pub(super) fn is_listed(&self) -> bool {
        self.verdict == Verdict::Up
    }

    fn has_just_returned(&self, now: Mono) -> bool {
        self.returned.is_some_and(|at| now.since(at) <= FLAP_MEMORY)
    }

    /// Returns `true` if the member has not been listed since it became known or last left.
    fn is_unconfirmed(&self) -> bool {
        matches!(self.verdict, Verdict::Unconfirmed | Verdict::Silent)
    }

    /// Returns `true` if the member was reported down in its current run (R14).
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
        let has_restarted = previous.is_some_and(|previous| previous.run() != note.run());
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
            *self = Self::new(Verdict::Unconfirmed, now, prober);
            return;
        }

        if is_newer {
            self.cancel_test();
            if let Some(check) = &mut self.check {
                check.on_newer_note(now);
            }
        }
        if has_restarted {
            self.returned = None;
        }

        if self.is_listed() {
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

        if !was_running && shared.is_young(ix, ctx) {
            self.list(note, shared, now);
        } else if is_newer || !was_running {
            self.test_at = Some(now);
        }
    }

    /// Tests an unlisted member at once, because it has been heard from.
    pub(super) fn on_contact(&mut self, now: Mono) {
        if !self.is_listed() && self.prober.is_quiet() {
            self.prober.cancel();
            self.test_at = Some(now);
        }
    }

    /// Checks a listed member as soon as no other check is running (R15).
    pub(super) fn on_audit(&mut self, now: Mono) {
        self.check_at = Some(now);
    }

    /// Checks a listed member, at most once per `rest`. An early alarm is deferred, never dropped (R16).
    pub(super) fn on_alarm(&mut self, rest: Duration, now: Mono) {
        planted!(AlarmsDropped if self.prober.is_resting(now) => return);
        planted!(NoAlarmRest => let rest = Duration::ZERO);
        if self.check_at.is_none() {
            self.check_at = Some(self.prober.reserve_alarm(rest, now));
        }
    }

    /// Schedules the probes that the member's accusations call for, and reports changes to them.
    pub(super) fn review(&mut self, ix: Ix, shared: &mut Shared, ctx: &Context<'_>) {
        if ctx.members.peer(ix).note.leaving() {
            return;
        }

        if self.is_listed() {
            self.review_listed(ix, shared, ctx);
        } else {
            self.review_unlisted(ix, ctx);
        }
    }

    /// Schedules a test if the member is accused, and reports whether it is (R12).
    fn review_listed(&mut self, ix: Ix, shared: &mut Shared, ctx: &Context<'_>) {
        let members = ctx.members;
        let now = ctx.now.mono;

        let evidence = members.evidence(ix);
        if let Some(accusation) = evidence {
            self.accusation = Some(accusation.clone());
        }
        if self.accusation.is_some() && self.next_test_step().is_none() {
            self.test_at = Some(now + members.params().push_time);
        }

        if self.is_accused != evidence.is_some() {
            self.is_accused = evidence.is_some();
            shared.notify(match evidence {
                Some(accusation) => Notification::Accused { accusation: accusation.clone() },
                None => Notification::Cleared { member: members.id(ix) },
            });
        }
    }

    /// Schedules a retest, unless the member is skippable (R13).
    fn review_unlisted(&mut self, ix: Ix, ctx: &Context<'_>) {
        let now = ctx.now.mono;
        let was_skippable = self.is_skippable;
        self.is_skippable = ctx.members.is_skippable(ix);

        // Healing makes a skippable member sign a note, so it needs no retests.
        if self.is_skippable {
            return;
        }

        if was_skippable && self.next_test_step().is_none() {
            // Its accusations have lost their support, as when a partition heals, so no note will
            // come.
            self.retest_at = Some(now);
        } else {
            self.retest_at.get_or_insert_with(|| now + RETEST_DELAY);
        }
    }

    // ---- probing ----

    /// Performs a step that is due.
    pub(super) fn poll(&mut self, ix: Ix, shared: &mut Shared, ctx: &mut Context<'_>) {
        let now = ctx.now.mono;
        let is_due = |at: Option<Mono>| at.is_some_and(|at| at <= now);

        if is_due(self.next_test_step()) {
            self.poll_test(ix, shared, ctx);
        } else if is_due(self.next_check_step()) {
            self.poll_check(ix, shared, ctx);
        } else if is_due(self.retest_at) && self.is_listed() {
            self.retest_direct_routes(ix, ctx);
        } else if is_due(self.retest_at) {
            self.retest(ix, shared, ctx);
        }
    }

    fn poll_test(&mut self, ix: Ix, shared: &mut Shared, ctx: &mut Context<'_>) {
        if self.prober.next().is_none() {
            self.test_at = None;
            self.start_test(ix, shared, ctx);
            return;
        }

        match self.prober.poll(&ctx.members.peer(ix).note, shared, ctx) {
            None => {}
            Some(Failed(Some(accusation))) => {
                shared.raise_alarm(accusation.accused, ctx);
                self.report_down(ix, Some(accusation), shared, ctx);
            }
            Some(Failed(None)) => {
                self.test_at = None;
                if self.verdict == Verdict::Unconfirmed {
                    self.verdict = Verdict::Silent;
                }
            }
        }
    }

    fn start_test(&mut self, ix: Ix, shared: &mut Shared, ctx: &Context<'_>) {
        let note = &ctx.members.peer(ix).note;
        let now = ctx.now.mono;

        let evidence = ctx.members.evidence(ix).filter(|_| self.is_listed());
        let accusation = evidence.or(self.accusation.as_ref());
        if note.leaving() || (self.is_listed() && accusation.is_none()) {
            return;
        }

        let ready = self.prober.ready_at(accusation.is_some(), note, ctx);
        if ready > now {
            mark!(R11Postponed);
            self.test_at = Some(ready);
            return;
        }

        let start = shared.reserve_start(now);
        self.prober.start(accusation.cloned(), note, start);

        // An accusation that is still valid also causes the next test (R12).
        self.accusation = evidence.cloned();
    }

    fn cancel_test(&mut self) {
        self.prober.cancel();
        self.test_at = None;
        self.accusation = None;
    }

    fn poll_check(&mut self, ix: Ix, shared: &mut Shared, ctx: &mut Context<'_>) {
        if !ctx.is_auditing {
            self.check = None;
            self.check_at = None;
            return;
        }

        let Some(check) = &mut self.check else {
            self.check_at = None;
            let start = shared.reserve_start(ctx.now.mono);
            self.check = Some(Box::new(Check::new(start)));
            return;
        };

        let note = &ctx.members.peer(ix).note;
        match check.poll(note, &self.prober, shared, ctx) {
            None => {}
            Some(check::Failed::Test) => shared.raise_alarm(note.id(), ctx),
            Some(check::Failed::Search) => {
                mark!(R15Down);
                self.report_down(ix, None, shared, ctx);
            }
        }
    }

    /// Sends an unlisted member one probe per route, because nothing else may tell of its return (R13).
    fn retest(&mut self, ix: Ix, shared: &Shared, ctx: &mut Context<'_>) {
        let note = &ctx.members.peer(ix).note;
        let member = note.id();
        let now = ctx.now.mono;

        self.retest_at = None;
        self.retest_probes = Vec::new();
        if ctx.members.is_skippable(ix) {
            return;
        }

        if !ctx.has_packets {
            ctx.dialer.maintain(member, ctx.members, ctx.out, now);
        }

        let mut routes = direct_routes(note, ctx);
        routes.extend(self.prober.relay().map(Route::Relay));
        routes.extend(shared.relays.guess(&member, ctx).into_iter().map(Route::Relay));

        let probes = routes.into_iter().map(|route| Probe::send(&member, route, ANY_RUN, ctx));
        self.retest_probes = probes.collect();
        self.retest_at = Some(now + ctx.members.params().stretch(RETEST_DELAY));
    }

    /// Finds out whether a listed member still needs its relay. Its next audit may be hours away (R17).
    fn retest_direct_routes(&mut self, ix: Ix, ctx: &mut Context<'_>) {
        self.retest_at = None;
        self.retest_probes = Vec::new();
        if self.relay().is_none() {
            return;
        }

        let note = &ctx.members.peer(ix).note;
        let member = note.id();
        let routes = direct_routes(note, ctx).into_iter();
        self.retest_probes =
            routes.map(|route| Probe::send(&member, route, ANY_RUN, ctx)).collect();
        self.retest_at = Some(ctx.now.mono + DIRECT_RETEST_DELAY);
    }

    // ---- answers and verdicts ----

    /// Spends an outstanding nonce, which entitles one answer to a signature check.
    pub(super) fn take_probe(&mut self, nonce: &Nonce) -> Option<Answered> {
        if let Some(probe) = self.check.as_mut().and_then(|check| check.take_probe(nonce)) {
            return Some(Answered::Check(probe));
        }
        if let Some(at) = self.retest_probes.iter().position(|probe| probe.has_nonce(nonce)) {
            return Some(Answered::Retest(self.retest_probes.swap_remove(at)));
        }
        self.prober.take_probe(nonce).map(Answered::Test)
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
            Answered::Check(_) => self.check = None,
            Answered::Retest(_) => {
                self.retest_probes = Vec::new();
                self.on_contact(ctx.now.mono);
            }
            Answered::Test(matched) => {
                let may_be_lossy = self.may_be_lossy();
                planted!(OneAnswerReturns => let may_be_lossy = false);
                if self.prober.on_answer(matched, may_be_lossy) {
                    mark!(R11Passed);
                    self.on_alive(ix, shared, ctx);
                }
            }
        }

        let was_relayed = self.is_relayed;
        self.is_relayed = self.relay().is_some();
        if self.is_relayed && !was_relayed {
            shared.notify(Notification::Unreachable { member: ctx.members.id(ix) });
        }
        if self.is_relayed {
            self.retest_at.get_or_insert(ctx.now.mono + DIRECT_RETEST_DELAY);
        }
    }

    fn on_alive(&mut self, ix: Ix, shared: &mut Shared, ctx: &Context<'_>) {
        let members = ctx.members;
        let now = ctx.now.mono;
        if !self.is_listed() {
            self.list(&members.peer(ix).note, shared, now);
        }

        // A member that passes a test despite an accusation is tested again later (R12).
        let accusation = members.evidence(ix).or(self.accusation.as_ref());
        self.test_at = accusation.map(|_| now + members.params().ping_interval());
        self.review(ix, shared, ctx);
    }

    /// **Reports a member up** (R13).
    fn list(&mut self, note: &Note, shared: &mut Shared, now: Mono) {
        let member = note.id();
        if self.may_be_lossy() {
            self.returned = Some(now);
        }

        self.verdict = Verdict::Up;
        self.since = now;
        self.cancel_test();
        self.retest_at = None;
        self.retest_probes = Vec::new();
        self.is_skippable = false;

        shared.notify(Notification::Up { member, epoch: note.epoch() });
        if self.has_restarted {
            self.has_restarted = false;
            shared.notify(Notification::Restarted { member });
        }
    }

    /// **Reports a member down** (R12), after the test that `accusation` caused, or after a check.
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
        self.cancel_test();
        self.check = None;
        self.check_at = None;
        self.retest_at = None;

        shared.notify(Notification::Down { member, epoch, accusation });
        if self.has_just_returned(now) {
            shared.notify(Notification::Flapping { member });
        }
        self.review(ix, shared, ctx);
    }
}
