//! What a member has done, summed over its generations.

use ifrit_core::view::Counters;
use std::collections::BTreeMap;

/// The counters that results report. Unlike the core's, they survive a restart.
#[derive(Clone, Debug, Default)]
pub(crate) struct Activity {
    pub(crate) accusations: u64,
    /// Accusations against the member that have reached it.
    pub(crate) accused: u64,
    pub(crate) rebuttals: u64,
    pub(crate) notes: u64,
    /// Bytes that the core has sent, by kind.
    pub(crate) sent: BTreeMap<&'static str, u64>,
}

impl Activity {
    /// Adds the counters of one generation.
    pub(super) fn add(&mut self, counters: &Counters) {
        self.accusations += counters.accusations;
        self.accused += counters.accusations_received.of_self;
        self.rebuttals += counters.rebuttals;
        self.notes += counters.notes;
        for (kind, bytes) in counters.sent.each() {
            *self.sent.entry(kind).or_default() += bytes;
        }
    }

    /// Returns what has been added since `earlier`.
    pub(crate) fn since(mut self, earlier: &Self) -> Self {
        self.accusations -= earlier.accusations;
        self.accused -= earlier.accused;
        self.rebuttals -= earlier.rebuttals;
        self.notes -= earlier.notes;
        for (kind, bytes) in &mut self.sent {
            *bytes -= earlier.sent.get(kind).unwrap_or(&0);
        }
        self
    }
}
