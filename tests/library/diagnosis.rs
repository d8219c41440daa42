//! What a member says about a fault: each problem begins, ends, and can begin again.

use ifrit_driver::{
    Builder, Client, Event, Events, Problem, diagnostics::ProblemKind, driver::Runtime,
    error::StartError,
};
use ifrit_sim::app::Simulation;
use std::time::Duration;

/// Time within which a problem must be reported, and within which it must end.
const DEADLINE: Duration = Duration::from_secs(180);

async fn member<R: Runtime>(builder: Builder<R>) -> Result<Client, StartError> {
    let member = builder.start().await?;
    member.joined().await.expect("member is running");
    Ok(member)
}

/// Runs the simulation until `events` yields a wanted one.
#[track_caller]
fn next(net: &mut Simulation, events: &mut Events, is_wanted: impl Fn(&Event) -> bool) -> Event {
    let deadline = net.now() + DEADLINE;
    loop {
        match events.try_next() {
            Some(event) if is_wanted(&event) => return event,
            Some(_) => {}
            None if net.now() < deadline => net.run_for(Duration::from_millis(100)),
            None => panic!("the event did not come"),
        }
    }
}

fn is_open(net: &mut Simulation, member: &Client, problem: ProblemKind) -> bool {
    let open = net.run(member.diagnostics().problems()).expect("member is running");
    open.iter().any(|open| open.problem.kind() == problem)
}

/// Applies `fault` twice, and returns the first member's reports. The flag passed to `fault` says
/// whether the fault begins or ends.
fn strike_twice(
    problem: ProblemKind,
    fault: impl Fn(&mut Simulation, bool),
) -> (Vec<Client>, [Event; 2]) {
    let mut net = crate::simulation(1);
    let members = net.start(5, member);
    let mut events = members[0].events();
    net.run_for(Duration::from_secs(30));

    let reports = [(); 2].map(|()| {
        fault(&mut net, true);
        let report = next(&mut net, &mut events, |event| event.kind() == problem.as_str());
        assert!(is_open(&mut net, &members[0], problem));

        fault(&mut net, false);
        while is_open(&mut net, &members[0], problem) {
            let is_end = |event: &Event| matches!(event, Event::Resolved { problem: ended, .. } if *ended == problem);
            next(&mut net, &mut events, is_end);
        }
        report
    });
    (members, reports)
}

#[test]
fn packet_loss_is_reported_until_it_ends() {
    strike_twice(ProblemKind::Lossy, |net, is_on| net.set_loss(if is_on { 0.35 } else { 0.0 }));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r1_packet_loss_is_no_longer_reported_30_s_after_its_end() {
    let mut net = crate::simulation(1);
    let members = net.start(12, member);
    let warning = |net: &mut Simulation| {
        members.iter().filter(|member| is_open(net, member, ProblemKind::Lossy)).count()
    };

    for _ in 0..2 {
        net.set_loss(0.35);
        net.run_for(Duration::from_secs(120));
        assert!(warning(&mut net) > 0);

        net.set_loss(0.0);
        net.run_for(Duration::from_secs(30));
        assert_eq!(warning(&mut net), 0);
    }
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r1_loss_stays_reported_although_quic_makes_up_for_most_of_it() {
    let mut net = crate::simulation(1);
    net.set_delay(Duration::from_micros(300), Duration::from_micros(300));
    let members = net.start(5, member);

    net.set_loss(0.25);
    net.run_for(Duration::from_secs(120));

    // The Prometheus alert needs a report in every minute.
    for minute in 0..5 {
        let is_reported = (0..60).fold(false, |is_reported, _| {
            net.run_for(Duration::from_secs(1));
            is_reported || is_open(&mut net, &members[0], ProblemKind::Lossy)
        });
        assert!(is_reported, "minute {minute}");
    }
}

#[test]
fn local_packet_loss_ends_with_the_last_peer() {
    let mut net = crate::simulation(1);
    let members = net.start(5, member);
    let mut events = members[0].events();

    net.set_loss(0.35);
    next(&mut net, &mut events, |event| {
        matches!(event, Event::Problem(Problem::Lossy { is_local: true, .. }))
    });

    (1..5).for_each(|peer| net.crash(peer));
    net.run_for(DEADLINE);
    assert!(!is_open(&mut net, &members[0], ProblemKind::Lossy));
}

#[test]
fn wrong_clock_is_reported_until_it_is_set() {
    let skew = |net: &mut Simulation, is_on| net.skew(0, if is_on { 2 * 3600 * 1000 } else { 0 });
    let (_, reports) = strike_twice(ProblemKind::ClockWrong, skew);

    for report in reports {
        assert!(report.to_string().contains("ahead"), "{report}");
    }
}

#[test]
fn member_behind_a_relay_is_reported_until_it_answers_directly() {
    let mute = |net: &mut Simulation, is_on| if is_on { net.mute(3, &[0]) } else { net.heal() };
    let (members, reports) = strike_twice(ProblemKind::Unreachable, mute);

    for report in reports {
        assert_eq!(report.member().map(|member| member.id), Some(members[3].id()));
    }
}

#[test]
fn healthy_cluster_has_no_problems() {
    let mut net = crate::simulation(1);
    net.set_loss(0.01);
    let members = net.start(5, member);
    let mut events = members[0].events();

    net.run_for(Duration::from_secs(600));
    while let Some(event) = events.try_next() {
        assert!(!matches!(event, Event::Problem(_)), "{event}");
    }
}

#[test]
fn explanation_tells_a_partition_from_a_crash() {
    let explain = |fault: fn(&mut Simulation)| {
        let mut net = crate::simulation(1);
        let members = net.start(5, member);
        fault(&mut net);
        net.run_for(Duration::from_secs(20));

        let report =
            net.run(members[0].diagnostics().explain(members[4].id())).expect("member is running");
        report.expect("member is known").summary.to_string()
    };

    let crash = explain(|net| net.crash(4));
    assert!(crash.contains("has been down for") && !crash.contains("partition"), "{crash}");

    let partition = explain(|net| net.cut(&[3, 4]));
    assert!(partition.contains("suspect a partition"), "{partition}");
}

#[test]
fn restarts_are_not_explained_as_rebuttals_or_pauses() {
    let mut net = crate::simulation(1);
    let members = net.start(5, member);
    for _ in 0..2 {
        net.crash(4);
        net.run_for(Duration::from_secs(20));
        net.restart(4);
        net.run_for(Duration::from_secs(20));
    }

    let report =
        net.run(members[0].diagnostics().explain(members[4].id())).expect("member is running");
    let text = report.expect("member is known").summary.to_string();
    assert!(!text.contains("rebutted") && !text.contains("pauses"), "{text}");
}
