//! The other components' interface to the [`Accusations`](super::accusations::Accusations).

use super::{AccusationCheck, Ix, Membership, Suspicion, accusations};
use crate::{MemberId, Mono, records::accusation::Accusation};
use alloc::{collections::BTreeSet, sync::Arc};

impl Membership {
    // ---- skippable members ----

    /// Returns `true` if the member has left, or an accusation against it has timed out.
    pub(crate) fn is_skippable(&self, ix: Ix) -> bool {
        self.accusations.is_skippable(ix, &self.records)
    }

    /// Returns `true` if the member is known, and an accusation against it has timed out.
    pub(crate) fn is_timed_out(&self, id: &MemberId) -> bool {
        let has_timed_out = |ix| self.accusations.timed_out_at(ix).is_some();
        self.timed_out().len() > 0 && self.ix(id).is_some_and(has_timed_out)
    }

    pub(crate) fn timed_out(&self) -> impl ExactSizeIterator<Item = Ix> + '_ {
        self.accusations.timed_out()
    }

    /// Returns the time at which the member last arrived, left, returned or became skippable.
    pub(crate) fn status_since(&self, ix: Ix) -> Mono {
        self.accusations.timed_out_at(ix).unwrap_or_else(|| self.peer(ix).since)
    }

    // ---- stored accusations ----

    pub(crate) fn suspicion(&self, ix: Ix) -> Option<&Suspicion> {
        self.accusations.suspicion(ix)
    }

    /// Returns all members with a valid or parked accusation against them.
    pub(crate) fn with_accusations(&self) -> impl Iterator<Item = Ix> + '_ {
        self.accusations.accused()
    }

    pub(crate) fn has_accusations(&self) -> bool {
        self.accusations.accused().len() > 0
    }

    /// Returns the members with a valid accusation against them that are not skippable yet.
    pub(crate) fn suspects(&self) -> impl ExactSizeIterator<Item = Ix> + '_ {
        self.accusations.suspects()
    }

    /// Returns `true` if there is a valid accusation against the member, which may already be
    /// skippable.
    pub(crate) fn is_suspected(&self, ix: Ix) -> bool {
        self.accusations.is_suspected(ix)
    }

    /// Returns `true` if the accusation stored for `ring` was made by `accuser`.
    pub(crate) fn is_accused_by(&self, accuser: &MemberId, accused: Ix, ring: u8) -> bool {
        let stored = self.suspicion(accused).and_then(|suspicion| suspicion.slot(ring));
        stored.is_some_and(|slot| slot.accusation.accuser == *accuser)
    }

    pub(crate) fn valid_accusations(&self, ix: Ix) -> impl Iterator<Item = &Accusation> {
        let slots = self.suspicion(ix).map_or(&[][..], |suspicion| &suspicion.slots);
        slots.iter().filter(|slot| slot.valid).map(|slot| &*slot.accusation)
    }

    /// Returns the accusations that a sync compares: the valid ones or, while joining, all. A
    /// newcomer parks most of the accusations that its contacts consider valid, and would otherwise
    /// fetch them again from each contact (R9).
    pub(crate) fn synced_accusations(&self, ix: Ix) -> impl Iterator<Item = &Accusation> {
        let slots = self.suspicion(ix).map_or(&[][..], |suspicion| &suspicion.slots);
        let is_joining = self.accusations.is_joining();
        slots.iter().filter(move |slot| slot.valid || is_joining).map(|slot| &*slot.accusation)
    }

    /// Returns a valid accusation, which calls for a liveness check of the member (R12).
    pub(crate) fn evidence(&self, ix: Ix) -> Option<&Arc<Accusation>> {
        self.accusations.first_valid(ix)
    }

    // ---- new accusations ----

    /// Checks an accusation against R2 and R3, without verifying its signature.
    pub(crate) fn check(&self, accusation: &Accusation) -> AccusationCheck {
        self.accusations.check(accusation, &self.records)
    }

    /// Returns the members that an accusation skips. Its accuser and accused may be unknown.
    pub(crate) fn between(&self, accusation: &Accusation) -> impl Iterator<Item = Ix> {
        accusations::between(accusation, &self.records)
    }

    /// Returns `true` if an accusation skips only skippable members (R2).
    pub(crate) fn skips_only_skippable(&self, accusation: &Accusation) -> bool {
        self.accusations.skips_only_skippable(accusation, &self.records)
    }

    /// Stores an accusation that is [`AccusationCheck::Fresh`] and has a valid signature.
    pub(crate) fn accuse(&mut self, accusation: Arc<Accusation>, now: Mono) {
        let (accusations, mut ctx) = self.accusations(now);
        accusations.insert(accusation, &mut ctx);
    }

    // ---- ages (R5) ----

    /// Returns the time from which a member's oldest valid accusation ages, which may be in
    /// the future.
    pub(crate) fn suspected_since(&self, ix: Ix) -> Option<Mono> {
        self.suspicion(ix)?.oldest()?.since
    }

    /// Returns `true` if an accusation against the member is older than the rebuttal timeout, so
    /// all members have received it. Always `false` for members that have left, since they are
    /// never accused.
    pub(crate) fn is_accusation_propagated(&self, ix: Ix, now: Mono) -> bool {
        self.suspected_since(ix)
            .is_some_and(|since| now.since(since) >= self.params().rebuttal_timeout)
    }

    /// Returns the time at which the next timer fires.
    pub(crate) fn next_timer(&self) -> Option<Mono> {
        self.accusations.first_timer(self.params()).map(|(at, _)| at)
    }

    /// Returns the member with the earliest expired timer. Process any queued records about it
    /// before calling [`Membership::on_timeout`].
    pub(crate) fn due(&self, now: Mono) -> Option<Ix> {
        let (at, ix) = self.accusations.first_timer(self.params())?;
        (at <= now).then_some(ix)
    }

    /// Makes a member skippable if its timer has expired.
    pub(crate) fn on_timeout(&mut self, ix: Ix, now: Mono) {
        let (accusations, mut ctx) = self.accusations(now);
        accusations.on_timeout(ix, &mut ctx);
    }

    // ---- joining (R9) ----

    pub(crate) fn begin_joining(&mut self) {
        self.accusations.begin_joining();
    }

    /// Completes the join. The accused members that have stayed `silent` become skippable.
    pub(crate) fn end_joining(&mut self, silent: &BTreeSet<MemberId>, now: Mono) {
        self.add_newcomers(now);

        let (accusations, mut ctx) = self.accusations(now);
        accusations.end_joining(silent, &mut ctx);
    }
}
