//! A cluster member as a sans-IO state machine: [`Node::handle`] takes inputs, and [`Node::poll`]
//! returns outputs.

mod actions;
mod addresses;
mod api;
mod awaited;
mod calls;
mod config;
mod diagnosis;
mod link_events;
mod lookups;
pub(crate) mod owners;
#[cfg(any(test, feature = "raw-frames"))]
mod raw;
mod renewal;
mod seed_dials;
mod seeds;
mod shutdown;
pub(crate) mod tap;
#[cfg(test)]
pub(crate) mod tests;
mod turn;
mod wills;

pub use self::{
    api::{NodeInput, NodeOutput, Reply, Save, WaitFor},
    config::{NodeConfig, NodeError},
    shutdown::{LEAVE_MARGIN, ShutdownOutcome, ShutdownPhase},
    wills::Wills,
};

use self::{
    addresses::{Advertised, RecentAddrs},
    awaited::Awaited,
    seeds::Seeds,
    shutdown::Shutdown,
};
use crate::{
    app::{App, AppSigner, NodeEvent},
    diagnostics::{
        history::History,
        offenders::Offenders,
        stats::{NodeCounters, Queue},
    },
    limits::{MTU, PACKET_SIZE_MAX, RECORD_WAITING_MAX, TURN_WORK},
    renewal::{CaRequest, CaSchedule, Contacts},
    transport::{self, Packet, provider},
    types::{addr::own_addrs, problems::Problems},
};
use ifrit_core::{
    Config, ConfigError, Input as CoreInput, LocalIdentity, MemberId, Mono, Now, PersistedState,
    Protocol, Refused, Rng, RngSeed, SEEDS_MAX, WaitReason, Wall, internals::ClockWatchdog,
    recorder::Recorder, view::View,
};
use rustls::crypto::CryptoProvider;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Instant,
};

/// An owned [`NodeOutput`], queued for the next [`Node::poll`].
#[derive(Debug)]
enum PendingOutput {
    Resolve(u16),
    Ca(CaRequest),
    Persist(Option<u64>, Save),
    Notify(NodeEvent),
}

/// The protocol core and its optional recorder.
type CoreParts = (Protocol, Option<Box<Recorder>>);

/// A cluster member, implemented as a state machine that performs no I/O.
///
/// # Calling contract
/// 1. Pass each packet, result and expired deadline to [`Node::handle`].
/// 2. After that, and after any other method that takes `&mut self`, call [`Node::poll`] until it
///    returns [`NodeOutput::Wait`]. Perform each output.
/// 3. Sleep until there is input, or until the deadline in `Wait`.
///
/// Every method takes the current time on both clocks. If the monotonic clock goes backwards, it is
/// treated as not having advanced.
///
/// ## Outgoing calls
/// A call returns an id, waits in the node until there is capacity, and ends in exactly one event with
/// that id. The event also reports every error, including `Busy` if the waiting calls exceed
/// [`NodeLimits::outgoing_bytes`](crate::NodeLimits::outgoing_bytes).
/// [`Requests::cancel`](crate::Requests::cancel) ends a call early. A shutdown waits for all calls, so
/// after [`NodeEvent::Stopping`], make only those that your accepted work needs.
///
/// | call | outcome |
/// |---|---|
/// | [`Requests::send`](crate::Requests::send) | [`NodeEvent::Reply`] |
/// | [`Node::send`] | [`NodeEvent::Sent`] |
/// | [`Node::broadcast`] | [`NodeEvent::Published`] |
///
/// ## Incoming requests
/// Give each topic that you serve a [concurrency](crate::Requests::set_handler_concurrency), and
/// [respond](crate::Requests::respond) to every [`NodeEvent::Request`], even after
/// [`NodeEvent::Cancelled`].
#[derive(Debug)]
pub struct Node {
    protocol: Protocol,
    /// Recorder through which every call to the core passes, if the node is being recorded.
    recorder: Option<Box<Recorder>>,
    tap: Option<Box<dyn tap::Tap>>,
    transport: transport::Transport,
    app: App,
    seeds: Seeds,
    /// Chooses among the addresses of a seed's name, and when to look it up.
    rng: Rng,
    ca: CaSchedule,
    /// The certificate that was last saved, and that new links use.
    certificate: Vec<u8>,
    awaited: Awaited,
    /// The core has its own, but gets no input if the clocks of all members stand still.
    clock_watchdog: ClockWatchdog,
    /// Time of the latest request to the CA.
    ca_requested: Wall,
    history: History,
    offenders: Offenders,
    problems: Problems,
    /// Number of diagnoses so far, by their kind of event.
    diagnoses: BTreeMap<&'static str, u64>,
    /// Time of the last response from the CA.
    ca_heard: Option<Wall>,
    pending: VecDeque<PendingOutput>,
    /// The most recently returned packet, which the output borrows.
    packet: Option<Packet>,
    now: Now,
    /// Time at which the core must next be woken, for the reason in `core_reason`.
    core_deadline: Option<Mono>,
    core_reason: WaitReason,
    /// Whether the core may have new actions.
    needs_drain: bool,
    /// Time of the last input, up to which the core's timers fire. `None` once they have been
    /// checked.
    wake_until: Option<Mono>,
    /// The same for the timers of the links.
    may_wake_links: bool,
    /// Whether the core rejected a link event in this turn, in which case all later events are
    /// deferred.
    is_blocked: bool,
    /// Time at which to retry frames that the core rejected.
    retry_at: Mono,
    /// Remaining work budget for streams in this turn.
    budget: usize,
    /// Members with a retired link, and the time from which it may be closed.
    retired: BTreeMap<MemberId, Mono>,
    /// Time at which the links and the problems are next reviewed.
    review_at: Mono,
    /// Whether the core has yet to be notified that the seeds have changed.
    has_new_seeds: bool,
    /// Time at which the member left, until a peer shows that it has received the note.
    unheard_since: Option<Now>,
    shutdown: Shutdown,
    /// During a shutdown, the time at which the neighbours are next asked to confirm the values.
    confirm_at: Option<Mono>,
    stopped: bool,
    /// Epoch and number of contacts for which wills were last signed (R21).
    wills_signed_for: Option<(u64, usize)>,
    /// The wills that were last saved.
    wills: Option<Wills>,
    stalls: u64,
    /// Where any packets of live members on other hosts have arrived.
    used: RecentAddrs,
    /// Where the probes and handshakes of live members have arrived.
    reached: RecentAddrs,
    advertised: Advertised,
    /// The remote addresses of the links, as of the last review.
    linked_addrs: BTreeSet<SocketAddr>,
}

