//! The cluster settles (R36): a [fixed time](crate::world::snapshot::settling::bound) after the
//! scenario has last stressed it, nothing remains of that stress, even behind a slow link.
//!
//! - Without a workload, the members send at most [`TRAFFIC_FACTOR`] times as much as before the
//!   first stress, in addition to the probes for members that stay down.
//! - Each member sees exactly the running members as live.
//! - No member is slowed down or has drained itself, and every problem that has opened since the
//!   first stress has closed. Delayed values may be reported for as long as the scenario exceeds
//!   their budget.
//!
//! This applies to up to 100 members. A link that is narrower than
//! [the rule](crate::world::snapshot::settling::LinkRule::narrow) is a lasting stress.

use super::{
    Findings, Invariant, Premise,
    lost::is_connected,
    premises::{SETTLED, STABLE_IDENTITIES},
    recovery::MEMBERS_MAX,
};
use crate::{
    wire::PROBE_LEN,
    world::{
        net::UDP_OVERHEAD,
        snapshot::{FaultKind, MemberFacts, WorldSnapshot},
    },
};
use core::time::Duration;
use ifrit_core::{Mono, internals::VALUES_DELAY_REPORTED};
use ifrit_node::{Problem, ProblemKind};
use std::collections::BTreeSet;

const TRAFFIC_FACTOR: f64 = 2.0;
/// Bytes per second that an idle member sends at most. This is the level before the stress, if less
/// was measured.
const IDLE_RATE: f64 = 500.0;
/// Time over which the traffic is averaged. It covers an audit by every member.
const WINDOW: Duration = Duration::from_secs(10);
/// Time between two rounds of healing, in gossip times. It is repeated here, so that more frequent
/// rounds cannot excuse their own traffic.
const HEALING_GOSSIP_TIMES: u32 = 4;

const PREMISES: &[Premise] = &[STABLE_IDENTITIES, SETTLED];

#[derive(Debug, Default)]
pub(super) struct Settles {
    /// The start of the current measurement, and the bytes that all members had sent by then.
    window: Option<(Mono, u64)>,
    /// Bytes per member and second before the first stress.
    rate_before: f64,
    /// The problems that were open before the first stress.
    problems_before: BTreeSet<(usize, ProblemKind)>,
    has_measured: bool,
    /// The members that have been reported, and `None` once the traffic has been.
    reported: BTreeSet<Option<usize>>,
}

impl Invariant for Settles {
    fn premises(&self) -> &'static [Premise] {
        PREMISES
    }

    fn lacked(&self, _: &WorldSnapshot<'_>) -> Option<&'static str> {
        (!self.has_measured)
            .then_some("a fault, and then time to settle, among at most 100 members")
    }

    fn on_second(&mut self, snapshot: &WorldSnapshot<'_>, findings: &mut Findings) {
        if snapshot.world.len() > MEMBERS_MAX {
            return;
        }

        // A workload's traffic is not the members' own, and its values may have to wait for their
        // budget.
        let faults = &snapshot.truth.faults;
        let is_idle =
            faults.is_over(&[FaultKind::Workload], snapshot.values_delay_max(), snapshot.now());
        if !is_idle || has_costly_absence(snapshot) {
            self.window = None;
        }

        let Some(stressed_until) = faults.end(SETTLED.without) else {
            return self.measure_before(snapshot);
        };

        let after = snapshot.now().since(stressed_until);
        if !snapshot.meets(PREMISES) {
            self.window = None;
            return;
        }

        // The user's program never ends its workload, so all but the traffic is judged.
        self.has_measured |= snapshot.world.has_program();
        let traffic = self.check_traffic(snapshot).map(|fault| (None, fault));
        let of_members = present(snapshot).filter_map(|member| {
            Some((Some(member), format!("member {member} {}", self.fault(snapshot, member)?)))
        });
        for (member, fault) in Vec::from_iter(traffic.into_iter().chain(of_members)) {
            if self.reported.insert(member) {
                findings.violation(member, format!("{fault}, {after:.1?} after the last fault"));
            }
        }
    }
}

impl Settles {
    fn measure_before(&mut self, snapshot: &WorldSnapshot<'_>) {
        self.rate_before = self.rate(snapshot).unwrap_or(self.rate_before);

        let problems =
            |member| snapshot.world.problems(member).map(move |it| (member, it.problem.kind()));
        self.problems_before = present(snapshot).flat_map(problems).collect();
    }

