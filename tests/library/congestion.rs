//! What members report and send on long or full links (R1, R25).

use ifrit_driver::{Client, Event, Notice};
use ifrit_node::ProblemKind;
use ifrit_sim::app::{Capacity, Simulation};
use ifrit_tests::sample;
use std::{collections::BTreeSet, time::Duration};

const SECOND: Duration = Duration::from_secs(1);
const MILLISECOND: Duration = Duration::from_millis(1);

/// Runs the simulation, and returns the kinds of problem that any member has had open meanwhile.
fn problems(net: &mut Simulation, members: &[Client], seconds: u32) -> BTreeSet<ProblemKind> {
    let mut kinds = BTreeSet::new();
    for _ in 0..seconds {
        net.run_for(SECOND);
        for member in members {
            let open = net.run(member.diagnostics().problems()).expect("the member runs");
            kinds.extend(open.iter().map(|open| open.problem.kind()));
        }
    }
    kinds
}

fn sent(net: &mut Simulation, member: &Client) -> u64 {
    net.run(member.diagnostics().sample()).expect("the member runs").node.transport.bytes_out
}

#[test]
fn distant_members_are_reported_as_too_far_and_send_little() {
    for round_trip_ms in sample(1, [300, 600, 800]) {
        let mut net = Simulation::new(1);
        net.set_member_delay(4, MILLISECOND * round_trip_ms / 2);
        let members = net.start(5, |builder| builder.start());
        let mut events = members[4].events();
        net.run_for(SECOND * 30);

        let before = sent(&mut net, &members[4]);
        assert_eq!(problems(&mut net, &members, 120), [].into(), "{round_trip_ms} ms");
        let rate = (sent(&mut net, &members[4]) - before) / 120;
        assert!(rate <= 3000, "{round_trip_ms} ms: {rate} B/s");

        let is_too_far =
            |event: &Event| matches!(event, Event::Notice(Notice::Slow { is_distant: true, .. }));
        net.run(async { while !is_too_far(&events.next().await.expect("the member runs")) {} });
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn heavy_jitter_is_not_reported_as_loss() {
    for reorders in [false, true] {
        let mut net = Simulation::new(1);
        let members = net.start(5, |builder| builder.start());
        net.run_for(SECOND * 20);

        net.set_reordering(reorders);
        net.set_delay(MILLISECOND, MILLISECOND * 300);
        assert!(!problems(&mut net, &members, 300).contains(&ProblemKind::Lossy), "{reorders}");
    }
}

#[test]
fn site_reports_congestion_after_each_outage_and_then_settles() {
    let site = [6, 7, 8, 9];
    let mut net = Simulation::new(1);
    let members = net.start(10, |builder| builder.start());
    net.run_for(SECOND * 20);
    net.add_site(&site, Some(Capacity { rate: 50_000, queue: SECOND * 2 }), None);

    for _ in sample(1, 0..2) {
        net.cut(&site);
        net.run_for(SECOND * 20);
        net.heal();

        let reported = problems(&mut net, &members, 60);
        assert!(reported.contains(&ProblemKind::Congested), "{reported:?}");
        assert!(!reported.contains(&ProblemKind::Overloaded), "{reported:?}");

        assert_eq!(problems(&mut net, &members, 10), [].into());
        for member in &members {
            assert_eq!(member.snapshot().peers().count(), 9);
        }
    }
}

#[test]
fn frequent_pauses_are_not_reported_as_loss() {
    let mut net = Simulation::new(1);
    let members = net.start(5, |builder| builder.start());
    net.run_for(SECOND * 20);

    for _ in 0..200 {
        net.pause(0, MILLISECOND * 300);
        assert_eq!(problems(&mut net, &members[1..], 1), [].into());
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn heavy_loss_is_not_reported_as_congestion() {
    let mut net = Simulation::new(1);
    let members = net.start(10, |builder| builder.start());
    net.run_for(SECOND * 20);

    net.set_member_loss(0, 0.5);
    let reported = problems(&mut net, &members, 300);
    assert!(reported.contains(&ProblemKind::Lossy) && !reported.contains(&ProblemKind::Congested));
}