impl Node {
    /// Creates a node. `origin` is the instant that corresponds to [`Mono::ORIGIN`].
    ///
    /// # Errors
    /// Returns a [`NodeError`] if the configuration is invalid.
    pub fn new(config: NodeConfig, origin: Instant, now: Now) -> Result<Self, NodeError> {
        Self::with_provider(config, origin, now, Arc::new(provider()))
    }

    /// Like [`Node::new`], but with a custom TLS crypto provider, such as the simulator's
    /// deterministic one. The provider must support TLS 1.3 with AES-128-GCM.
    #[doc(hidden)]
    pub fn with_provider(
        config: NodeConfig,
        origin: Instant,
        now: Now,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, NodeError> {
        Self::build(config, origin, now, provider, |core, me, stored, seed| {
            Ok((Protocol::new(core, me, stored, seed, now)?, None))
        })
    }

    /// Like [`Node::new`], but records every call to the core for
    /// [`replay`](ifrit_core::recorder::replay). The caller must drain the bytes from
    /// [`Node::recorder`] and store them. If more than 4 MiB accumulate, the recording ends with a
    /// gap.
    ///
    /// **Keep the recording secret.** It contains the application's messages. Whoever reads the
    /// recording while it is being written can hide a crash from this member.
    ///
    /// # Errors
    /// Returns a [`NodeError`] if the configuration is invalid.
    pub fn recorded(config: NodeConfig, origin: Instant, now: Now) -> Result<Self, NodeError> {
        Self::recorded_with_provider(config, origin, now, Arc::new(provider()))
    }

    /// Combines [`Node::recorded`] and [`Node::with_provider`].
    #[doc(hidden)]
    pub fn recorded_with_provider(
        config: NodeConfig,
        origin: Instant,
        now: Now,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, NodeError> {
        if config.identity.root.derived_key().is_some() {
            tracing::warn!(
                "not recording, because a recording would let its reader join this open cluster: to record, move to a new cluster from `ifrit ca init --open`"
            );
        }

        Self::build(config, origin, now, provider, |core, me, stored, seed| {
            let (protocol, recorder) =
                Recorder::start(core, me, stored, seed, now, RECORD_WAITING_MAX)?;
            Ok((protocol, Some(Box::new(recorder))))
        })
    }

    /// The simulator's test hook [`Protocol::disable_audits`].
    #[doc(hidden)]
    pub fn disable_audits(&mut self) {
        self.protocol.disable_audits();
    }

    /// The simulator's test hook [`Protocol::limit_inbound_links`].
    #[doc(hidden)]
    pub fn limit_inbound_links(&mut self, max: usize) {
        self.protocol.limit_inbound_links(max);
    }

    /// The simulator's test hook for watching the core.
    #[doc(hidden)]
    pub fn set_tap(&mut self, tap: Box<dyn tap::Tap>) {
        self.tap = Some(tap);
    }

    /// Returns the recorder, if the node is being recorded.
    pub fn recorder(&mut self) -> Option<&mut Recorder> {
        self.recorder.as_deref_mut()
    }

    fn build(
        config: NodeConfig,
        origin: Instant,
        now: Now,
        provider: Arc<CryptoProvider>,
        new_protocol: impl FnOnce(
            Config,
            LocalIdentity,
            PersistedState,
            RngSeed,
        ) -> Result<CoreParts, ConfigError>,
    ) -> Result<Self, NodeError> {
        if config.seeds.len() > SEEDS_MAX {
            return Err(NodeError::TooManySeeds);
        }
        if config.addrs.is_empty() {
            return Err(NodeError::NoAddress);
        }
        if !(MTU..=PACKET_SIZE_MAX).contains(&config.limits.packet_size) {
            return Err(NodeError::PacketSize(config.limits.packet_size));
        }

        let mut app =
            App::new(AppSigner::new(&config.identity), &config.limits, config.gossip_interval);
        app.restore_broadcasts(now, &config.delivered, config.broadcast_history);

        let ca = config.ca.filter(|_| !config.identity.root.is_open());
        // A member with a CA must not assume that it is the first until the CA says so.
        let contacts = config.contacts.or_else(|| ca.as_ref().map(|_| Contacts::default()));
        let ca = CaSchedule::new(ca, config.identity.clone(), &config.seed, now.mono)
            .with_admission(config.admission);

        let mut transport = transport::Transport::new(
            &config.identity,
            config.seed.child("links"),
            origin,
            provider,
            config.limits.packet_size,
        )
        .map_err(|error| NodeError::Tls(error.to_string()))?;
        transport.set_batching(config.batches_packets);

        let seeds = Seeds::new(config.seeds, contacts, ca.has_ca(), now.mono);
        let mut core = Config::new(config.identity.root.clone());
        core.is_draining = config.is_draining;
        core.drains_when_lossy = config.drains_when_lossy;
        core.addrs = config.addrs;
        core.tags = config.tags;
        core.seeds = seeds.count();
        core.verifier = config.verifier;
        let (protocol, recorder) =
            new_protocol(core, config.identity.local(), config.stored, config.seed.child("core"))?;

        let mut node = Self {
            protocol,
            recorder,
            tap: None,
            transport,
            offenders: Offenders::default(),
            problems: Problems::default(),
            diagnoses: BTreeMap::new(),
            ca_heard: None,
            app,
            seeds,
            rng: config.seed.child("seeds").rng(),
            ca,
            certificate: config.identity.certificate.der().to_vec(),
            awaited: Awaited::default(),
            clock_watchdog: ClockWatchdog::default(),
            ca_requested: now.wall,
            history: History::new(config.limits.history),
            pending: VecDeque::new(),
            packet: None,
            now,
            core_deadline: None,
            core_reason: WaitReason::Idle,
            needs_drain: true,
            wake_until: None,
            may_wake_links: false,
            is_blocked: false,
            retry_at: Mono::ORIGIN,
            budget: TURN_WORK,
            retired: BTreeMap::new(),
            review_at: Mono::ORIGIN,
            has_new_seeds: false,
            unheard_since: None,
            shutdown: Shutdown::default(),
            confirm_at: None,
            stopped: false,
            wills_signed_for: None,
            wills: None,
            stalls: 0,
            used: RecentAddrs::default(),
            reached: RecentAddrs::default(),
            advertised: Advertised::Unknown,
            linked_addrs: BTreeSet::new(),
        };

        node.index_member_addrs();
        if config.delivered.is_empty() {
            // After a crash, the member must know which broadcasts predate it.
            node.save_delivered();
        }
        Ok(node)
    }

    /// Registers the addresses of all known members with the transport, which gives their
    /// handshakes a separate budget.
    fn index_member_addrs(&mut self) {
        for member in self.protocol.view().members() {
            self.transport.acceptor().set_member_addrs(
                member.id,
                member.addrs,
                member.state.is_live(),
            );
        }
    }

    /// Handles one input and begins a new turn.
    ///
    /// # Errors
    /// Only commands can be rejected, and a rejected command has no effect. After
    /// [`Refused::Backpressure`], retry the command once the node has returned
    /// [`NodeOutput::Wait`].
    pub fn handle(&mut self, now: Now, input: NodeInput<'_>) -> Result<(), Refused> {
        let now = self.begin_turn(now);
        if let NodeInput::Packet { from, local, bytes, .. } = input {
            self.on_arrival(from, local, bytes);
        }

        match input {
            NodeInput::Ca(response) => self.on_ca_response(now, response),
            NodeInput::Packet { from, local, bytes, .. }
                if self.app.signer().cluster().is_packet(bytes) =>
            {
                self.transport.counters_mut().packets_in += 1;
                self.transport.counters_mut().bytes_in += bytes.len() as u64;
                if !self.is_misdirected(local, bytes) {
                    // Packets are unreliable anyway, so a rejected packet can be dropped.
                    _ = self.core(now, CoreInput::Packet { from, local, bytes });
                }
            }
            NodeInput::Packet { from, local, ecn, bytes } => {
                self.transport.handle_packet(now, from, local, ecn, bytes)
            }
            NodeInput::Resolved { seed, result } => self.on_resolved(now, seed, result),
            NodeInput::Persisted { seq } => return self.core(now, CoreInput::Persisted { seq }),
            NodeInput::Command(command) => return self.command(now, command),
            NodeInput::RunQueueDelay(delay) => {
                return self.core(now, CoreInput::RunQueueDelay(delay));
            }
            NodeInput::Wake => {}
        }
        Ok(())
    }

    /// Returns `true` for a relay request that was not addressed to this host (R17). Behind a NAT,
    /// the host's address is not the advertised address, but the address at which it accepts links.
    fn is_misdirected(&self, local: Option<IpAddr>, packet: &[u8]) -> bool {
        let is_own = |ip| {
            own_addrs(&self.view()).iter().any(|addr| addr.ip() == ip)
                || self.transport.has_link_at(ip)
        };
        self.app.signer().cluster().is_relay_request(packet) && !local.is_none_or(is_own)
    }

    /// Returns the next output. Call this until it returns [`NodeOutput::Wait`], which carries the
    /// next deadline.
    ///
    /// You may pass several inputs to [`Node::handle`] before you start polling. Once you have
    /// started, do not read more input until this method returns [`NodeOutput::Wait`]. Timers fire
    /// only after all other outputs, so a flood of input could otherwise keep the member from
    /// detecting crashes.
    pub fn poll(&mut self, now: Now) -> NodeOutput<'_> {
        let now = self.advance(now);
        loop {
            if let Some(pending) = self.pending.pop_front() {
                return self.to_output(pending);
            }
            if let Some(event) = self.app.next_event() {
                return NodeOutput::Notify(event);
            }
            if let Some(packet) = self.transport.next_packet() {
                return self.output_packet(now, packet);
            }

            if self.step(now) || self.poll_shutdown(now) {
                continue;
            }

            self.poll_ca(now);
            self.warn_if_unreported(now);
            if !self.pending.is_empty() {
                continue;
            }

            // Wills come last, so that signing them never delays a rebuttal.
            if let Some(wills) = self.next_wills() {
                return NodeOutput::Persist { seq: None, what: Save::Wills(wills) };
            }

            let (until, reason) = self.next_wakeup(now);
            return NodeOutput::Wait { until, reason };
        }
    }

    /// Stores `packet`, and returns the output that borrows it.
    fn output_packet(&mut self, now: Now, packet: Packet) -> NodeOutput<'_> {
        let reply = if !packet.is_reply {
            None
        } else if self.transport.acceptor().has_live_member_at(packet.to) {
            // A reply leaves from the address at which the member's packet arrived.
            if let Some(local) = packet.local {
                self.reached.insert(local.to_canonical(), now.mono);
            }
            Some(Reply::ToMember)
        } else {
            Some(Reply::ToUnknownPeer)
        };

        let Packet { to, local, ecn, segment, bytes, .. } = self.packet.insert(packet);
        NodeOutput::Packet { to: *to, local: *local, ecn: *ecn, segment: *segment, bytes, reply }
    }

