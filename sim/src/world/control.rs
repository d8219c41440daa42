//! Operations that tests and scenarios perform on a world.

use super::{
    World,
    client::panics,
    cpu::Cpu,
    disk::Disk,
    event::EventKind,
    interceptor::{Adversary, AdversaryStats, Interceptor},
    net::Capacity,
    process::{Process, Program, WakeTimer},
    quic::{QuicNode, Stack, tls::TlsRng},
    state_machine::ProcessInit,
};
use crate::rng::Decision;
use core::net::SocketAddr;
use core::time::Duration;
use ifrit_core::{
    Command, Config, Input, LocalIdentity, Mono, Now, PersistedState, RngSeed, Seeds, SetValue,
    Wall,
    certificate::{Grant, GrantError},
    crypto::P256Signer,
    internals::SharedView,
    params::{ClusterParams, Params},
    view::State,
};
use ifrit_driver::store::{CERTIFICATE_FILE, KEY_FILE, ROOT_FILE};
use ifrit_node::{Node, NodeConfig, NodeEvent, pki::Identity};
use std::sync::Arc;

/// Delay between a member announcing its departure and its process exiting.
const LEAVE_DELAY: Duration = Duration::from_secs(2);

/// Process control.
impl World {
    /// Starts a stopped member from its persisted state. The member exits immediately if its
    /// persisted state shows that it is revoked.
    pub fn start(&mut self, node: usize) {
        if self.schedule.is_stopped(node) {
            let stored = self.disk(node);
            self.start_with(node, stored, &self.empty_view.clone());
        }
    }

    /// Starts a stopped member with the given persisted state and view.
    pub(super) fn start_with(&mut self, node: usize, stored: PersistedState, view: &SharedView) {
        let has_records = !stored.records.is_empty();
        let program = match self.setup.stack {
            Stack::Core => {
                let init = self.process_init(node, stored, view.clone());
                (self.setup.spawn)(init).map(Program::Core)
            }
            Stack::Node => self.spawn_quic(node, stored).map(|quic| Program::Quic(Box::new(quic))),
            Stack::Client => Some(Program::Client(Box::new(self.spawn_client(node)))),
        };
        if program.is_none() {
            self.schedule.stop(node);
            return;
        }

        self.schedule.start(node);
        let now = self.now();
        self.processes[node].uptime.start(now);
        self.processes[node].program = program;
        self.processes[node].start_error = None;

        // A client reads its own directory, in its first step.
        self.step_client(node);
        self.start_flows(node);
        let from_disk = has_records || self.setup.stack == Stack::Client;
        let remembered = if from_disk { self.known_to(node) } else { Vec::new() };

        let process = &mut self.processes[node];
        process.had_records = has_records || !remembered.is_empty() || !view.is_empty();
        process.remembered = remembered;

        self.drain_actions(node);
        if self.processes[node].adversary.is_some() {
            self.schedule.enqueue(node, now, EventKind::AdversaryWake);
        }
    }

    /// Returns the other members in the view of `node` that have not left.
    fn known_to(&self, node: usize) -> Vec<usize> {
        let Some(member) = self.running_member(node) else { return Vec::new() };
        let view = member.view();
        view.members()
            .filter(|known| known.state != State::Left)
            .filter_map(|known| self.find(&known.id))
            .filter(|known| *known != node)
            .collect()
    }

    /// Returns the initial state for a core starting at the current time.
    pub(super) fn process_init(
        &self,
        node: usize,
        stored: PersistedState,
        view: SharedView,
    ) -> ProcessInit {
        let Process { credentials, seeds, clock, .. } = &self.processes[node];
        let life = u64::from(self.schedule.generation(node));

        let mut config = Config::new(self.pki.root().clone());
        config.has_packets = self.setup.has_packets;
        config.addrs = self.advertised_addrs(node);
        config.seeds = Seeds::named(u16::try_from(seeds.len()).expect("seed count fits in u16"));
        config.verifier = self.pki.verifier();

        ProcessInit {
            index: node,
            config,
            identity: LocalIdentity {
                certificate: credentials.certificate.clone(),
                signer: self.pki.signer(&credentials.scalar),
            },
            stored,
            view,
            seed: RngSeed(self.rng.bytes(Decision::Run, node, life)),
            now: clock.at(self.now()),
            has_audits: self.setup.has_audits,
            inbound_links: self.setup.inbound_links,
        }
    }

