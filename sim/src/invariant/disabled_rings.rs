//! A correct member disables a ring only in response to an accusation (R4) that
//! targets the member's current epoch on that ring, and skips only members that are
//! not live in the accused's view, are themselves accused (validly or not), or have recently
//! started or changed state.
//!
//! The condition is checked when the accusation arrives, and then every second until a newer note
//! supersedes the accusation.

use super::{
    Findings, Invariant,
    ring_order::{RingOrder, state},
};
use crate::world::{Observation, snapshot::WorldSnapshot};
use core::time::Duration;
use ifrit_core::{
    Mono, Notification,
    records::{Accusation, Mask},
    view::{State, View},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// An accusation that a member has reported against itself.
#[derive(Debug)]
struct TrackedAccusation {
    accusation: Arc<Accusation>,
    /// Whether it has justified disabling its ring at some point.
    is_justified: bool,
    /// The accused's epoch when it arrived. Only the next note may disable the accusation's ring.
    epoch: u64,
}

#[derive(Debug, Default)]
pub(super) struct DisabledRings {
    ring_order: RingOrder,
    /// Per member, the accusations against it that it has reported.
    tracked: BTreeMap<usize, Vec<TrackedAccusation>>,
    /// Each member's mask at the last check.
    masks: BTreeMap<usize, Mask>,
    /// Members that may have been accused on any number of rings before the run. Their first mask
    /// change needs no justification.
    early: BTreeSet<usize>,
    /// Time at which each member's state last changed, or may have changed, in some view.
    changed_at: BTreeMap<usize, Mono>,
}

impl Invariant for DisabledRings {
    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        _: &mut Findings,
    ) {
        match &observation.notice {
            Notification::AccusedMyself { accusation }
                if snapshot.truth.facts[observation.observer].correct =>
            {
                let accused = observation.observer;
                self.ring_order.fill(snapshot);
                self.changed_at.insert(accused, observation.at);

                let entry = TrackedAccusation {
                    accusation: Arc::clone(accusation),
                    is_justified: self.may_disable_ring(snapshot, accused, accusation),
                    epoch: own_epoch(snapshot, accused),
                };
                self.tracked.entry(accused).or_default().push(entry);
            }
            notice => {
                // A notification about a member means that its state has just changed.
                if let Some(subject) = notice.subject().and_then(|id| snapshot.world.find(&id)) {
                    self.changed_at.insert(subject, observation.at);
                }
            }
        }
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        self.record_silent_changes(snapshot);
        for member in 0..snapshot.world.len() {
            self.check_mask(snapshot, member, findings);
        }
    }
}

impl DisabledRings {
    /// Records the members whose state may have changed without a notification.
    fn record_silent_changes(&mut self, snapshot: &WorldSnapshot<'_>) {
        let now = snapshot.now();

        // A paused member learns later than its peers that an accusation is no longer valid.
        let behind = (0..snapshot.world.len())
            .filter(|member| snapshot.truth.facts[*member].disturbed_until > now);
        for view in behind.filter_map(|member| snapshot.view(member)) {
            for suspicion in view.suspicions() {
                self.changed_at.insert(snapshot.world.index(&suspicion.member.id), now);
            }
        }

        // A new note also clears parked accusations. These may have been valid in other views
        // without triggering a notification, so the member's state may have changed.
        for (member, tracked) in &self.tracked {
            let epoch = own_epoch(snapshot, *member);
            if tracked.iter().any(|entry| entry.epoch < epoch) {
                self.changed_at.insert(*member, now);
            }
        }
    }

    /// Reports each ring that `member` has disabled without cause since the last check.
    fn check_mask(&mut self, snapshot: &WorldSnapshot<'_>, member: usize, findings: &mut Findings) {
        let Some(mask) = snapshot.world.own_mask(member) else { return };
        let previous = self.masks.insert(member, mask);
        if previous.is_none() && self.has_unreported_accusations(snapshot, member) {
            self.early.insert(member);
        }

        let before = previous.unwrap_or(mask);
        let is_idle = !self.tracked.contains_key(&member) && mask == before;
        if is_idle || !snapshot.truth.facts[member].correct {
            return;
        }

        // Only the first change of the mask is exempt, so it uses up the exemption.
        let is_early = mask != before && self.early.remove(&member);
        let mut tracked = self.tracked.remove(&member).unwrap_or_default();
        for entry in tracked.iter_mut().filter(|entry| !entry.is_justified) {
            entry.is_justified = self.may_disable_ring(snapshot, member, &entry.accusation);
        }

        for ring in before.rings().filter(|ring| !mask.enabled(*ring)) {
            let on_ring = || tracked.iter().filter(|entry| entry.accusation.ring == ring);
            if is_early || on_ring().any(|entry| entry.is_justified) {
                continue;
            }

            let skipped: Vec<(usize, Vec<usize>)> = on_ring()
                .map(|entry| snapshot.world.index(&entry.accusation.accuser))
                .map(|accuser| (accuser, self.ring_order.between(ring, accuser, member).collect()))
                .collect();
            let detail = format!(
                "member {member} disabled ring {ring} without cause; accusers and skipped members: {skipped:?}"
            );
            findings.violation(Some(member), detail);
        }

        let epoch = own_epoch(snapshot, member);
        tracked.retain(|entry| entry.epoch >= epoch);
        self.tracked.insert(member, tracked);
    }

    /// Returns `true` if `member` has received more accusations against itself than are tracked.
    fn has_unreported_accusations(&self, snapshot: &WorldSnapshot<'_>, member: usize) -> bool {
        let received = snapshot
            .world
            .running_member(member)
            .map_or(0, |own| own.counters().accusations_received.of_self);
        received > self.tracked.get(&member).map_or(0, |reported| reported.len() as u64)
    }

    /// Returns `true` unless the accusation skips a member that is steadily live for the accused.
    fn may_disable_ring(
        &self,
        snapshot: &WorldSnapshot<'_>,
        accused: usize,
        accusation: &Accusation,
    ) -> bool {
        let Some(view) = snapshot.view(accused) else { return true };
        let is_steadily_live = |member: usize| {
            state(snapshot.world, &view, member) == Some(State::Live)
                && !self.may_have_changed(snapshot, &view, member)
        };

        let accuser = snapshot.world.index(&accusation.accuser);
        !self.ring_order.between(accusation.ring, accuser, accused).any(is_steadily_live)
    }

    /// Returns `true` if `member` is accused in `view`, or has recently started or changed state.
    fn may_have_changed(
        &self,
        snapshot: &WorldSnapshot<'_>,
        view: &View<'_>,
        member: usize,
    ) -> bool {
        let now = snapshot.now();
        let started = snapshot.truth.facts[member].started;
        let is_new = started.is_some_and(|started| now.since(started) < snapshot.bound());
        let is_accused = || {
            let suspicion = view.suspicion(&snapshot.world.id(member));
            suspicion.is_some_and(|suspicion| !suspicion.accusations.is_empty())
        };

        // The member may have been skippable when the note was signed. Events are observed up to a
        // second late.
        let window = (snapshot.params.rebuttal_timeout * 2).max(snapshot.params.note_spread)
            + Duration::from_secs(1);
        let changed_at = self.changed_at.get(&member).copied().unwrap_or(Mono::ORIGIN);

        is_new || is_accused() || (changed_at != Mono::ORIGIN && now.since(changed_at) <= window)
    }
}

/// Returns the epoch of the latest note of `member`, or 0 if it is not running.
fn own_epoch(snapshot: &WorldSnapshot<'_>, member: usize) -> u64 {
    snapshot.view(member).map_or(0, |view| view.epoch())
}