    /// Describes the traffic if a measurement has just ended, and is too high.
    fn check_traffic(&mut self, snapshot: &WorldSnapshot<'_>) -> Option<String> {
        let rate = self.rate(snapshot)?;
        self.window = Some((snapshot.now(), sent(snapshot)));
        self.has_measured = true;

        let limit = self.rate_before.max(IDLE_RATE) * TRAFFIC_FACTOR + healing_rate(snapshot);
        (rate > limit).then(|| format!("members send {rate:.0} B/s, instead of at most {limit:.0}"))
    }

    /// Returns the bytes per member and second in the current measurement, once that has lasted for
    /// [`WINDOW`].
    fn rate(&mut self, snapshot: &WorldSnapshot<'_>) -> Option<f64> {
        let total = sent(snapshot);
        let (start, at_start) = *self.window.get_or_insert_with(|| (snapshot.now(), total));

        let elapsed = snapshot.now().since(start);
        let running = snapshot.world.running().len().max(1);
        (elapsed >= WINDOW)
            .then(|| (total - at_start) as f64 / elapsed.as_secs_f64() / running as f64)
    }

    /// Describes what has not settled at `member`, if anything.
    fn fault(&self, snapshot: &WorldSnapshot<'_>, member: usize) -> Option<String> {
        let view = snapshot.view(member)?;
        let facts = &snapshot.truth.facts;

        let is_missing = |other: &usize| {
            !snapshot.views.live(member, *other) && is_connected(snapshot, member, Some(*other))
        };
        if let Some(other) = present(snapshot).find(is_missing) {
            return Some(format!("does not see member {other} as live"));
        }

        let is_undetected =
            |other: &usize| facts[*other].crashed.is_some() && snapshot.views.live(member, *other);
        if let Some(other) = (0..facts.len()).find(is_undetected) {
            return Some(format!("sees the crashed member {other} as live"));
        }

        if view.params().slowdown > 1 {
            return Some("is slowed down".into());
        }
        if view.is_lossy() {
            return Some("drains itself".into());
        }

        // A member that has no way to the others is right to report problems.
        let mut problems = snapshot.world.problems(member).filter(|it| {
            it.problem != Problem::ValuesDelayed || !has_overdrawn_recently(snapshot, member)
        });
        let open =
            problems.find(|it| !self.problems_before.contains(&(member, it.problem.kind())))?;
        is_connected(snapshot, member, None).then(|| format!("reports that {}", open.problem))
    }
}

/// Returns `true` if the scenario has recently published more than a member's budget allows.
fn has_overdrawn_recently(snapshot: &WorldSnapshot<'_>, member: usize) -> bool {
    let paid = snapshot.truth.facts[member].values_overdrawn;
    paid.is_some_and(|paid| snapshot.now() <= paid + VALUES_DELAY_REPORTED)
}

/// Returns the bytes per second and running member that it takes to look for the crashed members
/// (R9). In each round, a member is probed by its predecessors on two rings.
fn healing_rate(snapshot: &WorldSnapshot<'_>) -> f64 {
    let facts = &snapshot.truth.facts;
    let crashed = (0..facts.len()).filter(|member| facts[*member].crashed.is_some());
    let addrs: usize = crashed.map(|member| snapshot.world.advertised_addrs(member).len()).sum();

    let bytes = 2 * addrs as u64 * (PROBE_LEN as u64 + UDP_OVERHEAD);
    let running = snapshot.world.running().len().max(1);
    bytes as f64
        / (snapshot.params.gossip_time * HEALING_GOSSIP_TIMES).as_secs_f64()
        / running as f64
}

/// Returns `true` if looking for an absent member costs handshakes. That is so on a transport without
/// packets. Seeds are also dialled for good (R9), which is costly for a member that lacks contacts,
/// and at an address where a revoked member still answers.
fn has_costly_absence(snapshot: &WorldSnapshot<'_>) -> bool {
    let is_absent = |fact: &MemberFacts| fact.started.is_some() && !fact.is_present();
    let lacks_contacts =
        |member| snapshot.view(member).is_some_and(|view| view.unconfirmed() || view.live() == 1);

    let facts = &snapshot.truth.facts;
    facts.iter().any(is_absent)
        && (!snapshot.world.has_packets()
            || present(snapshot).any(lacks_contacts)
            || facts.iter().any(|fact| fact.revoked.is_some() && fact.is_running()))
}

fn present(snapshot: &WorldSnapshot<'_>) -> impl Iterator<Item = usize> {
    let facts = &snapshot.truth.facts;
    (0..facts.len()).filter(|member| facts[*member].is_present())
}

/// Returns the bytes that all members have sent, including those that a site's link has dropped.
fn sent(snapshot: &WorldSnapshot<'_>) -> u64 {
    (0..snapshot.world.len()).map(|member| snapshot.world.sent(member)).sum()
}