    /// Returns the addresses that a member advertises when it starts.
    pub(crate) fn advertised_addrs(&self, node: usize) -> Vec<SocketAddr> {
        /// Members' ports only ever grow, so none listens on this one.
        const SILENT_PORT: u16 = 9;

        let addr = self.processes[node].addr;
        let silent = self.setup.has_silent_address.then(|| SocketAddr::new(addr.ip(), SILENT_PORT));
        silent.into_iter().chain([addr]).collect()
    }

    pub(super) fn node_identity(&self, node: usize) -> Identity {
        let credentials = &self.processes[node].credentials;
        let signer = P256Signer::from_scalar(&credentials.scalar).expect("scalar is valid");
        Identity::new(self.pki.root().der(), &credentials.certificate, signer)
            .expect("simulated certificates are valid")
    }

    fn spawn_quic(&self, node: usize, stored: PersistedState) -> Option<QuicNode> {
        let Process { seeds, clock, .. } = &self.processes[node];
        let life = u64::from(self.schedule.generation(node)) + 1;
        let mut config = NodeConfig::new(self.node_identity(node));
        config.batches_packets = true;
        config.verifier = std::sync::Arc::new(super::quic::verifier::SharedVerifier);
        config.addrs = self.advertised_addrs(node);
        config.seeds = seeds.iter().map(|seed| self.processes[*seed].addr.to_string()).collect();
        config.stored = stored;
        // The simulated disk does not record the first start.
        config.broadcast_history = true;
        config.seed = RngSeed(self.rng.bytes(Decision::Run, node, life));

        let tls_rng = TlsRng::new(self.rng.bytes(Decision::Tls, node, life));
        let steps = (node, Arc::clone(&self.steps));
        let mut quic =
            QuicNode::start(config, self.quic_origin, clock.at(self.now()), tls_rng, steps)?;
        if !self.setup.has_audits {
            quic.disable_audits();
        }
        if let Some(max) = self.setup.inbound_links {
            quic.with(|node| node.limit_inbound_links(max));
        }
        Some(quic)
    }

    /// Terminates a process abruptly. Its disk is preserved.
    pub fn crash(&mut self, node: usize) {
        let now = self.now();
        self.schedule.stop(node);
        self.net.reset_endpoint(node);
        self.greetings.on_exit(node);

        let process = &mut self.processes[node];
        process.uptime.stop(now);
        process.past = process.activity();
        process.timer = WakeTimer::default();

        // A client's tasks run their destructors.
        if let Some(Program::Client(client)) = process.program.take() {
            self.clients.disk(node).kill();
            let ((), panics) = panics::collect(|| drop(client));
            self.check_panics(format_args!("member {node}"), &panics);
        }
    }

    /// Stops a process without leaving. A full node closes its links first, unless it is paused.
    pub fn stop(&mut self, node: usize) {
        match &self.processes[node].program {
            _ if !self.schedule.is_running(node) => {}
            Some(Program::Client(client)) => {
                client.stop();
                self.step_client(node);
            }
            _ => _ = self.with_node(node, |node, now| node.close(now)),
        }
        self.crash(node);
    }

    /// Crashes a member and restarts it from its disk.
    pub fn restart(&mut self, node: usize) {
        self.crash(node);
        self.start(node);
    }

    /// Crashes a member and restarts it from a different disk, such as an old backup.
    pub fn restart_with_disk(&mut self, node: usize, disk: PersistedState) {
        self.crash(node);
        self.processes[node].disk = Disk::new(disk);
        self.start(node);
    }

