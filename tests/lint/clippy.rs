//! Checks the `clippy.toml` files, which Clippy does not merge.

use ifrit_tests::read;
use std::collections::BTreeSet;

/// Returns the method paths that a clippy.toml disallows.
fn bans(path: &str) -> BTreeSet<String> {
    let table: toml::Table = read(path).parse().expect("valid TOML");
    let entries = table["disallowed-methods"].as_array().expect("value is an array").clone();
    entries
        .iter()
        .map(|entry| {
            assert!(entry.get("reason").is_some(), "{path}: ban has no reason: {entry}");
            entry["path"].as_str().expect("path is a string").to_owned()
        })
        .collect()
}

#[test]
fn every_clippy_toml_includes_root_bans() {
    let shared = bans(".clippy.toml");
    for path in ["core/clippy.toml", "node/clippy.toml", "sim/clippy.toml"] {
        let own = bans(path);
        let missing: Vec<_> = shared.difference(&own).collect();
        assert!(missing.is_empty(), "{path} lacks {missing:?}: clippy reads only the nearest file");
    }
}

#[test]
fn driver_and_ca_include_the_bans_of_the_node() {
    let shared = bans("node/clippy.toml");
    for path in ["driver/clippy.toml", "ca/clippy.toml"] {
        assert!(bans(path).is_superset(&shared), "{path} lacks a ban of node/clippy.toml");
    }
}
