//! What a test or a scenario does to a world.

use super::{
    World,
    cpu::Cpu,
    disk::Disk,
    event::EventKind,
    interceptor::{Adversary, AdversaryStats, Interceptor},
    process::{Process, Program, WakeTimer},
    quic::{QuicNode, Stack, tls::TlsRng},
    state_machine::ProcessInit,
};
use crate::rng::Decision;
use core::time::Duration;
use ifrit_core::{
    config::{Config, LocalIdentity, PersistedState, RecoveryPolicy, Seeds},
    crypto::P256Signer,
    event::{Command, Event, SetValue},
    seed::Seed,
    shared::SharedView,
    time::{Mono, Now},
};
use ifrit_node::{Node, NodeConfig, NodeEvent, limits::Limits, pki::Identity};

/// The time between a member's goodbye and the end of its process.
const GOODBYE: Duration = Duration::from_secs(2);

/// Processes.
impl World {
    /// Starts a stopped member from its disk. It ends at once if its disk says that the CA has revoked it.
    pub fn start(&mut self, node: usize) {
        if self.schedule.is_stopped(node) {
            let stored = self.disk(node);
            self.start_with(node, stored, &self.empty_view.clone());
        }
    }

    /// Starts a stopped member with this disk and this view.
    pub(super) fn start_with(&mut self, node: usize, stored: PersistedState, view: &SharedView) {
        let from_disk = !stored.records.is_empty();
        self.processes[node].had_records = from_disk || !view.is_empty();
        let program = match self.setup.stack {
            Stack::Core => {
                let init = self.process_init(node, stored, view.clone());
                (self.setup.spawn)(init).map(Program::Core)
            }
            Stack::Node => self.spawn_quic(node, stored).map(|quic| Program::Quic(Box::new(quic))),
        };
        if program.is_none() {
            return self.schedule.stop(node);
        }
        self.schedule.start(node);
        let now = self.now();
        self.processes[node].uptime.start(now);
        self.processes[node].program = program;
        self.processes[node].remembered = if from_disk { self.known_to(node) } else { Vec::new() };
        self.act(node);
        if self.processes[node].adversary.is_some() {
            self.schedule.plan(node, now, EventKind::AdversaryWake);
        }
    }

    /// The other members in a member's view.
    fn known_to(&self, node: usize) -> Vec<usize> {
        let Some(member) = self.running_member(node) else { return Vec::new() };
        let view = member.view();
        view.members().map(|known| self.index(&known.id)).filter(|known| *known != node).collect()
    }

    /// Everything that a core has if it starts now.
    pub(super) fn process_init(&self, node: usize, stored: PersistedState, view: SharedView) -> ProcessInit {
        let Process { credentials, addr, seeds, clock, .. } = &self.processes[node];
        ProcessInit {
            index: node,
            config: Config {
                root: self.pki.root().clone(),
                addrs: vec![*addr],
                tags: Vec::new(),
                seeds: Seeds::named(u16::try_from(seeds.len()).expect("few seeds")),
                recovery: RecoveryPolicy::default(),
                verifier: self.pki.verifier(),
            },
            identity: LocalIdentity {
                certificate: credentials.certificate.clone(),
                signer: self.pki.signer(&credentials.scalar),
            },
            stored,
            view,
            seed: Seed(self.rng.bytes(Decision::Run, node, u64::from(self.schedule.life(node)))),
            now: clock.at(self.now()),
        }
    }

    fn spawn_quic(&self, node: usize, stored: PersistedState) -> Option<QuicNode> {
        let Process { credentials, addr, seeds, clock, .. } = &self.processes[node];
        let signer = P256Signer::from_scalar(&credentials.scalar).expect("a key's scalar");
        let identity = Identity::new(self.pki.root().der(), &credentials.certificate, signer);
        let life = u64::from(self.schedule.life(node)) + 1;
        let config = NodeConfig {
            identity: identity.expect("the world's certificates are right"),
            addrs: vec![*addr],
            tags: Vec::new(),
            seeds: seeds.iter().map(|seed| self.processes[*seed].addr.to_string()).collect(),
            contacts: None,
            stored,
            seed: Seed(self.rng.bytes(Decision::Run, node, life)),
            limits: Limits::default(),
            recovery: RecoveryPolicy::default(),
        };
        let tls_rng = TlsRng::new(self.rng.bytes(Decision::Tls, node, life));
        QuicNode::start(config, self.quic_origin, clock.at(self.now()), tls_rng)
    }

    /// Ends a process without a goodbye. Its disk stays.
    pub fn crash(&mut self, node: usize) {
        let now = self.now();
        self.schedule.stop(node);
        self.net.forget(node);
        let process = &mut self.processes[node];
        process.uptime.stop(now);
        process.program = None;
        process.timer = WakeTimer::default();
    }

    /// Ends a process in good order: a real node says goodbye to its peers.
    pub(super) fn stop(&mut self, node: usize) {
        self.with_node(node, |node, now| node.stop(now));
        self.crash(node);
    }

    /// Crashes a member, and starts it again from its disk.
    pub fn restart(&mut self, node: usize) {
        self.crash(node);
        self.start(node);
    }

    /// Crashes a member, and starts it again from another disk: an old backup, say.
    pub fn restart_with_disk(&mut self, node: usize, disk: PersistedState) {
        self.crash(node);
        self.processes[node].disk = Disk::new(disk);
        self.start(node);
    }

    /// The present content of a member's disk.
    pub fn disk(&self, node: usize) -> PersistedState {
        self.processes[node].disk.read(&self.id(node))
    }

