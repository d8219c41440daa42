//! Compares what applications have seen in one second with the members that are running.

use crate::{
    run::Expected,
    world::{MemberFacts, Views, WorldSnapshot},
};
use core::time::Duration;
use std::collections::BTreeSet;

/// Time for which a member that has started is not counted, unless it has joined. An application
/// would notice a longer wait.
const JOIN_GRACE: Duration = Duration::from_secs(1);

/// The state of all views in one second.
#[derive(Debug, Default)]
pub(super) struct Census {
    /// The size of each view.
    pub(super) sizes: Vec<u32>,
    /// The size that each should have.
    pub(super) expected: u32,
    /// Number of wrong pairs without an excuse.
    pub(super) wrong: u64,
    /// Number of wrong pairs with an excuse.
    pub(super) excused: u64,
    /// The observers of the wrong pairs of either kind.
    pub(super) wrong_views: BTreeSet<usize>,
}

impl Census {
    /// `removed` has the running members that each observer has removed in this second. They count
    /// as missing even if they have returned, or short outages would fall between the samples.
    pub(super) fn take(snapshot: &WorldSnapshot<'_>, expected: &Expected, removed: &Views) -> Self {
        let WorldSnapshot { truth, views, .. } = snapshot;
        let now = snapshot.now();
        let is_starting = |fact: &MemberFacts| {
            fact.joined.is_none() && fact.started.is_some_and(|at| now.since(at) < JOIN_GRACE)
        };
        let starting = snapshot.bits(is_starting);
        let running =
            snapshot.bits(|fact| fact.is_running() && fact.left.is_none() && !is_starting(fact));

        let size = running.iter().map(|word| word.count_ones()).sum();
        let mut census = Self { expected: size, ..Self::default() };

        for (observer, fact) in truth.facts.iter().enumerate() {
            if !fact.is_present() || is_starting(fact) {
                continue;
            }

            let checked = expected.of(observer);
            let mut size = 0;
            for (word, running) in running.iter().enumerate() {
                let seen_live =
                    views.row(observer)[word] & !removed.row(observer)[word] & !starting[word];
                size += seen_live.count_ones();

                let matters = checked.map_or(0, |(_, matters)| matters[word]);
                for bit in ones(seen_live ^ running) {
                    let member = word * 64 + bit;
                    let is_missing = (seen_live >> bit) & 1 == 0;
                    let is_excused = (matters >> bit) & 1 == 0
                        || (is_missing && truth.excuse(observer, member, now).is_some());
                    census.count(observer, is_excused);
                }
            }

            census.sizes.push(size);
        }
        census
    }

    fn count(&mut self, observer: usize, is_excused: bool) {
        self.wrong_views.insert(observer);
        if is_excused {
            self.excused += 1;
        } else {
            self.wrong += 1;
        }
    }
}

/// Returns the positions of the bits that are set.
fn ones(mut word: u64) -> impl Iterator<Item = usize> {
    core::iter::from_fn(move || {
        let bit = (word != 0).then(|| word.trailing_zeros() as usize)?;
        word &= word - 1;
        Some(bit)
    })
}
