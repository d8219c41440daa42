//! A member that starts obtains a correct view in bounded time, whatever attackers do (R9, R13).
//! Given one correct contact that has joined and that it can
//! [talk](crate::world::ConditionHistory::could_talk) to:
//!
//! - it syncs within the detection bound;
//! - 5 s later, it sees every correct member as live that was live for the contact and that it can
//!   talk to. It sees no crashed member as live that was down for the contact, unless that member
//!   started with it or after it. The detection bound applies to such a member.
//!
//! A fault such as a partition can make the newcomer report a running member down. That member's
//! return (R14) is not part of the join, and may wait up to 5 s for a reprobe. `stays-listed`
//! bounds it instead, and so does `recovery` where it applies.
//!
//! If the scenario limits CPU time, both bounds grow with the slowdown (R25).
//! Without packets, a liveness check needs a dial, which may have to wait a second after a dial to
//! an old address (R24).
//!
//! A member has synced once it has a note for the current generation of every correct member that
//! is live for the contact. At most [`NEWCOMERS_MAX`] members are followed at a time.
//!
//! If links are severed during the join, the check starts over once they must have been replaced.
//! It also starts over if the newcomer expires (R18), but only after a fault that affects certificates.

use super::{Findings, Invariant, Premise, lost::findable_contacts, premises::PAIRS_CAN_TALK};
use crate::{
    numbers,
    world::{
        Observation,
        snapshot::{FaultKind, RemovalKind, WorldSnapshot},
    },
};
use core::time::Duration;
use ifrit_core::{Mono, Notification, internals::DEMAND_DIAL_INTERVAL, view::State};
use std::collections::BTreeMap;

const NEWCOMERS_MAX: usize = 32;
/// Number of contacts compared per newcomer. A restarted member has everyone on its disk.
const CONTACTS_MAX: usize = 8;
/// Time from the sync to a correct view. With a longer patience, liveness checks take longer in
/// proportion.
const BOUND: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Join {
    /// Per member, the start that was last considered.
    starts: BTreeMap<usize, Mono>,
    /// The members being followed.
    newcomers: BTreeMap<usize, Newcomer>,
}

#[derive(Debug, Default)]
struct Newcomer {
    synced: Option<Synced>,
    /// The last time at which it found its own certificate expired.
    expired: Mono,
    /// The members that are down after an excused removal by the newcomer, with the time of that
    /// removal.
    removed: BTreeMap<usize, Mono>,
}

/// A contact's view at the time of a sync.
#[derive(Debug)]
struct Synced {
    at: Mono,
    contact: usize,
    live: Vec<usize>,
    down: Vec<usize>,
}

impl Invariant for Join {
    fn premises(&self) -> &'static [Premise] {
        PAIRS_CAN_TALK
    }

    fn on_notice(
        &mut self,
        snapshot: &WorldSnapshot<'_>,
        observation: &Observation,
        _: &mut Findings,
    ) {
        let observer = observation.observer;
        let Some(newcomer) = self.newcomers.get_mut(&observer) else { return };

        match observation.notice {
            Notification::Down { member, epoch, .. } => {
                let subject = snapshot.world.index(&member);
                let removal = snapshot.truth.removal(observer, subject, epoch, snapshot.now());
                if let RemovalKind::Excused(_) = removal {
                    newcomer.removed.insert(subject, observation.at);
                }
            }
            Notification::Up { member, .. } => {
                newcomer.removed.remove(&snapshot.world.index(&member));
            }
            Notification::Expired { member } if snapshot.world.index(&member) == observer => {
                let causes = [FaultKind::Identity, FaultKind::Expiry];
                if snapshot.truth.faults.last(&causes).is_some() {
                    newcomer.synced = None;
                    newcomer.expired = observation.at;
                }
            }
            _ => {}
        }
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        self.update_newcomers(snapshot);

        let now = snapshot.now();
        let truth = snapshot.truth;
        let backoff =
            if snapshot.world.has_packets() { Duration::ZERO } else { DEMAND_DIAL_INTERVAL };
        let bound = (BOUND.max(snapshot.params.patience * 5 / 2) + backoff) * truth.cpu_slowdown;

        self.newcomers.retain(|newcomer, Newcomer { synced, expired, removed }| {
            // A sync needs links that deliver. `recovery` bounds the time to replace them.
            let severed =
                truth.faults.end(&[FaultKind::Severed]).filter(|at| *at >= self.starts[newcomer]);
            let start = severed.map_or(self.starts[newcomer], |at| at + truth.grace).max(*expired);
            if now < start {
                *synced = None;
                return true;
            }

            let fault = match synced {
                Some(synced) if now.since(synced.at) < bound => return true,
                Some(synced) => synced.fault(snapshot, *newcomer, removed),
                None => {
                    *synced = Synced::find(snapshot, *newcomer);
                    let since = now - snapshot.params.detection * truth.cpu_slowdown;
                    let is_late = synced.is_none() && start < since;
                    if !is_late {
                        return true;
                    }

                    let Some(contact) = contacts(snapshot, *newcomer, since).next() else {
                        return true;
                    };
                    Some((
                        contact,
                        format!("has not synced with member {contact} within the detection bound"),
                    ))
                }
            };

            if let Some((member, fault)) = fault {
                findings.pair(*newcomer, member, format!("member {newcomer} {fault}"));
            }
            false
        });
    }
}

