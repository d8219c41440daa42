//! Runs Consul, for comparisons.

use super::{Process, World, free_port, http, wait_for};
use serde_json::{Value, json};
use std::process::Command;

/// Returns the settings of an agent. The server listens on the port `seed`, through which the
/// others join.
pub(crate) fn config(world: &World, name: &str, seed: u16, is_server: bool) -> Value {
    json!({
        "node_name": name, "data_dir": world.path(&format!("consul-{name}")),
        "server": is_server, "bootstrap": is_server,
        "bind_addr": "127.0.0.1", "retry_join": [format!("127.0.0.1:{seed}")], "retry_interval": "1s",
        "disable_update_check": true, "log_level": "warn", "performance": { "raft_multiplier": 1 },
        "ports": {
            "http": free_port(), "dns": free_port(), "server": free_port(), "serf_wan": -1,
            "serf_lan": if is_server { seed } else { free_port() },
        },
    })
}

pub(crate) fn port(config: &Value, name: &str) -> u16 {
    config["ports"][name].as_u64().unwrap() as u16
}

/// Writes the settings, and returns their path.
pub(crate) fn write(config: &Value) -> String {
    let file = format!("{}.json", config["data_dir"].as_str().unwrap());
    std::fs::write(&file, config.to_string()).unwrap();
    file
}

/// Starts an agent, and waits until it answers lookups.
pub(crate) fn start(world: &World, config: &Value) -> Process {
    let mut consul = Command::new("consul");
    consul.args(["agent", "-config-file", &write(config)]);
    let process = Process::spawn(world, "consul", consul);
    wait_for("Consul has a leader", || {
        http::get(port(config, "http"), "/v1/catalog/services").filter(|it| it.status == 200)
    });
    process
}