    /// Moves a stopped member to a new port. Packets to its old address are lost without a
    /// response. Bare cores that have it as a seed find it there, as they would through a host
    /// name.
    pub fn change_address(&mut self, node: usize) {
        let addr = &mut self.processes[node].addr;
        self.by_addr.remove(addr);
        addr.set_port(addr.port() + 1);
        self.by_addr.insert(*addr, node);
        self.publish_names();

        for peer in 0..self.len() {
            self.net.sever(node, peer);
        }
    }

    /// Empties the disk of a stopped member. It keeps its identity.
    ///
    /// # Panics
    /// Panics if a client's directory cannot be removed.
    pub fn erase_disk(&mut self, node: usize) {
        self.processes[node].disk = Disk::default();

        if self.setup.stack == Stack::Client {
            self.clients.disk(node).erase_except(&[KEY_FILE, CERTIFICATE_FILE, ROOT_FILE, "ca"]);
            let dir = self.clients.dir(node);
            if dir.exists() {
                std::fs::remove_dir_all(dir).expect("failed to remove the member's directory");
            }
        }
    }

    /// Drops all further packets of a member's current links, without telling either end, like a
    /// firewall that has lost its state. Probes and new links work.
    pub fn sever(&mut self, node: usize) {
        self.net.flows.sever(node);
        for peer in 0..self.len() {
            self.net.sever(node, peer);
        }
    }

    /// Returns the current contents of a member's disk.
    pub fn disk(&self, node: usize) -> PersistedState {
        self.processes[node].disk.read(&self.identity(node))
    }

    /// Makes a member leave gracefully, and runs the world until its process exits two seconds
    /// later.
    pub fn leave(&mut self, node: usize) {
        self.start_leaving(node);
        self.run_for(LEAVE_DELAY);
    }

    /// Makes a member start leaving gracefully. Its process exits two seconds later, or a client's
    /// as soon as it has left.
    pub fn start_leaving(&mut self, node: usize) {
        if let Some(Program::Client(client)) = &self.processes[node].program {
            // A client's process ends with its event loop.
            client.leave();
            self.wake_clients();
            return;
        }

        // The command fails if the member is already leaving.
        self.command(node, Command::Leave).ok();
        self.schedule.enqueue(node, self.now() + LEAVE_DELAY, EventKind::Stop);
    }

    /// Pauses a member's machine for `span`. Incoming events are queued. The clocks keep running,
    /// so the first event after resuming is an overdue wake-up. Returns `false`, and does nothing,
    /// if the member is stopped or already paused.
    pub fn pause(&mut self, node: usize, span: Duration) -> bool {
        let is_running = self.schedule.is_running(node);
        if is_running {
            self.pause_until(node, self.now() + span);
        }
        is_running
    }

    /// Pauses a started member until `at`, even if it is already paused.
    pub(crate) fn pause_until(&mut self, node: usize, at: Mono) {
        if self.schedule.is_running(node) {
            self.schedule.pause(node);
        }
        self.processes[node].paused_until = at;
        self.schedule.enqueue(node, at, EventKind::Resume);
    }

    pub(crate) fn is_paused(&self, node: usize) -> bool {
        self.now() < self.processes[node].paused_until
    }

    pub(super) fn resume(&mut self, node: usize) {
        if self.is_paused(node) {
            return;
        }

        let mut backlog = self.schedule.resume(node);
        if self.setup.stack == Stack::Client {
            // Its event loop finds all of these packets in the socket when it next runs.
            backlog.make_contiguous().sort_by_key(|event| !event.kind.is_packet());
        } else {
            self.deliver_event(node, Input::Wake);
        }

        for event in backlog {
            self.handle(event);
        }
    }

    /// Limits the number of packets that a member's socket holds while the member is paused, or
    /// waits for a CPU.
    pub fn limit_receive_buffer(&mut self, packets: usize) {
        self.schedule.limit_receive_buffer(packets);
    }

    /// Limits the CPU time of members from now on.
    pub fn limit_cpu(&mut self, cpu: Cpu) {
        self.start_cpu_accounting(Some(cpu));
    }

