//! Checks that an update of the service catalog does not grow with the cluster.
//!
//! `cargo bench --bench catalog [-- MEMBERS]` measures each event among 1,000 members and among
//! MEMBERS (10,000), half of which are down. It prints the mean times, and fails if one grows by
//! more than [`GROWTH_MAX`]. A debug build compares every change with a full recomputation, so it
//! only prints.

#[path = "../src/client/discovery/catalog.rs"]
#[allow(dead_code, unreachable_pub, unused_imports, reason = "only the indexer is measured")]
mod catalog;
#[path = "../src/client/discovery/timers.rs"]
#[allow(unused_imports, reason = "its tests do not run here")]
mod timers;

use crate::catalog::{Indexer, Local, Presence};
use ifrit_core::{MemberId, Mono, Now, Wall, crypto::hash};
// The included catalog needs `crate::service`.
use ifrit_driver::service::{self, Health, Instance};
use std::time::{Duration, Instant};

const SMALL: u32 = 1_000;
/// Number of times that each event is measured.
const SAMPLES: usize = 20;
/// Maximum ratio of the two times. With ten times the members, a scan takes ten times as long. A
/// lookup also gets slower, because of cache misses.
const GROWTH_MAX: f64 = 3.0;
/// Number of instances of each service.
const INSTANCES: u32 = 100;

/// The mean time of each kind of event.
type Times = Vec<(&'static str, Duration)>;

/// Returns the mean time, without the slowest twentieth, which the scheduler may have interrupted.
/// A median would miss a scan that only some of the events cause.
fn mean(measure: impl FnMut(usize) -> Duration) -> Duration {
    let mut samples: Vec<_> = (0..SAMPLES).map(measure).collect();
    samples.sort();
    samples.truncate(SAMPLES - SAMPLES / 20);
    samples.iter().sum::<Duration>() / samples.len() as u32
}

#[expect(clippy::disallowed_methods, reason = "a benchmark reads the clock")]
fn timed(work: impl FnOnce()) -> Duration {
    let began = Instant::now();
    work();
    began.elapsed()
}

fn id(n: u32) -> MemberId {
    MemberId(hash(b"member", &[&n.to_be_bytes()]))
}

fn measure(members: u32) -> Times {
    let now = Now { mono: Mono::ORIGIN, wall: Wall::UNIX_EPOCH };
    let hour = Duration::from_secs(3600);
    let local = Local {
        awaited_roles: Some(Default::default()),
        has_link: true,
        ip: None,
        revocations: 0,
        outage_window: hour,
    };
    let instances = |n: u32, health| {
        let mut instance = Instance::new(format!("service-{}", n / INSTANCES), id(n), health);
        instance.addrs = vec![(n.to_be_bytes(), 80).into()];
        vec![instance]
    };

    let mut indexer = Indexer::new(id(0), now);
    indexer.hide_after(hour);
    for n in 1..=members {
        indexer.set(id(n), Presence::Live, instances(n, Health::Passing), now.mono);
    }
    for n in (1..=members).step_by(2) {
        let silent = Presence::Silent { is_ephemeral: false };
        indexer.set(id(n), silent, instances(n, Health::Passing), now.mono);
    }
    indexer.commit(&local, now);

    let mut update = |sample: usize, presence, health| {
        let n = 2 * sample as u32 + 2;
        // The application still holds the previous snapshot.
        let _snapshot = indexer.catalog().clone();
        timed(|| {
            indexer.set(id(n), presence, instances(n, health), now.mono);
            indexer.commit(&local, now);
        })
    };

    let accused = Presence::Accused { overdue_at: now.mono + hour };
    vec![
        ("catalog: accusation", mean(|sample| update(sample, accused, Health::Passing))),
        ("catalog: failed check", mean(|sample| update(sample, accused, Health::Critical))),
    ]
}

fn main() {
    let large = std::env::args().find_map(|arg| arg.parse().ok()).unwrap_or(10_000);

    println!("{:32} {SMALL:>10} {large:>10}  ratio", "members");
    let mut growing = Vec::new();
    for ((event, small), (_, large)) in measure(SMALL).into_iter().zip(measure(large)) {
        let ratio = large.div_duration_f64(small);
        println!("{event:32} {small:10.1?} {large:10.1?} {ratio:6.1}");
        if ratio > GROWTH_MAX {
            growing.push(event);
        }
    }

    assert!(growing.is_empty() || cfg!(debug_assertions), "{growing:?} grow with the cluster");
}
