//! Starts the [clients](super::client) of a world, and runs their steps.

use super::{
    World,
    client::{
        self, ClientProcess, Disk, Machine, MachineState, Output, Service, Shared, Started,
        Virtual, VirtualHost, panics,
    },
    event::EventKind,
    groups::dns_name,
    process::Program,
    quic::tls::TlsRng,
};
use crate::rng::{Decision, Rng};
use ifrit_core::{Mono, Notification, SEEDS_MAX};
use ifrit_driver::{Builder, Client, host::Host, store::CERTIFICATE_FILE};
use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Instant,
};
use tempfile::TempDir;

/// The data directory of every client, on its own disk.
const DATA_DIR: &str = "/var/lib/ifrit";

/// A line that the user's program has added to a member's timeline.
#[derive(Clone, Debug)]
pub struct Annotation {
    pub(crate) at: Mono,
    pub(crate) member: usize,
    pub(crate) text: String,
}

/// What the clients of a world have in common.
#[derive(Debug)]
pub(crate) struct Clients {
    pub(crate) shared: Arc<Shared>,
    /// Whether the run continues after a task has panicked.
    pub(crate) allows_panics: bool,
    /// The panics of a scenario's program that the runner has yet to report.
    panics: Vec<String>,
    /// The notes of a scenario's program that the runner has yet to report.
    pub(crate) notes: Vec<Annotation>,
    disks: BTreeMap<usize, Disk>,
    /// Contains the directories of the members' applications. Created when the first client starts.
    dir: Option<TempDir>,
}

impl Clients {
    pub(super) fn new(origin: Instant) -> Self {
        Self {
            shared: Arc::new(Shared::new(origin)),
            allows_panics: false,
            panics: Vec::new(),
            notes: Vec::new(),
            disks: BTreeMap::new(),
            dir: None,
        }
    }

    pub(crate) fn disk(&mut self, member: usize) -> &Disk {
        self.disks.entry(member).or_default()
    }

    /// Returns `true` if any member's disk is full.
    pub(crate) fn has_full_disk(&self) -> bool {
        self.disks.values().any(Disk::is_filled)
    }

    /// Returns the path of an application's directory, which need not exist.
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
        let disk = self.clients.disk(node).clone();

        let process = &self.processes[node];
        let ip = process.addr.ip();
        let id = self.ca.is_none().then_some(process.id);
        let life = u64::from(self.schedule.generation(node)) + 1;
        let order = Rng(self.rng.bits(Decision::Run, node, 0, life));
        let state = MachineState::new(ip, id, process.clock.ahead_ms, order, self.now());
        let machine = Arc::new(Machine {
            member: node,
            has_audits: self.setup.has_audits,
            inbound_links: self.setup.inbound_links,
            shared: Arc::clone(&self.clients.shared),
            steps: Arc::clone(&self.steps),
            is_woken: false.into(),
            state: Mutex::new(state),
        });

        let shared = Arc::clone(&self.clients.shared);
        let host: Arc<dyn Host> = Arc::new(VirtualHost { shared, member: Some(node), ip, disk });
        let is_enrolled = host.exists(&Path::new(DATA_DIR).join(CERTIFICATE_FILE));
        let runtime = Virtual { machine: Arc::clone(&machine), host, dir: dir.as_path().into() };

        let mut builder = Builder::new(runtime).data_dir(DATA_DIR).bind(process.addr);
        if let Some(ca) = &self.ca {
            builder = ca.configure(builder, (&machine, ip), is_enrolled);
        } else {
            builder = builder.identity(self.node_identity(node));
            for seed in process.seeds.iter().take(SEEDS_MAX) {
                builder = builder.seed_addr(self.processes[*seed].addr);
            }
            for group in &process.seed_names {
                builder = builder.seed_addr(dns_name(group));
            }
        }
        if self.setup.has_silent_address {
            builder = self.advertised_addrs(node).into_iter().fold(builder, Builder::advertise);
        }