    /// Returns how often the member has been stalled for longer than the patience, by its own clock.
    /// A stall of more than three quarters of the patience can count too.
    ///
    /// Other members may have reported it down meanwhile, and taken over its work. The number rises
    /// before any event that follows the stall.
    pub fn stalls(&self) -> u64 {
        self.stalls
    }

    /// Returns a read-only view of the core's state.
    pub fn view(&self) -> View<'_> {
        self.protocol.view()
    }

    /// Returns the protocol core, for use by the simulator's checks.
    #[doc(hidden)]
    pub fn protocol(&self) -> &Protocol {
        &self.protocol
    }

    /// Returns the counters of the transport and of application traffic.
    pub fn counters(&self) -> NodeCounters {
        NodeCounters { transport: self.transport.counters(), app: self.app.counters() }
    }

    /// Returns the counters of the membership protocol.
    pub fn core_counters(&self) -> ifrit_core::view::Counters {
        self.protocol.counters()
    }

    /// Returns the peers that have violated the protocol.
    pub fn offenders(&self) -> &Offenders {
        &self.offenders
    }

    /// Returns the length and the limit of every queue. Takes O(links) time.
    pub fn queues(&self) -> Vec<Queue> {
        let core = self.protocol.view().load().each().map(|(name, depth, limit)| Queue {
            name,
            depth,
            limit,
        });
        core.into_iter().chain(self.transport.queues()).chain(self.app.queues()).collect()
    }

    /// Returns the most recent transitions with their evidence.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Replaces the configured seeds. Only the first [`SEEDS_MAX`] are used.
    pub fn set_seeds(&mut self, now: Now, seeds: Vec<String>) {
        self.seeds.set_configured(seeds);
        self.on_seeds_changed(now);
    }

    /// Replaces the contacts provided by the CA. This is useful while this member has not joined,
    /// is [unconfirmed](View::unconfirmed), or does not know one of the contacts.
    #[doc(hidden)]
    pub fn set_contacts(&mut self, now: Now, contacts: Contacts) {
        self.seeds.set_contacts(contacts, now.mono);
        self.on_seeds_changed(now);
    }

    fn on_seeds_changed(&mut self, now: Now) {
        let now = self.advance(now);
        // If the core rejects the update because of backpressure, the next turn retries it.
        self.has_new_seeds = true;
        self.update_seeds(now);
    }

    /// Notifies the node that its local address has changed, because the socket was rebound or the
    /// host has moved. Outgoing links survive the change; incoming links are lost and dialled
    /// again. To advertise the new address, use
    /// [`Command::SetAddrs`](ifrit_core::Command::SetAddrs).
    pub fn local_address_changed(&mut self, now: Now) {
        let now = self.advance(now);
        self.transport.on_local_address_changed(now);
    }

    /// Counts the other members that may be running. Those that are down may only be on the other
    /// side of a partition, and before the join there may be any number.
    fn count_peers(&self) -> usize {
        let view = self.view();
        if view.joined() { view.remaining_peers() } else { usize::MAX }
    }

    /// Returns a peer that has recently refused a link as a duplicate, unless this member has
    /// joined. Either a copy of this member is running, or that peer is Byzantine.
    #[doc(hidden)]
    pub fn refused_as_duplicate_by(&self) -> Option<MemberId> {
        self.problems.refused_as_duplicate_by().filter(|_| !self.view().joined())
    }

    /// Has the member's next generation deliver `broadcast` again, along with the later broadcasts
    /// of its series.
    ///
    /// Call this on [`NodeEvent::Stopped`], for each broadcast that the application has received
    /// but not processed. The node does the same for the broadcasts that [`Node::poll`] has not
    /// returned by then.
    pub fn redeliver_after_restart(&mut self, broadcast: &crate::Broadcast) {
        self.app.redeliver_after_restart(broadcast);
    }

    /// Closes all links at once and cancels all requests, unlike [`Node::stop`]. The view is saved,
    /// so that the member can find other members without seeds after a restart. Call [`Node::poll`]
    /// until it returns [`NodeOutput::Wait`], then drop the node.
    pub fn close(&mut self, now: Now) {
        let now = self.advance(now);
        if !self.stopped {
            self.pending.push_back(PendingOutput::Persist(None, Save::Records(self.snapshot())));
            self.app.withhold_broadcasts();
            self.save_delivered();
            // Report the outcomes that the core already knows before giving up on the rest.
            self.execute_actions(now);
        }

        self.stopped = true;
        self.session(now).close();
        self.transport.close_all(now);
    }

    fn save_delivered(&mut self) {
        let delivered = Save::Delivered(self.app.delivered_broadcasts());
        self.pending.push_back(PendingOutput::Persist(None, delivered));
    }

    fn to_output(&self, pending: PendingOutput) -> NodeOutput<'_> {
        match pending {
            PendingOutput::Resolve(seed) => {
                NodeOutput::Resolve { seed, name: self.seeds.name(seed) }
            }
            PendingOutput::Ca(request) => NodeOutput::Ca(request),
            PendingOutput::Persist(seq, what) => NodeOutput::Persist { seq, what },
            PendingOutput::Notify(event) => NodeOutput::Notify(event),
        }
    }
}