    /// Gives one member a fraction of a core from now on, or lifts its limit.
    pub(crate) fn set_cpu_share(&mut self, node: usize, share: Option<f64>) {
        if share.is_some() && !self.schedule.is_cpu_limited() {
            self.start_cpu_accounting(None);
        }
        self.schedule.set_cpu_share(node, share);
    }

    fn start_cpu_accounting(&mut self, cpu: Option<Cpu>) {
        self.schedule.limit_cpu(cpu, self.params().max_round_trip);

        // No event is being handled, so this only records the work done so far as a baseline.
        for (node, process) in self.processes.iter().enumerate() {
            let work = match process.node() {
                Some(inner) => super::cpu::node_work(inner),
                None => {
                    process.member().map_or(0, |member| super::cpu::core_work(&member.counters()))
                }
            };
            self.schedule.charge_total(node, work);
        }
    }

    /// Calls `act` on a full node, as its application would. Returns `None` if the node is not
    /// running.
    pub fn with_node<T>(
        &mut self,
        index: usize,
        act: impl FnOnce(&mut Node, Now) -> T,
    ) -> Option<T> {
        let now = self.clocks(index);
        let result = self.processes[index].with_node(|node| act(node, now))?;
        self.drain_actions(index);
        Some(result)
    }

    /// Returns the events that a full node's application has received since the last call,
    /// excluding membership updates.
    pub fn take_node_events(&mut self, index: usize) -> Vec<NodeEvent> {
        match &mut self.processes[index].program {
            Some(Program::Quic(quic)) => quic.take_events(),
            _ => Vec::new(),
        }
    }
}

/// Application actions.
impl World {
    /// Makes a member publish a value, or remove it if `value` is `None`.
    ///
    /// # Panics
    /// Panics if the member rejects the value.
    pub fn publish(&mut self, node: usize, key: &str, value: Option<&[u8]>) {
        let change = SetValue::new(key, value.map(<[u8]>::to_vec));
        self.command(node, Command::SetValues(vec![change]))
            .expect("member is running and value is small enough");
    }
}

/// Control of the members' environment.
impl World {
    /// Partitions the network; see [`Conditions::partition`](crate::world::Conditions::partition).
    /// A [twin](Self::start_twin) is placed on the side after that of its original.
    pub fn partition(&mut self, groups: &[Vec<usize>], oneway: bool) {
        let mut groups = groups.to_vec();
        for (original, twin) in &self.twins {
            let side = groups.iter().position(|group| group.contains(original));
            if let Some(next) = groups.get_mut(side.map_or(0, |side| side + 1)) {
                next.push(*twin);
            }
        }
        self.net.conditions.partition(&groups, oneway);
        if let Some(ca) = &self.ca {
            ca.partition(&groups);
        }
    }

    /// Limits the bytes per second that a member can send from now on, or lifts its limit.
    pub fn set_bandwidth(&mut self, node: usize, bytes_per_second: Option<u64>) {
        let tolerated_delay = || tolerated_delay(&self.cluster);
        self.net.set_bandwidth(node, bytes_per_second, tolerated_delay, self.schedule.now());
    }

    /// Makes members share an uplink and a downlink to all other members. `None` means unlimited.
    ///
    /// # Panics
    /// Panics if one of the members is at another site.
    pub fn add_site(
        &mut self,
        members: &[usize],
        uplink: Option<Capacity>,
        downlink: Option<Capacity>,
    ) {
        self.net.add_site(members, uplink, downlink, tolerated_delay(&self.cluster));
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        self.net.conditions.heal();
        if let Some(ca) = &self.ca {
            ca.partition(&[]);
        }
    }

    /// Sets the offset of a member's wall clock from world time. Negative values set the clock
    /// back.
    pub fn skew(&mut self, node: usize, ahead_ms: i64) {
        let process = &mut self.processes[node];
        process.clock.ahead_ms = ahead_ms;
        if let Some(Program::Client(client)) = &process.program {
            client.skew(ahead_ms);
        }
    }

    /// Sets the seeds that `node` uses from its next start onwards.
    pub fn set_seeds(&mut self, node: usize, seeds: Vec<usize>) {
        self.processes[node].seeds = seeds;
        self.processes[node].seed_names.clear();
    }