        let service =
            process.service.clone().unwrap_or_else(|| client::service(self.setup.program.clone()));
        let tls_rng = TlsRng::new(self.rng.bytes(Decision::Tls, node, life));
        let client = ClientProcess::new(&service, builder, tls_rng);
        if process.service.is_some() || self.has_program() {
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

        // The real CA chooses the id. Earlier ones still lead to this member.
        if let Some(id) = client.node().map(|node| node.view().me()).filter(|id| *id != process.id)
        {
            process.id = id;
            process.credentials.id = id;
            self.by_id.insert(id, node);
        }

        // A scenario's process ends with its event loop. In a `Simulation`, it may carry on.
        let has_exited = process.service.is_none() && client.has_ended();
        if has_exited {
            process.start_error = client.take_started().and_then(Result::err);
            self.failed_starts.extend(process.start_error.as_ref().map(|_| node));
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

        self.loads.broadcasts.on_duplicates(node, client.take_duplicates());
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
                Output::MessageStopped(to) => {
                    self.loads.stopped_messages.push((node, self.index(&to), self.now()))
                }
                Output::Note(text) if self.has_program() => self.clients.notes.push(Annotation {
                    at: self.schedule.now(),
                    member: node,
                    text,
                }),
                Output::Note(_) => {}
                Output::CallBegan => self.loads.calls_made += 1,
                Output::Called(call) => self.record_call(call),
                Output::Broadcast(topic, broadcast) => {
                    self.record_broadcast(node, topic, broadcast)
                }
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

    /// Reports the first panic of a task of `owner`: to the runner if there is one, or else by
    /// panicking, unless that is allowed.
    pub(crate) fn check_panics(&mut self, owner: impl fmt::Display, panics: &[String]) {
        let Some(first) = panics.first().filter(|_| !self.clients.allows_panics) else { return };
        if self.has_program() {
            let first = Vec::from_iter(first.lines().map(str::trim)).join(" ");
            return self.clients.panics.push(format!("{owner} {first}"));
        }

        let at = self.now().since(Mono::ORIGIN);
        panic!("seed {}, at {at:?}: a task of {owner} {first}", self.setup.seed);
    }

    /// Returns the panics of a scenario's program since the last call.
    pub(crate) fn take_panics(&mut self) -> Vec<String> {
        core::mem::take(&mut self.clients.panics)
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

    /// Returns `true` if a client's node has been given an input, and its event loop has yet to
    /// run.
    pub(crate) fn has_pending_step(&self, node: usize) -> bool {
        matches!(&self.processes[node].program, Some(Program::Client(client)) if client.is_woken())
    }

    /// Returns `true` if a member has a process, even one that still waits to start.
    pub(crate) fn has_process(&self, node: usize) -> bool {
        self.processes[node].program.is_some()
    }

    /// Returns `true` if `der` is the certificate on a client's disk.
    pub(crate) fn has_saved_certificate(&self, node: usize, der: &[u8]) -> bool {
        let path = Path::new(DATA_DIR).join(CERTIFICATE_FILE);
        let saved = self.clients.disks.get(&node).and_then(|disk| disk.read(&path).ok());
        saved == Some(ifrit_node::pki::pem("CERTIFICATE", der).into_bytes())
    }

    /// Returns the problems that a member's node has open.
    pub(crate) fn problems(&self, node: usize) -> impl Iterator<Item = &ifrit_node::OpenProblem> {
        self.processes[node].node().into_iter().flat_map(|node| node.problems().iter())
    }

    /// Crashes a client, and loses some of what it has not synced to its disk.
    pub(crate) fn lose_power(&mut self, node: usize) {
        let life = u64::from(self.schedule.generation(node));
        let mut rng = Rng(self.rng.bits(Decision::Run, node, 1, life));
        self.crash(node);
        self.clients.disk(node).lose_power(&mut rng);
    }

    /// Advances all wall clocks without simulating the time in between. All machines must be
    /// switched off.
    pub(crate) fn sleep(&mut self, span: core::time::Duration) {
        self.clients.shared.sleep(span);
        for process in &mut self.processes {
            process.clock.slept = self.clients.shared.slept();
        }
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
