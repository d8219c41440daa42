//! The roles of the members in a plan, and which members the guarantee covers.

use super::plan::{self, Kind, Plan};
use crate::world::World;
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
pub(super) struct Roles {
    /// Per ring, the members in ring order, including those that join later.
    pub(super) rings: Vec<Vec<usize>>,
    /// The initial Byzantine members, ordered backwards from the victim's direct predecessor on the
    /// plan's ring.
    pub(super) liars: Vec<usize>,
    /// Byzantine members that join later.
    pub(super) fresh: Vec<usize>,
    /// The target of the attack. Removing any other covered member also counts as a success.
    pub(super) victim: usize,
    /// The initial correct members.
    pub(super) correct: Vec<usize>,
    /// The initial correct members that the plan does not crash, cut off or copy.
    pub(super) covered: BTreeSet<usize>,
}

impl Roles {
    /// Assigns the roles. `newcomers` states, for each member that joins, whether it is Byzantine.
    pub(super) fn of(plan: &Plan, world: &World, members: usize, newcomers: &[bool]) -> Self {
        let ring_count = world.params().rings;
        let mut rings: Vec<Vec<usize>> = (0..ring_count).map(|ring| world.ring(ring)).collect();
        for ring in &mut rings {
            // A twin has no position of its own.
            ring.retain(|member| *member < members + newcomers.len());
        }

        let victim = usize::from(plan.world[plan::VICTIM]) % members;
        let ring = &rings[usize::from(plan.world[plan::RING] % ring_count)];
        let liar_count = [2, 3, 1][usize::from(plan.world[plan::LIARS])].min(members - 2);
        let liars: Vec<usize> =
            before(ring, victim).filter(|member| *member < members).take(liar_count).collect();
        let correct: Vec<usize> = (0..members).filter(|member| !liars.contains(member)).collect();
        let fresh = (0..)
            .zip(newcomers)
            .filter(|(_, lies)| **lies)
            .map(|(index, _)| members + index)
            .collect();

        let mut roles = Self { rings, liars, fresh, victim, correct, covered: BTreeSet::new() };
        let is_steady = |member: &usize| roles.disturbed(plan).all(|other| other != *member);
        roles.covered = roles.correct.iter().copied().filter(is_steady).collect();
        roles
    }

    /// Returns the number of members, including those that join later.
    pub(super) fn members(&self) -> usize {
        self.rings[0].len()
    }

    /// Returns the correct members that the plan adds.
    pub(super) fn newcomers(&self) -> impl Iterator<Item = usize> {
        let first = self.liars.len() + self.correct.len();
        (first..self.members()).filter(|member| !self.is_byzantine(*member))
    }

    pub(super) fn is_byzantine(&self, member: usize) -> bool {
        self.liars.contains(&member) || self.fresh.contains(&member)
    }

    /// Returns a correct member other than the victim, to be the target of a disturbance.
    pub(super) fn bystander(&self, who: u8) -> usize {
        let others: Vec<usize> =
            self.correct.iter().copied().filter(|member| *member != self.victim).collect();
        others[usize::from(who) % others.len()]
    }

    /// Returns the correct members that the plan crashes, cuts off or copies.
    fn disturbed<'a>(&'a self, plan: &'a Plan) -> impl Iterator<Item = usize> + 'a {
        let disturbs = |step: &&plan::Step| {
            matches!(Kind::of(step[plan::KIND]), Kind::Crash | Kind::CutOff | Kind::Twin)
        };
        plan.steps.iter().filter(disturbs).map(|step| self.bystander(step[plan::WHO]))
    }

    /// Returns the rings on which only Byzantine and absent members separate `accuser` from
    /// `accused`.
    pub(super) fn reach(&self, accuser: usize, accused: usize) -> Vec<u8> {
        let is_next = |ring: &Vec<usize>| {
            let is_unskippable = |other: &usize| *other == accuser || self.covered.contains(other);
            before(ring, accused).find(is_unskippable) == Some(accuser)
        };
        (0..).zip(&self.rings).filter(|(_, ring)| is_next(ring)).map(|(number, _)| number).collect()
    }

    /// Returns the correct member that precedes the Byzantine members on the plan's ring. In a
    /// sparse world, it has no link to the victim.
    pub(super) fn distant(&self, plan: &Plan) -> usize {
        let ring = &self.rings[usize::from(plan.world[plan::RING]) % self.rings.len()];
        let mut others = before(ring, self.victim);
        others.find(|member| self.correct.contains(member)).expect("two members are correct")
    }

    /// Returns the victim and its neighbours on the plan's ring.
    pub(super) fn neighbours(&self, plan: &Plan) -> BTreeSet<usize> {
        let ring = &self.rings[usize::from(plan.world[plan::RING]) % self.rings.len()];
        let is_correct = |member: &usize| !self.is_byzantine(*member);
        let predecessor = before(ring, self.victim).find(is_correct);
        let successor = after(ring, self.victim).find(is_correct);
        [Some(self.victim), predecessor, successor].into_iter().flatten().collect()
    }
}

/// Iterates backwards over all other members of a ring, starting directly before `member`.
pub(super) fn before(ring: &[usize], member: usize) -> impl Iterator<Item = usize> + '_ {
    let place =
        ring.iter().position(|other| *other == member).expect("every member is on every ring");
    ring[..place].iter().rev().chain(ring[place + 1..].iter().rev()).copied()
}

/// Iterates over all other members of a ring, starting directly after `member`.
pub(super) fn after(ring: &[usize], member: usize) -> impl Iterator<Item = usize> + '_ {
    let place =
        ring.iter().position(|other| *other == member).expect("every member is on every ring");
    ring[place + 1..].iter().chain(&ring[..place]).copied()
}
