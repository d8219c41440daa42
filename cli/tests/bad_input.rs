//! Wrong input: clear errors, the right exit code, and no damage.

use crate::common::{self, Ca, World, free_port, wait_or};
use ifrit_core::{
    crypto::Signer,
    id::{MemberId, NetworkId},
    params::Wish,
    time::Wall,
};
use ifrit_node::pki::{Authority, Identity, generate_key};
use std::{
    fs,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

#[test]
fn tools_explain_wrong_input() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "node");
    let dir = world.path("node");
    let dir = dir.to_str().unwrap();
    world.run(&["members", "--dir", dir]).expect_code(1).says(&["no agent runs", "ifrit agent --dir"]);
    world.run(&["members", "--dir", &format!("{dir}-not")]).expect_code(2).says(&["there is no directory"]);
    world.run(&["members"]).expect_code(2).says(&["--dir"]);
    world.run(&["members", "--dir", &ca.dir]).expect_code(2).says(&["a CA's directory"]);
    for command in ["init", "invite"] {
        world.run(&["ca", command, "--dir", dir]).expect_code(2).says(&["an agent's directory"]);
    }
    world.run(&["no-such-command"]).expect_code(2).says(&["unrecognized subcommand"]);

    let agent = world.agent("node", &[]).started();
    for (member, why) in [
        ("m-aaaaaaaa", "there is no member"),
        ("abc", "no member is called \"abc\""),
        ("m-0000", "not a member id"),
    ] {
        for command in ["explain", "send"] {
            let mut args = vec![command, "--dir", agent.dir(), member];
            args.extend((command == "send").then_some("text"));
            world.run(&args).expect_code(2).says(&[why]);
        }
    }
    let unknown = format!("m-{}", "a".repeat(52));
    world.run(&["explain", "--dir", agent.dir(), &unknown]).expect_code(2).says(&["there is no member"]);
    let json = world.run(&["explain", "--json", "--dir", agent.dir(), "m-aaaaaaaa"]).expect_code(2);
    assert!(json.stderr.contains("\"exit\":2"), "{json:?}");
}

#[test]
fn an_agent_says_why_it_does_not_start() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "node");
    world.agent("empty", &[]).process.fails(2, &["contains no identity", "--join"]);
    world.agent("ca", &[]).process.fails(2, &["a CA's directory"]);

    let running = world.agent("node", &[]).started();
    for listen in ["127.0.0.1:0", &running.addr] {
        world.agent("node", &["--listen", listen]).process.fails(1, &["node is in use by another process"]);
    }
    ca.issue(&world, "other");
    world
        .agent("other", &["--listen", &running.addr])
        .process
        .fails(1, &[&running.addr, "in use", "--listen"]);
    world.agent("other", &["--listen", "203.0.113.1:0"]).process.fails(1, &["203.0.113.1", "this machine"]);
    world.agent("other", &["--seed-addr", "nonsense"]).process.fails(2, &["HOST:PORT"]);
    world.agent("other", &["--listen", "8301"]).process.fails(2, &["IP address and a port"]);
    // The first agent still works.
    running.sees_live(&world, 1);
}

#[test]
fn a_damaged_key_is_reported_and_not_overwritten() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "node");
    let key = world.path("node").join("key.pem");
    let good = fs::read(&key).unwrap();
    fs::write(&key, &good[..good.len() / 2]).unwrap();
    world.agent("node", &[]).process.fails(2, &["key.pem", "damaged"]);
    assert_eq!(fs::read(&key).unwrap(), &good[..good.len() / 2]);
    fs::write(&key, good).unwrap();
    world.agent("node", &[]).started();
}

#[test]
fn an_agent_waits_until_its_certificate_is_valid() {
    const DAY: Duration = Duration::from_secs(86_400);
    let now = Wall::default() + SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    let ca = Authority::create(generate_key(), NetworkId([1; 32]), &Wish::default(), Wall(0), now + DAY * 90);
    let (ca, key) = (ca.unwrap(), generate_key());
    let identity = |begin: Wall, end: Wall| {
        let certificate = ca.issue(&key.public_key(), MemberId([2; 32]), begin, end, 2);
        Identity::new(ca.root().der(), &certificate, key.clone()).unwrap()
    };
    for (begin, end, says) in
        [(now + DAY * 30, now + DAY * 60, "becomes valid in 29 d"), (Wall(0), Wall(1), "expired")]
    {
        let world = World::new();
        identity(begin, end).save(&world.path("node")).unwrap();
        let agent = world.agent("node", &[]);
        wait_or(
            "it says what is wrong",
            || agent.process.output()[1].contains(says).then_some(()),
            || agent.process.output().concat(),
        );
        // The test cannot set this machine's clock, so it replaces the certificate.
        identity(Wall(0), now + DAY).save(&world.path("node")).unwrap();
        agent.started().sees_live(&world, 1);
    }
}

