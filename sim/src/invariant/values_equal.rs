//! Members agree on values (R26 to R32), also while Byzantine members attack:
//!
//! - Two members that store the same version of a correct owner's set have the same values. Each
//!   second, 4 pairs of members with consecutive indices are compared for 32 owners.
//! - A set that a correct owner has signed reaches a reader within one ping interval plus four
//!   gossip times per hop. Hops are counted along the shortest path of correct monitors from the
//!   reader to the owner. Each second, all readers are checked for 32 owners.
//! - A member has all values, and knows it, one detection bound after it has joined.
//! - In a run that ends calmly and without attackers, every correct member has the latest values of
//!   every other.
//!
//! The bound per hop applies if the reader and the owner could
//! [talk](crate::world::ConditionHistory::could_talk) while the set was spreading, and for one
//! detection bound before.

use super::{
    Findings, Invariant, Premise,
    lost::{Components, is_lost},
    premises::CONVERGED,
    ring_order::RingOrder,
};
use crate::world::snapshot::WorldSnapshot;
use core::time::Duration;
use ifrit_core::{MemberId, Mono, view::View};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

const PAIRS_PER_SECOND: usize = 4;
/// Number of owners checked per pair, and per second.
const OWNERS: usize = 32;

#[derive(Debug, Default)]
pub(super) struct ValuesEqual {
    /// Per owner, the numbers of its sets in ascending order, each with the time it was first seen.
    signed: BTreeMap<usize, Vec<(u64, Mono)>>,
    /// Members already reported, so that each is reported only once.
    reported: BTreeSet<usize>,
}

impl ValuesEqual {
    /// Returns `true` if the last change has had time to spread.
    fn has_spread(&self, snapshot: &WorldSnapshot<'_>) -> bool {
        let is_spread = |owner: usize| {
            let Some(own) = snapshot.correct_view(owner) else { return true };
            let latest = own.values_number(&snapshot.world.id(owner));
            let seen = self.signed.get(&owner).and_then(|signed| signed.last());
            let is_old = |(number, at): &(u64, Mono)| {
                *number == latest && *at + snapshot.bound() < snapshot.now()
            };
            latest == 0
                || seen.is_some_and(is_old)
                || signed_by(snapshot, owner) + snapshot.bound() < snapshot.now()
        };

        (0..snapshot.world.len()).all(is_spread)
    }

    /// Records the latest set of `owner`, and checks that its sets reach every reader in time.
    fn check_delay(&mut self, snapshot: &WorldSnapshot<'_>, owner: usize, findings: &mut Findings) {
        let now = snapshot.now();
        let id = snapshot.world.id(owner);
        let Some(own) = snapshot.correct_view(owner) else { return };
        let latest = own.values_number(&id);
        if latest == 0 {
            return;
        }

        // An owner that has lost its disk may continue with lower numbers. Its earlier sets are
        // obsolete (R32).
        let signed = self.signed.entry(owner).or_default();
        signed.retain(|(number, _)| *number <= latest);
        if signed.last().is_none_or(|(last, _)| *last < latest) {
            signed.push((latest, now));
        }

        let per_hop = snapshot.params.ping_interval() + snapshot.params.gossip_time * 4;
        let is_steady = |reader, since: Mono| {
            snapshot.truth.is_steady(owner, since)
                && snapshot.truth.is_steady(reader, since)
                // A healed network first has to reconnect.
                && snapshot.truth.history.could_talk(reader, owner, since - snapshot.truth.grace)
        };

        let is_signed = own.values_delay().is_zero() || signed_by(snapshot, owner) < now;
        let mut hops = None;
        for reader in 0..snapshot.world.len() {
            let Some(view) = snapshot.correct_view(reader) else { continue };

            // A stored set can still be hidden from the application (R33).
            let stored = view.values_number(&id);
            let is_hidden = stored == latest && is_signed && !are_equal(&own, &view, &id);
            let missing = signed.iter().find(|(number, _)| *number > stored - u64::from(is_hidden));
            let Some(age) = missing.map(|(_, at)| now.since(*at)) else { continue };
            if age <= per_hop || !is_steady(reader, now - per_hop) {
                continue;
            }

            let hops = hops.get_or_insert_with(|| hops_to(snapshot, owner, now - per_hop));
            let Some(bound) = hops[reader].map(|hops| per_hop * hops) else { continue };
            if age > bound && is_steady(reader, now - bound) && self.reported.insert(owner) {
                let detail = format!(
                    "member {reader} is missing values that member {owner} signed more than {bound:?} ago"
                );
                findings.pair(reader, owner, detail);
            }
        }
    }

    /// Checks that steady members have all values one detection bound after they have joined.
    fn check_completeness(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        // The extra second covers the timer's own delay.
        let bound = snapshot.params.detection + Duration::from_secs(1);
        for member in 0..snapshot.world.len() {
            let started = snapshot.truth.facts[member].started;
            let is_late = snapshot.view(member).is_some_and(|view| !view.has_all_values())
                && started.is_some_and(|at| at + bound < snapshot.now())
                && snapshot.truth.is_steady(member, snapshot.now() - bound);
            if is_late && self.reported.insert(member) {
                let detail =
                    format!("member {member} does not have all values {bound:?} after it joined");
                findings.violation(Some(member), detail);
            }
        }
    }
}

