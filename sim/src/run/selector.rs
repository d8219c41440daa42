//! Resolves scenario selectors to members.

use crate::{
    rng::{CounterRng, Decision},
    scenario::{Scenario, Selector},
};
use std::collections::BTreeSet;

/// Resolves all selectors of a run. No member is sampled twice.
#[derive(Clone, Debug)]
pub(super) struct Chooser {
    rng: CounterRng,
    taken: Vec<bool>,
    /// Members that some selector names by index. They are sampled only if no others are left.
    named: BTreeSet<usize>,
}

impl Chooser {
    pub(super) fn new(rng: CounterRng, members: usize) -> Self {
        Self { rng, taken: vec![false; members], named: BTreeSet::new() }
    }

    /// Reserves the members that the scenario's selectors name by index.
    pub(super) fn reserving(mut self, scenario: &Scenario) -> Self {
        let timeline =
            scenario.at.iter().flat_map(|at| at.action.selectors()).map(|(_, selector)| selector);
        for selector in timeline.chain(scenario.adversary.iter().map(|entry| &entry.members)) {
            if let Selector::Ids(ids) = selector {
                self.named.extend(ids);
            }
        }
        self
    }

    /// Returns `true` if `member` has already been chosen.
    pub(super) fn is_taken(&self, member: usize) -> bool {
        self.taken[member]
    }

    /// Makes `member` eligible for sampling again.
    pub(super) fn release(&mut self, member: usize) {
        self.taken[member] = false;
    }

    /// Returns the members that `selector` selects, in ascending order. The sample from `pool` is
    /// determined by the seed and `place`, which holds the index of the scenario table and its
    /// occurrence number. Fractions are relative to `population`.
    ///
    /// # Errors
    /// Fails if the pool is too small or a listed member does not exist.
    pub(super) fn choose(
        &mut self,
        selector: &Selector,
        place: (usize, u64),
        pool: &[usize],
        population: usize,
    ) -> Result<Vec<usize>, String> {
        let mut chosen = match selector {
            Selector::Ids(ids) => match ids.iter().find(|member| **member >= self.taken.len()) {
                Some(unknown) => return Err(format!("there is no member {unknown} in this run")),
                None => ids.clone(),
            },
            Selector::Count(count) if *count > pool.len() => {
                let left = pool.len();
                return Err(format!("requested {count} members, but only {left} available"));
            }
            Selector::Count(count) => self.sample_unnamed(place, pool, *count),
            Selector::Fraction(share) => {
                let count = ((population as f64 * share).round() as usize).max(1);
                self.sample_unnamed(place, pool, count)
            }
        };
        chosen.sort_unstable();
        chosen.dedup();

        for member in &chosen {
            self.taken[*member] = true;
        }
        Ok(chosen)
    }

    /// Like [`sample`](Self::sample), but takes named members last.
    fn sample_unnamed(&self, place: (usize, u64), pool: &[usize], count: usize) -> Vec<usize> {
        let mut ranked = self.sample(place, pool, pool.len());
        ranked.sort_by_key(|member| self.named.contains(member));
        ranked.truncate(count);
        ranked
    }

    /// Returns the `count` members of `pool` with the lowest hashes, or the whole pool if it is
    /// smaller.
    pub(super) fn sample(
        &self,
        (table, turn): (usize, u64),
        pool: &[usize],
        count: usize,
    ) -> Vec<usize> {
        let mut ranked: Vec<_> = pool
            .iter()
            .map(|member| (self.rng.bits(Decision::Choice, table, *member, turn), *member))
            .collect();
        ranked.sort_unstable();
        ranked.into_iter().take(count).map(|(_, member)| member).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chooser(seed: u64) -> Chooser {
        Chooser::new(CounterRng::new(seed), 100)
    }

    #[test]
    fn selection_is_determined_by_seed_and_table() {
        let pool: Vec<_> = (0..100).collect();
        let drawn = |seed, place| {
            chooser(seed)
                .choose(&Selector::Count(5), place, &pool, 100)
                .expect("pool is large enough")
        };
        assert_eq!(drawn(1, (0, 0)), drawn(1, (0, 0)));
        assert_ne!(drawn(1, (0, 0)), drawn(2, (0, 0)));
        assert_ne!(drawn(1, (0, 0)), drawn(1, (1, 0)));
        assert_ne!(drawn(1, (0, 0)), drawn(1, (0, 1)));
    }

    #[test]
    fn growing_pool_preserves_relative_order() {
        let few: Vec<_> = (0..50).collect();
        let many: Vec<_> = (0..100).collect();
        let drawn = |pool: &[usize]| chooser(1).sample((0, 0), pool, 30);
        let kept = drawn(&many).into_iter().filter(|member| *member < 50).count();
        let first: Vec<_> = drawn(&many).into_iter().filter(|member| *member < 50).collect();
        assert_eq!(first, drawn(&few)[..kept]);
    }

    #[test]
    fn fraction_rounds_to_nearest_with_minimum_of_one() {
        let pool: Vec<_> = (0..100).collect();
        for (share, all, count) in
            [(0.25, 10, 3), (0.24, 10, 2), (0.01, 10, 1), (0.0, 10, 1), (1.0, 100, 100)]
        {
            let chosen = chooser(1).choose(&Selector::Fraction(share), (0, 0), &pool, all);
            assert_eq!(chosen.map(|chosen| chosen.len()), Ok(count), "{share} of {all}");
        }
    }

    #[test]
    fn pool_size_limits_selection_by_count_but_not_by_id() {
        let mut chooser = chooser(1);
        let error = chooser.choose(&Selector::Count(3), (0, 0), &[4, 5], 100);
        let text = "requested 3 members, but only 2 available";
        assert_eq!(error, Err(text.to_owned()));
        assert_eq!(chooser.choose(&Selector::Ids(vec![7, 3]), (0, 0), &[], 100), Ok(vec![3, 7]));
        assert!(chooser.is_taken(7) && !chooser.is_taken(4));
        chooser.release(7);
        assert!(!chooser.is_taken(7));
    }
}
