//! Tests of the command-line tools against real agents.
#![expect(clippy::unwrap_used, reason = "test helpers should panic on failure")]

use crate::common::{Agent, Ca, Process, World, ifrit, json_lines, wait_for, wait_with_context};
use serde_json::{Value, json};
use std::fs;

/// Starts agents with names and tags, and waits until their views converge.
fn cluster(world: &World, count: usize) -> Vec<Agent> {
    let ca = Ca::init(world, "ca");
    let mut agents: Vec<Agent> = Vec::new();
    for n in 0..count {
        let name = format!("node{n}");
        ca.issue(world, &name);
        let seed = agents.first().map(|first| first.addr.clone());
        let role = if n == 0 { "role=db" } else { "role=web" };
        let mut args = vec!["--name", &name, "--tags", role, "--tags", "zone=eu"];
        args.extend(seed.iter().flat_map(|seed| ["--seed-addr", seed.as_str()]));
        agents.push(world.agent(&name, &args).started());
    }
    for agent in &agents {
        agent.wait_for_live(world, count);
    }
    agents
}

fn path(world: &World, name: &str) -> String {
    world.path(name).to_str().unwrap().to_owned()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

#[test]
fn members_command_lists_and_filters_members() {
    let world = World::new();
    let mut agents = cluster(&world, 3);
    let names = |args: &[&str]| -> Vec<String> {
        let rows = agents[0].query(&world, "members", args);
        let mut names: Vec<_> =
            rows.iter().map(|row| text(&row["declared_name"]).to_owned()).collect();
        names.sort();
        names
    };
    assert_eq!(names(&["--tag", "role=web"]), ["node1", "node2"]);
    assert_eq!(names(&["--tag", "zone", "--tag", "role=db"]), ["node0"]);
    assert!(names(&["--tag", "rack"]).is_empty() && names(&["--state", "down,left"]).is_empty());
    assert_eq!(names(&["--state", "live,accused"]).len(), 3);
    // The agent monitors at least one of its two peers.
    wait_for("a round trip has been measured", || {
        let rows = agents[0].query(&world, "members", &[]);
        rows.iter().any(|row| row["rtt_ms"].as_f64().is_some_and(|ms| ms > 0.0)).then_some(())
    });
    let table = world.ok(&["members", "--dir", agents[0].dir()]);
    for part in ["NAME", "RTT", "node2", "role=web zone=eu", " ms", "3 members: 3 live"] {
        assert!(table.contains(part), "{part:?} not found in\n{table}");
    }
    let mut command = ifrit();
    command.arg("members").env("IFRIT_DIR", agents[0].dir());
    assert_eq!(
        Process::spawn(&world, "variable", command).wait(),
        Some(0),
        "tools should honour IFRIT_DIR"
    );
    // A unique name can be used in place of an id.
    assert_eq!(agents[0].query(&world, "explain", &["node2"])[0]["id"], agents[2].id.as_str());
    world
        .run(&["explain", "--dir", agents[0].dir(), "node9"])
        .expect_code(2)
        .expect_stderr(&["there is no member node9"]);
    world
        .run(&["monitor", "--dir", agents[0].dir(), "--event", "dwon"])
        .expect_code(2)
        .expect_stderr(&["possible values", "down"]);
    let mut monitor = Process::start(
        &world,
        "monitor",
        &["monitor", "--json", "--dir", agents[0].dir(), "--event", "down"],
    );
    wait_for("the monitor is subscribed", || {
        monitor.output()[0].contains("watching").then_some(())
    });
    let victim = agents.pop().unwrap();
    let id = victim.id.clone();
    drop(victim);
    agents[0].wait_for_state(&world, &id, "down");
    wait_for("the down event is printed", || {
        monitor.lines().iter().any(|row| row["member"] == id).then_some(())
    });
    monitor.kill();
    let output = monitor.lines();
    let events: Vec<_> = output.iter().map(|row| text(&row["event"])).collect();
    assert!(
        events[0] == "watching" && events[1..].iter().all(|event| *event == "down"),
        "{output:?}"
    );
    assert!(output.iter().any(|row| row["member"] == id), "{output:?}");
    let rows = agents[0].query(&world, "members", &["--state", "down"]);
    assert_eq!(rows.iter().map(|row| text(&row["id"])).collect::<Vec<_>>(), [id]);
    world
        .run(&["members", "--dir", agents[0].dir(), "--state", "dead"])
        .expect_code(2)
        .expect_stderr(&["possible values"]);
}

#[test]
fn ping_command_reports_round_trip_times() {
    let world = World::new();
    let mut agents = cluster(&world, 3);
    // The agent monitors at least one of its two peers.
    let rows = wait_for("all monitored members have replied", || {
        let response = agents[0].api("GET agent/round-trips", "");
        let rows: Vec<serde_json::Value> = serde_json::from_str(&response.body).unwrap();
        (!rows.is_empty() && rows.iter().all(|row| row["pongs"].as_u64() > Some(2))).then_some(rows)
    });
    for row in &rows {
        let ms = |key: &str| row[key].as_f64().unwrap();
        assert!(
            ms("min_ms") > 0.0 && ms("min_ms") <= ms("mean_ms") && ms("mean_ms") <= ms("max_ms"),
            "{row}"
        );
        assert!(!row["rings"].as_array().unwrap().is_empty());
    }
    let ping = ["--count", "3", "--interval", "10ms"];
    let pongs = agents[0].query(&world, "ping", &[&[agents[1].id.as_str()], &ping[..]].concat());
    assert_eq!(pongs.len(), 3);
    assert!(
        pongs
            .iter()
            .all(|row| row["rtt_ms"].as_f64() > Some(0.0) && row["from"] == agents[1].id.as_str())
    );
    let sequence: Vec<_> = pongs.iter().map(|row| row["sequence"].as_u64().unwrap()).collect();
    assert_eq!(sequence, [0, 1, 2]);
    let output = world.ok(&["ping", "--dir", agents[0].dir(), &agents[1].id, "--count", "1"]);
    assert!(output.contains("1 of 1 replies received"), "{output}");
    world
        .run(&["ping", "--dir", agents[0].dir(), &agents[0].id])
        .expect_code(2)
        .expect_stderr(&["this agent", "another member"]);
    // Pings are not delivered to the application.
    let metrics = agents[1].query(&world, "metrics", &[]);
    let received = metrics.iter().find(|row| {
        row["name"] == "ifrit_requests_total" && row["labels"] == json!({ "direction": "received" })
    });
    assert_eq!(received.unwrap()["value"], 0.0);
    let victim = agents.pop().unwrap();
    let id = victim.id.clone();
    drop(victim);
    agents[0].wait_for_state(&world, &id, "down");
    let done =
        world.run(&["ping", "--dir", agents[0].dir(), &id, "--count", "1", "--timeout", "300ms"]);
    done.expect_code(1).expect_stderr(&["no reply from", "ifrit explain"]);
}

#[test]
fn completions_and_man_pages_cover_subcommands() {
    let world = World::new();
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let script = world.ok(&["completions", shell]);
        assert!(
            ["explain", "ping", "invite"].iter().all(|command| script.contains(command)),
            "{shell}"
        );
    }
    let dir = path(&world, "man");
    let files = json_lines(&world.ok(&["man", "--json", &dir])).remove(0);
    let names: Vec<_> =
        files["files"].as_array().unwrap().iter().map(|file| text(file).to_owned()).collect();
    for page in ["ifrit.1", "ifrit-agent.1", "ifrit-config-show.1", "ifrit-ca-invite.1"] {
        let file = names.iter().find(|name| name.ends_with(&format!("/{page}")));
        let text =
            fs::read_to_string(file.unwrap_or_else(|| panic!("{page} not found in {names:?}")))
                .unwrap();
        assert!(text.contains(".TH") && text.contains("Examples"), "{page}:\n{text}");
    }
}

#[test]
fn name_and_tags_can_change_at_runtime() {
    let world = World::new();
    Ca::init(&world, "ca").issue(&world, "node");
    let config = path(&world, "ifrit.toml");
    fs::write(&config, "name = \"one\"\n").unwrap();
    let agent = world.agent("node", &["--config", &config]).started();
    let me = || agent.query(&world, "members", &[]).remove(0);
    assert_eq!(me()["declared_name"], "one");
    fs::write(&config, "name = \"two\"\ntags = [\"role=db\"]\n").unwrap();
    agent.process.signal("-HUP");
    wait_with_context(
        "the new name and tags are advertised",
        || {
            (me()["declared_name"] == "two" && me()["tags"] == json!({ "role": "db" }))
                .then_some(())
        },
        || agent.process.output().concat(),
    );
}