    /// Renews a member's certificate so that it expires after `valid`, according to the world's
    /// wall clock.
    pub fn renew_certificate(&mut self, node: usize, valid: Duration) {
        self.certify(node, self.wall(), self.wall() + valid);
    }

    /// Gives a member a certificate with the given validity period.
    pub fn certify(&mut self, node: usize, from: Wall, until: Wall) {
        let certificate = self.pki.renew(&self.scalar(node), self.id(node), from, until);
        self.processes[node].credentials.certificate.clone_from(&certificate);
        self.command(node, Command::SetCertificate(certificate)).ok();
    }

    /// Makes the certificate of a member that has not started attest a name and roles.
    pub(crate) fn grant(&mut self, node: usize, grant: &Grant) -> Result<(), GrantError> {
        self.processes[node].credentials.certificate = self.pki.enrol_with(node, grant)?;
        Ok(())
    }

    /// Gives a member a certificate issued under the CA's next root. After a restart, the member
    /// reverts to its previous certificate.
    pub(crate) fn certify_by_successor(&mut self, node: usize) {
        let certificate =
            self.pki.renew_by_successor(&self.scalar(node), self.id(node), self.wall());
        self.command(node, Command::SetCertificate(certificate)).ok();
    }
}

/// Returns the longest queueing delay at which a link is not saturated. Each direction may take
/// half of the max round-trip time.
fn tolerated_delay(cluster: &ClusterParams) -> Duration {
    Params::derive(cluster).max_round_trip / 2
}

/// Byzantine members.
impl World {
    /// Makes a member Byzantine.
    pub fn corrupt(&mut self, node: usize, interceptor: Box<dyn Interceptor>) {
        self.mark_byzantine(node);
        let signer = self.pki.signer(&self.scalar(node));
        let stats = AdversaryStats::default();
        self.processes[node].adversary = Some(Adversary { interceptor, signer, stats });

        // A later generation wakes its adversary when it starts.
        self.schedule.enqueue(node, self.now(), EventKind::AdversaryWake);
    }

    /// Takes a member away from its adversary.
    pub(crate) fn remove_adversary(&mut self, node: usize) {
        self.processes[node].adversary = None;
    }

    /// Starts an unmodified copy of `original`, with its key and disk, in place of the newcomer
    /// `twin` and at that newcomer's address. Together they act as one Byzantine member. Does
    /// nothing if `original` already has a twin.
    pub fn start_twin(&mut self, original: usize, twin: usize) {
        let registered_twin = *self.twins.entry(original).or_insert(twin);
        if registered_twin != twin {
            return;
        }

        self.processes[twin].credentials = self.processes[original].credentials.clone();
        self.processes[twin].seeds = self.processes[original].seeds.clone();
        self.processes[twin].disk = Disk::new(self.disk(original));

        self.mark_byzantine(original);
        self.mark_byzantine(twin);
        self.start(twin);
    }

    /// Places an on-path attacker in front of a member. The attacker has no key, and delays,
    /// replays and forges the packets of full nodes.
    pub fn tamper_with(&mut self, node: usize) {
        self.net.tamperer.add_victim(node);
    }

    /// Marks a member as Byzantine, so that a test can act on its behalf.
    pub fn mark_byzantine(&mut self, node: usize) {
        self.processes[node].is_correct = false;
    }

    /// Returns the statistics of a member's adversary.
    pub fn adversary_stats(&self, node: usize) -> AdversaryStats {
        self.processes[node].adversary.as_ref().map(|adversary| adversary.stats).unwrap_or_default()
    }

    /// Returns the adversaries that have crashed their own processes since the last call, with the
    /// crash times.
    pub fn take_crashed_adversaries(&mut self) -> Vec<(Mono, usize)> {
        core::mem::take(&mut self.crashed_adversaries)
    }

    /// Returns the members that have failed to start at their scheduled time since the last call.
    pub(crate) fn take_failed_starts(&mut self) -> Vec<usize> {
        core::mem::take(&mut self.failed_starts)
    }
}
