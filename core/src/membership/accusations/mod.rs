//! The stored accusations, and which members they make skippable (R2, R3, R5).
//!
//! [`skips`] decides whether an accusation is valid, [`ages`] when a valid one makes its accused
//! skippable, and [`support`] whether that member stays skippable. In debug builds, [`oracle`]
//! checks the result against a full recomputation. [`Accusations`] only reads the [`Records`], and
//! is told when they change.
//!
//! Nothing here removes a member. A valid accusation only causes a liveness check
//! ([`liveness`](crate::liveness)). The rules matter for the speed of detection, because a monitor
//! stops pinging a skippable member, and they make the digests of correct members converge.

mod accusers;
mod ages;
mod joining;
mod oracle;
mod skips;
mod support;
mod suspicion;

pub(super) use skips::between;
pub(crate) use suspicion::{Slot, Suspicion};

use self::accusers::AccuserIndex;
use super::{Changes, Ix, digest::RecordTree, records::Records};
use crate::{
    Mono,
    params::Params,
    records::{accusation::Accusation, mask::Mask},
};
use alloc::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    vec::Vec,
};

/// The result of checking everything about an accusation except its signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AccusationCheck {
    /// The accusation is already stored.
    Duplicate,
    /// An accusation from a closer accuser is already stored.
    Farther,
    /// The accusation is for an older epoch.
    Stale,
    /// The accusation is for a newer epoch, so the corresponding note is requested.
    Future,
    /// The accused disabled this ring.
    RingDisabled,
    /// The accused is unknown or has left.
    NotAccusable,
    /// The accuser is unknown, so its records are requested.
    UnknownAccuser,
    /// The accusation skips a member that is neither skippable nor accused.
    Blocked,
    /// The accusation is new and its signature should be verified.
    Fresh,
}

/// The state that a change to the accusations reads, and the places where it reports its effects.
#[derive(Debug)]
pub(super) struct Context<'a> {
    pub(super) records: &'a Records,
    pub(super) params: &'a Params,
    pub(super) tree: &'a mut RecordTree,
    pub(super) changes: &'a mut Changes,
    pub(super) now: Mono,
}

/// The accusations in a view, and everything derived from them.
#[derive(Clone, Debug, Default)]
pub(super) struct Accusations {
    suspicions: BTreeMap<Ix, Suspicion>,
    /// Has one entry for each slot in `suspicions`.
    accusers: AccuserIndex,
    /// Rings on which an accusation may skip a member. On all other rings, validity does not depend
    /// on which members are skippable.
    spanned: Mask,
    /// Members with a valid accusation that are not skippable yet. Derived from `suspicions` and
    /// cached because it is read often.
    suspects: BTreeSet<Ix>,
    /// Members against which an accusation has timed out, with the time of the timeout.
    timed_out: BTreeMap<Ix, Mono>,
    /// Times at which the suspects become skippable.
    timers: BTreeSet<(Mono, Ix)>,
    /// Members whose accusations must be re-evaluated.
    unjudged: BTreeSet<Ix>,
    /// Highest rank assigned so far (R3, see [`support`]).
    rank: u64,
    /// Skippable members that may have lost their support (R3).
    unsupported: BTreeSet<Ix>,
    /// Time since which ages have been paused (R5).
    paused_since: Option<Mono>,
    /// Whether the local member is joining, in which case every accusation is stored (see
    /// [`joining`]).
    is_joining: bool,
    /// Remaining budget for [`oracle`] checks in debug builds.
    oracle_credit: usize,
}

impl Accusations {
    // ---- queries ----

    pub(super) fn suspicion(&self, ix: Ix) -> Option<&Suspicion> {
        self.suspicions.get(&ix)
    }

