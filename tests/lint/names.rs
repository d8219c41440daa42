//! One name per type, so that a reader who meets a name in one crate's documentation knows it in
//! all.

use ifrit_tests::{files, read};
use std::collections::BTreeMap;

const LIBRARIES: [&str; 7] = ["core", "node", "driver", "driver-tokio", "driver-smol", "ca", "sim"];

/// Returns the name of the public type that `line` defines, if any. An alias defines no type.
fn public_type(line: &str) -> Option<&str> {
    let item = line.trim_start().strip_prefix("pub ")?;
    let rest = ["struct ", "enum ", "trait "].iter().find_map(|kind| item.strip_prefix(kind))?;

    let name = rest.split(|c: char| !c.is_alphanumeric()).next()?;
    (!name.is_empty()).then_some(name)
}

#[test]
fn no_two_public_types_share_a_name() {
    let mut defined_in = BTreeMap::new();
    let mut shared = Vec::new();

    for path in LIBRARIES.iter().flat_map(|name| files(format!("{name}/src"), "rs")) {
        for name in read(&path).lines().filter_map(public_type) {
            if let Some(other) = defined_in.insert(name.to_owned(), path.clone()) {
                shared.push(format!("{name}: {} and {}", other.display(), path.display()));
            }
        }
    }

    assert!(defined_in.len() > 100, "too few types found");
    assert!(shared.is_empty(), "{shared:#?}");
}
