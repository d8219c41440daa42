//! Invariants that must hold in every run, regardless of the scenario. Each has its own file.
//!
//! To add an invariant, create a file with a type that implements [`Invariant`] and add it to
//! [`all`]. To show that it can fail, plant a bug that it catches in `tests/bugs/bugs.toml`.
//!
//! An invariant must not rely on the core's own computations: `ring_order` recomputes the rings
//! independently, and `overdue` tracks how long a view has been wrong. Expensive checks cover a few
//! members per virtual second, round-robin; each file's module documentation gives the number.
//!
//! The repository's `docs/reference/invariants.md` lists them.

mod audit_bound;
mod blame;
mod bounds;
mod catches_up;
mod certified;
mod confirmed;
mod crash_detected;
mod dials;
mod disabled_rings;
mod duty;
mod epochs;
mod equal_roots;
mod equal_views;
mod false_removal;
pub(crate) mod identity;
mod in_lease;
mod isolation;
mod join;
mod least_fixpoint;
mod legal_masks;
mod lost;
mod not_lost;
mod note_rate;
mod notes;
mod notifications;
mod overdue;
pub(crate) mod premises;
mod provoked;
pub(crate) mod recovery;
mod ring_order;
mod settles;
mod short_queues;
mod slow;
mod spin;
mod spread;
mod starts;
mod stays_dead;
mod stays_listed;
mod valid_accusations;
mod values_equal;
mod whole_view;

pub use self::premises::Premise;

use crate::world::{
    Observation,
    snapshot::{MemberFacts, WorldSnapshot},
};
use core::time::Duration;
use ifrit_core::{VALUES_MAX, internals::VALUES_CHANGE, view::View};

/// Name of the violation reported when a healthy member fails to detect a crash.
///
/// This is checked at the end of the run. The detection bound must have passed since the crash,
/// since the observer's join, and since the end of any fault that affected the observer.
pub const UNDETECTED: &str = "undetected";

/// A rule that must hold in every run.
pub trait Invariant: std::fmt::Debug {
    /// Called when an application receives a notification. The snapshot is taken immediately or
    /// shortly afterwards.
    fn on_notice(
        &mut self,
        _snapshot: &WorldSnapshot<'_>,
        _observation: &Observation,
        _findings: &mut Findings,
    ) {
    }

    /// Called once per virtual second and once more at the end. Check incrementally where possible,
    /// because runs have up to 10⁴ members.
    fn on_second(&mut self, _snapshot: &WorldSnapshot<'_>, _findings: &mut Findings) {}

    /// Called when the run ends.
    fn on_end(&mut self, _snapshot: &WorldSnapshot<'_>, _findings: &mut Findings) {}

    /// Returns what the invariant assumes. Its violations count only while all of that holds.
    fn premises(&self) -> &'static [Premise] {
        &[premises::STABLE_IDENTITIES]
    }

    /// Returns what must hold at the end for [`on_end`](Self::on_end) to be called, and for the
    /// invariant to count as checked.
    fn final_premises(&self) -> &'static [Premise] {
        &[]
    }

    /// Returns `false` if the run has nothing that the invariant is about, such as a load. The
    /// invariant then holds whatever the faults.
    fn is_relevant(&self, _snapshot: &WorldSnapshot<'_>) -> bool {
        true
    }

    /// Returns what else the run would have needed, if it has ended without a check.
    fn lacked(&self, _snapshot: &WorldSnapshot<'_>) -> Option<&'static str> {
        None
    }
}

/// Returns the invariants of a run. The real CA adds those about certificates, revocations and
/// roles.
pub fn of(has_ca: bool) -> Vec<(&'static str, Box<dyn Invariant>)> {
    let mut invariants = all();
    if has_ca {
        invariants.extend(identity::all());
    }
    invariants
}

/// Returns a new instance of every invariant of the protocol, with its name in the `violations`
/// field of the JSON output.
pub fn all() -> Vec<(&'static str, Box<dyn Invariant>)> {
    vec![
        ("false-removal", Box::<false_removal::FalseRemoval>::default()),
        ("stays-listed", Box::<stays_listed::StaysListed>::default()),
        ("crash-detected", Box::<crash_detected::CrashDetected>::default()),
        ("audit-bound", Box::<audit_bound::AuditBound>::default()),
        ("starts", Box::<starts::Starts>::default()),
        ("join", Box::<join::Join>::default()),
        ("whole-view", Box::<whole_view::WholeView>::default()),
        ("not-lost", Box::<not_lost::NotLost>::default()),
        ("recovery", Box::<recovery::Recovery>::default()),
        ("settles", Box::<settles::Settles>::default()),
        ("catches-up", Box::<catches_up::CatchesUp>::default()),
        ("short-queues", Box::<short_queues::ShortQueues>::default()),
        ("isolation", Box::<isolation::Isolation>::default()),
        ("spread", Box::<spread::Spread>::default()),
        ("stays-dead", Box::<stays_dead::StaysDead>::default()),
        ("valid-accusations", Box::<valid_accusations::ValidAccusations>::default()),
        ("epochs", Box::<epochs::Epochs>::default()),
        ("certified", Box::new(certified::CERTIFIED)),
        ("legal-masks", Box::new(legal_masks::LEGAL_MASKS)),
        ("least-fixpoint", Box::<least_fixpoint::LeastFixpoint>::default()),
        ("equal-roots", Box::<equal_roots::EqualRoots>::default()),
        ("bounds", Box::<bounds::Bounds>::default()),
        ("note-rate", Box::<note_rate::NoteRate>::default()),
        ("provoked", Box::<provoked::Provoked>::default()),
        ("equal-views", Box::<equal_views::EqualViews>::default()),
        ("in-lease", Box::new(in_lease::IN_LEASE)),
        ("blame", Box::<blame::Blame>::default()),
        ("disabled-rings", Box::<disabled_rings::DisabledRings>::default()),
        ("duty", Box::<duty::Duty>::default()),
        ("dials", Box::<dials::Dials>::default()),
        ("confirmed", Box::<confirmed::Confirmed>::default()),
        ("notifications", Box::<notifications::Notifications>::default()),
        ("spin", Box::<spin::Spin>::default()),
        ("slow", Box::<slow::Slow>::default()),
        ("values-equal", Box::<values_equal::ValuesEqual>::default()),
    ]
}

/// The findings of one invariant. The runner keeps the first 20.
#[derive(Debug, Default)]
pub struct Findings {
    /// Violations of the invariant.
    pub violations: Vec<Finding>,
    /// Violations that are excused because no guarantee applies.
    pub excused: Vec<Finding>,
}

impl Findings {
    /// Reports a violation, with the affected member and a description.
    pub fn violation(&mut self, member: Option<usize>, detail: impl Into<String>) {
        self.violations.push(Finding::new(member, detail));
    }

