//! A correct member disables a ring only because of an accusation that it must answer (R3). Such an
//! accusation is about its present epoch and is on this ring. Each member between accuser and accused is not
//! live for the accused, is accused itself, validly or not, or has recently started or changed its state.
//!
//! It checks when the accusation arrives, and then each second until a newer note makes the accusation
//! obsolete.

use super::{
    Findings, Invariant,
    ring_order::{RingOrder, state},
};
use crate::world::{Observation, snapshot::Snapshot};
use core::time::Duration;
use ifrit_core::{accusation::Accusation, action::Notification, mask::Mask, time::Mono, view::State};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// An accusation, when it first had to be answered, and the epoch of the accused when it arrived: only the
/// next note may disable its ring.
type Charge = (Arc<Accusation>, Option<Mono>, u64);

#[derive(Debug, Default)]
pub(super) struct RingsOff {
    ring_order: RingOrder,
    /// By accused: the accusations that it reported.
    charges: BTreeMap<usize, Vec<Charge>>,
    /// By member: its mask at the last check.
    masks: BTreeMap<usize, Mask>,
    /// Members that may have been accused before the run, on any number of rings: the first note that changes
    /// their mask needs no known reason.
    early: BTreeSet<usize>,
    /// By member: when its state last changed in some view, or may have changed.
    troubled: BTreeMap<usize, Mono>,
}

impl Invariant for RingsOff {
    fn name(&self) -> &'static str {
        "rings-off"
    }

    fn on_notice(&mut self, snapshot: &Snapshot<'_>, what: &Observation, _: &mut Findings) {
        match &what.notice {
            Notification::AccusedMyself { accusation } if snapshot.truth.facts[what.observer].correct => {
                self.ring_order.fill(snapshot);
                self.troubled.insert(what.observer, what.at);
                let seen = self.is_answerable(snapshot, what.observer, accusation).then_some(what.at);
                let epoch = snapshot.view(what.observer).map_or(0, |view| view.epoch());
                let charge = (Arc::clone(accusation), seen, epoch);
                self.charges.entry(what.observer).or_default().push(charge);
            }
            notice => {
                // A notification about a member means that its state has just changed.
                if let Some(subject) = notice.subject().and_then(|id| snapshot.world.find(&id)) {
                    self.troubled.insert(subject, what.at);
                }
            }
        }
    }

    fn on_second(&mut self, snapshot: &Snapshot<'_>, findings: &mut Findings) {
        // A member that is paused learns later than the others that an accusation has ended.
        let behind =
            (0..snapshot.world.len()).filter(|member| snapshot.truth.facts[*member].trouble > snapshot.now());
        for view in behind.filter_map(|member| snapshot.view(member)) {
            self.troubled.extend(
                view.suspicions().map(|held| (snapshot.world.index(&held.member.id), snapshot.now())),
            );
        }
        for (member, charges) in &self.charges {
            let epoch = snapshot.view(*member).map_or(0, |view| view.epoch());
            if charges.iter().any(|(_, _, before)| *before < epoch) {
                // A new note ends parked accusations too. They may have been valid in other views without a
                // notification, so the state of the member may have changed.
                self.troubled.insert(*member, snapshot.now());
            }
        }
        for member in 0..snapshot.world.len() {
            let Some(mask) = snapshot.world.own_mask(member) else { continue };
            let before = self.masks.insert(member, mask).unwrap_or_else(|| {
                let accused = snapshot
                    .world
                    .running_member(member)
                    .map_or(0, |own| own.counters().accusations_received.of_self);
                if accused > self.charges.get(&member).map_or(0, |told| told.len() as u64) {
                    self.early.insert(member);
                }
                mask
            });
            if !self.charges.contains_key(&member) && mask == before || !snapshot.truth.facts[member].correct
            {
                continue;
            }
            let is_early = mask != before && self.early.remove(&member);
            let mut charges = self.charges.remove(&member).unwrap_or_default();
            for (accusation, seen, _) in &mut charges {
                if seen.is_none() && self.is_answerable(snapshot, member, accusation) {
                    *seen = Some(snapshot.now());
                }
            }
            for ring in before.rings().filter(|ring| !mask.enabled(*ring)) {
                let excused = charges.iter().any(|(charge, seen, _)| charge.ring == ring && seen.is_some());
                if !excused && !is_early {
                    let here = charges.iter().filter(|(charge, ..)| charge.ring == ring);
                    let over =
                        |accuser: usize| (accuser, self.ring_order.between(ring, accuser, member).collect());
                    let over: Vec<(usize, Vec<usize>)> =
                        here.map(|(charge, ..)| over(snapshot.world.index(&charge.accuser))).collect();
                    let detail = format!(
                        "{member} disabled ring {ring}, on which nobody accused it so that it had to answer; accusers \
                         there, and over whom: {over:?}"
                    );
                    findings.violation(Some(member), detail);
                }
            }
            let current = snapshot.view(member).map_or(0, |view| view.epoch());
            charges.retain(|(_, _, epoch)| *epoch >= current);
            self.charges.insert(member, charges);
        }
    }
}

impl RingsOff {
    fn is_answerable(&self, snapshot: &Snapshot<'_>, accused: usize, accusation: &Accusation) -> bool {
        let Some(view) = snapshot.view(accused) else { return true };
        let lately = |member: usize| {
            let troubled = self.troubled.get(&member).copied().unwrap_or(Mono(0));
            let fact = &snapshot.truth.facts[member];
            let known = fact.started.is_some_and(|started| snapshot.now().since(started) < snapshot.bound());
            // R3 counts two answer times, or the spread of a note. What happened is seen up to a second later.
            let window =
                (snapshot.params.answer_time * 2).max(snapshot.params.note_spread) + Duration::from_secs(1);
            let is_accused = || {
                let held = view.suspicion(&snapshot.world.id(member));
                held.is_some_and(|held| !held.accusations.is_empty())
            };
            known || is_accused() || troubled != Mono(0) && snapshot.now().since(troubled) <= window
        };
        let accuser = snapshot.world.index(&accusation.accuser);
        let mut between = self.ring_order.between(accusation.ring, accuser, accused);
        between.all(|member| state(snapshot.world, &view, member) != Some(State::Live) || lately(member))
    }
}
