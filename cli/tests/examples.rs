//! Tests that the library's examples behave as their header comments describe.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{self, Ca, Process, World, wait_with_context};
use std::{fs, io::Write, path::Path, process::Command};

struct ExampleCluster {
    _ca: Ca,
    world: World,
    invite: String,
}

impl ExampleCluster {
    fn new() -> Self {
        let world = World::new();
        let ca = Ca::init(&world, "ca").serve(&world);
        let invite = ca.invite(&world, &["--uses", "9"]);
        Self { world, _ca: ca, invite }
    }

    /// Starts an example in its own directory. Cargo builds the examples next to the `ifrit`
    /// binary.
    fn start(&self, program: &str, name: &str, args: &[&str]) -> Process {
        let path = Path::new(env!("CARGO_BIN_EXE_ifrit")).with_file_name("examples").join(program);
        assert!(
            path.exists(),
            "{} not found: build it with `cargo test --workspace --no-run`",
            path.display()
        );
        let mut command = Command::new(path);
        command.arg(self.world.path(name)).args(args).env("IFRIT_JOIN", &self.invite);
        Process::spawn(&self.world, name, command)
    }
}

fn type_line(process: &mut Process, line: &str) {
    writeln!(process.child.stdin.as_mut().unwrap(), "{line}").unwrap();
}

/// Waits until the process prints a line containing `text`, and returns that line.
fn wait_for_line(process: &Process, text: &str) -> String {
    let line = || process.output()[0].lines().find(|line| line.contains(text)).map(str::to_owned);
    wait_with_context(text, line, || process.output().concat())
}

#[test]
fn cache_stores_each_key_at_its_owner() {
    let cluster = ExampleCluster::new();
    let mut members = ["a", "b"].map(|name| cluster.start("cache", name, &[]));
    for member in &members {
        wait_for_line(member, "is ready");
    }
    for (n, key) in ["x", "y", "z"].into_iter().enumerate() {
        type_line(&mut members[n % 2], &format!("{key}=value of {key}"));
        wait_with_context(
            "the value is stored",
            || (members[n % 2].output()[0].matches("stored").count() > n / 2).then_some(()),
            String::new,
        );
        // Retry the read, because the entry may be migrating to its owner.
        let other = &mut members[(n + 1) % 2];
        let read = || {
            type_line(other, key);
            common::pause(std::time::Duration::from_millis(100));
            other.output()[0].contains(&format!("value of {key} (from")).then_some(())
        };
        wait_with_context("the other member reads the value", read, String::new);
    }
}

#[test]
fn r21_tutorial_reports_its_own_crash() {
    let cluster = ExampleCluster::new();
    let observer = cluster.world.agent("observer", &["--join", &cluster.invite]).started();
    let mut cache = cluster.start("simple_cache", "a", &[]);
    let id = wait_for_line(&cache, "is ready").split(' ').next().unwrap().to_owned();

    let has_contact = || {
        let wills = fs::read_to_string(cluster.world.path("a/wills")).ok()?;
        wills.contains(&observer.addr).then_some(())
    };
    wait_with_context("the cache has signed its wills", has_contact, String::new);
    observer.wait_for_state(&cluster.world, &id, "live");
    cache.kill();

    observer.wait_for_state(&cluster.world, &id, "down");
    let rows = observer.query(&cluster.world, "members", &[]);
    assert!(rows.iter().any(|row| row["id"] == *id && row["cause"].is_string()), "{rows:?}");
}

#[test]
fn register_replicates_values_to_new_members() {
    let cluster = ExampleCluster::new();
    let mut first = cluster.start("replicated_register", "a", &[]);
    wait_for_line(&first, "is ready");
    type_line(&mut first, "colour=red");
    let mut second = cluster.start("replicated_register", "b", &[]);
    wait_for_line(&second, "is ready");
    let known = || {
        type_line(&mut second, "colour");
        common::pause(std::time::Duration::from_millis(100));
        second.output()[0].contains("colour=red, written by").then_some(())
    };
    wait_with_context("the second member has caught up", known, String::new);
}

#[test]
fn hyper_example_identifies_caller() {
    let cluster = ExampleCluster::new();
    let service = cluster.start("http_over_streams", "service", &[]);
    let id = wait_for_line(&service, "is serving").split(' ').next().unwrap().to_owned();
    let client = cluster.start("http_over_streams", "asker", &[&id]);
    let greeting = wait_for_line(&client, "Hello m-");
    assert!(greeting.ends_with(", this is /greeting") && !greeting.contains(&id), "{greeting}");
}

#[test]
fn file_arrives_intact() {
    let cluster = ExampleCluster::new();
    let receiver = cluster.start("file_transfer", "receiver", &[]);
    let id = wait_for_line(&receiver, "files for").split(' ').nth(2).unwrap().to_owned();
    let file = cluster.world.path("data");
    fs::write(&file, vec![7; 300_000]).unwrap();
    let sender = cluster.start("file_transfer", "sender", &[&id, file.to_str().unwrap()]);
    wait_for_line(&sender, "data was delivered intact");
    assert_eq!(
        fs::read(cluster.world.path("receiver").join("received/data")).unwrap(),
        vec![7; 300_000]
    );
}

#[test]
fn readme_example_greets_its_peer_and_prints_changes() {
    let cluster = ExampleCluster::new();
    let [a, mut b] = ["a", "b"].map(|name| cluster.start("join_with_invite", name, &[]));
    wait_for_line(&a, "says b\"hello m-");
    b.kill();
    wait_for_line(&a, "is down");
}

#[test]
fn tutorial_cache_serves_on_any_member() {
    let cluster = ExampleCluster::new();
    let [mut a, mut b] = ["a", "b"].map(|name| cluster.start("simple_cache", name, &[]));
    for member in [&a, &b] {
        wait_for_line(member, "is ready");
    }

    // Repeat the write, because the key may still be changing owners.
    let is_shared = || {
        type_line(&mut a, "colour=blue");
        common::pause(std::time::Duration::from_millis(100));
        type_line(&mut b, "colour");
        b.output()[0].contains("colour had Some(\"blue\")").then_some(())
    };
    wait_with_context("the other member reads the value", is_shared, String::new);
}

#[test]
fn examples_leave_on_sigterm_and_ctrl_c() {
    let cluster = ExampleCluster::new();
    let observer = cluster.start("join_with_invite", "observer", &[]);
    wait_for_line(&observer, "has joined");

    let programs = [
        ("simple_cache", "is ready"),
        ("cache", "is ready"),
        ("replicated_register", "is ready"),
        ("http_over_streams", "is serving"),
        ("file_transfer", "files for"),
        ("join_with_invite", "has joined"),
    ];
    for (number, (program, ready)) in programs.into_iter().enumerate() {
        let has_seen = |text| (observer.output()[0].matches(text).count() > number).then_some(());
        let mut member = cluster.start(program, program, &[]);
        wait_for_line(&member, ready);
        wait_with_context(program, || has_seen("is up"), || observer.output().concat());

        member.signal(["-TERM", "-INT"][number % 2]);
        assert_eq!(member.wait(), Some(0), "{program}: {:?}", member.output());
        wait_with_context(program, || has_seen("has left"), || observer.output().concat());
    }
}
