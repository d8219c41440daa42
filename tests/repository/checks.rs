//! Checks the tables of invariants, planted bugs and marks against the source.

use ifrit_tests::{read, sources};

#[test]
fn every_invariant_is_documented() {
    let text = read("docs/reference/invariants.md");
    for (name, _) in ifrit_sim::invariant::all() {
        assert!(
            text.contains(&format!("| `{name}` |")),
            "{name} is not in docs/reference/invariants.md"
        );
    }
}

/// Returns the entries of the table of planted bugs.
fn planted_bugs() -> Vec<toml::Value> {
    let table: toml::Table = read("tests/bugs/bugs.toml").parse().expect("table is valid TOML");
    table["bug"].as_array().expect("table has entries").clone()
}

/// The bugs are only built by `.ci/long`, so a change that displaces one must be noticed here.
#[test]
fn every_planted_bug_still_applies() {
    for bug in planted_bugs() {
        let field = |key: &str| bug.get(key).and_then(toml::Value::as_str);
        let file = field("file").expect("entry names a file");
        let text = field("before").or_else(|| field("after")).expect("entry names a place");

        let count = read(file).matches(text).count();
        assert_eq!(count, 1, "update {} in tests/bugs/bugs.toml", bug["name"]);
    }
}

#[test]
fn every_planted_bug_names_its_check() {
    let bugs = planted_bugs();
    for bug in &bugs {
        let first = bugs.iter().find(|first| first["name"] == bug["name"]).expect("bug is listed");
        let has = |key| first.get(key).is_some();
        assert!(has("about") && has("test") != has("scenario"), "{}", bug["name"]);
    }
}

/// Marks are matched by name, so one that is not listed would never be checked.
#[test]
fn every_mark_is_listed() {
    let listed = read("tests/bugs/marks.txt");
    let code = ["core/src", "node/src", "driver/src", "ca/src"].map(sources).concat();

    let uses = [" mark!(", "::mark!("].iter().flat_map(|call| code.split(call).skip(1));
    let names: Vec<&str> = uses.filter_map(|rest| rest.split(')').next()).collect();

    assert!(names.len() > 50, "{names:?}");
    for name in names {
        assert!(listed.contains(&format!("{name}: ")), "{name} is not listed");
    }
}
