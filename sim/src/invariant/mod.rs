//! Invariants: rules that hold in every run, whatever its scenario. Each is a file here.
//!
//! To add one, write a file with a type that implements [`Invariant`], and add it to [`all`].
//!
//! An invariant must not use the core's own computations: `ring_order` computes the rings again, and
//! `overdue` measures how long something has been wrong. Expensive checks take a few members per virtual
//! second, in turn; the first lines of the file say how many.
//!
#![doc = include_str!("checks.md")]

mod blame;
mod bounds;
mod certified;
mod confirmed;
mod crashed_out;
mod dials;
mod duty;
mod epochs;
mod equal_roots;
mod equal_views;
mod false_removal;
mod in_lease;
mod least_fixpoint;
mod legal_masks;
mod lost;
mod never_out;
mod note_rate;
mod notes;
mod overdue;
mod provoked;
mod ring_order;
mod rings_off;
mod slow;
mod spin;
mod spread;
mod stays_dead;
mod tells_all;
mod valid_accusations;
mod values_equal;

use crate::world::{
    Observation,
    snapshot::{MemberFacts, Snapshot},
};
use core::time::Duration;
use ifrit_core::view::View;

/// The name of the violation if a healthy member did not detect a crash.
pub const UNDETECTED: &str = "undetected";

/// A rule that must hold in every run.
pub trait Invariant: std::fmt::Debug {
    /// Its name in `violations` of the JSON line, such as `never-out`.
    fn name(&self) -> &'static str;

    /// An application received a notification. The world is as it was right after that, or a little later.
    fn on_notice(&mut self, _snapshot: &Snapshot<'_>, _what: &Observation, _findings: &mut Findings) {}

    /// Once per virtual second, and once more at the end. Check what has changed if you can, not everything:
    /// runs have up to 10⁴ members.
    fn on_second(&mut self, _snapshot: &Snapshot<'_>, _findings: &mut Findings) {}

    /// The run is over.
    fn on_end(&mut self, _snapshot: &Snapshot<'_>, _findings: &mut Findings) {}
}

/// A new instance of each invariant.
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::<false_removal::FalseRemoval>::default(),
        Box::<never_out::NeverOut>::default(),
        Box::<crashed_out::CrashedOut>::default(),
        Box::<spread::Spread>::default(),
        Box::<stays_dead::StaysDead>::default(),
        Box::<valid_accusations::ValidAccusations>::default(),
        Box::<epochs::Epochs>::default(),
        Box::new(certified::CERTIFIED),
        Box::new(legal_masks::LEGAL_MASKS),
        Box::<least_fixpoint::LeastFixpoint>::default(),
        Box::<equal_roots::EqualRoots>::default(),
        Box::<bounds::Bounds>::default(),
        Box::<note_rate::NoteRate>::default(),
        Box::<provoked::Provoked>::default(),
        Box::<equal_views::EqualViews>::default(),
        Box::new(in_lease::IN_LEASE),
        Box::<blame::Blame>::default(),
        Box::<rings_off::RingsOff>::default(),
        Box::<duty::Duty>::default(),
        Box::<dials::Dials>::default(),
        Box::<confirmed::Confirmed>::default(),
        Box::<tells_all::TellsAll>::default(),
        Box::<spin::Spin>::default(),
        Box::<slow::Slow>::default(),
        Box::<values_equal::ValuesEqual>::default(),
    ]
}

/// The findings of one invariant. The runner keeps the first 20.
#[derive(Debug, Default)]
pub struct Findings {
    /// What is violated.
    pub violations: Vec<Finding>,
    /// What is violated, but excused because nothing is promised.
    pub excused: Vec<Finding>,
}

impl Findings {
    /// Reports a violation: the member that it is about, and a sentence.
    pub fn violation(&mut self, member: Option<usize>, detail: impl Into<String>) {
        self.violations.push(Finding { member, detail: detail.into() });
    }

    /// Reports an excused violation. The sentence says what excuses it.
    pub fn excused(&mut self, member: Option<usize>, detail: impl Into<String>) {
        self.excused.push(Finding { member, detail: detail.into() });
    }
}

/// A violation of one invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The member that it is about, if it is about one.
    pub member: Option<usize>,
    /// What was seen.
    pub detail: String,
}

impl Snapshot<'_> {
    fn view(&self, member: usize) -> Option<View<'_>> {
        self.world.running_member(member).map(|member| member.view())
    }

    fn correct_view(&self, member: usize) -> Option<View<'_>> {
        self.view(member).filter(|_| self.truth.facts[member].correct)
    }

    /// How long a change may take until all members know it: the detection bound, or twice that with a packet
    /// loss of more than 5 %, and some time for the last messages.
    fn bound(&self) -> Duration {
        let lossy = u32::from(self.world.net.conditions.loss_ppm > 50_000);
        self.params.detection * (1 + lossy) + self.params.delta * 4
    }

    /// Whether all disturbances ended long ago, and no Byzantine member runs that may send until the end.
    /// Then all correct members must have the same records.
    fn is_settled(&self) -> bool {
        let is_liar = |fact: &MemberFacts| !fact.correct && fact.runs() && fact.left.is_none();
        let is_calm = (0..self.world.len()).all(|member| !self.truth.is_disturbed(member, self.now()));
        self.now() > self.truth.last_disturbance + self.bound() * 2
            && is_calm
            && !self.truth.is_slow(self.now())
            && !self.truth.facts.iter().any(is_liar)
    }

    /// The members to check in this second, `many` at a time.
    fn turn(&self, many: usize) -> impl Iterator<Item = usize> + use<> {
        let (len, second) = (self.world.len(), self.now().0 / 1_000_000_000);
        let first = usize::try_from(second).expect("64 bits") * many;
        (0..many.min(len)).map(move |n| (first + n) % len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::world::{
        Setup, World,
        snapshot::{GroundTruth, Views},
    };
    use ifrit_core::time::Mono;

    #[test]
    fn invariants_look_into_cores_and_into_whole_members() {
        for setup in [Setup::new(3, 1).rings(3), Setup::new(3, 1).rings(3).quic()] {
            let world = World::bootstrapped(setup);
            let truth = GroundTruth::new(3, 3, Mono(0), &world.params(), Mono(0));
            let (views, params) = (Views::full(3, world.now()), world.params());
            let snapshot = Snapshot { world: &world, truth: &truth, views: &views, params: &params };
            assert!((0..3).all(|member| snapshot.correct_view(member).is_some()));
            assert!((0..3).all(|member| world.own_mask(member).is_some()));
            let certificates: usize = (0..3).map(|member| world.certificate(member).len()).sum();
            assert!(world.records_bytes() as usize > certificates, "notes count too");
        }
    }
}