impl Join {
    /// Follows the members that have just started, and forgets those that are no longer present.
    fn update_newcomers(&mut self, snapshot: &WorldSnapshot<'_>) {
        for (member, fact) in snapshot.truth.facts.iter().enumerate() {
            let Some(started) = fact.started.filter(|_| fact.is_present()) else {
                self.newcomers.remove(&member);
                continue;
            };

            let last_start = self.starts.insert(member, started);
            // Members of a converged world joined before they started.
            let is_new =
                last_start != Some(started) && fact.joined.is_none_or(|joined| joined >= started);
            let has_room =
                self.newcomers.len() < NEWCOMERS_MAX || self.newcomers.contains_key(&member);
            if is_new && has_room {
                self.newcomers.insert(member, Newcomer::default());
            }
        }
    }
}

/// Returns the correct contacts that have been available to `newcomer` since `since`.
fn contacts(
    snapshot: &WorldSnapshot<'_>,
    newcomer: usize,
    since: Mono,
) -> impl Iterator<Item = usize> {
    let truth = snapshot.truth;
    let is_available = move |contact: &usize| {
        truth.is_steady(*contact, since) && truth.history.could_talk(newcomer, *contact, since)
    };
    findable_contacts(snapshot, newcomer, since).filter(is_available).take(CONTACTS_MAX)
}

impl Synced {
    /// Returns the view of the first contact with which `newcomer` has synced, if any.
    fn find(snapshot: &WorldSnapshot<'_>, newcomer: usize) -> Option<Self> {
        let world = snapshot.world;
        let facts = &snapshot.truth.facts;
        let at = snapshot.now();

        // Records from disk prove no sync. A link to the contact or a completed join does.
        let links = world.linked(newcomer);
        let has_joined = facts[newcomer].joined.is_some();
        let is_known = |member: &usize| {
            // A member that has lost its disk stays below its earlier epochs if nobody remembers
            // them.
            let latest = snapshot.view(*member).map(|view| view.epoch());
            world.sees(newcomer, *member).is_some_and(|seen| {
                seen.epoch >= facts[*member].first_epoch || Some(seen.epoch) == latest
            })
        };

        contacts(snapshot, newcomer, at).find_map(|contact| {
            let is_live = |member: &usize| {
                facts[*member].is_present() && snapshot.views.live(contact, *member)
            };
            let is_down = |member: &usize| {
                facts[*member].crashed.is_some()
                    && world.sees(contact, *member).is_some_and(|seen| seen.state == State::Down)
            };

            let live: Vec<_> = (0..world.len()).filter(is_live).collect();
            let has_synced = (has_joined || links.contains(&contact)) && live.iter().all(is_known);
            has_synced.then(|| Self {
                at,
                contact,
                live,
                down: (0..world.len()).filter(is_down).collect(),
            })
        })
    }

    /// Describes what is wrong with the view of `newcomer`, and returns a member that it has wrong.
    fn fault(
        &self,
        snapshot: &WorldSnapshot<'_>,
        newcomer: usize,
        removed: &BTreeMap<usize, Mono>,
    ) -> Option<(usize, String)> {
        let Self { at, contact, .. } = self;
        let truth = snapshot.truth;

        let is_same_generation =
            |member: usize| truth.facts[member].started.is_some_and(|started| started <= *at);

        // R14 does not apply to a member that has restarted since its removal.
        let must_return = |member: usize| {
            let started = truth.facts[member].started;
            removed.get(&member).is_some_and(|removed_at| started <= Some(*removed_at))
        };

        let is_missing = |member: &&usize| {
            !snapshot.views.live(newcomer, **member)
                && !must_return(**member)
                && truth.facts[**member].is_present()
                && is_same_generation(**member)
                && truth.history.could_talk(newcomer, **member, *at)
        };
        // A member that started after the newcomer, or just before it, is reported up without a
        // probe (R13).
        let margin = snapshot.params.gossip_time * truth.cpu_slowdown / 4;
        let is_revived = |member: &&usize| {
            snapshot.views.live(newcomer, **member)
                && is_same_generation(**member)
                && truth.facts[**member].started.map(|at| at + margin)
                    < truth.facts[newcomer].started
        };

        let missing: Vec<_> = self.live.iter().filter(is_missing).copied().collect();
        let revived: Vec<_> = self.down.iter().filter(is_revived).copied().collect();
        let (fault, members) = if missing.is_empty() {
            ("has reported up the crashed", revived)
        } else {
            ("has not reported up", missing)
        };

        let first = *members.first()?;
        let members = numbers::member_list(&members);
        let after = snapshot.now().since(*at);
        Some((first, format!("{fault} {members}, {after:.1?} after syncing with member {contact}")))
    }
}
