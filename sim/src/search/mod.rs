//! Attack search: explores the messages that a few Byzantine members can send until a guarantee
//! is broken: see [`HarmKind`].
//!
//! ```text
//!   seed ──► Plan (random or mutated) ─────────► Scenario ──► play: a small world ──► Harm? ──► shrink ──► Find
//!               ▲                                          │
//!               └────────── plans with the highest score ◄─┘
//! ```
//!
//! * A [`Plan`] describes one run: members, rings, clocks, loss, and up to ten *steps*. In a step,
//!   a Byzantine member signs a note (live or leaving, with any epoch, date and mask), accuses a
//!   member, replays an old record, sends any other frame, or withholds traffic. It can send one
//!   message to the victim's side and a different message to all other members, once or repeatedly.
//!   Other steps crash, pause, isolate, copy or add members, or let certificates expire.
//! * `roles` determines which members are Byzantine, and which are *covered* by the guarantees.
//!   Covered members are the correct members that keep running and stay connected, however many
//!   attackers precede them.
//! * `stage` translates a plan into a scenario with [scripted](crate::scenario::attack) attackers.
//! * `play` runs that scenario and assigns it a *score*, based on the age of accusations that the
//!   victim has no reason to rebut, and on how close a view came to missing a deadline. [`Search`]
//!   mutates the highest-scoring plans, which lets it find multi-step attacks.
//!
//! A search is determined by its seed. Run a search with `ifrit-sim search --for 1h --seed 7`. It
//! writes each [`Find`] as a scenario file.
//!
//! If you add a record type to the protocol, also add it here and to [`crate::scenario::attack`],
//! so that the search can send it.

mod plan;
mod play;
mod roles;
mod stage;

pub use plan::{Exclude, Plan, PlanError};
pub use play::{Harm, HarmKind};

use crate::{
    rng::{Rng, mix},
    scenario::Scenario,
};
use stage::Clusters;

/// Number of plans kept for mutation. A larger population is more diverse, but each plan is mutated
/// less often.
const POPULATION_MAX: usize = 64;
/// Number of runs without a counterexample after which the population is discarded, to escape local
/// optima.
const RUNS_PER_POPULATION: u64 = 6_000;

/// A counterexample to a guarantee.
#[derive(Clone, Debug)]
pub struct Find {
    /// What goes wrong.
    pub harm: Harm,
    /// A scenario that fails because of it, with its one seed.
    pub scenario: Scenario,
}

impl Find {
    /// Returns the text of a scenario file.
    pub fn to_toml(&self) -> String {
        format!("# Found by the search: {}.\n{}", self.harm, self.scenario.to_toml())
    }
}

/// The state of an attack search.
#[derive(Debug)]
pub struct Search {
    rng: Rng,
    exclude: Exclude,
    /// The plans with the highest scores.
    population: Vec<(u32, Plan)>,
    runs: u64,
    clusters: Clusters,
}

impl Search {
    /// Starts a search.
    pub fn new(seed: u64, exclude: Exclude) -> Self {
        Self {
            rng: Rng(mix(seed)),
            exclude,
            population: Vec::new(),
            runs: 0,
            clusters: Clusters::new(),
        }
    }

    /// Returns the number of plans run so far.
    pub fn runs(&self) -> u64 {
        self.runs
    }

    /// Runs the next plan, and returns it if it does harm.
    pub fn step(&mut self) -> Option<Plan> {
        let plan = self.next_plan();
        let result = play::play(&plan, &mut self.clusters);
        self.runs += 1;

        if result.harm.is_some() {
            // Start afresh, so that the next counterexample is different.
            self.population.clear();
            return Some(plan);
        }

        if self.runs.is_multiple_of(RUNS_PER_POPULATION) {
            self.population.clear();
        }
        if self.population.len() < POPULATION_MAX {
            self.population.push((result.score, plan));
        } else if let Some(weakest) = self.population.iter_mut().min_by_key(|(score, _)| *score)
            && weakest.0 <= result.score
        {
            *weakest = (result.score, plan);
        }
        None
    }

    fn next_plan(&mut self) -> Plan {
        let is_fresh = self.population.len() < POPULATION_MAX || self.rng.below(8) == 0;
        let mut plan = Plan::random(&mut self.rng);

        if !is_fresh {
            // The better of two random plans is mutated, and may copy steps from a third.
            let (first_score, first) = &self.population[self.rng.below(POPULATION_MAX)];
            let (second_score, second) = &self.population[self.rng.below(POPULATION_MAX)];
            let (_, donor) = &self.population[self.rng.below(POPULATION_MAX)];
            plan.clone_from(if first_score > second_score { first } else { second });
            plan.mutate(&mut self.rng, donor);
        }

        plan.limit(self.exclude);
        plan
    }

    /// Runs a given plan, and returns it as a counterexample if it does harm.
    pub fn play(&mut self, plan: &Plan) -> Option<Find> {
        let result = play::play(plan, &mut self.clusters);
        Some(Find { harm: result.harm?, scenario: result.scenario })
    }

    /// Simplifies a plan, one step at a time, as long as it does the same kind of harm.
    pub fn shrink(&mut self, mut plan: Plan) -> Plan {
        let kind = self.play(&plan).map(|find| find.harm.kind);
        let mut harms =
            |simpler: &Plan| self.play(simpler).is_some_and(|find| Some(find.harm.kind) == kind);
        while let Some(simpler) = plan.simplifications().into_iter().find(&mut harms) {
            plan = simpler;
        }
        plan
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_is_determined_by_seed() {
        let run = |seed| {
            let mut search = Search::new(seed, Exclude::default());
            let found: Vec<Option<Plan>> = (0..20).map(|_| search.step()).collect();
            (found, search.population)
        };
        assert_eq!(run(1), run(1));
        assert_ne!(run(1), run(2));
    }

    #[test]
    fn written_scenario_repeats_the_run_of_its_plan() {
        let mut rng = Rng(1);
        let mut clusters = Clusters::new();
        for _ in 0..40 {
            let played = play::play(&Plan::random(&mut rng), &mut clusters);
            let text = played.scenario.to_toml();
            let scenario = Scenario::parse("find.toml", &text, None).expect(&text);

            let mut digest = Digest(0);
            let options = crate::Options { listeners: vec![&mut digest] };
            crate::run_with(&scenario, scenario.seeds[0], options).expect(&text);
            assert_eq!(digest.0, played.digest, "{text}");
        }
    }

    struct Digest(u64);

    impl crate::Listener for Digest {
        fn on_second(&mut self, snapshot: &crate::world::WorldSnapshot<'_>, _: &crate::Expected) {
            self.0 = snapshot.world.digest();
        }
    }
}
