//! A member that says that it is ready has seen the live members (R9, R20).

use ifrit_driver::Client;
use ifrit_sim::app::Simulation;
use ifrit_tests::sample;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn start(net: &mut Simulation, count: usize) -> Vec<Client> {
    net.start(count, |builder| builder.start())
}

fn time_to_join(net: &mut Simulation, member: &Client) -> Duration {
    let began = net.now();
    net.run(member.joined()).unwrap();
    net.now() - began
}

#[test]
fn r9_newcomer_waits_for_a_distant_member() {
    for seed in sample(1, 1..=3) {
        let mut net = Simulation::new(seed);
        net.set_member_delay(1, SECOND * 3 / 10);
        start(&mut net, 5);
        net.run_for(SECOND * 20);

        let newcomer = start(&mut net, 1).remove(0);
        time_to_join(&mut net, &newcomer);
        assert_eq!(newcomer.snapshot().members().count(), 6, "seed {seed}");
    }
}

#[test]
fn r9_crashed_member_does_not_hold_up_a_restart() {
    for dead_for in [SECOND / 10, SECOND * 30] {
        let mut net = Simulation::new(1);
        start(&mut net, 5);
        net.run_for(SECOND * 20);
        net.crash(1);
        net.run_for(dead_for);

        let restarted = net.restart(2);
        let time = time_to_join(&mut net, &restarted);
        assert!(time < SECOND * 2, "dead for {dead_for:?}: {time:?}");
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r20_member_whose_clock_is_ahead_sees_members_with_old_notes() {
    // With this lease, notes are renewed after 60 to 90 minutes.
    let mut net = Simulation::builder(1).cluster(|spec| spec.lease = Some(SECOND * 7200)).build();
    start(&mut net, 4);
    net.run_for(Duration::from_mins(55));
    net.restart(3);
    net.run_for(SECOND * 20);

    for minutes in [80, 600, 0] {
        net.crash(0);
        net.skew(0, minutes * 60_000);
        let member = net.restart(0);

        let time = time_to_join(&mut net, &member);
        assert!(time < SECOND * 8, "{minutes} minutes ahead: {time:?}");
        for _ in 0..3 {
            assert_eq!(member.snapshot().members().count(), 4, "{minutes} minutes ahead");
            net.run_for(SECOND * 30);
        }
    }
}
