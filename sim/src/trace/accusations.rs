//! Counts accusations per pair of accuser and accused.

use super::Edge;
use ifrit_core::Mono;
use std::collections::BTreeMap;

/// Maximum number of pairs tracked individually. Further pairs are only counted in aggregate.
const TRACKED_MAX: usize = 50_000;
/// Maximum number of pairs in the trace.
const EDGES_MAX: usize = 2_000;

/// Identifies an accusation by accuser, accused, epoch and ring.
#[derive(Clone, Copy, Debug)]
pub(super) struct AccusationKey {
    pub(super) accuser: usize,
    pub(super) accused: usize,
    pub(super) epoch: u64,
    pub(super) ring: u8,
}

#[derive(Debug, Default)]
pub(super) struct AccusationLog {
    /// Statistics keyed by (accused, accuser).
    pairs: BTreeMap<(usize, usize), Pair>,
    /// Per member, the highest epoch of its rebuttals.
    rebutted: BTreeMap<usize, u64>,
    /// Number of accusations for pairs that are not tracked individually.
    untracked: u64,
}

#[derive(Debug)]
struct Pair {
    /// The epoch of the last accusation.
    epoch: u64,
    /// The rings of the accusations at that epoch.
    open: Rings,
    /// Whether the generation of the accused at that epoch has ended.
    is_moot: bool,
    count: u32,
    rebutted: u32,
    downs: u32,
    first: Mono,
    last: Mono,
    rings: Rings,
}

/// A bitset of ring numbers.
#[derive(Clone, Copy, Debug, Default)]
struct Rings([u64; 4]);

impl Rings {
    /// Adds a ring. Returns `true` if it was not already in the set.
    fn insert(&mut self, ring: u8) -> bool {
        let word = usize::from(ring / 64);
        let bit = 1 << (ring % 64);
        let is_new = self.0[word] & bit == 0;
        self.0[word] |= bit;
        is_new
    }

    fn count(&self) -> u32 {
        self.0.iter().map(|word| word.count_ones()).sum()
    }

    fn contains(&self, ring: u8) -> bool {
        (self.0[usize::from(ring / 64)] >> (ring % 64)) & 1 == 1
    }

    fn list(self) -> Vec<u8> {
        (0..=u8::MAX).filter(|ring| self.contains(*ring)).collect()
    }
}

impl AccusationLog {
    /// Records an accusation that a correct member has accepted as valid or received against
    /// itself.
    pub(super) fn accused(&mut self, accusation: AccusationKey, at: Mono) {
        if let Some(pair) = self.pair(accusation, at) {
            pair.accuse(accusation, at);
        }
    }

    /// Records that a correct member declared the accused down because of this accusation.
    pub(super) fn down(&mut self, accusation: AccusationKey, at: Mono) {
        if let Some(pair) = self.pair(accusation, at) {
            pair.accuse(accusation, at);
            pair.downs += 1;
        }
    }

    /// Records that `member` has rebutted all accusations below `epoch`. Called once per observer.
    pub(super) fn rebutted(&mut self, member: usize, epoch: u64) {
        let rebutted = self.rebutted.entry(member).or_insert(0);
        if *rebutted >= epoch {
            return;
        }
        *rebutted = epoch;

        for (_, pair) in self.pairs.range_mut((member, 0)..=(member, usize::MAX)) {
            pair.rebut(epoch);
        }
    }

    /// Records that `member` has restarted. Its new note ends the open accusations, but rebuts none.
    pub(super) fn restarted(&mut self, member: usize) {
        for (_, pair) in self.pairs.range_mut((member, 0)..=(member, usize::MAX)) {
            pair.is_moot = true;
        }
    }

    /// Returns the number of pairs with an accusation on `ring`.
    pub(super) fn pairs_on(&self, ring: u8) -> usize {
        self.pairs.values().filter(|pair| pair.rings.contains(ring)).count()
    }

    fn pair(&mut self, accusation: AccusationKey, at: Mono) -> Option<&mut Pair> {
        let key = (accusation.accused, accusation.accuser);
        if self.pairs.len() >= TRACKED_MAX && !self.pairs.contains_key(&key) {
            self.untracked += 1;
            return None;
        }

        Some(self.pairs.entry(key).or_insert_with(|| Pair {
            epoch: accusation.epoch,
            open: Rings::default(),
            is_moot: false,
            count: 0,
            rebutted: 0,
            downs: 0,
            first: at,
            last: at,
            rings: Rings::default(),
        }))
    }