    /// Returns all members with a valid or parked accusation against them.
    pub(super) fn accused(&self) -> impl ExactSizeIterator<Item = Ix> + '_ {
        self.suspicions.keys().copied()
    }

    pub(super) fn suspects(&self) -> impl ExactSizeIterator<Item = Ix> + '_ {
        self.suspects.iter().copied()
    }

    pub(super) fn timed_out(&self) -> impl ExactSizeIterator<Item = Ix> + '_ {
        self.timed_out.keys().copied()
    }

    /// Returns the time at which an accusation against the member timed out, if one has.
    pub(super) fn timed_out_at(&self, ix: Ix) -> Option<Mono> {
        self.timed_out.get(&ix).copied()
    }

    /// Returns the first valid accusation against a member.
    pub(super) fn first_valid(&self, ix: Ix) -> Option<&Arc<Accusation>> {
        self.suspicion(ix)?.slots.iter().find(|slot| slot.valid).map(|slot| &slot.accusation)
    }

    // ---- new accusations ----

    /// Checks an accusation against R2 and R3, without verifying its signature.
    pub(super) fn check(&self, accusation: &Accusation, records: &Records) -> AccusationCheck {
        let Some(accused) = records.roster().ix(&accusation.accused) else {
            return AccusationCheck::NotAccusable;
        };

        let note = &records.peer(accused).note;
        if accusation.epoch < note.epoch() {
            mark!(R2Stale);
            return AccusationCheck::Stale;
        }
        if accusation.epoch > note.epoch() {
            mark!(R2Future);
            return AccusationCheck::Future;
        }
        if !skips::is_ring_enabled(accused, accusation.ring, records) {
            mark!(R2Disabled);
            return AccusationCheck::RingDisabled;
        }
        if note.leaving() {
            return AccusationCheck::NotAccusable;
        }

        let Some(accuser) = records.roster().ix(&accusation.accuser) else {
            mark!(R2UnknownAccuser);
            return AccusationCheck::UnknownAccuser;
        };

        if let Some(suspicion) = self.suspicion(accused)
            && let Some(stored) = suspicion.slot(accusation.ring)
            && let Some(reason) = reason_to_discard(accusation, stored, records)
        {
            return reason;
        }

        if self.is_joining || self.may_become_valid(accusation.ring, accuser, accused, records) {
            AccusationCheck::Fresh
        } else {
            mark!(R2Blocked);
            AccusationCheck::Blocked
        }
    }

    /// Stores an accusation that is [`AccusationCheck::Fresh`] and has a valid signature.
    pub(super) fn insert(&mut self, accusation: Arc<Accusation>, ctx: &mut Context<'_>) {
        debug_assert_eq!(self.check(&accusation, ctx.records), AccusationCheck::Fresh);

        let roster = ctx.records.roster();
        let Some(accused) = roster.ix(&accusation.accused) else { return };
        let Some(accuser) = roster.ix(&accusation.accuser) else { return };

        if self.suspicions.is_empty() {
            self.spanned = Mask::default();
        }

        let suspicion = self.suspicions.entry(accused).or_default();
        let ring = accusation.ring;
        let at = suspicion.slots.partition_point(|slot| slot.ring < ring);
        let mut slot = Slot::new(accuser, accusation);

        match suspicion.slots.get_mut(at).filter(|stored| stored.ring == ring) {
            Some(stored) => {
                // The closer accuser wins (R3). The age restarts, because the accused has not seen
                // this accusation yet (R5).
                mark!(R3Closer);
                slot.valid = stored.valid;
                self.accusers.remove(accused, stored);
                *stored = slot;
            }
            None => {
                suspicion.slots.reserve_exact(1); // slots are few and long-lived
                suspicion.slots.insert(at, slot);
            }
        }
        self.accusers.insert(accused, &suspicion.slots[at]);

        self.unjudged.insert(accused);
        self.judge_pending(ctx);
    }

    // ---- changed records ----

    /// Handles new members on the rings, which may lie between accusers and their accused.
    pub(super) fn on_newcomers(&mut self, newcomers: &[Ix], ctx: &mut Context<'_>) {
        for ix in newcomers {
            self.invalidate_on(Mask::all(ctx.params.rings), *ix, ctx.records);
        }
        self.judge_pending(ctx);
    }

    /// Handles the first of the two steps that apply a new note. In this step, the records show the
    /// note's owner as present even if it is leaving. That invalidates every accusation that skips
    /// the owner, so their ages restart (R5).
    ///
    /// Returns the accusations against the owner, which are no longer stored.
    pub(super) fn on_present(
        &mut self,
        ix: Ix,
        was_skippable: bool,
        ctx: &mut Context<'_>,
    ) -> Option<Suspicion> {
        let rebutted = self.end_suspicion(ix);
        self.timed_out.remove(&ix);
        if was_skippable {
            self.invalidate_dependents(ix, ctx.records);
        }

        self.judge_pending(ctx);
        rebutted
    }

    /// Handles the second step, after [`Accusations::on_present`]. `kept` holds the accusations
    /// that still apply to the new note.
    pub(super) fn on_note(&mut self, ix: Ix, kept: Option<Suspicion>, ctx: &mut Context<'_>) {
        if ctx.records.has_left(ix) {
            self.invalidate_dependents(ix, ctx.records);
        }
        if let Some(suspicion) = kept.map(Suspicion::restarted) {
            for slot in &suspicion.slots {
                self.accusers.insert(ix, slot);
            }
            self.suspicions.insert(ix, suspicion);
        }

        self.unjudged.insert(ix);
        self.judge_pending(ctx);
    }

    /// Drops the accusations against and by a member that is about to be removed from the records
    /// (R2). Call [`Accusations::judge_pending`] once it has been.
    pub(super) fn on_removing(&mut self, ix: Ix, ctx: &mut Context<'_>) {
        self.drop_suspicion(ix);
        self.timed_out.remove(&ix);

        for accused in self.accusers.accused_by(ix) {
            self.drop_slots(accused, |slot| slot.accuser == ix);
            self.unjudged.insert(accused);
            ctx.tree.invalidate(accused);
            // The monitors may have to replace the accusations (R6).
            ctx.changes.mark_changed(accused);
        }

        self.invalidate_dependents(ix, ctx.records);
        self.unjudged.remove(&ix);
    }

    /// Removes the accusations against a member because a newer note rebuts them.
    fn end_suspicion(&mut self, ix: Ix) -> Option<Suspicion> {
        self.drop_suspicion(ix)
    }

    fn drop_suspicion(&mut self, ix: Ix) -> Option<Suspicion> {
        let suspicion = self.suspicions.remove(&ix)?;

        for slot in &suspicion.slots {
            self.accusers.remove(ix, slot);
        }
        self.suspects.remove(&ix);
        if let Some(timer) = suspicion.timer {
            self.timers.remove(&(timer, ix));
        }
        Some(suspicion)
    }

    /// Drops the accusations against a member for which `should_drop` returns `true`.
    fn drop_slots(&mut self, accused: Ix, should_drop: impl Fn(&Slot) -> bool) {
        let Some(suspicion) = self.suspicions.get_mut(&accused) else { return };

        for slot in suspicion.slots.extract_if(.., |slot| should_drop(slot)) {
            self.accusers.remove(accused, &slot);
        }
    }

    // ---- re-evaluation ----

    /// Makes a member skippable with the given rank, or no longer skippable if `rank` is `None`.
    fn set_rank(&mut self, ix: Ix, rank: Option<u64>, ctx: &mut Context<'_>) {
        let Some(suspicion) = self.suspicions.get_mut(&ix) else { return };
        suspicion.rank = rank;
        if rank.is_some() {
            self.timed_out.insert(ix, ctx.now);
        } else {
            self.timed_out.remove(&ix);
        }

        ctx.changes.mark_changed(ix);
        self.invalidate_dependents(ix, ctx.records);
        self.unjudged.insert(ix);
    }

    /// Marks for re-evaluation the accusations that skip `ix` on any ring, since their validity
    /// depends on whether `ix` is skippable.
    fn invalidate_dependents(&mut self, ix: Ix, records: &Records) {
        self.invalidate_on(self.spanned, ix, records);
    }

    /// Like `invalidate_dependents`, restricted to `rings`.
    fn invalidate_on(&mut self, rings: Mask, ix: Ix, records: &Records) {
        for (accused, ring) in self.dependents(rings, ix, records) {
            let suspicion = self.suspicions.get_mut(&accused);
            if let Some(slot) = suspicion.and_then(|suspicion| suspicion.slot_mut(ring)) {
                slot.unjudged = true;
                self.unjudged.insert(accused);
            }
        }
    }

    /// Returns the accused and the ring of the accusations on `rings` that skip `ix`. A valid
    /// accusation skips only skippable members, so each ring is followed only up to the first
    /// member that is not skippable.
    fn dependents(&self, rings: Mask, ix: Ix, records: &Records) -> Vec<(Ix, u8)> {
        let mut dependents = Vec::new();
        if self.suspicions.is_empty() {
            return dependents;
        }

        let id = records.id(ix);
        // Members whose accusations do not skip `ix`: itself, and those between it and the accused.
        let mut closer = BTreeSet::new();
        for ring in rings.rings() {
            closer.clear();
            closer.insert(ix);

            for next in records.successors(ring, &id) {
                let slot = self.suspicion(next).and_then(|suspicion| suspicion.slot(ring));
                if slot.is_some_and(|slot| !closer.contains(&slot.accuser)) {
                    dependents.push((next, ring));
                }

                if !self.is_skippable(next, records) {
                    break;
                }
                closer.insert(next);
            }
        }
        dependents
    }

    /// Re-evaluates all marked accusations until the state converges.
    pub(super) fn judge_pending(&mut self, ctx: &mut Context<'_>) {
        loop {
            while let Some(ix) = self.unjudged.pop_first() {
                self.judge(ix, ctx);
            }

            if self.unsupported.is_empty() {
                break;
            }
            self.recompute_support(ctx);
        }

        self.compare_with_oracle(ctx);
    }

    /// Re-evaluates the marked accusations against one member, and updates the derived state.
    fn judge(&mut self, ix: Ix, ctx: &mut Context<'_>) {
        // The suspicion is moved out so that `self` can be borrowed, and is put back at the end.
        let Some(mut suspicion) = self.suspicions.get_mut(&ix).map(core::mem::take) else { return };

        let was_valid = suspicion.is_valid();
        for slot in &mut suspicion.slots {
            if slot.unjudged {
                slot.unjudged = false;
                self.judge_slot(ix, slot, ctx);
            }
        }

        let is_valid = suspicion.is_valid();
        if was_valid != is_valid {
            ctx.changes.mark_changed(ix);
        }
        ctx.changes.mark_unreviewed(ix, Some(&ctx.records.peer(ix).note));

        // Once no accusation is valid, another one may be pushed. Otherwise attackers could spend
        // the push on an accusation that they then invalidate (R7).
        if !is_valid && !suspicion.is_timed_out() {
            suspicion.pushed_valid = false;
        }
        push_first_valid(&mut suspicion, ctx);

        if self.lacks_support(ix, &suspicion, ctx.records) {
            self.unsupported.insert(ix);
        }
        if is_valid && !self.is_skippable(ix, ctx.records) {
            self.suspects.insert(ix);
        } else {
            self.suspects.remove(&ix);
        }

        self.suspicions.insert(ix, suspicion);
        self.update_timer(ix, ctx.params);
    }

    /// Recomputes whether one accusation is valid, and starts or clears its age accordingly.
    fn judge_slot(&mut self, accused: Ix, slot: &mut Slot, ctx: &mut Context<'_>) {
        if skips::skipped_by(accused, slot, ctx.records).next().is_some() {
            self.spanned.enable(slot.ring);
        }

        let is_valid = self.is_slot_valid(accused, slot, ctx.records);
        if slot.valid || is_valid || self.is_joining {
            ctx.tree.invalidate(accused);
        }
        if !slot.valid && !is_valid {
            mark!(R3Parked);
        }
        if slot.valid && !is_valid {
            // The monitors may have to ping the accused again (R1), or replace the accusation (R6).
            ctx.changes.mark_changed(accused);
        }

        if !is_valid {
            slot.since = None;
        } else if slot.since.is_none() {
            slot.since = Some(ages::earliest_start(accused, slot, ctx).max(ctx.now));
        }
        slot.valid = is_valid;
    }

    // ---- invariants ----

    /// See [`Membership::assert_invariants`](super::Membership::assert_invariants).
    pub(super) fn assert_invariants(&self, records: &Records) {
        debug_assert!(
            self.unjudged.is_empty() && self.unsupported.is_empty(),
            "every change must end with `judge_pending`"
        );
        debug_assert!(
            self.suspects.len() + self.timed_out.len() <= self.suspicions.len(),
            "only an accused member can be a suspect or timed out, and never both"
        );
        debug_assert!(
            self.timed_out.len() + records.departed() <= records.roster().len(),
            "a member must not count as both timed out and departed"
        );
        debug_assert_eq!(
            self.timers.len(),
            self.suspects.len(),
            "exactly the suspects must have a rebuttal timer (R5)"
        );

        for &(at, ix) in &self.timers {
            debug_assert!(self.suspects.contains(&ix), "a timer must belong to a suspect");
            debug_assert!(
                self.is_suspected(ix) && !self.is_skippable(ix, records),
                "a suspect must have a valid accusation against it, and must not be skippable"
            );

            let Some(suspicion) = self.suspicion(ix) else { continue };
            debug_assert_eq!(suspicion.timer, Some(at), "`timers` must agree with the suspicion");
            debug_assert!(
                suspicion.slots.is_sorted_by(|a, b| a.ring < b.ring),
                "a member must have at most one accusation per ring, in ring order (R3)"
            );
        }
    }
}

