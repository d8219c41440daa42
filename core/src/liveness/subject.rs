//! What the observer concludes about one member, and when it tests that member (R29 to R31).

use super::{
    Context, Shared,
    prober::{Failed, Matched, Prober},
};
use crate::{
    Mono,
    api::action::Notification,
    limits::{FLAP_MEMORY, RETEST_DELAY, RETURN_ANSWERS, RETURN_SILENCE},
    membership::Ix,
    params::Params,
    records::{accusation::Accusation, note::Note},
};
use alloc::sync::Arc;
use core::time::Duration;

/// The observer's conclusion. Only [`Verdict::Up`] is listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The member has not been listed yet, or has left.
    Unconfirmed,
    /// The member has not been listed yet, and has failed a test.
    Silent,
    Up,
    /// The member was accused and has failed a test.
    Down,
}

#[derive(Debug)]
pub(super) struct Subject {
    verdict: Verdict,
    /// Time at which the member was last listed or unlisted.
    since: Mono,
    prober: Prober,
    /// Time at which the next test is due.
    test_at: Option<Mono>,
    /// An accusation against the current note that has been valid since the last test started. It causes
    /// the next test, so an attacker gains nothing by making it invalid whenever a test is due (R29).
    accusation: Option<Arc<Accusation>>,
    /// Time at which a member that never answers may be listed as unreachable (R30).
    fallback_at: Option<Mono>,
    /// Time at which the member last returned after being down in its current run (R31).
    returned: Option<Mono>,
    /// Whether the application was last told that the member is accused.
    is_accused: bool,
    /// Whether the member has restarted since it was last listed.
    has_restarted: bool,
    /// Whether the member has been neither listed nor skippable since it became known.
    is_new: bool,
}

impl Subject {
    pub(super) fn new(verdict: Verdict, since: Mono, prober: Prober) -> Self {
        Self {
            verdict,
            since,
            prober,
            test_at: None,
            accusation: None,
            fallback_at: None,
            returned: None,
            is_accused: false,
            has_restarted: false,
            is_new: verdict == Verdict::Unconfirmed,
        }
    }

    pub(super) fn verdict(&self) -> (Verdict, Mono) {
        (self.verdict, self.since)
    }

    pub(super) fn prober(&mut self) -> &mut Prober {
        &mut self.prober
    }

    /// Returns the time at which [`Subject::poll`] is due.
    pub(super) fn next(&self) -> Option<Mono> {
        let idle = || [self.test_at, self.fallback_at].into_iter().flatten().min();
        self.prober.next().or_else(idle)
    }

    /// Returns the time at which a listed member fails its next test.
    pub(super) fn down_at(&self, params: &Params) -> Option<Mono> {
        let scheduled = || Some(self.test_at? + params.test_duration());
        self.prober.fails_at(params).or_else(scheduled).filter(|_| self.is_listed())
    }

    /// Returns `true` if the member is up, and nothing else about it needs to be remembered.
    pub(super) fn is_default(&self, now: Mono) -> bool {
        self.verdict == Verdict::Up
            && !self.is_accused
            && self.test_at.is_none()
            && self.prober.is_idle(now)
            && !self.has_just_returned(now)
    }

    /// Returns `true` if the member is up. It is then tested because of accusations, rather than to
    /// find it alive.
    fn is_listed(&self) -> bool {
        self.verdict == Verdict::Up
    }

    fn has_just_returned(&self, now: Mono) -> bool {
        self.returned.is_some_and(|at| now.since(at) <= FLAP_MEMORY)
    }

    /// Returns `true` if the member has not been listed since it became known or last left.
    fn is_unconfirmed(&self) -> bool {
        matches!(self.verdict, Verdict::Unconfirmed | Verdict::Silent)
    }

    /// Returns `true` if the member was reported down in its current run (R31).
    fn may_be_lossy(&self) -> bool {
        self.verdict == Verdict::Down && !self.has_restarted
    }

