//! The rate at which values can change, and the report when it is too low (R29).

use futures_util::future::join_all;
use ifrit_core::{VALUE_KEY_MAX, VALUES_MAX, params::ParamsChange};
use ifrit_driver::{Client, MemberId, Problem, values::ValueChange};
use ifrit_sim::app::{CaSetup, Simulation};
use ifrit_tests::sample;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex},
    time::Duration,
};
use tokio::time::{Instant, sleep};

const SECOND: Duration = Duration::from_secs(1);
const SOURCES: usize = 20;

/// The pairs that a search indexer such as Quickwit publishes for each data source: the kind, the
/// sizes of key and value, and the number of periods of 5 s between changes.
const PAIRS: [(&str, usize, usize, usize); 5] = [
    ("task", 39, 102, usize::MAX),
    ("shard", 78, 39, 3),
    ("room", 78, 42, 6),
    ("offset", 105, 20, 12),
    ("cpu", 71, 12, 6),
];

/// Measures the time from each change until an observer has that change or a later one.
#[derive(Default)]
struct Delays {
    changes: u64,
    unseen: BTreeMap<(MemberId, String), Vec<(u64, Instant)>>,
    longest: Duration,
}

impl Delays {
    /// Returns a new value of `size` bytes for a key.
    fn next(&mut self, owner: MemberId, key: &str, size: usize) -> Vec<u8> {
        self.changes += 1;
        self.unseen.entry((owner, key.into())).or_default().push((self.changes, Instant::now()));

        let mut value = self.changes.to_be_bytes().to_vec();
        value.resize(size, 0);
        value
    }

    fn on_change(&mut self, change: ValueChange) {
        let ValueChange::Set(new) = change else { return };
        let seen = u64::from_be_bytes(*new.value.first_chunk().expect("values are numbered"));

        let unseen = self.unseen.entry((new.member, new.key)).or_default();
        for (_, at) in unseen.extract_if(.., |(number, _)| *number <= seen) {
            self.longest = self.longest.max(at.elapsed());
        }
    }
}

fn key(kind: &str, size: usize, source: usize) -> String {
    format!("{:-<size$}", format!("{kind}/{source}"))
}

fn is_delayed(net: &mut Simulation, member: &Client) -> bool {
    let problems = net.run(member.diagnostics().problems()).expect("member is running");
    problems.iter().any(|open| open.problem == Problem::ValuesDelayed)
}

/// Runs three indexers for a minute, which make one call per key, and then say that they are not
/// ready. Returns the longest delay of a change, and whether an indexer reports a problem.
fn run_indexers(size: usize, values_rate: Option<u32>) -> (Duration, bool) {
    let mut net = Simulation::builder(1).cluster(|spec| spec.values_rate = values_rate).build();
    let indexers = net.start(3, |builder| {
        let builder = builder.values(|own| {
            for (kind, key_size, value_size, _) in PAIRS {
                (0..SOURCES)
                    .for_each(|source| own.set(key(kind, key_size, source), vec![0; value_size]));
            }
        });
        builder.start()
    });
    let others = net.start(size - 3, |builder| builder.start());
    net.run_for(SECOND * 10);

    let delays = Arc::<Mutex<Delays>>::default();
    let mut watch = net.run(others[0].values().watch("")).expect("member is running");
    let observed = delays.clone();
    let observe = async move {
        while let Some(change) = watch.next().await {
            observed.lock().expect("not poisoned").on_change(change);
        }
    };
    net.run(async { drop(tokio::spawn(observe)) });

    let set = async |me: &Client, key: String, size| {
        let value = delays.lock().expect("not poisoned").next(me.id(), &key, size);
        me.values().set(key, value).await.expect("values are within the limits");
    };
    net.run(join_all(indexers.iter().map(async |me| {
        for period in 1..=12 {
            sleep(SECOND * 5).await;
            for (kind, key_size, value_size, every) in PAIRS {
                // The free room and the CPU figures of all sources change together.
                let phase = |source| match kind {
                    "room" => 0,
                    "cpu" => 3,
                    _ => source,
                };
                for source in (0..SOURCES).filter(|source| (period + phase(*source)) % every == 0) {
                    set(me, key(kind, key_size, source), value_size).await;
                }
            }
        }
        sleep(SECOND).await;
        set(me, "ready".into(), 8).await;
    })));

    let is_reported = indexers.iter().any(|indexer| is_delayed(&mut net, indexer));
    while delays.lock().expect("not poisoned").unseen.values().any(|unseen| !unseen.is_empty()) {
        assert!(net.now() < SECOND * 300, "some change has not arrived");
        net.run_for(SECOND);
    }

    let longest = delays.lock().expect("not poisoned").longest;
    println!("{size} members, value rate {values_rate:?}: changes take at most {longest:.2?}");
    (longest, is_reported)
}