    /// Reports a violation in what `observer` knows or does about `member`. Reports explain it from
    /// the observer's view.
    pub fn pair(&mut self, observer: usize, member: usize, detail: impl Into<String>) {
        self.violations.push(Finding::pair(observer, member, detail));
    }

    /// Reports an excused violation. `detail` should state the excuse.
    pub fn excused(&mut self, member: Option<usize>, detail: impl Into<String>) {
        self.excused.push(Finding::new(member, detail));
    }
}

/// A violation of one invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The affected member, if any.
    pub member: Option<usize>,
    /// The member that has a wrong view of the affected member, if any.
    pub observer: Option<usize>,
    /// Description of the violation, which names both members.
    pub detail: String,
}

impl Finding {
    pub(crate) fn new(member: Option<usize>, detail: impl Into<String>) -> Self {
        Self { member, observer: None, detail: detail.into() }
    }

    pub(crate) fn pair(observer: usize, member: usize, detail: impl Into<String>) -> Self {
        Self { member: Some(member), observer: Some(observer), detail: detail.into() }
    }
}

impl WorldSnapshot<'_> {
    /// Describes how the records of two members with different digests differ.
    pub(crate) fn difference(&self, first: usize, second: usize) -> Finding {
        let records = |observer, member| {
            let view = self.view(observer)?;
            let id = self.world.id(member);
            Some((view.note(&id).map(<[u8]>::to_vec), view.member(&id)?.state))
        };
        let differs = |member: &usize| records(first, *member) != records(second, *member);

        let both = format!("members {first} and {second}");
        match (0..self.world.len()).find(differs) {
            Some(member) => {
                let is_accurate =
                    self.views.live(first, member) == self.truth.facts[member].is_running();
                let observer = if is_accurate { second } else { first };
                Finding::pair(observer, member, format!("{both} disagree about member {member}"))
            }
            None => Finding::pair(first, second, format!("{both} have different digests")),
        }
    }

    fn view(&self, member: usize) -> Option<View<'_>> {
        self.world.running_member(member).map(|member| member.view())
    }

    fn correct_view(&self, member: usize) -> Option<View<'_>> {
        if self.truth.facts[member].correct { self.view(member) } else { None }
    }

    /// Returns the maximum time for a change to reach all members: the detection bound, doubled if
    /// packet loss exceeds 5 %, plus a margin for the final messages.
    fn bound(&self) -> Duration {
        let lossy = u32::from(self.world.net.conditions.loss_ppm > 50_000);
        self.params.detection * (1 + lossy) + self.params.gossip_time * 4
    }

    /// Returns the longest time for which the owner's budget can delay a change of its values
    /// (R29).
    fn values_delay_max(&self) -> Duration {
        let cost = (VALUES_CHANGE + VALUES_MAX) as u64 * self.params.value_shares(self.world.len());
        Duration::from_secs((2 * cost).div_ceil(self.params.values_rate.into()))
    }

    /// Returns the members that match `predicate`, as a bitset like a row of the views.
    pub(crate) fn bits(&self, predicate: impl Fn(&MemberFacts) -> bool) -> Vec<u64> {
        let mut bits = vec![0; self.world.len().div_ceil(64)];
        for (member, fact) in self.truth.facts.iter().enumerate() {
            bits[member / 64] |= u64::from(predicate(fact)) << (member % 64);
        }
        bits
    }

    /// Returns the `count` members to check in the current second, round-robin.
    fn round_robin(&self, count: usize) -> impl Iterator<Item = usize> + use<> {
        let len = self.world.len();
        let second = self.now().as_nanos() / 1_000_000_000;
        let first = usize::try_from(second).expect("seconds fit in usize") * count;
        (0..count.min(len)).map(move |offset| (first + offset) % len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::{
        Setup, World,
        snapshot::{GroundTruth, Views},
    };

    #[test]
    fn invariants_can_inspect_core_and_full_stack_members() {
        for setup in [Setup::new(3, 1).rings(3), Setup::new(3, 1).rings(3).quic()] {
            let world = World::bootstrapped(setup);
            let truth = GroundTruth::new(3, 3, ifrit_core::Mono::ORIGIN, &world.params());
            let (views, params) = (Views::full(3, world.now()), world.params());
            let snapshot =
                WorldSnapshot { world: &world, truth: &truth, views: &views, params: &params };
            assert!((0..3).all(|member| snapshot.correct_view(member).is_some()));
            assert!((0..3).all(|member| world.own_mask(member).is_some()));
            let certificates: usize = (0..3).map(|member| world.certificate(member).len()).sum();
            assert!(world.records_bytes() as usize > certificates, "total should include notes");
        }
    }
}
