//! Tests that invalid input yields a clear error and the right exit code, and leaves state intact.

use crate::common::{self, Ca, World, free_port, wait_with_context};
use ifrit_core::{ClusterId, MemberId, Wall, crypto::Signer, params::ClusterSpec};
use ifrit_driver::store::{load_root, save_identity};
use ifrit_node::pki::{Authority, Identity, generate_key, pem};
use std::{
    collections::BTreeMap,
    ffi::OsString,
    fs,
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

#[test]
fn typo_does_not_mean_something_else() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    for (command, flag) in [("invite", "--expires=15M"), ("rotate", "--overlap=90M")] {
        world
            .run(&["ca", command, "--dir", &ca.dir, flag])
            .expect_code(2)
            .expect_stderr(&["ambiguous"]);
    }

    let show = |flag| world.run(&["config", "show", flag]);
    for flag in [
        "--log=warning",
        "--log=info,verbose",
        "--drain-time=5M",
        "--seed-addr=10.0.0.1 10.0.0.2",
        "--seed-addr=10.0.0.1;10.0.0.2",
        "--seed-addr=http://node1:8301",
        "--seed-addr=8301",
        "--seed-addr=10.0.1:8301",
        "--ca=[ca.example]:8300",
    ] {
        show(flag).expect_code(2).expect_stderr(&["invalid value"]);
    }
    for flag in
        ["--log=INFO ", "--log=warn, ifrit=debug", "--seed-addr=[fe80::1%2]:8301,node_1.example."]
    {
        show(flag).expect_code(0);
    }

    // Neither an empty filter nor a misspelt target hides warnings.
    let net = world.path("net");
    world.ok(&["ca", "init", "--open", "--dir", net.to_str().unwrap()]);
    for log in ["--log=", "--log=ifirt=debug"] {
        let agent = world.agent("node", &[log, "--open", net.join("root.pem").to_str().unwrap()]);
        agent.wait_for_log("this is an open cluster");
    }
}

#[test]
fn tools_report_invalid_input() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "node");
    let dir = world.path("node");
    let dir = dir.to_str().unwrap();
    world
        .run(&["members", "--dir", dir])
        .expect_code(1)
        .expect_stderr(&["no agent runs", "ifrit agent --dir"]);
    world
        .run(&["members", "--dir", &format!("{dir}-not")])
        .expect_code(2)
        .expect_stderr(&["there is no directory"]);
    world.run(&["members"]).expect_code(2).expect_stderr(&["--dir"]);
    world.run(&["members", "--dir", &ca.dir]).expect_code(2).expect_stderr(&["a CA's directory"]);
    for command in ["init", "invite"] {
        world
            .run(&["ca", command, "--dir", dir])
            .expect_code(2)
            .expect_stderr(&["an agent's directory"]);
    }
    world.run(&["no-such-command"]).expect_code(2).expect_stderr(&["unrecognized subcommand"]);

    let agent = world.agent("node", &[]).started();
    for (member, expected) in [
        ("m-aaaaaaaa", "there is no member"),
        ("abc", "no member is called \"abc\""),
        ("m-0000", "not a member id"),
    ] {
        for command in ["explain", "request"] {
            let mut args = vec![command, "--dir", agent.dir(), member];
            args.extend((command == "request").then_some("text"));
            world.run(&args).expect_code(2).expect_stderr(&[expected]);
        }
    }
    let unknown = format!("m-{}", "a".repeat(52));
    world
        .run(&["explain", "--dir", agent.dir(), &unknown])
        .expect_code(2)
        .expect_stderr(&["there is no member"]);
    let json = world.run(&["explain", "--json", "--dir", agent.dir(), "m-aaaaaaaa"]).expect_code(2);
    assert!(json.stderr.contains("\"exit\":2"), "{json:?}");
}

