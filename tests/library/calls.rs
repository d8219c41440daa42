//! What an embedder's `Node` promises about shutdowns, permits and owners.

use ifrit_node::{CallError, Code, NodeEvent, Topic};
use ifrit_sim::{Setup, World, app::Simulation};
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const LONG: Duration = Duration::from_secs(60);

fn nodes() -> World {
    let mut world = World::bootstrap(Setup::new(3, 1).quic());
    world.run_for(SECOND);
    world.converge_within(LONG);
    world.run_for(SECOND * 5);
    world
}

#[test]
fn leaving_waits_for_own_requests_and_reports_those_that_it_cuts_off() {
    for (drain_timeout, cut_off) in [(SECOND * 5, 0), (SECOND, 1)] {
        let mut world = nodes();
        let to = world.id(1);
        world.with_node(0, |node, now| {
            node.requests(now).send(to, "".into(), LONG);
            node.leave(now, drain_timeout);
        });
        world.run_for(SECOND * 3);

        for event in world.take_node_events(1) {
            if let NodeEvent::Request { token, .. } = event {
                world.with_node(1, |node, now| node.requests(now).respond(token, Ok("".into())));
            }
        }
        world.run_for(SECOND * 3);

        let is_response = |event: &_| matches!(event, NodeEvent::Reply { result: Ok(_), .. });
        assert_eq!(world.take_node_events(0).iter().any(is_response), cut_off == 0);
        let outcome = world.with_node(0, |node, _| node.shutdown_outcome()).unwrap();
        assert_eq!(outcome.cut_off.outgoing_requests, cut_off);
    }
}

#[test]
fn topic_needs_a_limit_and_an_unanswered_cancellation_expires() {
    let mut world = nodes();
    let (to, topic) = (world.id(1), Topic::new("new").unwrap());
    let request = |world: &mut World, timeout| {
        world.with_node(0, |node, now| {
            node.requests(now).send_on_topic(to, topic.clone(), "".into(), timeout)
        });
        world.run_for(SECOND * 2);
    };

    request(&mut world, SECOND);
    assert!(matches!(
        &world.take_node_events(0)[..],
        [NodeEvent::Reply { result: Err(CallError::Remote(failure)), .. }] if failure.code == Code::NoHandler
    ));

    world.with_node(1, |node, now| node.requests(now).set_handler_concurrency(topic.clone(), 1));
    request(&mut world, SECOND);
    request(&mut world, LONG);
    let events = world.take_node_events(1);
    assert!(matches!(events[..], [NodeEvent::Request { .. }, NodeEvent::Cancelled { .. }]));

    world.run_for(SECOND * 30);
    let events = world.take_node_events(1);
    assert!(matches!(events[..], [NodeEvent::Request { .. }, NodeEvent::Unreported(_)]));
}

#[test]
fn node_and_snapshot_agree_on_owners() {
    let mut net = Simulation::new(1);
    let members = net.start(4, |builder| builder.start());

    // In the end, all members are draining.
    for draining in &members {
        net.run(draining.set_draining(true)).unwrap();
        net.run_for(SECOND * 5);

        for key in ["a", "b", "c", "d", "e", "f"] {
            let snapshot = members[1].snapshot();
            let owners = Vec::from_iter(snapshot.owners(key, 3).iter().map(|member| member.id));
            let query = move |node: &ifrit_node::Node| (node.owner(key), node.owners(key, 3));
            let answer = net.run(members[1].diagnostics().query(query)).unwrap();
            assert_eq!(answer, (Some(owners[0]), owners));
        }
    }
}
