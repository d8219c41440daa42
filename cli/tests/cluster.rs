//! End-to-end tests with real processes and real sockets.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, Process, World, wait_with_context};
use std::os::unix::fs::PermissionsExt;

const MEMBERS: usize = 4;

/// Enrols members over HTTPS with a shared invite and waits until their views converge.
fn cluster(world: &World) -> (Ca, Vec<Agent>) {
    let ca = Ca::init(world, "ca").serve(world);
    let invite = ca.invite(world, &["--uses", &MEMBERS.to_string()]);
    let join = |n| {
        world
            .agent(
                &format!("node{n}"),
                &[
                    "--join",
                    &invite,
                    "--app-concurrency=64",
                    "--app",
                    crate::common::http::echo_url(),
                ],
            )
            .started()
    };
    let agents: Vec<_> = (0..MEMBERS).map(join).collect();
    for agent in &agents {
        agent.wait_for_live(world, MEMBERS);
    }
    (ca, agents)
}

#[test]
fn agents_join_send_crash_restart_and_leave() {
    let world = World::new();
    let (mut ca, mut agents) = cluster(&world);
    // From here on, members do not need the CA, even to rejoin.
    ca.stop();

    let [first, second] = [&agents[0], &agents[1]];
    let reply = first.query(&world, "request", &[&second.id, "hello"]);
    assert_eq!(
        (&reply[0]["text"], &reply[0]["from"]),
        (&"hello".into(), &second.id.as_str().into())
    );
    let mode = std::fs::metadata(first.dir.join("control.sock")).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);

    let mut victim = agents.pop().unwrap();
    let epoch = first_of(&agents).epoch_of(&victim.id);
    let mut monitor =
        Process::start(&world, "monitor", &["monitor", "--json", "--dir", first_of(&agents).dir()]);
    wait_for_event(&monitor, "watching");
    victim.process.kill();
    for agent in &agents {
        agent.wait_for_state(&world, &victim.id, "down");
    }
    assert_explains_crash(first_of(&agents), &world, &victim.id);
    wait_for_event(&monitor, "down");
    monitor.kill();

    let restarted = world.agent("node3", &[]).started();
    assert_eq!(restarted.id, victim.id);
    for agent in &agents {
        agent.wait_for_state(&world, &restarted.id, "live");
    }
    assert!(first_of(&agents).epoch_of(&restarted.id) > epoch);
    restarted.wait_for_live(&world, MEMBERS);

    leave_and_verify(restarted, &agents, &world);
}

/// Waits until the monitor has printed an event of the given kind.
fn wait_for_event(monitor: &Process, event: &str) {
    wait_with_context(
        event,
        || monitor.lines().into_iter().find(|row| row["event"] == event),
        || monitor.output().concat(),
    );
}

fn first_of(agents: &[Agent]) -> &Agent {
    &agents[0]
}

/// Asserts that the explanation for a down member includes the signed evidence and the event
/// history.
fn assert_explains_crash(agent: &Agent, world: &World, id: &str) {
    let explanation = &agent.query(world, "explain", &[&id[..10]])[0];
    let accusation = &explanation["accusations"][0];
    assert_eq!(explanation["state"], "down", "{explanation:#}");
    assert_eq!(accusation["accused"], id, "{explanation:#}");
    assert!(accusation["accuser"].as_str().unwrap().starts_with("m-"), "{explanation:#}");
    assert!(accusation["signed"].as_str().unwrap().len() > 128, "{explanation:#}");
    let history = explanation["history"].as_array().unwrap();
    assert!(
        history.iter().any(|past| past["event"] == "down" && past["evidence"]["accused"] == id),
        "{explanation:#}"
    );
    let text = world.ok(&["explain", "--dir", agent.dir(), id]);
    assert!(text.contains("has been down for") && text.contains("not rebutted"), "{text}");
    let text = world.ok(&["explain", "--verbose", "--dir", agent.dir(), id]);
    assert!(text.contains("accusations in this epoch") && text.contains("on ring"), "{text}");
}

fn leave_and_verify(mut agent: Agent, others: &[Agent], world: &World) {
    world.ok(&["leave", "--dir", agent.dir()]);
    assert_eq!(agent.process.wait(), Some(0));
    assert!(!agent.dir.join("control.sock").exists());
    for other in others {
        wait_for_left(other, world, &agent.id);
        other.wait_for_live(world, others.len());
    }
}

fn wait_for_left(agent: &Agent, world: &World, id: &str) {
    wait_with_context(
        "the member is reported as having left",
        || matches!(agent.state_of(id).as_str(), "left" | "").then_some(()),
        || format!("{:#?}", agent.query(world, "explain", &[id])),
    );
}

#[test]
fn agent_keeps_identity_and_leaves_on_ctrl_c() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "a");
    ca.issue(&world, "b");
    let a = world.agent("a", &[]).started();
    let mut b = world.agent("b", &["--seed-addr", &a.addr]).started();
    a.wait_for_live(&world, 2);

    let epoch = a.epoch_of(&b.id);
    b.process.signal("-USR2");
    assert_eq!(b.process.wait(), Some(0));
    assert!(!b.dir.join("control.sock").exists());
    let mut restarted = world.agent("b", &[]).started();
    assert_eq!(restarted.id, b.id);
    // The agent restores its view from disk and may be back before its absence is detected. Only
    // the new epoch proves that the two agents have reconnected.
    wait_with_context(
        "the peer sees the new epoch",
        || (a.epoch_of(&b.id) > epoch).then_some(()),
        || format!("{:#?}", a.query(&world, "explain", &[&b.id])),
    );
    restarted.wait_for_live(&world, 2);

    restarted.process.signal("-INT");
    assert_eq!(restarted.process.wait(), Some(0));
    wait_for_left(&a, &world, &b.id);
    a.wait_for_live(&world, 1);
}