#[test]
fn agent_reports_cause_of_startup_failure() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "node");
    world.agent("empty", &[]).process.expect_failure(2, &["contains no identity", "--join"]);
    world.agent("ca", &[]).process.expect_failure(2, &["a CA's directory"]);

    let running = world.agent("node", &[]).started();
    for listen in ["127.0.0.1:0", &running.addr] {
        world
            .agent("node", &["--listen", listen])
            .process
            .expect_failure(1, &["node is in use by another process"]);
    }
    ca.issue(&world, "other");
    world
        .agent("other", &["--listen", &running.addr])
        .process
        .expect_failure(1, &[&running.addr, "in use", "--listen"]);
    world
        .agent("other", &["--listen", "203.0.113.1:0"])
        .process
        .expect_failure(1, &["203.0.113.1", "this machine"]);
    world.agent("other", &["--seed-addr", "non:sense"]).process.expect_failure(2, &["HOST:PORT"]);
    world
        .agent("other", &["--listen", "8301"])
        .process
        .expect_failure(2, &["IP address and a port"]);
    // The first agent is unaffected.
    running.wait_for_live(&world, 1);
}

#[test]
fn corrupt_key_is_reported_and_not_overwritten() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "node");
    let key = world.path("node").join("key.pem");
    let good = fs::read(&key).unwrap();
    fs::write(&key, &good[..good.len() / 2]).unwrap();
    world.agent("node", &[]).process.expect_failure(2, &["key.pem", "damaged"]);
    assert_eq!(fs::read(&key).unwrap(), &good[..good.len() / 2]);
    fs::write(&key, good).unwrap();
    world.agent("node", &[]).started();
}

#[test]
fn agent_waits_for_valid_certificate() {
    const DAY: Duration = Duration::from_secs(86_400);
    let now = Wall::default() + SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let ca = Authority::create(
        generate_key(),
        ClusterId([1; 32]),
        &ClusterSpec::default(),
        Wall::UNIX_EPOCH,
        now + DAY * 90,
    );
    let (ca, key) = (ca.unwrap(), generate_key());
    let identity = |begin: Wall, end: Wall| {
        let certificate = ca.issue(&key.public_key(), MemberId([2; 32]), begin, end, 2);
        Identity::new(ca.root().der(), &certificate, key.clone()).unwrap()
    };
    for (begin, end, expected) in [
        (now + DAY * 30, now + DAY * 60, "becomes valid in 29 d"),
        (Wall::UNIX_EPOCH, Wall::from_unix_millis(1), "expired"),
    ] {
        let world = World::new();
        save_identity(&identity(begin, end), &world.path("node")).unwrap();
        let agent = world.agent("node", &[]);
        wait_with_context(
            "the agent logs the certificate error",
            || agent.process.output()[1].contains(expected).then_some(()),
            || agent.process.output().concat(),
        );
        // The test cannot change the system clock, so it replaces the certificate instead.
        save_identity(&identity(Wall::UNIX_EPOCH, now + DAY), &world.path("node")).unwrap();
        agent.started().wait_for_live(&world, 1);
    }
}

#[test]
fn unreachable_agent_suggests_advertise_flag() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let invite = ca.invite(&world, &[]);
    let unused_addr = format!("127.0.0.1:{}", free_port());
    let lost = world.agent("lost", &["--join", &invite, "--advertise", &unused_addr]).started();
    wait_with_context(
        "the agent logs that it is unreachable",
        || lost.process.output()[1].contains("the CA cannot reach this member").then_some(()),
        || lost.process.output().concat(),
    );
    assert!(
        lost.process.output()[1].contains(&unused_addr)
            && lost.process.output()[1].contains("--advertise")
    );
}

#[test]
fn certificate_from_foreign_ca_is_rejected() {
    let world = World::new();
    let (one, other) = (Ca::init(&world, "one"), Ca::init(&world, "other"));
    one.issue(&world, "node");
    other.issue(&world, "foreign");
    fs::copy(world.path("foreign").join("cert.pem"), world.path("node").join("cert.pem")).unwrap();
    world.agent("node", &[]).process.expect_failure(2, &["does not match the root"]);
}

