//! End-to-end tests of root certificate rotation in a running cluster.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, World, json_lines, wait_for, wait_with_context};
use std::fs;

/// Returns the number of certificates in one of the agent's PEM files.
fn certificates(agent: &Agent, file: &str) -> usize {
    fs::read_to_string(agent.dir.join(file)).unwrap().matches("BEGIN CERTIFICATE").count()
}

/// Returns the number of members that have not renewed yet.
fn pending_renewals(world: &World, ca: &Ca) -> usize {
    json_lines(&world.ok(&["ca", "list", "--previous-root", "--json", "--dir", &ca.dir])).len()
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r18_root_can_be_rotated_without_downtime() {
    let world = World::new();
    let mut ca = Ca::init(&world, "ca").serve(&world);
    let invite = ca.invite(&world, &["--uses", "9"]);
    let join = |name: &str, more: &[&str]| {
        world
            .agent(
                name,
                &[
                    &[
                        "--join",
                        &invite,
                        "--app-concurrency=64",
                        "--app",
                        crate::common::http::echo_url(),
                    ],
                    more,
                ]
                .concat(),
            )
            .started()
    };
    let a = join("a", &[]);
    let seed = ["--seed-addr", &a.addr];
    let (b, c) = (join("b", &seed), join("c", &seed));
    for agent in [&a, &b, &c] {
        agent.wait_for_live(&world, 3);
    }
    let id = c.id.clone();
    drop(c);

    world
        .run(&["ca", "rotate", "--dir", &ca.dir, "--overlap", "1s"])
        .expect_code(2)
        .expect_stderr(&["at least 10 s"]);
    let patience = ["ca", "rotate", "--dir", &ca.dir, "--patience", "1ms"];
    world.run(&patience).expect_code(2).expect_stderr(&["the patience must be between"]);
    let rings = ["ca", "rotate", "--dir", &ca.dir, "--rings", "31"];
    world.run(&rings).expect_code(2).expect_stderr(&[
        "only --patience, --preset and --values-rate can change",
        "ifrit ca init",
    ]);
    // Agents renew in the first half of the overlap period. The second half leaves time for the
    // rest of the test on a busy machine.
    let output = world.ok(&[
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
    let output = &json_lines(&output)[0];
    assert_eq!(
        (output["notified"].as_bool(), output["fingerprint"].as_str().unwrap().len()),
        (Some(true), 64)
    );
    world
        .run(&["ca", "rotate", "--dir", &ca.dir, "--overlap", "30d"])
        .expect_code(2)
        .expect_stderr(&["rotated recently", "the next rotation must wait for "]);
    for agent in [&a, &b] {
        wait_for("the new root is on disk", || {
            (certificates(agent, "root.pem") == 3).then_some(())
        });
    }
    let log = || a.process.output()[1].contains("the cluster has a new root").then_some(());
    wait_with_context("the rotation is logged", log, || a.process.output().concat());
    wait_for("all online members have renewed", || {
        (pending_renewals(&world, &ca) <= 1).then_some(())
    });
    let reply = world.ok(&["request", "--dir", a.dir(), &b.id, "still there"]);
    assert_eq!(reply.trim(), "still there");

    // With the CA stopped, bring back the offline member and restart another member.
    ca.stop();
    let c = world.agent("c", &["--seed-addr", &a.addr]).started();
    assert_eq!(c.id, id);
    c.wait_for_live(&world, 3);
    wait_for("the returning member has the new root", || {
        (certificates(&c, "root.pem") == 3).then_some(())
    });
    let (dir, addr) = (b.dir.clone(), b.addr.clone());
    drop(b);
    let b = world.agent("b", &["--listen", &addr, "--seed-addr", &a.addr]).started();
    assert_eq!(b.dir, dir);
    b.wait_for_live(&world, 3);
    a.wait_for_live(&world, 3);

    let log = world.ok(&["ca", "log", "--dir", &ca.dir]);
    assert!(log.contains("rotate") && log.contains("the patience is 5000 ms"), "{log}");

    // Agent `a` has been running since before the rotation, when the patience was 2 s.
    let mut b = b;
    b.process.kill();
    a.wait_for_state(&world, &b.id, "down");
    let explanation = &a.query(&world, "explain", &[&b.id])[0];
    let ago = |event: &str| {
        let history =
            explanation["history"].as_array().unwrap().iter().filter(|past| past["event"] == event);
        history.map(|past| past["ago_ms"].as_u64().unwrap()).min().unwrap()
    };
    let waited = ago("accused") - ago("down");
    assert!(waited > 4_000, "down {waited} ms after it was accused: {explanation:#}");
}

#[test]
fn r18_open_cluster_cannot_be_rotated() {
    let world = World::new();
    let dir = world.path("net");
    let dir = dir.to_str().unwrap();
    world.ok(&["ca", "init", "--open", "--dir", dir]);
    world.run(&["ca", "rotate", "--dir", dir]).expect_code(2).expect_stderr(&["open cluster"]);
}

#[test]
fn key_is_not_replaced_without_an_overlap() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    let root = || std::fs::read(world.path("ca/root.pem")).unwrap();

    let before = root();
    world.run(&["ca", "rotate", "--dir", &ca.dir]).expect_code(2).expect_stderr(&["--overlap"]);
    assert_eq!(root(), before);
}
