//! Replacing the root certificate of a running network, with real processes.
#![expect(clippy::unwrap_used, reason = "a test that cannot run its processes has failed")]

use crate::common::{Agent, Ca, World, json_lines, wait_for, wait_or};
use std::fs;

/// How many certificates a PEM file holds.
fn certificates(agent: &Agent, file: &str) -> usize {
    fs::read_to_string(agent.dir.join(file)).unwrap().matches("BEGIN CERTIFICATE").count()
}

/// How many members have not renewed yet.
fn waiting(world: &World, ca: &Ca) -> usize {
    json_lines(&world.ok(&["ca", "list", "--previous-root", "--json", "--dir", &ca.dir])).len()
}

#[test]
#[ignore = "long: .ci/run runs it"]
fn r14_the_root_can_be_rotated_while_all_members_run() {
    let world = World::new();
    let mut ca = Ca::init(&world, "ca").serve(&world);
    let invite = ca.invite(&world, &["--uses", "9"]);
    let join =
        |name: &str, more: &[&str]| world.agent(name, &[&["--join", &invite], more].concat()).started();
    let a = join("a", &[]);
    let seed = ["--seed-addr", &a.addr];
    let (b, c) = (join("b", &seed), join("c", &seed));
    [&a, &b, &c].iter().for_each(|agent| agent.sees_live(&world, 3));
    let id = c.id.clone();
    drop(c);

    world.run(&["ca", "rotate", "--dir", &ca.dir, "--overlap", "1s"]).expect_code(2).says(&["at least 10 s"]);
    let patience = ["ca", "rotate", "--dir", &ca.dir, "--patience", "1ms"];
    world.run(&patience).expect_code(2).says(&["the patience must be between"]);
    let rings = ["ca", "rotate", "--dir", &ca.dir, "--rings", "31"];
    world.run(&rings).expect_code(2).says(&["only --patience can change", "ifrit ca init"]);
    // They renew in the first half. The rest of the test needs the second half on a busy machine.
    let told = world.ok(&[
        "ca",
        "rotate",
        "--dir",
        &ca.dir,
        "--overlap",
        "80s",
        "--patience",
        "5s",
        "--notify",
        a.dir(),
        "--json",
    ]);
    let told = &json_lines(&told)[0];
    assert_eq!((told["notified"].as_bool(), told["fingerprint"].as_str().unwrap().len()), (Some(true), 64));
    world
        .run(&["ca", "rotate", "--dir", &ca.dir])
        .expect_code(2)
        .says(&["just followed another", "the next must wait for "]);
    for agent in [&a, &b] {
        wait_for("the new root is on disk", || (certificates(agent, "root.pem") == 3).then_some(()));
    }
    let log = || a.process.output()[1].contains("the network has a new root").then_some(());
    wait_or("it is told", log, || a.process.output().concat());
    wait_for("all but the one that is away have renewed", || (waiting(&world, &ca) <= 1).then_some(()));
    let reply = world.ok(&["send", "--dir", a.dir(), &b.id, "still there"]);
    assert_eq!(reply.trim(), "still there");

    // One member was away, and another restarts, both without the CA.
    ca.stop();
    let c = world.agent("c", &["--seed-addr", &a.addr]).started();
    assert_eq!(c.id, id);
    c.sees_live(&world, 3);
    wait_for("it has learnt the root", || (certificates(&c, "root.pem") == 3).then_some(()));
    let (dir, addr) = (b.dir.clone(), b.addr.clone());
    drop(b);
    let b = world.agent("b", &["--listen", &addr, "--seed-addr", &a.addr]).started();
    assert_eq!(b.dir, dir);
    b.sees_live(&world, 3);
    a.sees_live(&world, 3);

    let log = world.ok(&["ca", "log", "--dir", &ca.dir]);
    assert!(log.contains("rotate") && log.contains("the patience is 5000 ms"), "{log}");

    // This agent has run since before the rotation, when the patience was 2 s.
    let mut b = b;
    b.process.kill();
    a.sees(&world, &b.id, "down");
    let why = &a.ask(&world, "explain", &[&b.id])[0];
    let ago = |event: &str| {
        let history = why["history"].as_array().unwrap().iter().filter(|past| past["event"] == event);
        history.map(|past| past["ago_ms"].as_u64().unwrap()).min().unwrap()
    };
    let waited = ago("accused") - ago("down");
    assert!(waited > 4_000, "down {waited} ms after it was accused: {why:#}");
}

#[test]
fn r14_an_open_network_has_nothing_to_rotate() {
    let world = World::new();
    let dir = world.path("net");
    let dir = dir.to_str().unwrap();
    world.ok(&["ca", "init", "--open", "--dir", dir]);
    world.run(&["ca", "rotate", "--dir", dir]).expect_code(2).says(&["open network"]);
}
