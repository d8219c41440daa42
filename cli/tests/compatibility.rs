//! Checks the agent's files and its API against those of version 0.1.0 (COMPATIBILITY.md).
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Ca, World};
use serde_json::{Value, json};
use std::{fs, path::Path};

fn fixture(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/0.1.0").join(name))
        .unwrap()
}

/// Returns `true` if `new` has everything that `old` has, apart from prose and the version.
fn extends(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => old.iter().all(|(key, old)| {
            old.is_string() && ["description", "summary", "version"].contains(&key.as_str())
                || new.get(key).is_some_and(|new| extends(new, old))
        }),
        (Value::Array(new), Value::Array(old)) => {
            old.iter().all(|old| new.iter().any(|new| extends(new, old)))
        }
        _ => new == old,
    }
}

/// Returns the parameters and body fields that a client must send to an operation.
fn required<'a>(document: &'a Value, operation: &'a Value) -> Vec<&'a Value> {
    let list = |value: &'a Value| value.as_array().into_iter().flatten();
    let parameters = list(&operation["parameters"]).filter(|one| one["required"] == true);
    let body = operation["requestBody"]["content"]["application/json"]["schema"]["$ref"].as_str();
    let body = body.map(|name| &document.pointer(&name[1..]).unwrap()["required"]);
    parameters.map(|one| &one["name"]).chain(body.into_iter().flat_map(list)).collect()
}

#[test]
fn flags_settings_and_metrics_keep_their_names() {
    let world = World::new();
    for line in str::from_utf8(&fixture("commands.txt")).unwrap().lines() {
        let (command, names) = line.split_once(": ").unwrap();
        let output = world.ok(&command.split(' ').collect::<Vec<_>>());
        let words: Vec<_> = output.split([' ', '\n', '#', '=', '[', ']']).collect();
        for name in names.split(' ') {
            assert!(words.contains(&name), "`ifrit {command}` lacks {name}");
        }
    }
    // Another test checks this page against a running agent.
    for row in str::from_utf8(&fixture("metrics.txt")).unwrap().lines() {
        assert!(include_str!("../METRICS.md").contains(row), "{row}");
    }
}

#[test]
fn agent_keeps_settings_services_and_api() {
    let world = World::new();
    // The fixture's certificate will expire, so use its other files with a new identity.
    let (ca, dir) = (Ca::init(&world, "ca"), world.path("member"));
    world.ok(&["ca", "issue", "--dir", &ca.dir, "--role", "*", "--out", dir.to_str().unwrap()]);
    for file in ["ifrit.toml", "services.json"] {
        ifrit_node::store::write_atomic(&dir.join(file), &fixture(&format!("member/{file}")))
            .unwrap();
    }
    let agent = world.agent("member", &[]).started();
    let expected = json!([
        {"name": "web", "configured": true, "registration": {"port": 8080, "tags": ["v2"]}},
        {"name": "jobs", "configured": false, "health": "maintenance", "registration": {"port": 8081}},
    ]);
    let services = agent.api("GET agent/services", "").json();
    assert!(extends(&services, &expected), "{services}");

    let old: Value = serde_json::from_slice(&fixture("openapi.json")).unwrap();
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
