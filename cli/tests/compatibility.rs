//! Checks the agent's files against those of version 0.1.0 (COMPATIBILITY.md).
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Ca, World};
use serde_json::{Value, json};
use std::{fs, path::Path};

fn fixture(name: &str) -> Vec<u8> {
    fs::read(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures/0.1.0").join(name))
        .unwrap()
}

/// Returns `true` if `new` has everything that `old` has.
fn extends(new: &Value, old: &Value) -> bool {
    match (new, old) {
        (Value::Object(new), Value::Object(old)) => {
            old.iter().all(|(key, old)| new.get(key).is_some_and(|new| extends(new, old)))
        }
        (Value::Array(new), Value::Array(old)) => {
            old.iter().all(|old| new.iter().any(|new| extends(new, old)))
        }
        _ => new == old,
    }
}

#[test]
fn agent_keeps_settings_and_services() {
    let world = World::new();
    // The fixture's certificate will expire, so use its other files with a new identity.
    let (ca, dir) = (Ca::init(&world, "ca"), world.path("member"));
    world.ok(&["ca", "issue", "--dir", &ca.dir, "--role", "*", "--out", dir.to_str().unwrap()]);
    for file in ["ifrit.toml", "services.json"] {
        ifrit_client::store::write_atomic(&dir.join(file), &fixture(&format!("member/{file}")))
            .unwrap();
    }
    world
        .agent("member", &[])
        .process
        .expect_failure(2, &["ifrit.toml:4: degraded_min", "removed"]);
    let settings = fs::read_to_string(dir.join("ifrit.toml")).unwrap();
    fs::write(dir.join("ifrit.toml"), settings.replace("degraded_min", "# degraded_min")).unwrap();
    let agent = world.agent("member", &[]).started();
    let expected = json!([
        {"name": "web", "configured": true, "registration": {"port": 8080, "tags": ["v2"]}},
        {"name": "jobs", "configured": false, "health": "maintenance", "registration": {"port": 8081}},
    ]);
    let services = agent.api("GET agent/services", "").json();
    assert!(extends(&services, &expected), "{services}");
}
