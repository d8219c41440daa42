//! Checks the agent's files and interfaces against those of earlier commits
//! (docs/reference/compatibility.md).
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, World, document, json_lines, wait_with_context};
use serde_json::{Value, json};
use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

/// Returns the directory of each set of fixtures that has the file `name`.
fn releases_with(name: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fixtures"));
    let paths = entries.unwrap().map(|entry| entry.unwrap().path());
    let releases = Vec::from_iter(paths.filter(|path| path.join(name).exists()));
    assert!(!releases.is_empty());
    releases
}

fn fixture(release: &Path, name: &str) -> String {
    fs::read_to_string(release.join(name)).unwrap()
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
fn restore(world: &World, release: &Path) {
    // The fixture's certificate will expire, so use its other files with a new identity.
    let (ca, dir) = (Ca::init(world, "ca"), world.path("member"));
    world.ok(&["ca", "issue", "--dir", &ca.dir, "--role", "*", "--out", dir.to_str().unwrap()]);
    for file in ["ifrit.toml", "services.json"] {
        fs::copy(release.join("member").join(file), dir.join(file)).unwrap();
        fs::set_permissions(dir.join(file), PermissionsExt::from_mode(0o600)).unwrap();
    }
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
fn agent_keeps_settings_and_services() {
    for release in releases_with("member/services.json") {
        let world = World::new();
        restore(&world, &release);
        assert_services(&world.agent("member", &[]).started());
    }
}

#[test]
fn agent_keeps_values_their_deadlines_and_tags() {
    for release in releases_with("member/published.json") {
        let mut saved: Value = fixture(&release, "member/published.json").parse().unwrap();
        saved["boot"] = "an earlier boot".into();
        assert_published(&saved, true);

        // After a reboot, the wall clock ends a value's TTL.
        let mut ended = saved.clone();
        ended["values"]["leased"]["wall_expires"]["secs_since_epoch"] = 0.into();
        assert_published(&ended, false);

        // Otherwise the time since boot does.
        saved["boot"] = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok().into();
        saved["values"]["leased"]["expires"]["secs"] = 0.into();
        assert_published(&saved, false);
    }
}

/// Starts an agent that has `saved` as its `published.json`, and checks what it publishes.
fn assert_published(saved: &Value, has_lease: bool) {
    let world = World::new();
    Ca::init(&world, "ca").issue(&world, "member");
    fs::write(world.path("member/published.json"), saved.to_string()).unwrap();

    // These are the tags of the settings under which the file was written.
    let agent = world.agent("member", &["--tags", "zone=a,disk=ssd,old=yes"]).started();

    let get = |path: &str| {
        let call = || agent.api(&format!("GET {path}"), "");
        let answer = || Some(call()).filter(|response| response.status == 200);
        wait_with_context("the agent has a complete view", answer, || call().body).json()
    };
    assert_eq!(get("members")[0]["tags"], json!({"disk": "ssd", "rack": "7", "zone": "b"}));

    let mut values = vec![
        json!({"member": agent.id, "key": "binary", "base64": "AP8="}),
        json!({"member": agent.id, "key": "leased", "text": "for a century"}),
        json!({"member": agent.id, "key": "text", "text": "hello"}),
    ];
    values.retain(|value| has_lease || value["key"] != "leased");
    assert_eq!(get("values"), json!(values));
}

#[test]
fn api_keeps_its_operations_and_schemas() {
    let world = World::new();
    Ca::init(&world, "ca").issue(&world, "member");
    let api = world.agent("member", &[]).started().api("GET openapi.json", "").json();

    for release in releases_with("openapi.json") {
        assert_api(&release, &api);
    }
}

fn assert_api(release: &Path, new: &Value) {
    let old: Value = serde_json::from_str(&fixture(release, "openapi.json")).unwrap();
    for section in ["/paths", "/components/schemas"] {
        for (name, old) in old.pointer(section).unwrap().as_object().unwrap() {
            assert!(extends(&new.pointer(section).unwrap()[name], old), "{name} has changed");
        }
    }

    for (path, operations) in old["paths"].as_object().unwrap() {
        for (method, operation) in operations.as_object().unwrap() {
            let now = required(new, &new["paths"][path][method]);
            assert_eq!(now, required(&old, operation), "{method} {path}");
        }
    }
}

#[test]
fn secret_of_an_open_cluster_still_admits_members() {
    let (world, first) = (World::new(), Path::new("../tests/fixtures/a19dc7ee"));
    let secret = world.path("secret.pem");
    fs::write(&secret, fixture(first, "open-secret.pem")).unwrap();
    fs::set_permissions(&secret, PermissionsExt::from_mode(0o600)).unwrap();

    let open = ["--open", secret.to_str().unwrap()];
    let seed = world.agent("one", &open).started();
    let other = world.agent("two", &[&open[..], &["--seed-addr", &seed.addr]].concat()).started();
    other.wait_for_live(&world, 2);
}

#[test]
fn flags_and_settings_keep_their_names() {
    releases_with("commands.txt").into_iter().for_each(assert_names);
}

fn assert_names(release: PathBuf) {
    let world = World::new();
    for line in fixture(&release, "commands.txt").lines() {
        let (command, names) = line.split_once(": ").unwrap();
        let output = world.ok(&command.split(' ').collect::<Vec<_>>());
        let words: Vec<_> = output.split([' ', '\n', '#', '=', '[', ']', '.']).collect();
        for name in names.split(' ') {
            assert!(words.contains(&name), "`ifrit {command}` lacks {name}");
        }
    }
}

#[test]
fn metrics_keep_their_names() {
    // Another test checks this page against a running agent.
    let page = document("reference/metrics.md");
    for release in releases_with("metrics.txt") {
        for row in fixture(&release, "metrics.txt").lines() {
            assert!(page.contains(row), "{row}");
        }
    }
}

#[test]
fn json_output_keeps_its_fields() {
    releases_with("output.jsonl").into_iter().for_each(assert_json_fields);
}

/// Each line of the fixture has a command, and the fields and types of its rows. The commands run
/// in order.
fn assert_json_fields(release: PathBuf) {
    let world = World::new();
    let ca = Ca::init(&world, "ca").serve(&world);
    let grant = ["--role", "web", "--name"];
    let [agent, peer] =
        ["one", "two"].map(|name| ca.admit(&world, name, &[&grant[..], &[name]].concat()));
    agent.api("PUT agent/services/web", r#"{"port":80,"tags":["v2"]}"#).expect(200);
    agent.wait_for_live(&world, 2);
    agent.wait_for_ports("web", &[80]);

    let new = world.path("new").display().to_string();
    for old in json_lines(&fixture(&release, "output.jsonl")) {
        let command = old["command"].as_str().unwrap();
        let command =
            command.replace("$CA", &ca.dir).replace("$DIR", agent.dir()).replace("$PEER", &peer.id);
        let command = command.replace("$NEW", &new) + " --json";
        let rows = || {
            let mut output = world.ok(&command.split(' ').collect::<Vec<_>>());

            // An overloaded agent does not measure loss.
            let [_, log] = agent.process.output();
            if log.contains("event=overloaded") {
                output = output.replace(r#""loss_percent":null"#, r#""loss_percent":0"#);
            }
            shape(json_lines(&output).into())
        };
        wait_with_context(
            &command,
            || extends(&rows(), &old["rows"]).then_some(()),
            || rows().to_string(),
        );
    }
}