#[test]
fn an_agent_that_the_ca_cannot_reach_says_what_to_set() {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let invite = ca.invite(&world, &[]);
    let nobody = format!("127.0.0.1:{}", free_port());
    let lost = world.agent("lost", &["--join", &invite, "--advertise", &nobody]).started();
    wait_or(
        "it says that it is not reached",
        || lost.process.output()[1].contains("the CA does not reach it there").then_some(()),
        || lost.process.output().concat(),
    );
    assert!(lost.process.output()[1].contains(&nobody) && lost.process.output()[1].contains("--advertise"));
}

#[test]
fn a_certificate_of_another_ca_is_refused() {
    let world = World::new();
    let (one, other) = (Ca::init(&world, "one"), Ca::init(&world, "other"));
    one.issue(&world, "node");
    other.issue(&world, "foreign");
    fs::copy(world.path("foreign").join("cert.pem"), world.path("node").join("cert.pem")).unwrap();
    world.agent("node", &[]).process.fails(2, &["does not fit the root"]);
}

#[test]
fn a_half_written_state_is_ignored() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "node");
    let mut first = world.agent("node", &[]).started();
    first.sees_live(&world, 1);
    let epoch = first.epoch_of(&world, &first.id);
    first.process.kill();
    let file = world.path("node").join("epoch");
    let good = fs::read(&file).unwrap();
    fs::write(&file, &good[..good.len() / 2]).unwrap();
    let again = world.agent("node", &[]).started();
    assert_eq!(again.id, first.id);
    let [_, log] = again.process.output();
    assert!(log.contains("epoch") && log.contains("WARN"), "{log}");
    again.sees_live(&world, 1);
    assert!(again.epoch_of(&world, &again.id) > epoch, "an epoch is never used twice (R15)");
}

#[test]
fn an_invite_admits_only_its_number_of_members_and_only_in_time() {
    let world = World::new();
    let mut ca = Ca::init(&world, "ca").serve(&world);
    let once = ca.invite(&world, &[]);
    world.agent("one", &["--join", &once]).started();
    world.agent("two", &["--join", &once]).process.fails(2, &["used up"]);
    let [_, log] = ca.process.as_ref().unwrap().output();
    assert!(log.contains("used-up-invite"), "the CA's log says why: {log}");
    let short = ca.invite(&world, &["--expires", "1s"]);
    common::pause(std::time::Duration::from_millis(1_100)); // until it expires
    world.agent("three", &["--join", &short]).process.fails(2, &["expired"]);
    world.agent("three", &["--join", "not-an-invite"]).process.fails(2, &["invite"]);
    let file = world.path("invite").to_str().unwrap().to_owned();
    fs::write(&file, &once).unwrap();
    world.agent("three", &["--join", &file]).process.fails(2, &[&format!("use --join @{file}")]);
    world.agent("three", &["--join", &once[..once.len() - 3]]).process.fails(2, &["invite"]);

    ca.stop();
    let fresh = ca.invite(&world, &[]);
    world.agent("three", &["--join", &fresh]).says(&format!("cannot reach the CA at 127.0.0.1:{}", ca.port));
    // An enrolled agent needs neither CA nor invite, and ignores --join.
    world.agent("one", &["--join", &once]).started();
}

#[test]
fn a_ca_with_another_fingerprint_is_refused() {
    let world = World::new();
    let mut genuine = Ca::init(&world, "genuine").serve(&world);
    let invite = genuine.invite(&world, &[]);
    genuine.stop();
    let mut other = Ca::init(&world, "other");
    other.port = genuine.port;
    let _other = other.serve(&world);
    world.agent("node", &["--join", &invite]).process.fails(2, &["another root"]);
}

#[test]
fn an_agent_keeps_trying_unreachable_seeds() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "early");
    ca.issue(&world, "late");
    let late = format!("127.0.0.1:{}", common::free_port());
    let early = world.agent("early", &["--seed-addr", &late]).started();
    wait_or(
        "it says that no seed answers",
        || early.process.output()[1].contains("no seed answers").then_some(()),
        || early.process.output().concat(),
    );
    let late = world.agent("late", &["--listen", &late]).started();
    early.sees_live(&world, 2);
    late.sees_live(&world, 2);
}

#[test]
fn a_directory_of_a_newer_version_is_not_changed() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    ca.issue(&world, "node");
    let version = world.path("node").join("version");
    assert_eq!(fs::read_to_string(&version).unwrap(), "1\n");
    fs::write(&version, "2\n").unwrap();
    world.agent("node", &[]).process.fails(2, &["written by a newer Ifrit", "its format is 2", "knows 1"]);
    assert_eq!(fs::read_to_string(&version).unwrap(), "2\n");
    fs::write(&version, "1\n").unwrap();
    world.agent("node", &[]).started();
}