    /// Handles a note that replaces `previous`, or the member's first note.
    pub(super) fn on_note(
        &mut self,
        ix: Ix,
        previous: Option<&Note>,
        shared: &mut Shared,
        ctx: &Context<'_>,
    ) {
        let (note, now) = (&ctx.members.peer(ix).note, ctx.now.mono);
        let (member, epoch) = (note.id(), note.epoch());
        let is_newer = previous.is_none_or(|previous| previous.epoch() < epoch);
        let has_restarted = previous.is_some_and(|previous| previous.run() != note.run());
        let was_running = previous.is_some_and(|previous| !previous.leaving());
        if is_newer || note.leaving() {
            self.prober.cancel();
            (self.test_at, self.accusation) = (None, None);
        }
        if note.leaving() {
            if was_running || previous.is_none() {
                mark!(Left);
                let died = |cause| Notification::Died { member, cause };
                shared.notify(note.cause().map_or(Notification::Left { member }, died));
            }
            let prober = core::mem::take(&mut self.prober);
            *self = Self { is_new: false, ..Self::new(Verdict::Unconfirmed, now, prober) };
            return;
        }
        if has_restarted {
            self.returned = None;
        }
        if self.is_listed() {
            if is_newer && core::mem::take(&mut self.is_accused) {
                shared.notify(Notification::Rebutted { member, epoch });
            }
            if has_restarted {
                shared.notify(Notification::Restarted { member });
            }
            if previous.is_some_and(|old| old.addrs() != note.addrs() || old.tags() != note.tags())
            {
                shared.notify(Notification::Updated { member, epoch });
            }
            return;
        }
        if has_restarted {
            self.has_restarted |= !self.is_unconfirmed() || !was_running;
            // A new run may have a shorter wait, but restarting must not postpone it.
            self.fallback_at = self.fallback_at.min(Some(now + ctx.members.params().detection));
        }
        if !was_running && shared.is_young(ix, ctx) {
            self.list(note, shared, now);
        } else if (is_newer || !was_running) && !self.is_listed() {
            self.test_at = Some(now);
            let bounds = if self.may_be_lossy() { RETURN_SILENCE } else { 1 };
            self.fallback_at.get_or_insert_with(|| now + ctx.members.params().detection * bounds);
        }
    }

    /// Tests an unlisted member at once, because it has been heard from over a link.
    pub(super) fn on_contact(&mut self, now: Mono) {
        if !self.is_listed() && self.prober.is_quiet() {
            self.prober.cancel();
            self.test_at = Some(now);
        }
    }

    /// Schedules the test that the member's accusations call for, and reports changes to them.
    /// An unlisted member that may be alive is tested after `delay`.
    pub(super) fn review(
        &mut self,
        ix: Ix,
        delay: Duration,
        shared: &mut Shared,
        ctx: &Context<'_>,
    ) {
        let (members, now) = (ctx.members, ctx.now.mono);
        if members.peer(ix).note.leaving() {
            return;
        }
        let delay = if self.is_listed() {
            self.accusation = members.evidence(ix, now).cloned().or_else(|| self.accusation.take());
            self.accusation.as_ref().map(|_| members.params().push_time)
        } else if members.is_live(ix) {
            if self.is_unconfirmed() {
                self.fallback_at.get_or_insert_with(|| now + members.params().detection);
            }
            Some(delay)
        } else {
            self.fallback_at = None;
            if core::mem::take(&mut self.is_new) {
                shared.last_unsettled = now;
            }
            // Healing samples the skippable members. A quarantined one may never hear of the
            // accusation, which is invalid in every view, so it would not rebut.
            members.is_quarantined(ix).then_some(delay)
        };
        if self.test_at.is_none() && self.prober.next().is_none() {
            self.test_at = delay.map(|delay| now + delay);
        }
        if self.verdict == Verdict::Up && self.is_accused != members.is_suspected(ix) {
            self.is_accused = !self.is_accused;
            shared.notify(match members.evidence(ix, now).filter(|_| self.is_accused) {
                Some(accusation) => Notification::Accused { accusation: accusation.clone() },
                None => Notification::Cleared { member: members.id(ix) },
            });
        }
    }

