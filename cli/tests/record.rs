//! Tests of `ifrit agent --record FILE`.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, World};
use ifrit_core::recorder::{Ended, Replayed, replay};
use ifrit_node::pki::RingVerifier;
use std::{os::unix::fs::PermissionsExt, path::Path, sync::Arc};

fn recording(world: &World, name: &str, file: &Path, others: &[&str]) -> Agent {
    let mut args = vec!["--record", file.to_str().unwrap()];
    args.extend(others);
    world.agent(name, &args).started()
}

fn replayed(file: &Path) -> Replayed {
    let trace = std::fs::read(file).unwrap();
    replay(&trace, Arc::new(RingVerifier))
        .unwrap_or_else(|error| panic!("{}: {error}", file.display()))
}

#[test]
fn recording_can_be_replayed_after_sigkill() {
    let world = World::new();
    let ca = Ca::init(&world, "ca");
    for name in ["one", "two"] {
        ca.issue(&world, name);
    }
    let files = [world.path("one.trace"), world.path("two.trace")];
    let mut one = recording(&world, "one", &files[0], &[]);
    let mut two = recording(&world, "two", &files[1], &["--seed-addr", &one.addr]);
    for agent in [&one, &two] {
        agent.wait_for_live(&world, 2);
    }

    two.process.kill();
    one.wait_for_state(&world, &two.id, "down");
    let truncated = replayed(&files[1]);
    assert!(
        matches!(truncated.ended, Ended::Truncated { .. }) && truncated.inputs > 5,
        "{truncated:?}"
    );
    assert_eq!(truncated.member.to_string(), two.id);

    one.process.signal("-TERM");
    assert_eq!(one.process.wait(), Some(0));
    let complete = replayed(&files[0]);
    assert!(
        complete.ended == Ended::Complete && complete.inputs > truncated.inputs,
        "{complete:?}"
    );
    assert_eq!(std::fs::metadata(&files[0]).unwrap().permissions().mode() & 0o777, 0o600);

    // A restart keeps the earlier recording.
    let before = std::fs::read(&files[0]).unwrap();
    let _again = recording(&world, "one", &files[0], &[]);
    assert_eq!(std::fs::read(world.path("one.trace.1")).unwrap(), before);

    // Any other file is not overwritten.
    let key = world.path("two").join("key.pem");
    let mut refused = world.agent("two", &["--record", key.to_str().unwrap()]);
    refused
        .process
        .expect_failure(2, &["key.pem", "not a recording", "record to a different file"]);
}
