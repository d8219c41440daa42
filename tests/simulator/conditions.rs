//! The network conditions that the test of an application can set.

use ifrit_driver::{Bytes, Client, Handlers};
use ifrit_sim::app::{Capacity, Preset, Simulation};
use std::time::Duration;

fn start(net: &mut Simulation) -> Vec<Client> {
    let members = net.start(3, |builder| {
        builder
            .handlers(
                Handlers::new().on_request(|_, _| async { Ok(Bytes::new()) }).concurrency(8192),
            )
            .start()
    });
    net.run_for(Duration::from_secs(10));
    members
}

/// Returns the virtual milliseconds that a request of `len` bytes takes, or `None` if it fails.
fn latency(net: &mut Simulation, from: &Client, to: &Client, len: usize) -> Option<u128> {
    let began = net.now();
    net.run(async { from.request(to.id(), vec![0; len]).await }).ok()?;
    Some((net.now() - began).as_millis())
}

#[test]
fn conditions_of_a_member_affect_only_its_own_calls() {
    let mut net = Simulation::new(1);
    let members = start(&mut net);
    let both =
        |net: &mut Simulation| [1, 2].map(|from| latency(net, &members[from], &members[0], 10_000));

    net.set_member_delay(2, Duration::from_millis(50));
    assert!(matches!(both(&mut net), [Some(..100), Some(100..)]));
    net.set_member_delay(2, Duration::ZERO);

    net.set_member_bandwidth(2, Some(20_000));
    assert!(matches!(both(&mut net), [Some(..100), Some(500..)]));
    net.set_member_bandwidth(2, None);

    net.set_member_loss(2, 1.0);
    assert!(matches!(both(&mut net), [Some(..100), None]));
    net.set_member_loss(2, 0.0);

    net.run_for(Duration::from_secs(10));
    assert!(matches!(both(&mut net), [Some(..100), Some(..100)]));
}

#[test]
fn site_limits_only_the_traffic_that_leaves_or_enters_it() {
    let narrow = Some(Capacity { rate: 20_000, queue: Duration::from_secs(1) });
    for (uplink, downlink, slow) in [(narrow, None, (2, 0)), (None, narrow, (0, 2))] {
        for (from, to) in [(2, 0), (0, 2), (1, 2)] {
            let mut net = Simulation::new(1);
            let members = start(&mut net);
            net.add_site(&[1, 2], uplink, downlink);

            let took = latency(&mut net, &members[from], &members[to], 10_000).unwrap();
            assert_eq!(took >= 500, (from, to) == slow, "{from} to {to}: {took} ms");
        }
    }
}

#[test]
fn jitter_lowers_the_throughput_only_with_reordering() {
    let [ordered, reordered] = [false, true].map(|reorders| {
        let mut net = Simulation::new(1);
        if reorders {
            net.set_reordering(true);
        }

        net.set_delay(Duration::from_millis(10), Duration::from_millis(20));
        let members = start(&mut net);
        latency(&mut net, &members[1], &members[0], 1_000_000).unwrap()
    });
    assert!(3 * ordered < reordered, "{ordered} ms against {reordered} ms");
}

#[test]
fn preset_sets_the_time_to_detect_a_crash() {
    let peers = [Preset::Lan, Preset::Wan].map(|preset| {
        let mut net = Simulation::builder(1).cluster(|spec| spec.preset = preset).build();
        let members = start(&mut net);
        net.crash(2);
        net.run_for(Duration::from_secs(5));
        members[0].snapshot().peers().count()
    });
    assert_eq!(peers, [1, 2]);
}
