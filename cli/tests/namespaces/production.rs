//! Executes the recipe for three production hosts as it is written.

use super::hosts::{Lab, ip};
use crate::common::{Process, World, document, json_lines, wait_with_context};
use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

const NAMES: [&str; 3] = ["a", "b", "c"];

/// As in a cloud, the default route is on another interface than the cluster.
const SET_UP: &str = "
    ip link add public type veth peer name gateway
    ip link set public up
    ip link set gateway up
    ip addr add 203.0.113.$NUMBER/24 dev public
    ip route replace default via 203.0.113.254
    ifrit agent --write-config >/etc/ifrit/agent.toml
    ifrit ca serve --write-config >/etc/ifrit/ca.toml
    python3 -m http.server 8080 2>/dev/null &";

/// Hosts that each have their own network, `/etc` and `/var/lib`.
struct Hosts {
    lab: Lab,
    world: World,
}

impl Hosts {
    fn new() -> Self {
        let hosts = Self { lab: Lab::new(NAMES.len()), world: World::new() };
        for host in 0..NAMES.len() {
            fs::create_dir_all(hosts.path(host, "etc/ifrit")).unwrap();
            fs::create_dir_all(hosts.path(host, "lib")).unwrap();

            // Debian maps a host's own name to 127.0.1.1.
            let addr = |other| if other == host { [127, 0, 1, 1].into() } else { ip(other) };
            let lines =
                NAMES.iter().enumerate().map(|(n, name)| format!("{} {name}.example\n", addr(n)));
            fs::write(hosts.path(host, "etc/hosts"), String::from_iter(lines)).unwrap();

            hosts.run(host, SET_UP);
        }
        hosts
    }

    fn path(&self, host: usize, file: &str) -> PathBuf {
        self.world.path(NAMES[host]).join(file)
    }

    /// Runs a script that must succeed, and returns its output.
    fn run(&self, host: usize, script: &str) -> String {
        let bin = Path::new(env!("CARGO_BIN_EXE_ifrit")).parent().unwrap().display();
        let path = format!(
            "{bin}:{}/tests/namespaces:/usr/sbin:/usr/bin:/sbin:/bin",
            env!("CARGO_MANIFEST_DIR")
        );
        let script = format!("mount --bind etc /etc; mount --bind lib /var/lib\n{script}");

        let mut shell = self.lab.on(host, Command::new("sh").args(["-euc", &script]));
        shell
            .current_dir(self.path(host, ""))
            .env_clear()
            .env("PATH", path)
            .env("NUMBER", (host + 1).to_string());

        let mut process = Process::spawn(&self.world, NAMES[host], shell);
        assert_eq!(process.wait(), Some(0), "{script}");
        let [stdout, _] = process.output();
        stdout
    }

    /// Runs the script in the recipe's section with this title.
    fn follow(&self, host: usize, title: &str) {
        let recipe = document("agent/production.md");
        let (_, section) = recipe.split_once(&format!("\n## {title}\n")).unwrap();
        self.run(host, section.split("```").nth(1).unwrap().strip_prefix("sh\n").unwrap());
    }

    fn wait_for(&self, host: usize, command: &str, is_expected: impl Fn(&str) -> bool) {
        let output = || self.run(host, command);
        wait_with_context(command, || is_expected(&output()).then_some(()), output);
    }
}

#[test]
#[ignore = "needs root, ip and python3"]
fn recipe_takes_three_hosts_to_production() {
    let hosts = Hosts::new();
    hosts.follow(0, "Start the CA");
    for (host, name) in NAMES.iter().enumerate() {
        fs::rename(hosts.path(0, &format!("{name}.invite")), hosts.path(host, "invite")).unwrap();
        hosts.follow(host, "Start the agents");
    }

    for host in 0..NAMES.len() {
        hosts.wait_for(host, "ifrit services web --json", |output| {
            let instances = json_lines(output).into_iter().filter(|it| it["health"] == "passing");
            instances.filter(|it| it["addr"].to_string().contains("10.77.0.")).count() == 3
        });
        hosts.wait_for(host, "ifrit members", |output| {
            output.contains("3 members: 3 live") && !output.contains("advertise")
        });
    }

    hosts.follow(0, "Back up the CA");
    hosts.run(0, "systemctl stop ifrit-ca; rm -r /var/lib/ifrit-ca /etc/ifrit/ca.toml");
    hosts.follow(0, "Restore the CA");

    // Only a renewal can give this member its new role.
    hosts.run(0, "ifrit ca roles --dir /var/lib/ifrit-ca c --add db");
    hosts.wait_for(1, "ifrit members --role db --json", |output| json_lines(output).len() == 1);
}