#[test]
fn truncated_state_file_is_ignored() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "node");
    let mut first = world.agent("node", &[]).started();
    first.wait_for_live(&world, 1);
    let epoch = first.epoch_of(&first.id);
    first.process.kill();
    let file = world.path("node").join("epoch");
    let good = fs::read(&file).unwrap();
    fs::write(&file, &good[..good.len() / 2]).unwrap();
    let restarted = world.agent("node", &[]).started();
    assert_eq!(restarted.id, first.id);
    let [_, log] = restarted.process.output();
    assert!(log.contains("epoch") && log.contains("WARN"), "{log}");
    restarted.wait_for_live(&world, 1);
    assert!(restarted.epoch_of(&restarted.id) > epoch, "epochs must never be reused (R19)");
}

#[test]
fn invite_enforces_use_limit_and_expiry() {
    let world = World::new();
    let mut ca = Ca::init(&world, "ca").serve(&world);
    let once = ca.invite(&world, &[]);
    world.agent("one", &["--join", &once]).started();
    world.agent("two", &["--join", &once]).process.expect_failure(2, &["used up"]);
    let [_, log] = ca.process.as_ref().unwrap().output();
    assert!(log.contains("used-up-invite"), "the CA should log the reason: {log}");
    let short = ca.invite(&world, &["--expires", "1s"]);
    common::pause(std::time::Duration::from_millis(1_100)); // let the invite expire
    world.agent("three", &["--join", &short]).expect_retries("expired");
    world.agent("three", &["--join", "not-an-invite"]).process.expect_failure(2, &["invite"]);
    let file = world.path("invite").to_str().unwrap().to_owned();
    fs::write(&file, &once).unwrap();
    world
        .agent("three", &["--join", &file])
        .process
        .expect_failure(2, &[&format!("use --join @{file}")]);
    world
        .agent("three", &["--join", &once[..once.len() - 3]])
        .process
        .expect_failure(2, &["invite"]);

    ca.stop();
    let fresh = ca.invite(&world, &[]);
    world
        .agent("three", &["--join", &fresh])
        .wait_for_log(&format!("cannot reach the CA at 127.0.0.1:{}", ca.port));
    // An enrolled agent needs neither the CA nor an invite, and ignores --join.
    world.agent("one", &["--join", &once]).started();
}

#[test]
fn ca_with_wrong_fingerprint_is_rejected() {
    let world = World::new();
    let mut genuine = Ca::init(&world, "genuine").serve(&world);
    let invite = genuine.invite(&world, &[]);
    genuine.stop();
    let mut other = Ca::init(&world, "other");
    other.port = genuine.port;
    let _other = other.serve(&world);
    world.agent("node", &["--join", &invite]).expect_retries("does not match the invite");
    assert!(!world.path("node/cert.pem").exists());
}

#[test]
fn agent_retries_unreachable_seeds() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "early");
    ca.issue(&world, "late");
    let late = format!("127.0.0.1:{}", common::free_port());
    let early = world.agent("early", &["--seed-addr", &late]).started();
    wait_with_context(
        "the agent logs that its seeds are unreachable",
        || early.process.output()[1].contains("cannot connect to any seed").then_some(()),
        || early.process.output().concat(),
    );
    let late = world.agent("late", &["--listen", &late]).started();
    early.wait_for_live(&world, 2);
    late.wait_for_live(&world, 2);
}

#[test]
fn agent_that_is_its_own_seed_does_not_warn_about_its_certificate() {
    let world = World::new();
    Ca::init(&world, "ca").issue(&world, "node");
    let port = common::free_port();
    let [any, own, alias] = ["0.0.0.0", "127.0.0.1", "127.0.0.2"].map(|ip| format!("{ip}:{port}"));
    let args = ["--listen", &any, "--advertise", &own, "--seed-addr", &format!("{own},{alias}")];
    let agent = world.agent("node", &args).started();
    agent.wait_for_log("cannot connect to any seed");
    let [_, log] = agent.process.output();
    assert!(!log.contains("certificate"), "{log}");
}

/// Returns the name and contents of each file in `dir`.
fn contents(dir: &Path) -> BTreeMap<OsString, Vec<u8>> {
    let entries = fs::read_dir(dir).expect("directory exists").flatten();
    entries
        .map(|entry| (entry.file_name(), fs::read(entry.path()).expect("file is readable")))
        .collect()
}

