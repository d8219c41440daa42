//! A correct member disables a ring only in response to an accusation (R3) that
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
use crate::world::{Observation, snapshot::Snapshot};
use core::time::Duration;
use ifrit_core::{
    Mono, Notification,
    records::{Accusation, Mask},
    view::State,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// An accusation, the time at which it first justified disabling its ring, and the accused's epoch when it
/// arrived. Only the next note may disable the accusation's ring.
type TrackedAccusation = (Arc<Accusation>, Option<Mono>, u64);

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
    fn on_notice(&mut self, snapshot: &Snapshot<'_>, observation: &Observation, _: &mut Findings) {
        match &observation.notice {
            Notification::AccusedMyself { accusation }
                if snapshot.truth.facts[observation.observer].correct =>
            {
                self.ring_order.fill(snapshot);
                self.changed_at.insert(observation.observer, observation.at);
                let seen = self
                    .may_disable_ring(snapshot, observation.observer, accusation)
                    .then_some(observation.at);
                let epoch = snapshot.view(observation.observer).map_or(0, |view| view.epoch());
                let entry = (Arc::clone(accusation), seen, epoch);
                self.tracked.entry(observation.observer).or_default().push(entry);
            }
            notice => {
                // A notification about a member means that its state has just changed.
                if let Some(subject) = notice.subject().and_then(|id| snapshot.world.find(&id)) {
                    self.changed_at.insert(subject, observation.at);
                }
            }
        }
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        // A paused member learns later than its peers that an accusation is no longer valid.
        let behind = (0..snapshot.world.len())
            .filter(|member| snapshot.truth.facts[*member].disturbed_until > snapshot.now());
        for view in behind.filter_map(|member| snapshot.view(member)) {
            self.changed_at.extend(
                view.suspicions()
                    .map(|suspicion| (snapshot.world.index(&suspicion.member.id), snapshot.now())),
            );
        }
        for (member, tracked) in &self.tracked {
            let epoch = snapshot.view(*member).map_or(0, |view| view.epoch());
            if tracked.iter().any(|(_, _, before)| *before < epoch) {
                // A new note also clears parked accusations. These may have been valid in other
                // views without triggering a notification, so the member's state may have changed.
                self.changed_at.insert(*member, snapshot.now());
            }
        }
        for member in 0..snapshot.world.len() {
            let Some(mask) = snapshot.world.own_mask(member) else { continue };
            let before = self.masks.insert(member, mask).unwrap_or_else(|| {
                let accused = snapshot
                    .world
                    .running_member(member)
                    .map_or(0, |own| own.counters().accusations_received.of_self);
                if accused > self.tracked.get(&member).map_or(0, |reported| reported.len() as u64) {
                    self.early.insert(member);
                }
                mask
            });
            if !self.tracked.contains_key(&member) && mask == before
                || !snapshot.truth.facts[member].correct
            {
                continue;
            }
            let is_early = mask != before && self.early.remove(&member);
            let mut tracked = self.tracked.remove(&member).unwrap_or_default();
            for (accusation, seen, _) in &mut tracked {
                if seen.is_none() && self.may_disable_ring(snapshot, member, accusation) {
                    *seen = Some(snapshot.now());
                }
            }
            for ring in before.rings().filter(|ring| !mask.enabled(*ring)) {
                let excused =
                    tracked.iter().any(|(entry, seen, _)| entry.ring == ring && seen.is_some());
                if !excused && !is_early {
                    let on_ring = tracked.iter().filter(|(entry, ..)| entry.ring == ring);
                    let skipped = |accuser: usize| {
                        (accuser, self.ring_order.between(ring, accuser, member).collect())
                    };
                    let skipped: Vec<(usize, Vec<usize>)> = on_ring
                        .map(|(entry, ..)| skipped(snapshot.world.index(&entry.accuser)))
                        .collect();
                    let detail = format!(
                        "{member} disabled ring {ring} without cause; accusers and skipped members: {skipped:?}"
                    );
                    findings.violation(Some(member), detail);
                }
            }
            let current = snapshot.view(member).map_or(0, |view| view.epoch());
            tracked.retain(|(_, _, epoch)| *epoch >= current);
            self.tracked.insert(member, tracked);
        }
    }
}

impl DisabledRings {
    fn may_disable_ring(
        &self,
        snapshot: &Snapshot<'_>,
        accused: usize,
        accusation: &Accusation,
    ) -> bool {
        let Some(view) = snapshot.view(accused) else { return true };
        let changed_recently = |member: usize| {
            let changed_at = self.changed_at.get(&member).copied().unwrap_or(Mono(0));
            let fact = &snapshot.truth.facts[member];
            let is_new = fact
                .started
                .is_some_and(|started| snapshot.now().since(started) < snapshot.bound());
            // The member may have been skippable when the note was signed. Events are observed up to
            // a second late.
            let window = (snapshot.params.rebuttal_timeout * 2).max(snapshot.params.note_spread)
                + Duration::from_secs(1);
            let is_accused = || {
                let suspicion = view.suspicion(&snapshot.world.id(member));
                suspicion.is_some_and(|suspicion| !suspicion.accusations.is_empty())
            };
            is_new
                || is_accused()
                || changed_at != Mono(0) && snapshot.now().since(changed_at) <= window
        };
        let accuser = snapshot.world.index(&accusation.accuser);
        let mut steady = self.ring_order.between(accusation.ring, accuser, accused).filter(|it| {
            state(snapshot.world, &view, *it) == Some(State::Live) && !changed_recently(*it)
        });
        steady.next().is_none()
    }
}
