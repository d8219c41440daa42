//! Starts the [clients](super::client) of a world, and runs their steps.

use super::{
    World,
    client::{
        self, ClientProcess, Host, HostState, Output, Service, Shared, Started, Virtual, panics,
    },
    event::EventKind,
    process::Program,
    quic::tls::TlsRng,
};
use crate::rng::{Decision, Rng};
use ifrit_core::{Mono, Notification, SEEDS_MAX};
use ifrit_driver::{Builder, Client};
use std::{
    fmt,
    path::PathBuf,
    sync::{Arc, Mutex},
    time::Instant,
};
use tempfile::TempDir;

/// What the clients of a world have in common.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) shared: Arc<Shared>,
    /// Whether the run continues after a task has panicked.
    pub(crate) allows_panics: bool,
    /// Contains the members' directories. Created when the first client starts.
    dir: Option<TempDir>,
}

impl Clients {
    pub(super) fn new(origin: Instant) -> Self {
        Self { shared: Arc::new(Shared::new(origin)), allows_panics: false, dir: None }
    }

    /// Returns the path of a member's directory, which need not exist.
    pub(super) fn dir(&mut self, member: usize) -> PathBuf {
        let create = || tempfile::tempdir().expect("failed to create a temporary directory");
        self.dir.get_or_insert_with(create).path().join(member.to_string())
    }
}

impl World {
    /// Creates the process of a client, with its identity, directory, address and seeds.
    pub(super) fn spawn_client(&mut self, node: usize) -> ClientProcess {
        let dir = self.clients.dir(node);
        std::fs::create_dir_all(&dir).expect("failed to create the member's directory");
        self.clients.shared.set_now(self.now());

        let process = &self.processes[node];
        let life = u64::from(self.schedule.incarnation(node)) + 1;
        let order = Rng(self.rng.bits(Decision::Run, node, 0, life));
        let state = HostState::new(process.addr.ip(), process.clock.ahead_ms, order, self.now());
        let host = Arc::new(Host {
            member: node,
            id: process.id,
            has_audits: self.setup.has_audits,
            shared: Arc::clone(&self.clients.shared),
            steps: Arc::clone(&self.steps),
            is_woken: false.into(),
            state: Mutex::new(state),
        });

        let mut builder = Builder::new(Virtual { host, dir: dir.as_path().into() })
            .identity(self.node_identity(node))
            .data_dir(dir.join("ifrit"))
            .bind(process.addr);
        if self.setup.has_silent_address {
            builder = self.advertised_addrs(node).into_iter().fold(builder, Builder::advertise);
        }
        for seed in process.seeds.iter().take(SEEDS_MAX) {
            builder = builder.seed_addr(self.processes[*seed].addr);
        }

        let service = process.service.clone().unwrap_or_else(client::service);
        let tls_rng = TlsRng::new(self.rng.bytes(Decision::Tls, node, life));
        let client = ClientProcess::new(&service, builder, tls_rng);
        if process.service.is_some() {
            client.watch_tasks();
        }
        client
    }

    /// Runs a client's tasks until they are idle, and carries out what they have done.
    pub(super) fn step_client(&mut self, node: usize) {
        let now = self.now();
        let process = &mut self.processes[node];
        let Some(Program::Client(client)) = &mut process.program else { return };

        self.clients.shared.set_now(now);
        self.journal.on_event();
        let ((), panics) = panics::collect(|| client.step(now));
        if let Some(at) = client.booted_at() {
            process.clock.boot(at);
        }

        // A scenario's process ends with its event loop. A user's program may carry on.
        let has_exited = process.service.is_none() && client.node().is_none();
        if has_exited {
            process.start_error = client.take_started().and_then(Result::err);
        }
        self.check_panics(format_args!("member {node}"), &panics);
        self.drain_actions(node);
        if has_exited {
            self.crash(node);
        }
        self.wake_clients();
    }

    /// Carries out what a client has done, and schedules its next step.
    pub(super) fn drain_client(&mut self, node: usize, client: &mut ClientProcess) {
        if let Some(inner) = client.node() {
            self.charge_node(node, inner);
        }

        for output in client.take_outputs() {
            match output {
                Output::Bound(addr) => _ = self.by_addr.insert(addr, node),
                Output::Send { from, to, bytes } => {
                    self.processes[node].packets_sent += 1;
                    let number = self.processes[node].packets_sent;
                    self.send_udp(node, (from, to), None, &bytes, number);
                }
                Output::Notify(notice) => {
                    client.unsent -= usize::from(matches!(notice, Notification::Sent { .. }));
                    self.observe(node, notice);
                }
                Output::Greeted(token, result) => _ = self.greetings.end(node, token, result),
                Output::Called(call) => self.loads.calls.push(call),
                Output::Left(departure) => self.loads.departures.push(departure),
            }
        }

        let due = client.next_step(self.now());
        if let Some(at) = self.processes[node].timer.set(due) {
            self.schedule.enqueue(node, at, EventKind::Wake);
        }
    }

    /// Schedules a step for each client whose tasks something outside it has woken.
    pub(crate) fn wake_clients(&mut self) {
        self.clients.shared.wake_runnable();
        for node in self.clients.shared.take_woken() {
            self.drain_actions(node);
        }
    }

    /// Panics if a task of `owner` has, unless that is allowed.
    pub(crate) fn check_panics(&self, owner: impl fmt::Display, panics: &[String]) {
        if let Some(first) = panics.first().filter(|_| !self.clients.allows_panics) {
            let at = self.now().since(Mono(0));
            panic!("seed {}, at {at:?}: a task of {owner} {first}", self.setup.seed);
        }
    }

    /// Makes a member run `service` from its next start on, instead of the scenarios' application.
    pub(crate) fn set_service(&mut self, node: usize, service: Service) {
        self.processes[node].service = Some(service);
    }

    /// Returns the result of a member's start once it is known, but a successful one only once.
    pub(crate) fn take_started(&mut self, node: usize) -> Option<Started> {
        let process = &mut self.processes[node];
        let Some(Program::Client(client)) = &mut process.program else { return None };

        let started = client.take_started()?;
        if let Ok((client, _)) = &started {
            // The service may have chosen another port.
            process.addr = client.local_addr();
        }
        Some(started)
    }

    /// Returns `true` if a client's node has been given an input, and its event loop has yet to run.
    pub(crate) fn has_pending_step(&self, node: usize) -> bool {
        matches!(&self.processes[node].program, Some(Program::Client(client)) if client.is_woken())
    }

    /// Returns the reason why the last client of a member has failed to start.
    pub(crate) fn start_error(&self, node: usize) -> Option<&str> {
        self.processes[node].start_error.as_deref()
    }

    /// Returns the client of a member that has started, and has not crashed.
    pub(crate) fn client(&self, node: usize) -> Option<&Client> {
        match &self.processes[node].program {
            Some(Program::Client(process)) => process.client(),
            _ => None,
        }
    }
}
