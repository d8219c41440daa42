//! The examples in WIRE.md are what this version sends, byte for byte.

use super::world::id;
use crate::proto::transport::{
    lane::LaneOut,
    probe::{id_prefix, word},
};
use data_encoding::HEXLOWER;
use ifrit_core::{Lane, NetworkId, internals::FRAME_CLOCK_ASK};
use std::{fs, path::Path};

/// Checks that WIRE.md has this example. The first word of each of its lines is in hex.
pub(crate) fn assert_shown(name: &str, bytes: &[u8]) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../core/WIRE.md");
    let page = fs::read_to_string(path).expect("this test needs the repository");
    let example =
        page.split_once(&format!("\n```vector {name}\n")).and_then(|(_, rest)| rest.split("\n```").next());
    let words = example.unwrap_or_default().lines().filter_map(|line| line.split_whitespace().next());
    assert_eq!(words.collect::<String>(), HEXLOWER.encode(bytes), "{name}");
}

#[test]
fn packets_and_lanes_are_what_the_page_shows() {
    let network = NetworkId([3; 32]);
    assert_shown("packet knock", [word(&network, 0), id_prefix(&id(2)), [9; 8]].as_flattened());
    assert_shown("packet knock-answer", [word(&network, 1), [9; 8]].as_flattened());
    let mut lane = LaneOut::default();
    lane.push(&[FRAME_CLOCK_ASK]).expect("there is room");
    assert_shown("lane records", &lane.all(Lane::Records));
}
