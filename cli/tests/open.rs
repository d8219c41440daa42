//! Tests of open clusters, which have no CA.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, World};
use std::{fs, os::unix::fs::PermissionsExt};

/// Creates an open cluster and returns the path of its root file.
fn cluster(world: &World) -> String {
    let dir = world.path("net");
    let flags = ["--open", "--members", "8", "--preset", "local"];
    world.ok(&[&["ca", "init", "--dir", dir.to_str().unwrap()][..], &flags].concat());
    dir.join("root.pem").to_str().unwrap().to_owned()
}

fn join(world: &World, name: &str, root: &str, others: &[Agent]) -> Agent {
    let seeds = others.iter().flat_map(|other| ["--seed-addr", other.addr.as_str()]);
    world.agent(name, &[&["--open", root][..], &seeds.collect::<Vec<_>>()].concat()).started()
}

#[test]
fn open_cluster_forms_from_root_file_and_seeds() {
    let world = World::new();
    let root = cluster(&world);
    let mut agents = Vec::new();
    for n in 0..3 {
        agents.push(join(&world, &format!("node{n}"), &root, &agents));
    }
    for agent in &agents {
        agent.wait_for_live(&world, 3);
    }
    assert!(
        agents[0].process.output()[1].contains("no Byzantine fault tolerance"),
        "{:?}",
        agents[0].process.output()
    );
    // A restarted agent keeps its identity.
    let mut last = agents.pop().unwrap();
    last.process.kill();
    for agent in &agents {
        agent.wait_for_state(&world, &last.id, "down");
    }
    let restarted = join(&world, "node2", &root, &agents);
    assert_eq!(restarted.id, last.id);
    for agent in &agents {
        agent.wait_for_live(&world, 3);
    }
}

#[test]
fn only_the_owner_can_read_the_secret_or_a_members_copy() {
    let world = World::new();
    let root = cluster(&world);
    let agent = join(&world, "node", &root, &[]);

    for file in [root.into(), agent.dir.join("root.pem"), agent.dir.join("cert.pem")] {
        let mode = fs::metadata(&file).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o600, "{}", file.display());
    }
}

#[test]
fn secret_in_place_of_its_path_is_not_printed() {
    let world = World::new();
    let secret = fs::read_to_string(cluster(&world)).unwrap();

    let dir = world.path("node");
    let output = world.run(&["agent", "--dir", dir.to_str().unwrap(), &format!("--open={secret}")]);
    assert!(output.stderr.contains("not its contents") && !output.stderr.contains("BEGIN"));
}

#[test]
fn invalid_open_cluster_root_is_reported() {
    let world = World::new();
    let root = cluster(&world);
    let dir = world.path("net");
    let dir = dir.to_str().unwrap();
    // `ca init` never overwrites an existing cluster, whether open or not.
    world
        .run(&["ca", "init", "--dir", dir])
        .expect_code(2)
        .expect_stderr(&["already contains a CA"]);
    world
        .run(&["ca", "init", "--dir", dir, "--open"])
        .expect_code(2)
        .expect_stderr(&["root.pem already exists"]);
    world.run(&["ca", "invite", "--dir", dir]).expect_code(2).expect_stderr(&["contains no CA"]);
    let closed = world.path("ca");
    world.ok(&["ca", "init", "--dir", closed.to_str().unwrap(), "--members", "8"]);
    for (file, expected) in [
        (closed.join("root.pem"), "is not open: join it with an invite"),
        (world.path("nothing"), "failed to read"),
        (closed.join("ca.redb"), "it is not text"),
        (concat!(env!("CARGO_MANIFEST_DIR"), "/Cargo.toml").into(), "not a PEM file"),
    ] {
        let mut agent = world.agent("node", &["--open", file.to_str().unwrap()]);
        agent.process.expect_failure(2, &[expected]);
    }
    assert!(std::path::Path::new(&root).exists());
}
