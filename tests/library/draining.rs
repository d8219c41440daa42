//! Work goes only to members that can do it (R37, R38).

use futures_util::future::join;
use ifrit_driver::{
    Builder, Change, Client, Handlers, MemberId, Problem,
    error::StartError,
    identity::Grant,
    service::{Health, ServiceDefinition},
};
use ifrit_sim::app::{Simulation, Virtual};
use ifrit_tests::sample;
use std::time::Duration;
use tokio::time::sleep;

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);

async fn member(builder: Builder<Virtual>) -> Result<Client, StartError> {
    builder
        .handlers(Handlers::new().on_request(|_, _| async { Ok("") }).concurrency(8192))
        .start()
        .await
}

fn cluster(seed: u64, count: usize) -> (Simulation, Vec<Client>) {
    let mut net = Simulation::new(seed);
    let members = net.start(count, member);
    net.run_for(SECOND * 20);
    (net, members)
}

fn is_draining(observer: &Client, member: MemberId) -> bool {
    observer.snapshot().member(member).is_some_and(|member| member.is_draining)
}

/// Returns the members that are draining by their own account.
fn draining(members: &[Client]) -> Vec<usize> {
    (0..members.len()).filter(|n| members[*n].snapshot().me().is_draining).collect()
}

/// Sends large requests for the rest of the test.
fn upload(net: &mut Simulation, from: &Client, to: MemberId) {
    let from = from.clone();
    net.run(async {
        tokio::spawn(async move {
            loop {
                _ = from.request(to, vec![0; 256 * 1024]).await;
                sleep(MILLISECOND).await;
            }
        });
    });
}

#[test]
fn r37_draining_and_its_end_are_known_when_the_call_returns() {
    let (mut net, members) = cluster(1, 12);
    let mut watch = members[1].watch();
    net.run(watch.next());

    for flag in [true, false, true, false] {
        net.run(members[0].set_draining(flag)).unwrap();
        assert!(members.iter().all(|observer| is_draining(observer, members[0].id()) == flag));

        let changes = net.run(watch.next()).unwrap().changes();
        let is_reported = if flag {
            matches!(changes[..], [Change::Removed(_)])
        } else {
            matches!(changes[..], [Change::Added(_)])
        };
        assert!(is_reported, "{changes:?}");
    }
}

#[test]
fn r37_member_that_is_still_joining_waits_until_its_draining_is_known() {
    let mut net = Simulation::new(1);
    net.set_delay(MILLISECOND * 75, MILLISECOND * 75);
    let members = net.start(8, member);
    net.run_for(SECOND * 20);

    // After so quick a restart, the peers keep giving the member work.
    net.run(members[0].stop()).unwrap();
    let me = net.restart(0);
    net.run_for(SECOND / 2);
    assert!(!net.run(me.diagnostics().query(|node| node.view().is_ready())).unwrap());

    net.run(me.set_draining(true)).unwrap();
    assert!(members[1..].iter().all(|observer| is_draining(observer, me.id())));
}

#[test]
fn r37_member_that_starts_as_draining_knows_its_future_keys() {
    let (mut net, members) = cluster(1, 3);
    let me = net.start(1, |builder| builder.draining(true).start()).remove(0);
    net.run(me.joined()).unwrap();
    net.run_for(SECOND);

    let keys = || (0..100u8).map(|key| [key]);
    let owned = || {
        let snapshot = members[0].snapshot();
        Vec::from_iter(keys().filter(|key| snapshot.owner(key).unwrap().id == me.id()))
    };
    assert!(owned().is_empty());

    let later = me.snapshot().as_if_serving(me.id());
    let expected = Vec::from_iter(keys().filter(|key| later.owner(key).unwrap().id == me.id()));
    net.run(me.set_draining(false)).unwrap();
    assert!(!expected.is_empty() && owned() == expected);
}

#[test]
fn r37_application_cannot_cancel_the_draining_of_a_departure() {
    let (mut net, members) = cluster(1, 3);
    let interfere = async {
        sleep(MILLISECOND * 100).await;
        members[0].set_draining(false).await.unwrap();
        members[1].snapshot().member(members[0].id()).cloned()
    };

    let (left, seen) = net.run(join(members[0].leave(), interfere));
    assert!(left.is_ok() && seen.as_ref().is_none_or(|seen| seen.is_draining), "{left:?} {seen:?}");
}

#[test]
fn r37_only_a_member_that_has_left_drains_until_it_has_joined() {
    let (mut net, members) = cluster(1, 3);

    net.run(members[1].stop()).unwrap();
    let restarted = net.restart(1);
    assert!(!is_draining(&restarted, restarted.id()));

    net.run_for(SECOND * 5);
    net.run(restarted.leave()).unwrap();
    let returned = net.restart(1);
    assert!(is_draining(&returned, returned.id()));

    net.run(returned.joined()).unwrap();
    net.run_for(SECOND);
    assert!(members[0].snapshot().peers().any(|peer| peer.id == returned.id()));
}

#[test]
fn r38_lossy_host_gets_no_work_until_the_loss_ends() {
    let (mut net, members) = cluster(1, 8);
    let lossy = members[3].id();

    for _ in 0..2 {
        net.set_member_loss(3, 0.5);
        net.run_for(SECOND * 60);
        for _ in 0..30 {
            assert_eq!(draining(&members), [3]);
            assert!(members[0].snapshot().peers().all(|peer| peer.id != lossy));
            net.run_for(SECOND);
        }
        let problems = net.run(members[3].diagnostics().problems()).unwrap();
        assert!(problems.iter().any(|open| open.problem == Problem::SelfDrained));

        net.set_member_loss(3, 0.0);
        net.run_for(SECOND * 10);
        assert!(members[0].snapshot().peers().any(|peer| peer.id == lossy));
    }
}