    /// A member says goodbye; its process ends two seconds later. Runs the world for these.
    pub fn leave(&mut self, node: usize) {
        self.start_leaving(node);
        self.run_for(GOODBYE);
    }

    /// A member says goodbye; its process ends two seconds later.
    pub fn start_leaving(&mut self, node: usize) {
        // A member that leaves already refuses to leave again.
        self.command(node, Command::Leave).ok();
        self.schedule.plan(node, self.now() + GOODBYE, EventKind::Stop);
    }

    /// Stops a member's machine for a while. What arrives waits. The clocks continue, so the first event
    /// afterwards is an overdue wake-up.
    pub fn pause(&mut self, node: usize, span: Duration) {
        if self.schedule.is_running(node) {
            self.schedule.pause(node);
            self.schedule.plan(node, self.now() + span, EventKind::Resume);
        }
    }

    pub(super) fn resume(&mut self, node: usize) {
        let backlog = self.schedule.resume(node);
        self.tell(node, Event::Wake);
        backlog.into_iter().for_each(|event| self.handle(event));
    }

    /// Limits the CPU time of members from now on.
    pub fn limit_cpu(&mut self, cpu: Cpu) {
        self.schedule.limit_cpu(cpu);
        // No event is being handled, so this only takes note of the work done without a limit.
        for (node, process) in self.processes.iter().enumerate() {
            let work = match &process.program {
                Some(Program::Quic(quic)) => quic.work(),
                _ => process.member().map_or(0, |member| super::cpu::core_work(&member.counters())),
            };
            self.schedule.charge_total(node, work);
        }
    }

    /// Lets the application of a real node do something; `None` if the node does not run.
    pub fn with_node<T>(&mut self, index: usize, act: impl FnOnce(&mut Node, Now) -> T) -> Option<T> {
        let now = self.clocks(index);
        let Some(Program::Quic(quic)) = &mut self.processes[index].program else { return None };
        let result = quic.with(|node| act(node, now));
        self.act(index);
        Some(result)
    }

    /// What the application of a real node received since the last call, without news of members.
    pub fn take_node_events(&mut self, index: usize) -> Vec<NodeEvent> {
        match &mut self.processes[index].program {
            Some(Program::Quic(quic)) => quic.take_events(),
            _ => Vec::new(),
        }
    }
}

/// Applications.
impl World {
    /// A member publishes a value, or removes it.
    ///
    /// # Panics
    /// If the member refuses it.
    pub fn publish(&mut self, node: usize, key: &str, value: Option<&[u8]>) {
        let change = SetValue { key: key.into(), value: value.map(<[u8]>::to_vec), lifetime: None };
        self.command(node, Command::SetValues(vec![change])).expect("small values of a member that runs");
    }
}

/// The surroundings of members.
impl World {
    /// Partitions the network; see [`Conditions::partition`](crate::world::Conditions::partition).
    pub fn partition(&mut self, groups: &[Vec<usize>], oneway: bool) {
        self.net.conditions.partition(groups, oneway);
    }

    /// Ends all partitions.
    pub fn heal(&mut self) {
        self.net.conditions.heal();
    }

    /// Sets a member's wall clock ahead of the world's, or behind if negative.
    pub fn skew(&mut self, node: usize, ahead_ms: i64) {
        self.processes[node].clock.ahead_ms = ahead_ms;
    }

    /// The members that `node` knows as seeds from its next start on.
    pub fn set_seeds(&mut self, node: usize, seeds: Vec<usize>) {
        self.processes[node].seeds = seeds;
    }

    /// The CA renews a member's certificate: it expires after `valid`, by the world's wall clock.
    pub fn renew_certificate(&mut self, node: usize, valid: Duration) {
        let now = self.wall();
        let certificate = self.pki.renew(&self.scalar(node), self.id(node), now, now + valid);
        self.processes[node].credentials.certificate.clone_from(&certificate);
        self.command(node, Command::SetCertificate(certificate)).ok();
    }

    /// Gives a member a certificate of the CA's next root. After a restart it uses its former one again.
    pub(crate) fn certify_by_successor(&mut self, node: usize) {
        let certificate = self.pki.renew_by_successor(&self.scalar(node), self.id(node), self.wall());
        self.command(node, Command::SetCertificate(certificate)).ok();
    }
}

/// Byzantine members.
impl World {
    /// Makes a member Byzantine.
    pub fn corrupt(&mut self, node: usize, interceptor: Box<dyn Interceptor>) {
        self.mark_byzantine(node);
        let signer = self.pki.signer(&self.scalar(node));
        let stats = AdversaryStats::default();
        self.processes[node].adversary = Some(Adversary { interceptor, signer, stats });
        self.schedule.plan_for_any_life(node, self.now(), EventKind::AdversaryWake);
    }

    /// Puts an attacker without a key on a member's network path. It holds back, replays and forges packets of real nodes.
    pub fn tamper_with(&mut self, node: usize) {
        self.net.tamperer.add_victim(node);
    }

    /// Counts a member as Byzantine: a test will act in its name.
    pub fn mark_byzantine(&mut self, node: usize) {
        self.processes[node].is_correct = false;
    }

    /// What the adversary of a member has done so far.
    pub fn adversary_stats(&self, node: usize) -> AdversaryStats {
        self.processes[node].adversary.as_ref().map(|adversary| adversary.stats).unwrap_or_default()
    }

    /// Adversaries that have ended their own processes since the last call, and when.
    pub fn take_crashed_adversaries(&mut self) -> Vec<(Mono, usize)> {
        core::mem::take(&mut self.crashed_adversaries)
    }
}