    /// Returns the edges, sorted by number of removals and then by count.
    pub(super) fn finish(self, left_out: &mut Vec<String>) -> Vec<Edge> {
        let mut edges: Vec<_> = self.pairs.into_iter().map(|(key, pair)| pair.edge(key)).collect();
        edges.sort_by_key(|edge| std::cmp::Reverse((edge.downs, edge.count)));

        let total = edges.len();
        if total > EDGES_MAX {
            let rest = total - EDGES_MAX;
            left_out.push(format!("{rest} of {total} accuser/accused pairs (the least frequent)"));
            edges.truncate(EDGES_MAX);
        }

        if self.untracked > 0 {
            left_out.push(format!(
                "accusation notifications beyond the first {TRACKED_MAX} pairs: {}",
                self.untracked
            ));
        }
        edges
    }
}

impl Pair {
    fn accuse(&mut self, accusation: AccusationKey, at: Mono) {
        self.rebut(accusation.epoch);
        self.epoch = self.epoch.max(accusation.epoch);

        // An accusation with an older epoch has already been counted, and merely reached this
        // member late.
        if accusation.epoch == self.epoch && self.open.insert(accusation.ring) {
            self.count += 1;
            self.last = at;
            self.rings.insert(accusation.ring);
        }
    }

    /// Marks accusations with lower epochs as rebutted.
    fn rebut(&mut self, epoch: u64) {
        if self.epoch < epoch {
            let open = core::mem::take(&mut self.open);
            if !core::mem::take(&mut self.is_moot) {
                self.rebutted += open.count();
            }
        }
    }

    fn edge(self, (accused, accuser): (usize, usize)) -> Edge {
        Edge {
            accuser,
            accused,
            count: self.count,
            rebutted: self.rebutted,
            downs: self.downs,
            first_s: self.first.into(),
            last_s: self.last.into(),
            rings: self.rings.list(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::trace::Seconds;

    fn accusation(accuser: usize, accused: usize, epoch: u64, ring: u8) -> AccusationKey {
        AccusationKey { accuser, accused, epoch, ring }
    }

    #[test]
    fn accusation_is_counted_once_across_observers() {
        let mut accusations = AccusationLog::default();
        for observer in 0..50 {
            accusations.accused(accusation(1, 2, 10, 3), Mono(1_000_000_000 + observer));
            accusations.accused(accusation(1, 2, 10, 200), Mono(1_500_000_000 + observer));
        }
        for _ in 0..50 {
            accusations.rebutted(2, 11);
        }
        accusations.accused(accusation(1, 2, 11, 3), Mono(2_000_000_000));
        accusations.accused(accusation(1, 2, 10, 3), Mono(2_500_000_000));
        accusations.down(accusation(1, 2, 11, 3), Mono(4_000_000_000));
        let mut left_out = Vec::new();
        let edges = accusations.finish(&mut left_out);
        let expected = Edge {
            accuser: 1,
            accused: 2,
            count: 3,
            rebutted: 2,
            downs: 1,
            first_s: Seconds(1000),
            last_s: Seconds(2000),
            rings: vec![3, 200],
        };
        assert_eq!((edges, left_out), (vec![expected], vec![]));
    }

    #[test]
    fn restart_is_not_a_rebuttal() {
        let mut accusations = AccusationLog::default();
        accusations.accused(accusation(1, 2, 10, 3), Mono(0));
        accusations.restarted(2);
        accusations.rebutted(2, 11);
        accusations.accused(accusation(1, 2, 11, 3), Mono(1));
        accusations.rebutted(2, 12);

        let edges = accusations.finish(&mut Vec::new());
        assert_eq!((edges[0].count, edges[0].rebutted), (2, 1));
    }

    #[test]
    fn truncation_is_reported_and_keeps_top_edges() {
        let mut accusations = AccusationLog::default();
        for accuser in 0..TRACKED_MAX {
            accusations.accused(accusation(accuser, 7, 1, 0), Mono(0));
        }
        accusations.accused(accusation(TRACKED_MAX, 7, 1, 0), Mono(0));
        accusations.down(accusation(TRACKED_MAX - 1, 7, 1, 0), Mono(0));
        let mut left_out = Vec::new();
        let edges = accusations.finish(&mut left_out);
        assert_eq!(
            (edges.len(), edges[0].accuser, left_out.len()),
            (EDGES_MAX, TRACKED_MAX - 1, 2)
        );
    }
}