#[test]
fn directory_of_another_version_is_not_modified() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "node");
    let dir = world.path("node");
    let version = dir.join("version");
    assert_eq!(fs::read_to_string(&version).unwrap(), "3\n");

    for (format, message) in [
        ("4\n", &["unsupported format 4", "instead of 3"][..]),
        ("2\n", &["unsupported format 2", "nothing was changed"]),
    ] {
        fs::write(&version, format).unwrap();
        let before = contents(&dir);
        world.agent("node", &[]).process.expect_failure(2, message);
        world
            .run(&["config", "show", "--dir", dir.to_str().unwrap()])
            .expect_code(2)
            .expect_stderr(message);
        assert_eq!(contents(&dir), before);
    }

    fs::write(&version, "3\n").unwrap();
    world.agent("node", &[]).started();
}

/// An invite would otherwise replace the identity, as if it were damaged.
#[test]
fn restored_identity_of_another_version_is_not_replaced() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    ca.issue(&world, "node");
    let dir = world.path("node");
    fs::remove_file(dir.join("version")).unwrap();

    raise_format(&dir.join("root.pem"));

    let (invite, before) = (ca.invite(&world, &[]), contents(&dir));
    world.agent("node", &["--join", &invite]).process.expect_failure(2, &["unsupported format"]);
    assert_eq!(contents(&dir), before);
}

/// Makes a root look like one of the next format.
#[expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]
fn raise_format(root: &std::path::Path) {
    // The parameters are an OCTET STRING of 63 bytes, which begin with their format.
    let mut der = load_root(root).unwrap().der().to_vec();
    let start = der.windows(3).position(|bytes| bytes == [4, 63, 3]).unwrap();
    der[start + 2] += 1;
    fs::write(root, pem("CERTIFICATE", &der)).unwrap();
}

#[test]
fn running_ca_of_another_version_gets_no_command() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    raise_format(&world.path("ca/root.pem"));

    for command in
        [&["rotate", "--overlap", "30d"][..], &["invite"], &["init"], &["serve", "--check"]]
    {
        let output = world.run(&[&["ca"], command, &["--dir", &ca.dir]].concat());
        output.expect_code(2).expect_stderr(&["unsupported format"]);
    }
}

#[test]
fn open_cluster_is_not_created_beside_a_restored_database() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    let root = world.path("ca").join("root.pem");
    fs::remove_file(&root).unwrap();

    let output = world.run(&["ca", "init", "--open", "--dir", &ca.dir]);
    output.expect_code(2).expect_stderr(&["ca.redb already exists"]);
    assert!(!root.exists());
}

#[test]
fn removed_sockets_are_created_again() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let agent = ca.admit(&world, "node", &[]);

    for _ in 0..2 {
        for socket in ["ca/ca.sock", "node/control.sock"].map(|name| world.path(name)) {
            common::wait_for("the socket exists", || fs::remove_file(&socket).ok());
            common::wait_for("the socket exists again", || socket.exists().then_some(()));
        }
        world.ok(&["members", "--dir", agent.dir()]);
        world.ok(&["ca", "list", "--dir", &ca.dir]);
    }
}

#[test]
fn backup_is_verified_and_a_command_on_it_says_that_it_is_a_copy() {
    let world = World::new();
    Ca::init(&world, "ca");
    let (copy, database) = (world.path("copy"), world.path("copy/ca.redb"));
    let run =
        |args: &[&str]| world.run(&[&["ca"], args, &["--dir", copy.to_str().unwrap()]].concat());
    run(&["serve", "--check"]).expect_code(2);

    fs::create_dir(&copy).unwrap();
    fs::copy(world.path("ca/ca.redb"), &database).unwrap();
    run(&["serve", "--check"]).expect_code(0);
    run(&["invite"]).expect_code(0).expect_stderr(&["is a copy"]);

    let mut bytes = fs::read(&database).unwrap();
    bytes[4096..].fill(0);
    fs::write(&database, bytes).unwrap();
    let output = run(&["serve", "--check"]);
    assert!(!output.stderr.contains("panicked"), "{}", output.stderr);
    output.expect_code(2).expect_stderr(&["is damaged"]);
}
