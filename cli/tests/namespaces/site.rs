//! A test cluster with the CA in a lab's hub and the agents on its hosts.

use super::hosts::{HUB, Lab, unavailable_reason};
use crate::common::{Agent, Ca, Process, World, ifrit, wait_with_context};
use serde_json::Value;
use std::process::Command;

/// A test cluster. The field order determines the drop order.
pub(crate) struct Site {
    pub(crate) agents: Vec<Agent>,
    /// `ifrit monitor` processes by agent index, kept after an agent exits so that no events are
    /// lost.
    monitors: Vec<(usize, Process)>,
    pub(crate) ca: Ca,
    pub(crate) lab: Lab,
    pub(crate) world: World,
}

impl Site {
    /// Creates a site with a running CA and no agents. Panics if namespaces are unavailable.
    pub(crate) fn new(hosts: usize) -> Self {
        // Use few rings for fast crash detection, and a long patience to tolerate a busy machine.
        Self::with_params(hosts, &["--members", "8", "--preset", "local", "--patience", "4s"])
    }

    /// Like [`Self::new`], but with custom `ca init` flags.
    pub(crate) fn with_params(hosts: usize, cluster: &[&str]) -> Self {
        if let Some(reason) = unavailable_reason() {
            panic!("network namespaces need root, ip and nft: {reason}");
        }
        let (lab, world) = (Lab::new(hosts), World::new());
        let dir = world.path("ca").to_str().unwrap().to_owned();
        world.ok(&[&["ca", "init", "--dir", &dir], cluster].concat());
        let mut site = Self {
            agents: Vec::new(),
            monitors: Vec::new(),
            ca: Ca { dir, port: 8300, process: None },
            lab,
            world,
        };
        site.serve();
        site
    }

    /// Creates a site with one agent per host and waits until their views converge.
    pub(crate) fn joined(hosts: usize) -> Self {
        let mut site = Self::new(hosts);
        for host in 0..hosts {
            site.join(host, &[]);
        }
        site.wait_all_live();
        site
    }

    pub(crate) fn serve(&mut self) {
        self.serve_with(ifrit());
    }

    /// Like [`Self::serve`], but with a custom command that wraps [`ifrit`].
    pub(crate) fn serve_with(&mut self, mut serve: Command) {
        serve.args(["ca", "serve", "--dir", &self.ca.dir, "--listen", &format!("{HUB}:8300")]);
        let serve = self.lab.in_hub(&serve);
        self.ca.process = Some(Process::spawn(&self.world, "ca", serve).serving());
    }

    /// Enrols a new agent on `host`.
    pub(crate) fn join(&mut self, host: usize, args: &[&str]) {
        let command = self.lab.on(host, &ifrit());
        self.join_with(command, args);
    }

    /// Like [`Self::join`], but with a custom command that wraps [`ifrit`].
    pub(crate) fn join_with(&mut self, command: Command, args: &[&str]) {
        let invite = self.ca.invite(&self.world, &[]);
        let name = format!("agent{}", self.agents.len());
        let agent = self.launch(command, &name, &[&["--join", &invite], args].concat()).started();
        self.agents.push(agent);
    }

    /// Starts an agent that listens on all interfaces.
    pub(crate) fn launch(&self, command: Command, name: &str, args: &[&str]) -> Agent {
        let listens = args.contains(&"--listen");
        let listen: &[&str] = if listens { &[] } else { &["--listen", "0.0.0.0:8301"] };
        self.world.agent_with(command, name, &[listen, args].concat())
    }

    /// Stops an agent as systemd does for a restart.
    pub(crate) fn stop(&mut self, agent: usize) {
        self.agents[agent].process.signal("-USR2");
        assert_eq!(self.agents[agent].process.wait(), Some(0));
    }

    /// Restarts a stopped agent on `host`.
    pub(crate) fn start(&mut self, agent: usize, host: usize, args: &[&str]) {
        let command = self.lab.on(host, &ifrit());
        self.start_with(command, agent, args);
    }

    /// Like [`Self::start`], but with a custom command that wraps [`ifrit`].
    pub(crate) fn start_with(&mut self, command: Command, agent: usize, args: &[&str]) {
        self.agents[agent] = self.launch(command, &format!("agent{agent}"), args).started();
    }

    /// Waits until every agent sees all agents as live.
    pub(crate) fn wait_all_live(&self) {
        for agent in &self.agents {
            agent.wait_for_live(&self.world, self.agents.len());
        }
    }

    /// Starts recording an agent's events.
    pub(crate) fn watch(&mut self, agent: usize) {
        let args = ["monitor", "--json", "--dir", self.agents[agent].dir()];
        let monitor = Process::start(&self.world, &format!("monitor{agent}"), &args);
        self.monitors.push((agent, monitor));
        self.wait_for_event("the monitor is subscribed", |by, event| {
            by == agent && event["event"] == "watching"
        });
    }

    /// Returns all recorded events, each with the index of the reporting agent.
    pub(crate) fn events(&self) -> Vec<(usize, Value)> {
        let events_of = |(agent, monitor): &(usize, Process)| {
            monitor.lines().into_iter().map(|event| (*agent, event)).collect::<Vec<_>>()
        };
        self.monitors.iter().flat_map(events_of).collect()
    }

    pub(crate) fn wait_for_event(&self, description: &str, wanted: impl Fn(usize, &Value) -> bool) {
        wait_with_context(
            description,
            || self.events().iter().any(|(agent, event)| wanted(*agent, event)).then_some(()),
            || {
                format!(
                    "{:#?}",
                    self.agents.iter().map(|agent| agent.process.output()).collect::<Vec<_>>()
                )
            },
        );
    }

    /// Returns all recorded events that report a member as down.
    pub(crate) fn failure_events(&self) -> Vec<(usize, Value)> {
        let events = self.events().into_iter();
        events.filter(|(_, event)| event["event"] == "down").collect()
    }
}
