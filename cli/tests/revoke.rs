//! End-to-end tests of revocation and renewal, with the CA sometimes offline.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, Process, World, json_lines, wait_for};
use std::{fs, path::Path};

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Starts the named agents and waits until their views converge.
fn start_agents(world: &World, ca: &Ca, names: &[&str]) -> Vec<Agent> {
    let invite = ca.invite(world, &["--uses", "9"]);
    let args =
        ["--join", &invite, "--app-concurrency=64", "--app", crate::common::http::echo_url()];
    let agents: Vec<_> = names.iter().map(|name| world.agent(name, &args).started()).collect();
    for agent in &agents {
        agent.wait_for_live(world, names.len());
    }
    agents
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r18_revocation_spreads_from_one_agent_to_all() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let mut agents = start_agents(&world, &ca, &["a", "b", "c"]);
    let mut revoked = agents.pop().unwrap();
    let output = world.ok(&[
        "ca",
        "revoke",
        "--dir",
        &ca.dir,
        &revoked.id[..10],
        "--notify",
        agents[0].dir(),
    ]);
    assert!(output.contains(&revoked.id), "{output}");
    for agent in &agents {
        agent.wait_for_state(&world, &revoked.id, "revoked");
    }
    revoked.process.expect_failure(2, &["revoked this member", "new invite"]);
    let Ok([a, b]) = <[Agent; 2]>::try_from(agents) else { unreachable!("expected two agents") };
    let explained = a.query(&world, "explain", &[&revoked.id[..10]]);
    assert_eq!(explained[0]["state"], "revoked");
    let stored = b.query(&world, "revocations", &[]);
    assert_eq!(stored[0]["members"][0]["id"], *revoked.id, "{stored:?}");

    world.agent("c", &[]).process.expect_failure(2, &["revoked"]);
    let (dir, addr) = (a.dir.clone(), a.addr.clone());
    drop(a);
    let restarted = world.agent("a", &["--listen", &addr]).started();
    assert_eq!(restarted.query(&world, "members", &["--state", "revoked"])[0]["id"], *revoked.id);
    restarted.wait_for_live(&world, 2);
    assert_eq!(dir, restarted.dir);
    let invite = ca.invite(&world, &[]);
    fs::remove_file(revoked.dir.join("cert.pem")).unwrap();
    world.agent("c", &["--join", &invite]).process.expect_failure(2, &["revoked this member"]);
    let rows = json_lines(&world.ok(&["ca", "list", "--dir", &ca.dir, "--json"]));
    let states: Vec<_> = rows.iter().map(|row| row["state"].as_str().unwrap()).collect();
    assert_eq!(states, ["current", "current", "revoked"]);
    world
        .run(&["ca", "revoke", "--dir", &ca.dir, "m-aaaaaaaa"])
        .expect_code(2)
        .expect_stderr(&["ifrit ca list"]);
    let unknown_id = format!("m-{}", "a".repeat(52));
    world
        .run(&["ca", "revoke", "--dir", &ca.dir, &unknown_id])
        .expect_code(2)
        .expect_stderr(&["ifrit ca list"]);
    world.ok(&[
        "ca",
        "revoke",
        "--dir",
        &ca.dir,
        &unknown_id,
        "--unknown",
        "--notify",
        restarted.dir(),
    ]);
    let listed = restarted.query(&world, "members", &["--state", "revoked"]);
    assert!(listed.iter().any(|member| member["id"] == *unknown_id), "{listed:?}");
}

#[test]
fn r18_revocations_can_be_imported_from_file() {
    let world = World::new();
    let mut ca = Ca::init(&world, "ca").serve(&world);
    let agents = start_agents(&world, &ca, &["a", "b", "c"]);
    ca.stop();
    let file = world.path("revoked.pem");
    let import =
        |file: &Path| world.run(&["revocations", "--dir", agents[0].dir(), "--import", text(file)]);
    import(&file).expect_code(2).expect_stderr(&["failed to read"]);
    fs::write(&file, "nothing").unwrap();
    import(&file).expect_code(2).expect_stderr(&["no revocation list"]);
    world.ok(&[
        "ca",
        "revoke",
        "--dir",
        &ca.dir,
        &agents[2].id,
        "--reason",
        "stolen",
        "--out",
        text(&file),
    ]);
    import(&file).expect_code(0);
    for agent in &agents[..2] {
        agent.wait_for_state(&world, &agents[2].id, "revoked");
    }
    let listed = world.ok(&["ca", "revocations", "--dir", &ca.dir, "--json"]);
    assert!(listed.contains(&agents[2].id), "{listed}");
    assert!(world.ok(&["ca", "log", "--dir", &ca.dir, "--count", "1"]).contains("stolen"));

    let other = Ca::init(&world, "other");
    other.issue(&world, "stranger");
    let rows = json_lines(&world.ok(&["ca", "list", "--dir", &other.dir, "--json"]));
    let foreign_id = rows[0]["id"].as_str().unwrap();
    world.ok(&["ca", "revoke", "--dir", &other.dir, foreign_id, "--out", text(&file)]);
    import(&file).expect_code(2).expect_stderr(&["another cluster"]);
}