/// Returns the reason why `new` does not replace `stored`, or `None` if it does (R3). The
/// closest accuser wins; between two accusations by the same accuser, the lower hash wins.
fn reason_to_discard(
    new: &Accusation,
    stored: &Slot,
    records: &Records,
) -> Option<AccusationCheck> {
    let stored = &stored.accusation;
    if new.accuser == stored.accuser {
        return (new.hash() >= stored.hash()).then_some(AccusationCheck::Duplicate);
    }

    let is_closer =
        records.rings().is_closer(new.ring, &new.accused, &new.accuser, &stored.accuser);
    (!is_closer).then_some(AccusationCheck::Farther)
}

/// Pushes the first valid accusation against a member, unless it has been pushed before (R7).
///
/// Otherwise a single note from a skipped member could cause one accusation per ring to be pushed
/// again. The push is repeated only after a timeout, which takes seconds: the timeout stops the
/// monitors, and peers may have rejected the first push.
fn push_first_valid(suspicion: &mut Suspicion, ctx: &mut Context<'_>) {
    if suspicion.pushed_valid {
        return;
    }

    let is_timed_out = suspicion.is_timed_out();
    let needs_push = |slot: &&mut Slot| slot.valid && (!slot.is_pushed || is_timed_out);
    let Some(slot) = suspicion.slots.iter_mut().find(needs_push) else { return };

    mark!(R2Valid);
    if cfg!(ifrit_marks) && skips::between(&slot.accusation, ctx.records).next().is_some() {
        mark!(R2OverOut);
    }

    slot.is_pushed = true;
    suspicion.pushed_valid = true;
    ctx.changes.push(Arc::clone(&slot.accusation));
}
