//! Log of received records, for replay attacks.

use crate::{rng::Rng, wire::Bundle};
use std::collections::BTreeSet;

/// Maximum number of records stored.
const RECORDS_MAX: usize = 2000;

/// Distinct records, in order of arrival.
#[derive(Debug, Default)]
pub(super) struct RecordLog {
    bundles: Vec<Bundle>,
    /// The first record of each stored bundle.
    seen: BTreeSet<Vec<u8>>,
}

impl RecordLog {
    /// Stores a bundle, unless the log is full or the bundle's first record is a duplicate.
    pub(super) fn insert(&mut self, bundle: Bundle) {
        let Some(first) = bundle.note.as_ref().or_else(|| bundle.accusations.first()) else {
            return;
        };
        if self.bundles.len() >= RECORDS_MAX {
            return;
        }

        let is_new = self.seen.insert(first.clone());
        if is_new {
            self.bundles.push(bundle);
        }
    }

    /// Samples `count` random records that match `predicate`.
    pub(super) fn sample(
        &self,
        count: usize,
        rng: &mut Rng,
        predicate: impl Fn(&Bundle) -> bool,
    ) -> Vec<Bundle> {
        let candidates: Vec<_> = self.bundles.iter().filter(|bundle| predicate(bundle)).collect();
        (0..count).filter_map(|_| rng.pick(&candidates).copied().cloned()).collect()
    }
}
