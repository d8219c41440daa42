//! The statistics of the broadcasts of a scenario's loads.

use super::{
    outcome::{BroadcastStats, CallLatency, round},
    stats::quantile,
};
use crate::world::snapshot::WorldSnapshot;

impl BroadcastStats {
    /// Returns `None` if the run has had no broadcasts.
    pub(super) fn of(snapshot: &WorldSnapshot<'_>) -> Option<Self> {
        let log = &snapshot.world.loads.broadcasts;
        if log.sent() == 0 {
            return None;
        }

        let mut ages = Vec::from_iter(log.deliveries.iter().map(|&(member, age)| (age, member)));
        let mut outstanding = 0;
        for (member, backlog) in snapshot.broadcast_backlogs() {
            outstanding += backlog.count as u64;
            ages.extend(backlog.oldest.map(|sent| (snapshot.now().since(sent), member)));
        }
        ages.sort_unstable();

        let millis = |share| Some(round(quantile(&ages, share)?.0.as_secs_f64() * 1e3));
        let age = || {
            Some(CallLatency { p50_ms: millis(0.5)?, p99_ms: millis(0.99)?, max_ms: millis(1.0)? })
        };
        let delivered = log.deliveries.len() as u64;
        let duplicates: u64 = log.duplicates().map(|(_, count)| count).sum();

        Some(Self {
            sent: log.sent() as u64,
            delivered,
            missed: log.missed,
            outstanding,
            copies: round((delivered + duplicates) as f64 / delivered.max(1) as f64),
            age: age(),
            slowest_member: ages.last().map(|(_, member)| *member),
        })
    }
}
