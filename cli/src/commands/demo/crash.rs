//! The `crash` step: a member stops without leaving.

use super::network::{Network, Subscription};
use anyhow::Context;
use ifrit_core::MemberId;
use ifrit_tokio::{DownReason, Event};
use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};
use tokio::task::JoinSet;

/// Maximum number of accusations to print. There can be one per ring.
const PRINTED_MAX: usize = 6;

/// Time at which each accusation was first observed, keyed by ring and accuser.
type Accusations = BTreeMap<(u8, MemberId), Option<Duration>>;

pub(super) async fn run(network: &mut Network) -> anyhow::Result<Vec<String>> {
    let index = network.pick_one();
    let id = network.client(index)?.id();
    let subscriptions = network.subscribe(id);
    let observers = subscriptions.len();
    let crashed = Instant::now();
    let mut observations = JoinSet::new();
    for subscription in subscriptions {
        observations.spawn(wait_for_down(subscription, id, crashed));
    }
    network.crash(index).await?;
    let mut downs = Vec::new();
    let mut accusations = Accusations::new();
    while let Some(seen) = observations.join_next().await {
        let (down, observed) = seen?.context("a member stopped before detecting the crash")?;
        downs.push(down);
        for (key, after) in observed {
            keep_earliest(&mut accusations, key, after);
        }
    }
    network
        .wait_until(move |view| view.member(&id).is_none_or(|seen| !seen.state.is_live()))
        .await?;
    for (ring, accuser) in network.accusations_of(id).await? {
        accusations.entry((ring, accuser)).or_insert(None);
    }
    downs.sort();
    let first = downs.first().map_or(0, Duration::as_millis);
    let last = downs.last().map_or(0, Duration::as_millis);
    let mut lines = vec![format!(
        "{} crashed; all {observers} peers reported it down within {last} ms (the first after {first} ms)",
        id.short()
    )];
    lines.extend(format_accusations(&accusations));
    Ok(lines)
}

/// Reads events until `id` is reported down. Returns the elapsed time and the accusations observed.
async fn wait_for_down(
    mut subscription: Subscription,
    id: MemberId,
    crashed: Instant,
) -> Option<(Duration, Accusations)> {
    let mut observed = Accusations::new();
    while let Some(event) = subscription.events.next().await {
        let (evidence, down) = match &event {
            Event::Accused { evidence, .. } => (evidence, false),
            Event::Down { reason: DownReason::Evidence(evidence), .. } => (evidence, true),
            _ => continue,
        };
        if evidence.accused != id {
            continue;
        }
        let after = crashed.elapsed();
        keep_earliest(&mut observed, (evidence.ring, evidence.accuser), Some(after));
        if down {
            return Some((after, observed));
        }
    }
    None
}

fn keep_earliest(accusations: &mut Accusations, key: (u8, MemberId), after: Option<Duration>) {
    let known = accusations.entry(key).or_insert(after);
    *known = match (*known, after) {
        (Some(a), Some(b)) => Some(a.min(b)),
        (a, b) => a.or(b),
    };
}

fn format_accusations(accusations: &Accusations) -> Vec<String> {
    let mut by_time: Vec<_> = accusations.iter().collect();
    by_time.sort_by_key(|(_, after)| after.unwrap_or(Duration::MAX));
    let line = |((ring, accuser), after): &(&(u8, MemberId), &Option<Duration>)| {
        let when =
            after.map_or_else(String::new, |after| format!(" after {} ms", after.as_millis()));
        format!("accused by {} on ring {ring}{when}", accuser.short())
    };
    let mut lines: Vec<_> = by_time.iter().take(PRINTED_MAX).map(line).collect();
    if by_time.len() > PRINTED_MAX {
        lines.push(format!("and on {} more rings", by_time.len() - PRINTED_MAX));
    }
    lines
}
