//! A member learns from its own clock that others may have taken it for dead.

use ifrit_driver::{Context, Handlers};
use ifrit_sim::app::Simulation;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

#[test]
fn only_a_stall_beyond_the_patience_counts() {
    let mut net = Simulation::new(1);
    let members = net.start(3, |builder| builder.start());
    net.run_for(SECOND * 20);

    net.pause(0, SECOND * 3 / 2);
    net.run_for(SECOND * 5);
    net.cut(&[0]);
    net.run_for(SECOND * 60);
    net.heal();
    net.run_for(SECOND * 20);

    for count in 0..20 {
        let mut watch = members[0].watch();
        assert_eq!(net.run(watch.next()).unwrap().stalls(), count);

        // The pauses begin at different points between the member's timers.
        net.pause(0, Duration::from_millis(2010));
        assert_eq!(net.run(watch.next()).unwrap().stalls(), count + 1);
        net.run_for(Duration::from_millis(5037));
    }
    assert!(members[1..].iter().all(|member| member.snapshot().stalls() == 0));
}

#[test]
fn handler_sees_a_stall_that_its_request_has_waited_for() {
    let stalls =
        |context: Context, _| async move { Ok(context.client()?.snapshot().stalls().to_string()) };
    let mut net = Simulation::new(1);
    let members = net.start(2, move |builder| {
        builder.handlers(Handlers::new().concurrency(1).on_request(stalls)).start()
    });
    net.run_for(SECOND * 20);

    net.pause(0, Duration::from_millis(2100));
    assert_eq!(net.run(members[1].request(members[0].id(), "")).unwrap(), "1");
}
