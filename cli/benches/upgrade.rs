//! A rolling upgrade from the previous release, with traffic through Traefik and HAProxy:
//! `bash .ci/run upgrade`.
//!
//! It follows docs/agent/deployment.md, once with the CA first and once with the CA last. Halfway,
//! one member of each version crashes, and one of each version enrols. At the end, one agent is
//! rolled back and upgraded again. The test fails if a request fails, an identity changes, or a
//! running member is reported down.
//!
//! `PREVIOUS_BINARY` is the path of the previous release's `ifrit`. Without it, both versions are
//! the current one, and this is a rolling restart.
#![expect(clippy::unwrap_used, reason = "a benchmark should panic on failure")]

#[path = "../tests/common/mod.rs"]
mod common;
mod proxy;

use common::{Agent, Process, World, free_port, http::App, ifrit, pause, wait_with_context};
use proxy::{Meter, Proxy};
use serde_json::json;
use std::{fs, path::PathBuf, process::Command, time::Duration};

/// The first host runs the proxies' agent, and the others a backend each.
const HOSTS: usize = 5;
/// Time for which the cluster is watched after each step. A crash is reported sooner than that.
const SETTLE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq)]
enum Version {
    Previous,
    Current,
}

impl Version {
    fn command(self) -> Command {
        match (self, previous_binary()) {
            (Self::Previous, Some(binary)) => Command::new(binary),
            (Self::Previous, None) | (Self::Current, _) => ifrit(),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Order {
    CaFirst,
    CaLast,
}

fn previous_binary() -> Option<PathBuf> {
    std::env::var_os("PREVIOUS_BINARY").map(PathBuf::from)
}

fn main() {
    match previous_binary() {
        Some(binary) => println!("Rolling upgrade from {}.\n", binary.display()),
        None => println!("Rolling restart: PREVIOUS_BINARY is not set, so no version changes.\n"),
    }

    println!("| order | step | failed requests: Traefik | HAProxy |\n|---|---|---|---|");
    upgrade(Order::CaFirst);
    upgrade(Order::CaLast);
}

fn upgrade(order: Order) {
    let mut cluster = UpgradeBench::new();
    let proxies = Proxy::start_both(&cluster.world, cluster.consul_port, cluster.dns_port);
    for proxy in &proxies {
        cluster.backends.iter().for_each(|backend| proxy.wait_until_routed(backend));
    }

    let meters = proxies.each_ref().map(Proxy::meter);
    let verify = |cluster: &mut UpgradeBench, step: &str| {
        cluster.wait_until_all_are_live();
        pause(SETTLE);

        let [traefik, haproxy] = meters.each_ref().map(Meter::take);
        println!("| {order:?} | {step} | {traefik} | {haproxy} |");
        assert!(traefik.is_flawless() && haproxy.is_flawless(), "requests have failed");
        assert_eq!(cluster.take_down_reports(), [""; 0], "a running member was reported down");
    };

    // The proxies' agent is upgraded first in one order, and last in the other.
    let mut hosts = Vec::from_iter(0..HOSTS);
    if order == Order::CaFirst {
        cluster.restart_ca(Version::Current);
        verify(&mut cluster, "upgrade of the CA");
    } else {
        hosts.reverse();
    }

    let (first_half, second_half) = hosts.split_at(HOSTS / 2);
    for &host in first_half {
        cluster.restart(host, Version::Current);
        verify(&mut cluster, &format!("upgrade of agent {host}"));
    }

    for (host, version) in [(first_half[1], Version::Current), (second_half[0], Version::Previous)]
    {
        cluster.crash_and_restart(host, version);
        verify(&mut cluster, &format!("crash of agent {host} ({version:?})"));
    }
    for version in [Version::Previous, Version::Current] {
        cluster.enrol_and_leave(version);
        verify(&mut cluster, &format!("enrolment ({version:?})"));
    }

    for &host in second_half {
        cluster.restart(host, Version::Current);
        verify(&mut cluster, &format!("upgrade of agent {host}"));
    }
    if order == Order::CaLast {
        cluster.restart_ca(Version::Current);
        verify(&mut cluster, "upgrade of the CA");
    }

    cluster.restart(1, Version::Previous);
    verify(&mut cluster, "rollback of agent 1");

    cluster.restart(1, Version::Current);
    cluster.crash_and_restart(1, Version::Current);
    verify(&mut cluster, "second upgrade, and crash of agent 1");
}

/// The field order determines the drop order.
struct UpgradeBench {
    agents: Vec<Agent>,
    /// For each agent, the length of the part of its log that has been searched for reports.
    searched: Vec<usize>,
    backends: Vec<App>,
    ca: Option<Process>,
    ca_version: Version,
    ca_port: u16,
    consul_port: u16,
    dns_port: u16,
    world: World,
}

impl UpgradeBench {
    /// Starts a cluster that runs the previous version throughout.
    fn new() -> Self {
        let mut cluster = Self {
            agents: Vec::new(),
            searched: vec![0; HOSTS],
            backends: (1..HOSTS).map(|_| App::start()).collect(),
            ca: None,
            ca_version: Version::Previous,
            ca_port: free_port(),
            consul_port: free_port(),
            dns_port: free_port(),
            world: World::new(),
        };
        cluster.run_ca_command(&["init"]);
        cluster.restart_ca(Version::Previous);

        for host in 0..HOSTS {
            cluster.configure(host);
            cluster.agents.push(cluster.start(host, Version::Previous));
        }
        cluster.wait_until_all_are_live();
        cluster
    }

    fn path(&self, name: &str) -> String {
        self.world.path(name).display().to_string()
    }

    /// Runs a subcommand of `ifrit ca`, whose version must be the CA's. Returns its output.
    fn run_ca_command(&self, args: &[&str]) -> String {
        let mut command = self.ca_version.command();
        let output =
            command.arg("ca").args(args).args(["--dir", &self.path("ca")]).output().unwrap();
        assert!(output.status.success(), "{args:?}: {output:?}");
        String::from_utf8(output.stdout).unwrap().trim().to_owned()
    }

    fn restart_ca(&mut self, version: Version) {
        if let Some(mut ca) = self.ca.take() {
            ca.signal("-TERM");
            ca.wait();
        }

        let mut command = version.command();
        command.args(["ca", "serve", "--dir", &self.path("ca")]);
        command.arg(format!("--listen=127.0.0.1:{}", self.ca_port));
        self.ca = Some(Process::spawn(&self.world, "ca", command).serving());
        self.ca_version = version;
    }

    /// Writes a host's settings, which both versions then read.
    fn configure(&self, host: usize) {
        let mut settings = json!({ "join": self.run_ca_command(&["invite", "--role", "web"]) });
        if host == 0 {
            settings["consul_api"] = self.consul_port.into();
            settings["dns"] = self.dns_port.into();
        } else {
            let port = self.backends[host - 1].port;
            settings["service"] = json!([{ "name": "web", "port": port, "tags": ["public"], "check": { "http": "/" } }]);
        }

        fs::write(self.path(&format!("{host}.toml")), toml::to_string(&settings).unwrap()).unwrap();
    }

    /// Starts a host's agent. One that has run before keeps its address, and must keep its id.
    fn start(&self, host: usize, version: Version) -> Agent {
        let config = self.path(&format!("{host}.toml"));
        let previous = self.agents.get(host);

        let mut args = vec!["--config", &config];
        args.extend(previous.iter().flat_map(|previous| ["--listen", &previous.addr]));
        let agent =
            self.world.agent_with(version.command(), &format!("agent{host}"), &args).started();

        assert!(
            previous.is_none_or(|previous| previous.id == agent.id),
            "the identity has changed"
        );
        agent
    }

    fn replace(&mut self, host: usize, version: Version) {
        self.agents[host] = self.start(host, version);
        self.searched[host] = 0;
    }

    /// Restarts an agent in place, as the package's upgrade does.
    fn restart(&mut self, host: usize, version: Version) {
        self.agents[host].process.signal("-USR2");
        assert_eq!(self.agents[host].process.wait(), Some(0));
        self.replace(host, version);
    }

    /// Kills an agent without a supervisor, checks that each other agent reports it once, and
    /// starts it again.
    fn crash_and_restart(&mut self, host: usize, version: Version) {
        self.wait_until_all_are_live();
        let id = self.agents[host].id.clone();
        self.agents[host].process.kill();

        let mut reports = Vec::new();
        let all_have_reported = || {
            reports.extend(self.take_down_reports());
            (reports.len() >= HOSTS - 1).then_some(())
        };
        common::wait_for("all other agents report the crash", all_have_reported);

        let subject = format!("{} is down", &id[..10]);
        assert_eq!(reports.len(), HOSTS - 1, "{reports:#?}");
        assert!(reports.iter().all(|line| line.contains(&subject)), "{reports:#?}");
        self.replace(host, version);
    }

    /// Enrols a further member with the CA of the moment, waits until all agents see it live, and
    /// lets it leave.
    fn enrol_and_leave(&self, version: Version) {
        let args = ["--join", &self.run_ca_command(&["invite"])];
        let name = format!("newcomer-{version:?}");
        let mut newcomer = self.world.agent_with(version.command(), &name, &args).started();

        for agent in self.agents.iter().chain([&newcomer]) {
            wait_for_live(agent, HOSTS + 1);
        }

        newcomer.process.signal("-TERM");
        assert_eq!(newcomer.process.wait(), Some(0));
    }

    fn wait_until_all_are_live(&self) {
        self.agents.iter().for_each(|agent| wait_for_live(agent, HOSTS));
    }

    /// Returns the lines that have reported a member down since the last call.
    fn take_down_reports(&mut self) -> Vec<String> {
        let mut reports = Vec::new();
        for (agent, searched) in self.agents.iter().zip(&mut self.searched) {
            let log = log(agent);
            let end = log.rfind('\n').map_or(0, |last| last + 1);

            let lines = log[*searched..end].lines();
            reports.extend(lines.filter(|line| line.contains("event=down")).map(String::from));
            *searched = end;
        }
        reports
    }
}

fn log(agent: &Agent) -> String {
    let [_, stderr] = agent.process.output();
    stderr
}

/// Asks through the API, because the command talks only to agents of its own version.
fn wait_for_live(agent: &Agent, count: usize) {
    let lists_all = || {
        let response = agent.api("GET members?state=live", "");
        (response.json().as_array()?.len() == count).then_some(())
    };
    wait_with_context("the agent lists all members", lists_all, || log(agent));
}