/// Returns the number of keys, out of 100, that `member` owns in its own view.
fn claimed_keys(member: &Client) -> usize {
    (0..100_u8).filter(|key| member.snapshot().owns([*key])).count()
}

#[test]
fn r38_lossy_host_claims_no_keys_until_the_loss_ends_or_its_peers_have_crashed() {
    for (seed, count) in sample(2, [(1, 3), (5, 3), (2, 5), (3, 3), (4, 5), (6, 5), (7, 3), (8, 5)])
    {
        let (mut net, members) = cluster(seed, count);
        let share = claimed_keys(&members[0]);

        net.set_member_loss(0, 0.8);
        net.run_for(SECOND * 90);
        for _ in 0..30 {
            assert_eq!(claimed_keys(&members[0]), 0, "seed {seed}");
            net.run_for(SECOND);
        }

        net.set_member_loss(0, 0.0);
        let is_crash = seed > 4;
        (1..count).filter(|_| is_crash).for_each(|peer| net.crash(peer));
        net.run_for(SECOND * if is_crash { 60 } else { 20 });
        assert_eq!(claimed_keys(&members[0]), if is_crash { 100 } else { share }, "seed {seed}");
    }
}

#[test]
fn r38_healthy_host_does_not_drain_beside_a_lossy_and_a_crashed_peer() {
    for seed in sample(1, 1..=6) {
        let (mut net, members) = cluster(seed, 3);
        net.set_member_loss(1, 0.7);
        net.crash(2);

        for _ in 0..60 {
            net.run_for(SECOND);
            assert!(!members[0].snapshot().me().is_draining, "seed {seed}");
        }
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r38_lossy_host_drains_although_its_route_has_become_longer() {
    for (delay_ms, lossless_s) in [(10, 0), (40, 0), (20, 40), (40, 40)] {
        let (mut net, members) = cluster(1, 5);
        net.set_member_delay(3, MILLISECOND * delay_ms);
        net.run_for(SECOND * lossless_s);

        net.set_member_loss(3, 0.6);
        net.run_for(SECOND * 40);
        assert_eq!(draining(&members), [3], "{delay_ms} ms");
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r38_lossy_host_drains_behind_a_narrow_uplink() {
    let (mut net, members) = cluster(1, 12);
    // A probe takes 24 ms of this uplink, so five in a burst would look like a full queue.
    net.set_member_bandwidth(3, Some(12_000));
    net.run_for(SECOND * 20);

    net.set_member_loss(3, 0.6);
    net.run_for(SECOND * 28);
    assert_eq!(draining(&members), [3]);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r38_link_that_fills_up_gradually_drains_nobody() {
    let (mut net, members) = cluster(1, 8);
    net.set_member_bandwidth(0, Some(100_000));

    // The first upload fills the queue with little loss. The later ones make it overflow.
    for (to, seconds) in members[1..].iter().zip([300, 30, 30, 30, 30, 30, 300]) {
        upload(&mut net, &members[0], to.id());
        for _ in 0..seconds / 5 {
            net.run_for(SECOND * 5);
            assert!(!is_draining(&members[0], members[0].id()));
        }
    }
}

#[test]
fn r38_can_be_disabled() {
    let mut net = Simulation::new(1);
    let members = net.start(5, |builder| builder.drain_when_lossy(false).start());
    net.run_for(SECOND * 20);

    net.set_member_loss(3, 0.5);
    net.run_for(SECOND * 60);
    assert_eq!(draining(&members), [0; 0]);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r38_loss_everywhere_drains_a_tenth() {
    let (mut net, members) = cluster(1, 8);
    net.set_loss(0.45);
    net.run_for(SECOND * 90);
    assert!(draining(&members).len() <= 1);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r38_pauses_partitions_and_a_full_link_drain_nobody() {
    let (mut net, members) = cluster(1, 8);
    let run = |net: &mut Simulation, seconds| {
        for _ in 0..seconds {
            net.run_for(SECOND);
            assert_eq!(draining(&members), [0; 0]);
        }
    };

    for _ in 0..10 {
        net.pause(0, SECOND * 2);
        run(&mut net, 3);
    }

    net.cut(&[0]);
    run(&mut net, 30);
    net.heal();
    run(&mut net, 10);

    // The uploads compete for this uplink, whose queue is short.
    net.set_member_bandwidth(0, Some(100_000));
    for to in &members[1..] {
        upload(&mut net, &members[0], to.id());
    }
    run(&mut net, 90);
}

#[test]
fn instances_of_draining_members_are_returned_only_if_no_other_passes() {
    let mut net = Simulation::new(1);
    let servers = net.start_with(2, &Grant::default().with_role("web"), async |builder| {
        let me = builder.start().await?;
        me.services().register(&ServiceDefinition::new("web", 80), Health::Passing).await.unwrap();
        Ok::<_, StartError>((me, ()))
    });
    net.run_for(SECOND * 10);

    for (n, expected) in [(0, 1), (1, 2)] {
        net.run(servers[n].0.set_draining(true)).unwrap();
        let catalog = net.run(async { servers[0].0.services().watch().next().await.unwrap() });
        assert_eq!(catalog.passing("web").count(), expected);
    }
}