#[test]
fn revoke_warns_if_invite_is_still_valid() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let agents = start_agents(&world, &ca, &["a", "b", "c"]);
    let revoke = |n: usize, more: &[&str]| {
        world.ok(&[&["ca", "revoke", "--dir", &ca.dir, &agents[n].id], more].concat())
    };
    let state = || {
        let rows = json_lines(&world.ok(&["ca", "invites", "--dir", &ca.dir, "--json"]));
        (rows[0]["id"].as_str().unwrap().to_owned(), rows[0]["state"].as_str().unwrap().to_owned())
    };
    let (invite, before) = state();
    let output = revoke(0, &[]);
    assert_eq!(
        (before.as_str(), output.contains(&format!("uninvite --dir {} {invite}", ca.dir))),
        ("open", true),
        "{output}"
    );
    let output = revoke(1, &["--uninvite", "--json"]);
    assert_eq!(json_lines(&output)[0]["invite"]["state"], "withdrawn");
    assert_eq!(state(), (invite, "withdrawn".to_owned()));
    assert!(revoke(2, &[]).contains("no longer valid"));
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn r18_agents_fetch_revocations_from_ca() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let agents = start_agents(&world, &ca, &["a", "b"]);
    world.ok(&["ca", "revoke", "--dir", &ca.dir, &agents[1].id]);
    agents[0].wait_for_state(&world, &agents[1].id, "revoked");
    let [_, log] = ca.process.as_ref().unwrap().output();
    let logged = log.matches("request").count();
    assert!(
        (1..=agents.len()).contains(&logged),
        "only enrolments should be logged, not check-ins:\n{log}"
    );
}

/// Returns the serial numbers of a member's certificates.
fn serials(world: &World, ca: &Ca, id: &str) -> Vec<u64> {
    let rows = json_lines(&world.ok(&["ca", "list", "--all", "--json", "--dir", &ca.dir]));
    let matching = rows.iter().filter(|row| row["id"] == id);
    matching.map(|row| row["serial"].as_u64().unwrap()).collect()
}

#[test]
fn r18_agents_renew_their_certificates() {
    let world = World::new();
    let mut ca = Ca::with_short_certificates(&world, "ca").serve(&world);
    let agents = start_agents(&world, &ca, &["a", "b"]);
    let monitor =
        Process::start(&world, "monitor", &["monitor", "--json", "--dir", agents[0].dir()]);
    wait_for("the monitor is subscribed", || {
        monitor.output()[0].contains("watching").then_some(())
    });
    let certificate = || fs::read_to_string(agents[0].dir.join("cert.pem")).unwrap();
    let first = certificate();
    let renewed = |id: &str| serials(&world, &ca, id).len() >= 3;
    wait_for("both agents have renewed twice", || {
        agents.iter().all(|agent| renewed(&agent.id)).then_some(())
    });
    wait_for("the new certificate is on disk", || (certificate() != first).then_some(()));
    let reply = world.ok(&["request", "--dir", agents[0].dir(), &agents[1].id, "still there"]);
    assert_eq!(reply.trim(), "still there");
    let events = monitor.lines();
    let alarming = |event: &&serde_json::Value| {
        // A busy test machine causes `overloaded`.
        !["watching", "updated", "joined", "overloaded"].contains(&event["event"].as_str().unwrap())
    };
    assert_eq!(
        events.iter().filter(alarming).collect::<Vec<_>>(),
        Vec::<&serde_json::Value>::new()
    );

    // The agent can restart without the CA.
    ca.stop();
    let Ok([a, b]) = <[Agent; 2]>::try_from(agents) else { unreachable!("expected two agents") };
    let (id, addr) = (a.id.clone(), a.addr.clone());
    drop(a);
    let restarted = world.agent("a", &["--listen", &addr]).started();
    assert_eq!(restarted.id, id);
    restarted.wait_for_live(&world, 2);
    b.wait_for_live(&world, 2);
}

#[test]
#[ignore = "slow; run by .ci/run"]
fn revoked_member_is_not_listed_again_after_a_restart() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let (mut reader, retired) = (ca.admit(&world, "reader", &[]), ca.admit(&world, "retired", &[]));
    reader.wait_for_live(&world, 2);
    world.ok(&["ca", "revoke", "--dir", &ca.dir, &retired.id]);
    reader.wait_for_state(&world, &retired.id, "revoked");
    assert_eq!(reader.query(&world, "members", &[]).len(), 2);

    reader.process.signal("-USR2");
    assert_eq!(reader.process.wait(), Some(0));
    let reader = world.agent("reader", &[]).started();
    assert_eq!(reader.query(&world, "members", &[]).len(), 1);
    assert_eq!(reader.query(&world, "members", &["--all"]).len(), 2);
}
