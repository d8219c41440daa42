//! Measures what the correct members have sent and signed during a run.

use super::{
    outcome::{Rates, RecordCounts, TrafficStats, round},
    stats::quantile,
};
use crate::world::{Activity, World, WorldSnapshot};
use core::time::Duration;
use std::collections::BTreeMap;

/// What one member has sent and signed.
#[derive(Debug)]
struct MemberUsage {
    member: usize,
    bytes: u64,
    uptime: Duration,
    activity: Activity,
}

impl MemberUsage {
    fn rate(&self, bytes: u64) -> f64 {
        bytes as f64 / self.uptime.as_secs_f64()
    }
}

/// What some members have sent and signed.
#[derive(Debug)]
pub(super) struct Usage(Vec<MemberUsage>);

impl Usage {
    /// Returns the usage of all members since the creation of the world.
    pub(super) fn total(world: &World) -> Self {
        let usage = |member| MemberUsage {
            member,
            bytes: world.sent(member),
            uptime: world.uptime(member),
            activity: world.activity(member),
        };
        Self((0..world.len()).map(usage).collect())
    }

    /// Returns the usage of the correct members that have run since `before` was the total.
    pub(super) fn since(before: &Self, snapshot: &WorldSnapshot<'_>) -> Self {
        let difference = |(now, before): (MemberUsage, &MemberUsage)| MemberUsage {
            member: now.member,
            bytes: now.bytes - before.bytes,
            uptime: now.uptime - before.uptime,
            activity: now.activity.since(&before.activity),
        };
        let counts = |usage: &MemberUsage| {
            snapshot.truth.facts[usage.member].correct && !usage.uptime.is_zero()
        };

        let total = Self::total(snapshot.world);
        Self(total.0.into_iter().zip(&before.0).map(difference).filter(counts).collect())
    }

    /// Returns the member with the highest send rate, and its traffic.
    pub(super) fn busiest(&self) -> Option<(usize, TrafficStats)> {
        let busiest = self.0.iter().max_by(|a, b| a.rate(a.bytes).total_cmp(&b.rate(b.bytes)))?;
        Some((busiest.member, traffic(core::slice::from_ref(busiest))))
    }

    pub(super) fn traffic(&self) -> TrafficStats {
        traffic(&self.0)
    }

    /// Returns the mean number of bytes that a member has sent.
    pub(super) fn mean_bytes(&self) -> f64 {
        self.0.iter().map(|usage| usage.bytes as f64).sum::<f64>() / self.0.len().max(1) as f64
    }

    pub(super) fn records(&self) -> RecordCounts {
        let sum =
            |count: fn(&Activity) -> u64| self.0.iter().map(|usage| count(&usage.activity)).sum();
        RecordCounts {
            accusations: sum(|activity| activity.accusations),
            accused: sum(|activity| activity.accused),
            rebuttals: sum(|activity| activity.rebuttals),
            notes: sum(|activity| activity.notes),
        }
    }
}

fn traffic(members: &[MemberUsage]) -> TrafficStats {
    let mean = |sum: f64| round(sum / members.len().max(1) as f64);

    let mut rates: Vec<_> = members.iter().map(|usage| usage.rate(usage.bytes)).collect();
    rates.sort_by(f64::total_cmp);
    let at = |share| round(quantile(&rates, share).unwrap_or(0.0));
    let rates = Rates {
        mean: mean(rates.iter().fold(0.0, |sum, rate| sum + rate)),
        p99: at(0.99),
        max: at(1.0),
    };

    let mut sums = BTreeMap::<&str, f64>::new();
    for usage in members {
        // The core also counts frames that a closed link has discarded.
        let transport = usage.bytes.saturating_sub(usage.activity.sent.values().sum());
        let kinds = usage.activity.sent.iter().chain([(&"transport", &transport)]);
        for (kind, bytes) in kinds.filter(|(_, bytes)| **bytes > 0) {
            *sums.entry(kind).or_default() += usage.rate(*bytes);
        }
    }

    let by_kind = sums.into_iter().map(|(kind, sum)| (kind.to_owned(), mean(sum))).collect();
    TrafficStats { bytes_per_member_per_s: rates, by_kind }
}