/// Returns the time by which `owner` must have signed its latest values.
fn signed_by(snapshot: &WorldSnapshot<'_>, owner: usize) -> Mono {
    // The user's program may change them at any time.
    if snapshot.world.has_program() {
        return Mono::NEVER;
    }

    let fact = &snapshot.truth.facts[owner];
    let changed = fact.published.map(|published| published.at).max(fact.started);
    changed.unwrap_or_default() + snapshot.values_delay_max()
}

/// Returns, per member, the length of its shortest path to `owner` along correct monitors that have
/// been steady since `since`.
fn hops_to(snapshot: &WorldSnapshot<'_>, owner: usize, since: Mono) -> Vec<Option<u32>> {
    let WorldSnapshot { world, truth, .. } = *snapshot;

    let mut monitors = vec![Vec::new(); world.len()];
    let is_relay =
        |member: &usize| truth.is_steady(*member, since) && truth.connected(*member, owner);
    for monitor in (0..world.len()).filter(is_relay) {
        for monitored in world.member(monitor).view().monitored() {
            monitors[world.index(&monitored.id)].push(monitor);
        }
    }

    // A member's direct predecessors must monitor it, whatever their views say.
    let mut order = RingOrder::default();
    order.fill(snapshot);
    for member in (0..world.len()).filter(is_relay) {
        let predecessors =
            (0..snapshot.params.rings).filter_map(|ring| order.before(ring, member).next());
        monitors[member].extend(predecessors.filter(is_relay));
    }

    let mut hops = vec![None; world.len()];
    let mut queue = VecDeque::from([(owner, 0)]);
    while let Some((member, distance)) = queue.pop_front() {
        if hops[member].is_none() {
            hops[member] = Some(distance);
            queue.extend(monitors[member].iter().map(|monitor| (*monitor, distance + 1)));
        }
    }
    hops
}

impl Invariant for ValuesEqual {
    fn final_premises(&self) -> &'static [Premise] {
        CONVERGED
    }

    fn lacked(&self, snapshot: &WorldSnapshot<'_>) -> Option<&'static str> {
        (self.signed.is_empty() || !self.has_spread(snapshot))
            .then_some("a `publish` well before the end")
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        for owner in snapshot.round_robin(OWNERS) {
            self.check_delay(snapshot, owner, findings);
        }
        self.check_completeness(snapshot, findings);

        for first in snapshot.round_robin(PAIRS_PER_SECOND) {
            let second = (first + 1) % snapshot.world.len();
            check_pair(snapshot, first, second, findings);
        }
    }

    fn on_end(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        if !self.has_spread(snapshot) {
            return;
        }

        let is_present = |member: &usize| {
            snapshot.truth.facts[*member].left.is_none()
                && snapshot.correct_view(*member).is_some()
                && !is_lost(snapshot, *member)
        };
        let members: Vec<usize> = (0..snapshot.world.len()).filter(is_present).collect();

        // After a restart, peers may still store values that the owner itself has lost.
        let has_published = |owner: &usize| {
            let id = snapshot.world.id(*owner);
            let observers = members.first().into_iter().chain([owner]);
            let mut views = observers.filter_map(|member| snapshot.view(*member));
            snapshot.truth.facts[*owner].published.is_some()
                || views.any(|view| view.values_number(&id) > 0)
        };
        let owners: Vec<usize> = members.iter().copied().filter(has_published).collect();
        if owners.is_empty() {
            return;
        }

        let components = Components::of(snapshot);
        for owner in owners {
            let Some(own) = snapshot.view(owner) else { continue };
            let id = snapshot.world.id(owner);

            let is_stale = |member: &usize| {
                !components.are_disconnected(owner, *member)
                    && snapshot.view(*member).is_some_and(|view| !are_equal(&own, &view, &id))
            };
            let stale: Vec<usize> = members.iter().copied().filter(is_stale).collect();
            if let Some(first) = stale.first() {
                let stale = crate::numbers::member_list(&stale);
                let detail =
                    format!("the latest values of member {owner} have not reached {stale}");
                findings.pair(*first, owner, detail);
            }
        }
    }
}

/// Checks that two members have the same values wherever they store the same version of a set.
fn check_pair(snapshot: &WorldSnapshot<'_>, first: usize, second: usize, findings: &mut Findings) {
    let Some(first_view) = snapshot.correct_view(first) else { return };
    let Some(second_view) = snapshot.correct_view(second) else { return };

    // Skip the two members' own values, because the latest may not be signed yet.
    let is_third_party =
        |owner: &usize| ![first, second].contains(owner) && snapshot.truth.facts[*owner].correct;
    for owner in snapshot.round_robin(OWNERS).filter(is_third_party) {
        let id = snapshot.world.id(owner);
        let is_same_version = version(&first_view, &id) == version(&second_view, &id);
        if is_same_version && !are_equal(&first_view, &second_view, &id) {
            let detail = format!(
                "members {first} and {second} have different values of member {owner} with the same version"
            );
            findings.violation(Some(owner), detail);
        }
    }
}

/// Returns the number of the stored set of `owner`, and whether that set is outdated. A view hides
/// an outdated set, but keeps its number (R33).
fn version(view: &View<'_>, owner: &MemberId) -> (u64, bool) {
    let number = view.values_number(owner);
    let is_stale = view.member(owner).is_some_and(|member| number < member.generation);
    (number, is_stale || view.carried_over_values(owner).is_some())
}

fn are_equal(view: &View<'_>, other: &View<'_>, owner: &MemberId) -> bool {
    view.values(owner).eq(other.values(owner))
}
