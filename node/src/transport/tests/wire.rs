//! Checks that the examples in docs/internals/wire.md match the actual encoding byte for byte.

use crate::transport::{lane::LaneOut, probe::word};
use data_encoding::HEXLOWER;
use ifrit_core::{ClusterId, Lane, internals::FRAME_CLOCK_REQUEST};
use std::{fs, path::Path};

/// Asserts that the test vector `name` in docs/internals/wire.md equals `bytes`. Each line of a
/// vector starts with a hex string.
pub(crate) fn assert_wire_vector(name: &str, bytes: &[u8]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/internals/wire.md");
    let page = fs::read_to_string(path).expect("test must be run from a repository checkout");
    let example = page
        .split_once(&format!("\n```vector {name}\n"))
        .and_then(|(_, rest)| rest.split("\n```").next());
    let words =
        example.unwrap_or_default().lines().filter_map(|line| line.split_whitespace().next());
    assert_eq!(words.collect::<String>(), HEXLOWER.encode(bytes), "{name}");
}

#[test]
fn packets_and_lanes_match_wire_vectors() {
    let cluster = ClusterId([3; 32]);
    assert_wire_vector("packet knock", [word(&cluster, 0), [9; 8]].as_flattened());
    assert_wire_vector("packet knock-answer", [word(&cluster, 1), [9; 8]].as_flattened());
    let mut lane = LaneOut::default();
    lane.push(&[FRAME_CLOCK_REQUEST]).expect("lane should have capacity");
    assert_wire_vector("lane records", &lane.all(Lane::Records));
}
