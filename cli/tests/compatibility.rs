//! Checks the agent's files and interfaces against those of earlier releases (COMPATIBILITY.md).
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, World, json_lines, wait_with_context};
use serde_json::{Value, json};
use std::{
    fs,
    path::{Path, PathBuf},
};

/// The releases whose interfaces are frozen.
const RELEASES: [&str; 2] = ["0.2.0", "0.3.0"];

fn fixture(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures").join(name)).unwrap()
}

/// Returns `true` if `new` has everything that `old` has.
fn extends(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            let is_prose = |key: &str, value: &Value| {
                ["description", "summary"].contains(&key) && value.is_string()
            };
            old.iter().all(|(key, old)| {
                new.get(key).is_some_and(|new| is_prose(key, old) || extends(new, old))
            })
        }
        (Value::Array(new), Value::Array(old)) => {
            old.iter().all(|old| new.iter().any(|new| extends(new, old)))
        }
        _ => new == old,
    }
}

/// Prepares the directory `member` with the settings and services of a release.
fn restore(world: &World, version: &str) -> PathBuf {
    // The fixture's certificate will expire, so use its other files with a new identity.
    let (ca, dir) = (Ca::init(world, "ca"), world.path("member"));
    world.ok(&["ca", "issue", "--dir", &ca.dir, "--role", "*", "--out", dir.to_str().unwrap()]);
    for file in ["ifrit.toml", "services.json"] {
        ifrit_client::store::write_atomic(
            &dir.join(file),
            &fixture(&format!("{version}/member/{file}")),
        )
        .unwrap();
    }
    dir
}

fn assert_services(agent: &Agent) {
    let expected = json!([
        {"name": "web", "configured": true, "registration": {"port": 8080, "tags": ["v2"]}},
        {"name": "jobs", "configured": false, "health": "maintenance", "registration": {"port": 8081}},
    ]);
    let services = agent.api("GET agent/services", "").json();
    assert!(extends(&services, &expected), "{services}");
}

/// Returns the parameters and body fields that a client must send to an operation.
fn required<'a>(document: &'a Value, operation: &'a Value) -> Vec<&'a Value> {
    let list = |value: &'a Value| value.as_array().into_iter().flatten();
    let parameters = list(&operation["parameters"]).filter(|one| one["required"] == true);
    let body = operation["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str();
    let body = body.map(|name| &document.pointer(&name[1..]).unwrap()["required"]);
    parameters.map(|one| &one["name"]).chain(body.into_iter().flat_map(list)).collect()
}

/// Replaces each string, number and boolean by the name of its type.
fn shape(value: Value) -> Value {
    match value {
        Value::Null => Value::Null,
        Value::Bool(_) => "boolean".into(),
        Value::Number(_) => "number".into(),
        Value::String(_) => "string".into(),
        Value::Array(items) => items.into_iter().map(shape).collect(),
        Value::Object(fields) => {
            fields.into_iter().map(|(key, value)| (key, shape(value))).collect()
        }
    }
}

#[test]
fn agent_keeps_settings_and_services_of_0_1_0() {
    let world = World::new();
    let dir = restore(&world, "0.1.0");
    world
        .agent("member", &[])
        .process
        .expect_failure(2, &["ifrit.toml:4: degraded_min", "removed"]);
    let settings = fs::read_to_string(dir.join("ifrit.toml")).unwrap();
    fs::write(dir.join("ifrit.toml"), settings.replace("degraded_min", "# degraded_min")).unwrap();
    assert_services(&world.agent("member", &[]).started());
}

#[test]
fn agent_keeps_settings_services_and_api() {
    RELEASES.into_iter().for_each(assert_settings_services_and_api);
}

fn assert_settings_services_and_api(version: &str) {
    let world = World::new();
    restore(&world, version);
    let agent = world.agent("member", &[]).started();
    assert_services(&agent);

    let old: Value = serde_json::from_slice(&fixture(&format!("{version}/openapi.json"))).unwrap();
    let new = agent.api("GET openapi.json", "").json();
    for section in ["/paths", "/components/schemas"] {
        for (name, old) in old.pointer(section).unwrap().as_object().unwrap() {
            assert!(extends(&new.pointer(section).unwrap()[name], old), "{name} has changed");
        }
    }
    for (path, operations) in old["paths"].as_object().unwrap() {
        for (method, operation) in operations.as_object().unwrap() {
            let now = required(&new, &new["paths"][path][method]);
            assert_eq!(now, required(&old, operation), "{method} {path}");
        }
    }
}

#[test]
fn flags_settings_and_metrics_keep_their_names() {
    RELEASES.into_iter().for_each(assert_names);
}

fn assert_names(version: &str) {
    let world = World::new();
    for line in str::from_utf8(&fixture(&format!("{version}/commands.txt"))).unwrap().lines() {
        let (command, names) = line.split_once(": ").unwrap();
        let output = world.ok(&command.split(' ').collect::<Vec<_>>());
        let words: Vec<_> = output.split([' ', '\n', '#', '=', '[', ']']).collect();
        for name in names.split(' ') {
            assert!(words.contains(&name), "`ifrit {command}` lacks {name}");
        }
    }
    // Another test checks this page against a running agent.
    for row in str::from_utf8(&fixture(&format!("{version}/metrics.txt"))).unwrap().lines() {
        assert!(include_str!("../METRICS.md").contains(row), "{row}");
    }
}

#[test]
fn json_output_keeps_its_fields() {
    RELEASES.into_iter().for_each(assert_json_fields);
}

/// Each line of the fixture has a command, and the fields and types of its rows. The commands run in order.
fn assert_json_fields(version: &str) {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let grant = ["--role", "web", "--name"];
    let [agent, peer] =
        ["one", "two"].map(|name| ca.admit(&world, name, &[&grant[..], &[name]].concat()));
    agent.api("PUT agent/services/web", r#"{"port":80,"tags":["v2"]}"#).expect(200);
    agent.wait_for_live(&world, 2);
    agent.wait_for_ports("web", &[80]);
    let new = world.path("new").display().to_string();
    for old in json_lines(str::from_utf8(&fixture(&format!("{version}/output.jsonl"))).unwrap()) {
        let command = old["command"].as_str().unwrap();
        let command =
            command.replace("$CA", &ca.dir).replace("$DIR", agent.dir()).replace("$PEER", &peer.id);
        let command = command.replace("$NEW", &new) + " --json";
        let rows = || shape(json_lines(&world.ok(&command.split(' ').collect::<Vec<_>>())).into());
        wait_with_context(
            &command,
            || extends(&rows(), &old["rows"]).then_some(()),
            || rows().to_string(),
        );
    }
}