    /// Performs the step that is due.
    pub(super) fn poll(&mut self, ix: Ix, shared: &mut Shared, ctx: &mut Context<'_>) {
        let (members, now) = (ctx.members, ctx.now.mono);
        let note = &members.peer(ix).note;
        if self.prober.next().is_some() {
            if let Some(failed) = self.prober.poll(note, ctx) {
                self.on_failed(failed, shared, ctx);
                self.review(ix, RETEST_DELAY, shared, ctx);
            }
        } else if self.test_at.take_if(|at| *at <= now).is_some() {
            self.start_test(ix, shared, ctx);
        } else if self.fallback_at.take_if(|at| *at <= now).is_some() {
            if shared.is_merely_unreachable(ix, ctx) && !self.prober.is_validated(note) {
                shared.notify(Notification::Unreachable { member: note.id() });
                self.on_alive(ix, shared, ctx);
            } else {
                self.fallback_at = Some(now + members.params().rebuttal_timeout);
            }
        }
    }

    fn start_test(&mut self, ix: Ix, shared: &mut Shared, ctx: &Context<'_>) {
        let (note, now) = (&ctx.members.peer(ix).note, ctx.now.mono);
        let evidence = ctx.members.evidence(ix, now).filter(|_| self.is_listed());
        let earlier = self.accusation.as_ref().filter(|_| self.is_listed());
        let accusation = evidence.or(earlier);
        if note.leaving() || self.is_listed() && accusation.is_none() {
            return;
        }
        let ready = self.prober.ready_at(accusation.is_some(), note, ctx);
        if ready > now {
            mark!(R28Postponed);
            self.test_at = Some(ready);
            return;
        }
        self.prober.start(accusation.cloned(), note, shared.reserve_start(now));
        self.accusation = evidence.cloned();
    }

    /// **Reports a member down** (R29), if the test was caused by an accusation.
    fn on_failed(&mut self, Failed(accusation): Failed, shared: &mut Shared, ctx: &Context<'_>) {
        let Some(accusation) = accusation else {
            self.test_at = None;
            if self.verdict == Verdict::Unconfirmed {
                self.verdict = Verdict::Silent;
            }
            return;
        };
        self.accusation = None;
        if core::mem::replace(&mut self.verdict, Verdict::Down) != Verdict::Up {
            return;
        }

        mark!(R29Down);
        let member = accusation.accused;
        self.since = ctx.now.mono;
        self.is_accused = false;
        shared.notify(Notification::Down { accusation });
        if self.has_just_returned(ctx.now.mono) {
            shared.notify(Notification::Flapping { member });
        }
    }

    /// Handles a verified answer.
    pub(super) fn on_answer(
        &mut self,
        ix: Ix,
        probe: Matched,
        shared: &mut Shared,
        ctx: &Context<'_>,
    ) {
        let needed = if self.may_be_lossy() { RETURN_ANSWERS } else { 1 };
        planted!(OneAnswerReturns => let needed = 1);
        if self.prober.on_answer(probe, needed) {
            mark!(R28Passed);
            self.on_alive(ix, shared, ctx);
        }
    }

    fn on_alive(&mut self, ix: Ix, shared: &mut Shared, ctx: &Context<'_>) {
        let (members, now) = (ctx.members, ctx.now.mono);
        if !self.is_listed() {
            self.list(&members.peer(ix).note, shared, now);
        }

        self.fallback_at = None;
        let accusation = members.evidence(ix, now).or(self.accusation.as_ref());
        self.test_at = accusation.map(|_| now + members.params().ping_interval());
        self.review(ix, RETEST_DELAY, shared, ctx);
    }

    /// **Reports a member up** (R30).
    fn list(&mut self, note: &Note, shared: &mut Shared, now: Mono) {
        let member = note.id();
        if self.may_be_lossy() {
            self.returned = Some(now);
        }

        self.is_new = false;
        (self.verdict, self.since, self.fallback_at) = (Verdict::Up, now, None);
        shared.notify(Notification::Up { member, epoch: note.epoch() });
        if core::mem::take(&mut self.has_restarted) {
            shared.notify(Notification::Restarted { member });
        }
    }
}
