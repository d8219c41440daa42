//! Checks that every item named by the table of flaws in `sim/src/invariant/checks.md` exists.
//! `sim/tests/bugs` verifies that the planted bugs are caught.

use ifrit_sim::adversary;
use ifrit_tests::{read, root, scenarios, sources};

/// Returns each flaw with the kind and name of every item that covers it.
fn table() -> Vec<(String, Vec<(String, String)>)> {
    let text = read("sim/src/invariant/checks.md");
    let (_, table) = text.split_once("| flaw |").expect("checks.md has a table of flaws");
    let rows = table.lines().skip(2).take_while(|line| line.starts_with('|'));
    rows.map(|row| {
        let cells: Vec<_> = row.trim_matches('|').split('|').map(str::trim).collect();
        let coverage = cells[1].split(';').flat_map(|coverage| {
            let kind =
                coverage.split_whitespace().next().expect("entry starts with a kind").to_owned();
            let names = coverage.split('`').skip(1).step_by(2);
            names
                .map(move |name| (kind.trim_end_matches('s').to_owned(), name.to_owned()))
                .collect::<Vec<_>>()
        });
        (cells[0].to_owned(), coverage.collect())
    })
    .collect()
}

#[test]
fn items_referenced_by_flaws_exist() {
    let planted = read("sim/tests/bugs/names.rs");
    let (bugs, marks) = planted.split_once("    Mark {").expect("names.rs lists bugs before marks");
    let (core, rules, invariants) =
        (sources("core/src"), sources("tests/tests/worlds/rules"), sources("sim/src/invariant"));
    let is_listed = |list: &str, name: &str| list.contains(&format!("        {name}: \""));
    let is_test = |text: &str, name: &str| text.contains(&format!("fn {name}("));
    for (flaw, coverage) in table() {
        for (kind, name) in coverage {
            let exists = match kind.as_str() {
                "bug" => is_listed(bugs, &name),
                "mark" => is_listed(marks, &name),
                "scenario" => scenarios().iter().any(|file| file.ends_with(format!("{name}.toml"))),
                "golden" => root().join("tests/golden").join(&name).with_extension("txt").is_file(),
                "invariant" => invariants.contains(&format!("\"{name}\"")),
                "strategy" => adversary::strategy(&name).is_some(),
                "test" => is_test(&rules, &name),
                "core" => is_test(&core, &name),
                _ => false,
            };
            assert!(exists, "flaw {flaw}: {kind} {name} not found");
        }
    }
}

#[test]
fn every_invariant_is_documented() {
    let text = read("sim/src/invariant/checks.md");
    for (name, _) in ifrit_sim::invariant::all() {
        assert!(
            text.contains(&format!("| `{name}` |")),
            "{name} is not in sim/src/invariant/checks.md"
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

/// Bugs and marks are matched by name, so one that is not listed would never be checked.
#[test]
fn every_planted_bug_and_mark_is_listed() {
    let listed = read("sim/tests/bugs/names.rs") + &read(".ci/bugs");
    let code = ["core/src", "node/src", "driver/src", "ca/src"].map(sources).concat();
    let bugs = planted_bugs();

    let uses = [" mark!(", "::mark!("].iter().flat_map(|call| code.split(call).skip(1));
    let mut names: Vec<&str> = uses.filter_map(|rest| rest.split(')').next()).collect();
    names.extend(bugs.iter().filter_map(|bug| bug["name"].as_str()));

    assert!(names.len() > 100, "{names:?}");
    for name in names {
        assert!(listed.contains(&format!("{name}: ")), "{name} is not listed");
    }
}
