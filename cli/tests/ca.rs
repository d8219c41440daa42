//! End-to-end tests of `ifrit ca`.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{self, Process, World, wait_for};
use serde_json::Value;

fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_else(|error| panic!("{error}: {text}"))
}

fn text(path: &std::path::Path) -> &str {
    path.to_str().unwrap()
}

#[test]
fn init_applies_requested_parameters() {
    let world = World::new();
    let ca = world.path("ca");
    let created = json(&world.ok(&["ca", "init", "--dir", text(&ca), "--json"]));
    assert_eq!(
        (created["rings"].as_u64(), created["members"].as_u64()),
        (Some(35), Some(1000)),
        "{created}"
    );
    let wan = world.path("wan");
    let args = [
        "ca",
        "init",
        "--dir",
        text(&wan),
        "--rings",
        "11",
        "--preset",
        "wan",
        "--patience",
        "9s",
        "--lease",
        "12h",
    ];
    world.ok(&args);
    world
        .run(&["ca", "init", "--dir", text(&wan)])
        .expect_code(2)
        .expect_stderr(&["already contains a CA"]);
    let bad = world.path("bad");
    world
        .run(&["ca", "init", "--dir", text(&bad), "--rings", "10"])
        .expect_code(2)
        .expect_stderr(&["must be odd"]);
    world
        .run(&["ca", "init", "--dir", text(&bad), "--byzantine", "0.5"])
        .expect_code(2)
        .expect_stderr(&["below 0.5"]);
    world
        .run(&["ca", "init", "--dir", text(&bad), "--patience", "200ms"])
        .expect_code(2)
        .expect_stderr(&["patience must be between 390ms"]);
    assert!(!bad.exists(), "a failed init must not leave files behind");
    world
        .run(&["ca", "invite", "--dir", text(&bad)])
        .expect_code(2)
        .expect_stderr(&["ifrit ca init"]);
}

#[test]
fn identity_can_be_issued_offline() {
    let world = World::new();
    let (ca, node) = (world.path("ca"), world.path("node"));
    world.ok(&["ca", "init", "--dir", text(&ca)]);
    let issued =
        json(&world.ok(&["ca", "issue", "--dir", text(&ca), "--out", text(&node), "--json"]));
    assert!(issued["id"].as_str().unwrap().starts_with("m-"), "{issued}");
    let again = world.run(&["ca", "issue", "--dir", text(&ca), "--out", text(&node)]);
    again.expect_code(2).expect_stderr(&["already contains an identity"]);
}

#[test]
fn invites_can_be_created_with_ca_running_or_stopped() {
    let world = World::new();
    let ca = world.path("ca");
    world.ok(&["ca", "init", "--dir", text(&ca)]);
    let invite = ["ca", "invite", "--dir", text(&ca)];
    let first = world.run(&invite).expect_code(0).expect_stderr(&[
        "never run",
        "127.0.0.1:8300",
        "ifrit ca serve",
    ]);
    let line = first.stdout;
    assert!(line.starts_with("ifrit1/127.0.0.1:8300/") && line.lines().count() == 1, "{line}");

    let mut server = Process::start(
        &world,
        "serve",
        &["ca", "serve", "--dir", text(&ca), "--listen", "127.0.0.1:0", "--json"],
    );
    let address = wait_for("the CA is listening", || {
        let [stdout, stderr] = server.output();
        assert!(server.child.try_wait().unwrap().is_none(), "{stderr}");
        stdout.ends_with('\n').then(|| json(&stdout)["address"].as_str().unwrap().to_owned())
    });
    let line = world.ok(&invite);
    assert!(line.starts_with(&format!("ifrit1/{address}/")), "{line}");
    world.ok(&["ca", "issue", "--dir", text(&ca), "--out", text(&world.path("node"))]);
    world
        .run(&["ca", "serve", "--dir", text(&ca), "--listen", "127.0.0.1:0"])
        .expect_code(1)
        .expect_stderr(&["is already running"]);

    // SIGKILL leaves the socket file behind. The next command must still succeed.
    server.kill();
    let line = world.ok(&invite);
    assert!(
        line.starts_with(&format!("ifrit1/{address}/")),
        "the address should be persisted: {line}"
    );
    let mut server = Process::start(
        &world,
        "serve",
        &["ca", "serve", "--dir", text(&ca), "--listen", &address, "--json"],
    );
    wait_for("the CA has restarted", || server.output()[0].ends_with('\n').then_some(()));
    server.signal("-TERM");
    let status = wait_for("the CA exits", || server.child.try_wait().unwrap());
    assert!(status.success() && !ca.join("ca.sock").exists());
}

#[test]
fn ca_lists_certificates_and_withdraws_invites() {
    let world = World::new();
    let mut ca = common::Ca::init(&world, "ca").serve(&world);
    let rows = |args: &[&str]| {
        common::json_lines(&world.ok(&[args, &["--json", "--dir", &ca.dir]].concat()))
    };
    let used = ca.invite(&world, &[]);
    let agent = world.agent("a", &["--join", &used]).started();
    let created = json(&world.ok(&["ca", "invite", "--dir", &ca.dir, "--uses", "3", "--json"]));
    let (id, invite) = (
        created["id"].as_str().unwrap().to_owned(),
        created["invite"].as_str().unwrap().to_owned(),
    );
    let states = rows(&["ca", "invites"]);
    let states: Vec<_> = states.iter().map(|row| row["state"].as_str().unwrap()).collect();
    assert_eq!(states, ["used-up", "open"]);
    world.ok(&["ca", "uninvite", "--dir", &ca.dir, &id]);
    world.agent("b", &["--join", &invite]).process.expect_failure(2, &["withdrawn"]);
    world
        .run(&["ca", "uninvite", "--dir", &ca.dir, "aaaaaaaa"])
        .expect_code(2)
        .expect_stderr(&["ifrit ca invites"]);

    let check = |rows: &dyn Fn(&[&str]) -> Vec<Value>| {
        let members = rows(&["ca", "list"]);
        assert_eq!(
            (members.len(), members[0]["id"].as_str()),
            (1, Some(&*agent.id)),
            "{members:?}"
        );
        let log = rows(&["ca", "log"]);
        let entries: Vec<_> = log
            .iter()
            .map(|row| (row["what"].as_str().unwrap(), row["from"].as_str().unwrap()))
            .collect();
        let [init, invite, uninvite] =
            ["init", "invite", "uninvite"].map(|what| (what, "operator"));
        assert_eq!(entries, [init, invite, ("enrol", "127.0.0.1"), invite, uninvite], "{log:?}");
        assert_eq!(rows(&["ca", "log", "--count", "1"]), log[4..]);
    };
    check(&rows);
    ca.stop();
    let rows = |args: &[&str]| {
        common::json_lines(&world.ok(&[args, &["--json", "--dir", &ca.dir]].concat()))
    };
    check(&rows);
    let text = world.ok(&["ca", "invites", "--dir", &ca.dir]);
    assert!(text.contains("withdrawn") && text.contains("0 of 3"), "{text}");
    assert!(world.ok(&["ca", "list", "--dir", &ca.dir]).contains("current"));
}