#[test]
fn r29_indexers_keep_up_by_default() {
    for size in sample(1, [5, 50]) {
        let (longest, is_reported) = run_indexers(size, None);
        assert!(longest < SECOND && !is_reported, "{size} members: {longest:?}");
    }
}

#[test]
fn r29_indexers_that_fall_behind_say_so() {
    let (longest, is_reported) = run_indexers(5, Some(2_000));
    assert!(longest > SECOND * 10 && is_reported, "{longest:?}");
}

#[test]
fn r29_raising_the_rate_ends_the_delays_and_lowering_it_restores_them() {
    let lowest = Simulation::builder(1).cluster(|spec| spec.values_rate = Some(2_000));
    let mut net = lowest.ca(CaSetup::default()).build();
    let members = net.start(3, |builder| builder.start());
    net.run_for(SECOND * 5);

    // Changes a value twice a second, and counts the changes that take longer than that to arrive.
    let mut count = 0;
    let mut late_changes = |net: &mut Simulation, seconds: usize| {
        let is_late = |_: &usize| {
            count += 1;
            let value = format!("{count:2000}");
            net.run(members[0].values().set("load", value.clone())).expect("value is small");
            net.run_for(SECOND / 2);

            let values = net.run(members[1].values().of(members[0].id())).expect("member runs");
            values.get("load").is_none_or(|seen| *seen != value)
        };
        (0..seconds * 2).filter(is_late).count()
    };
    let set_rate = |net: &mut Simulation, rate| {
        let change = ParamsChange { values_rate: Some(rate), ..ParamsChange::default() };
        let list = net.ca().command(|ca, now| ca.change_params(change, now)).expect("valid rate");
        net.run(members[2].set_revocations(list.signed().bytes())).expect("list is valid");
        net.run_for(SECOND);
    };

    for _ in 0..2 {
        assert!(late_changes(&mut net, 20) > 20 && is_delayed(&mut net, &members[0]));

        set_rate(&mut net, 100_000);
        assert_eq!(late_changes(&mut net, 75), 0);
        assert!(!is_delayed(&mut net, &members[0]));

        set_rate(&mut net, 2_000);
    }
}

#[test]
fn r26_longest_key_arrives_and_errors_say_what_is_too_large() {
    let mut net = Simulation::new(1);
    let members = net.start(2, |builder| builder.start());
    let mut set = |key: &str, size| {
        net.run(members[0].values().set(key, vec![0; size])).map_err(|error| error.to_string())
    };

    let longest = "k".repeat(VALUE_KEY_MAX);
    set(&longest, 1).expect("key is within the limit");
    let error = set(&format!("{longest}k"), 1).expect_err("key is too long");
    assert_eq!(error, "the size in bytes of a value's key would exceed the limit of 255");
    let error = set("large", VALUES_MAX).expect_err("value is too large");
    assert!(error.contains("all of this member's keys and values"), "{error}");

    net.run_for(SECOND * 5);
    let values = net.run(members[1].values().of(members[0].id())).expect("member is running");
    assert!(values.keys().eq([&longest]));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn newcomer_behind_a_narrow_link_downloads_each_set_about_once() {
    const MEMBERS: usize = 20;
    const BYTES: usize = 12_000;

    let downloaded = |net: &mut Simulation| {
        let newcomer = net.start(1, |builder| builder.start()).remove(0);
        net.run(newcomer.values().complete()).expect("the member runs");
        net.run_for(SECOND * 5);
        net.run(newcomer.diagnostics().sample()).expect("the member runs").node.transport.bytes_in
    };
    let extra_bytes = |seed| {
        let mut net = Simulation::new(seed);
        net.start(MEMBERS, |builder| {
            builder.values(|own| own.set("state", vec![1; BYTES])).start()
        });
        net.run_for(SECOND * 20);
        let on_a_fast_link = downloaded(&mut net);

        let downlink = ifrit_sim::app::Capacity { rate: 250_000, queue: SECOND / 10 };
        net.add_site(&[MEMBERS + 1], None, Some(downlink));
        downloaded(&mut net).saturating_sub(on_a_fast_link) as usize
    };

    let mut extras = Vec::from_iter((1..=8).map(extra_bytes));
    extras.sort();

    // In about half of the runs, the link starves one peer, whose eight sets then arrive twice (R31).
    let usual = MEMBERS * BYTES / 5;
    assert!(extras[1] <= usual && extras[7] <= usual + 8 * BYTES, "{extras:?}");
}
