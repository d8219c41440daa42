//! One member as a sans-IO state machine: [`Node::handle`] takes inputs, and [`Node::poll`] returns outputs.
//!
//! Nothing in this directory uses sockets, files, threads or clocks.

mod api;
mod app;
mod config;
mod history;
mod offenders;
mod seeds;
mod stats;
#[cfg(test)]
pub(crate) mod tests;
mod transport;
mod turn;
mod wills;

#[cfg(all(test, feature = "ca"))]
pub(crate) use self::transport::Transport;
pub use self::{
    api::{Contacts, Input, Output, Save, WaitFor},
    app::{
        Broadcast, BroadcastError, CODE_BUSY, CODE_DROPPED, CODE_ERROR, CODE_NO_HANDLER, CODE_PANIC,
        CODE_TIMEOUT, CODE_TOO_LARGE, Failure, NodeEvent, Received, RequestError, RequestId, RequestToken,
        Requests, Sent, Stream, StreamError, StreamEvent, StreamId, Target, Verdict,
    },
    config::{NodeConfig, NodeError},
    history::{History, Transition},
    offenders::{Offence, Offenders},
    stats::{AppCounters, Counters, Queue, TransportCounters},
    wills::Wills,
};
pub(crate) use self::{app::AppSigner, transport::provider};

use self::{
    app::{App, Session},
    seeds::Seeds,
    transport::Packet,
};
use crate::{
    limits::{GOSSIP_MAX, RECORD_WAITING_MAX, TURN_WORK},
    pki::verifier::RingVerifier,
};
use bytes::Bytes;
use ifrit_core::{
    Config, ConfigError, Event, LocalIdentity, MemberId, Mono, Now, PersistedState, Protocol, Refused,
    RngSeed, WaitReason, crypto::Signature, limits::SEEDS_MAX, recorder::Recorder, records::Note, view::View,
};
use rustls::crypto::CryptoProvider;
use std::{
    collections::{BTreeSet, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

/// An [`Output`] without borrows, to be returned by the next [`Node::poll`].
#[derive(Debug)]
enum PendingOutput {
    Resolve(u16),
    Persist(Option<u64>, Save),
    Notify(NodeEvent),
}

/// A core and its recorder.
type Made = (Protocol, Option<Box<Recorder>>);

/// One member of the network. It does no I/O.
///
/// Give it every input through [`Node::handle`], then call [`Node::poll`] until it returns [`Output::Wait`],
/// and wake it at the time given there. Every call takes the time of both clocks. If the monotonic clock goes
/// back, it counts as standing still.
#[derive(Debug)]
pub struct Node {
    protocol: Protocol,
    /// If the run is recorded, every call to the core goes through the recorder.
    recorder: Option<Box<Recorder>>,
    transport: transport::Transport,
    app: App,
    seeds: Seeds,
    history: History,
    offenders: Offenders,
    pending: VecDeque<PendingOutput>,
    /// The last datagram that was returned: the output borrows it.
    packet: Option<Packet>,
    now: Now,
    /// When the core wants to be woken, and why.
    core_until: Option<Mono>,
    core_reason: WaitReason,
    /// Whether the core may have new actions.
    undrained: bool,
    /// Whether the core refused a link event in this turn: all later ones wait.
    is_blocked: bool,
    /// When to offer frames again that the core refused.
    retry_at: Mono,
    /// Work that streams may still cause in this turn.
    budget: usize,
    /// Members whose link only open requests need: the core has hung up.
    lingering: BTreeSet<MemberId>,
    /// Members found at a seed's address, until their link is checked.
    strays: BTreeSet<MemberId>,
    /// Whether the core still has to learn that the seeds have changed.
    has_new_seeds: bool,
    stopped: bool,
    /// For which epoch, and for how many contacts, wills were last signed (R25).
    willed: Option<(u64, usize)>,
}

impl Node {
    /// Makes a node. `origin` is the instant of [`Mono`]`(0)`.
    ///
    /// # Errors
    /// [`NodeError`]; then there is no node.
    pub fn new(config: NodeConfig, origin: Instant, now: Now) -> Result<Self, NodeError> {
        Self::with_provider(config, origin, now, Arc::new(provider()))
    }

    /// The same with another source of keys and randomness for TLS: the simulator's is repeatable. It must
    /// offer TLS 1.3 with AES-128-GCM.
    #[doc(hidden)]
    pub fn with_provider(
        config: NodeConfig,
        origin: Instant,
        now: Now,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, NodeError> {
        Self::make(config, origin, now, provider, |core, me, stored, seed| {
            Ok((Protocol::new(core, me, stored, seed, now)?, None))
        })
    }

    /// The same, but the run of the core is recorded for [`replay`](ifrit_core::recorder::replay): take the
    /// bytes from [`Node::recorder`] and keep them. If more than [`RECORD_WAITING_MAX`] wait there, the
    /// record has a gap and ends.
    ///
    /// # Errors
    /// [`NodeError`]; then there is no node.
    pub fn recorded(config: NodeConfig, origin: Instant, now: Now) -> Result<Self, NodeError> {
        Self::recorded_with_provider(config, origin, now, Arc::new(provider()))
    }

    pub(crate) fn recorded_with_provider(
        config: NodeConfig,
        origin: Instant,
        now: Now,
        provider: Arc<CryptoProvider>,
    ) -> Result<Self, NodeError> {
        Self::make(config, origin, now, provider, |core, me, stored, seed| {
            let (member, recorder) = Recorder::start(core, me, stored, seed, now, RECORD_WAITING_MAX)?;
            Ok((member, Some(Box::new(recorder))))
        })
    }

    /// The recorder, if the run is recorded.
    pub fn recorder(&mut self) -> Option<&mut Recorder> {
        self.recorder.as_deref_mut()
    }

    fn make(
        config: NodeConfig,
        origin: Instant,
        now: Now,
        provider: Arc<CryptoProvider>,
        member: impl FnOnce(Config, LocalIdentity, PersistedState, RngSeed) -> Result<Made, ConfigError>,
    ) -> Result<Self, NodeError> {
        if config.seeds.len() > SEEDS_MAX {
            return Err(NodeError::TooManySeeds);
        }
        let app = App::new(AppSigner::new(&config.identity), &config.limits);
        let transport =
            transport::Transport::new(&config.identity, config.seed.child("links"), origin, provider)
                .map_err(|error| NodeError::Tls(error.to_string()))?;
        let seeds = Seeds::new(config.seeds, config.contacts);
        let core = Config {
            root: config.identity.root.clone(),
            addrs: config.addrs,
            tags: config.tags,
            seeds: seeds.count(),
            recovery: config.recovery,
            verifier: Arc::new(RingVerifier),
        };
        let (member, recorder) =
            member(core, config.identity.local(), config.stored, config.seed.child("core"))?;
        let mut node = Self {
            protocol: member,
            recorder,
            transport,
            offenders: Offenders::default(),
            app,
            seeds,
            history: History::new(config.limits.history),
            pending: VecDeque::new(),
            packet: None,
            now,
            core_until: None,
            core_reason: WaitReason::Idle,
            undrained: true,
            is_blocked: false,
            retry_at: Mono(0),
            budget: TURN_WORK,
            lingering: BTreeSet::new(),
            strays: BTreeSet::new(),
            has_new_seeds: false,
            stopped: false,
            willed: None,
        };
        node.index_member_addrs();
        Ok(node)
    }

    /// Tells the links the addresses of all known members, whose handshakes have a budget of their own.
    fn index_member_addrs(&mut self) {
        for member in self.protocol.view().members() {
            self.transport.acceptor().set_member_addrs(member.id, member.addrs);
        }
    }

    /// Takes one input and begins a new turn.
    ///
    /// # Errors
    /// Only commands are refused, and a refused command has changed nothing. After [`Refused::Backpressure`]
    /// offer it again when the node has returned [`Output::Wait`].
    pub fn handle(&mut self, now: Now, input: Input<'_>) -> Result<(), Refused> {
        let now = self.begin_turn(now);
        match input {
            Input::Datagram { bytes, .. } if Note::has_header(bytes, self.app.signer().network()) => {
                self.transport.counters_mut().datagrams_in += 1;
                self.transport.counters_mut().bytes_in += bytes.len() as u64;
                // A datagram may get lost, so a refused one may too.
                let _ = self.core(now, Event::Will { bytes });
            }
            Input::Datagram { from, local, ecn, bytes } => {
                self.transport.handle_datagram(now, from, local, ecn, bytes)
            }
            Input::Resolved { seed, addrs } => self.resolved(now, seed, addrs),
            Input::Persisted { seq } => return self.core(now, Event::Persisted { seq }),
            Input::Command(command) => return self.command(now, command),
            Input::Wake => {}
        }
        Ok(())
    }

    /// What to do next. Call this until it returns [`Output::Wait`]: only that gives the next deadline.
    pub fn poll(&mut self, now: Now) -> Output<'_> {
        let now = self.advance(now);
        loop {
            if let Some(pending) = self.pending.pop_front() {
                return self.tell(pending);
            }
            if let Some(event) = self.app.next_event() {
                return Output::Notify(event);
            }
            if let Some(packet) = self.transport.next_packet() {
                let Packet { to, local, ecn, segment, bytes } = self.packet.insert(packet);
                return Output::Datagram { to: *to, local: *local, ecn: *ecn, segment: *segment, bytes };
            }
            if !self.step(now) {
                // Last, so that no rebuttal waits for these signatures.
                if let Some(wills) = self.next_wills() {
                    return Output::Persist { seq: None, what: Save::Wills(wills) };
                }
                let (until, why) = self.wait(now);
                return Output::Wait { until, why };
            }
        }
    }

    /// Read-only queries on the core.
    pub fn view(&self) -> View<'_> {
        self.protocol.view()
    }

    /// The core itself, for the simulator's checks.
    #[doc(hidden)]
    pub fn protocol(&self) -> &Protocol {
        &self.protocol
    }

    /// Returns the counters of the transport and of application traffic.
    pub fn counters(&self) -> Counters {
        Counters { transport: self.transport.counters(), app: self.app.counters() }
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
        let core =
            self.protocol.view().load().each().map(|(name, depth, limit)| Queue { name, depth, limit });
        core.into_iter().chain(self.transport.queues()).chain(self.app.queues()).collect()
    }

    /// The last transitions with their evidence.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Returns a handle for sending, cancelling and responding to requests.
    ///
    /// ```
    /// # use {ifrit_core::{MemberId, Now}, ifrit_node::{Node, Target}, std::time::Duration};
    /// # fn example(node: &mut Node, now: Now, peer: MemberId) {
    /// let timeout = Duration::from_secs(10);
    /// let hello = node.requests(now).send(peer, "hello".into(), timeout);
    /// let ping = node.requests(now).send(Target::Echo(peer), "".into(), timeout);
    /// # }
    /// ```
    pub fn requests(&mut self, now: Now) -> Requests<'_> {
        self.session(now).requests()
    }

    /// Opens a message stream, and dials the member if there is no link to it. Exactly one [`StreamEvent::Connected`]
    /// follows, within `timeout`. If the member refuses the stream, the first send or receive fails.
    pub fn open_stream(&mut self, now: Now, to: MemberId, timeout: Duration) -> StreamId {
        self.session(now).open_stream(to, timeout)
    }

    /// Returns a handle on a message stream.
    pub fn stream(&mut self, now: Now, id: StreamId) -> Stream<'_> {
        let now = self.advance(now);
        self.app
            .session(now, &mut self.transport, &self.protocol, &mut self.offenders)
            .stream(id, &mut self.budget)
    }

    fn session(&mut self, now: Now) -> Session<'_> {
        let now = self.advance(now);
        self.app.session(now, &mut self.transport, &self.protocol, &mut self.offenders)
    }

    /// Signs bytes of the application with this member's key. The 64 bytes can be checked with
    /// [`Node::verify`] of any member. What is signed is never the bytes alone
    /// ([`application`](ifrit_core::records)), so they may come from a stranger.
    pub fn sign(&self, bytes: &[u8]) -> Signature {
        self.app.signer().sign(bytes)
    }

    /// Whether the application of `id` signed `bytes`. Costs a signature check; asks no other member.
    pub fn verify(&self, id: &MemberId, bytes: &[u8], signature: &Signature) -> Verdict {
        self.app.signer().verify(id, self.view().key(id), bytes, signature)
    }

    /// Sends `body` to all members and returns its number in this run. Each member receives it once, and this
    /// member's broadcasts in their order, as long as a path of correct members leads there. Members that
    /// come later or were cut off get what is still kept. At most
    /// [`BROADCAST_MAX`](ifrit_core::limits::BROADCAST_MAX) bytes. This member itself gets no event.
    ///
    /// # Errors
    /// Nothing was sent.
    pub fn broadcast(&mut self, now: Now, body: &[u8]) -> Result<u64, BroadcastError> {
        self.session(now).broadcast(body)
    }

    /// Sets the gossip of this member's application; `None` ends it. Once per Δ it goes to the closest live
    /// members on both sides on one ring, and the rings take turns. They get [`NodeEvent::Gossip`], this
    /// member gets their answers as [`NodeEvent::GossipReply`]. Lost gossip is not repeated, and a neighbour
    /// that does not answer delays nobody.
    ///
    /// # Errors
    /// The content is over [`GOSSIP_MAX`]; the previous one stays.
    pub fn set_gossip(&mut self, now: Now, content: Option<Bytes>) -> Result<(), Refused> {
        self.advance(now);
        if self.app.set_gossip(content) { Ok(()) } else { Err(Refused::TooLarge { limit: GOSSIP_MAX }) }
    }

    /// Replaces the operator's seeds. Only the first [`SEEDS_MAX`] count.
    pub fn set_seeds(&mut self, now: Now, seeds: Vec<String>) {
        self.seeds.set_named(seeds);
        self.take_seeds(now);
    }

    /// Replaces what the CA said of other members. Useful while this member has not joined, is
    /// [unconfirmed](View::unconfirmed), or does not know one of them.
    pub fn set_contacts(&mut self, now: Now, contacts: Contacts) {
        self.seeds.set_contacts(contacts);
        self.take_seeds(now);
    }

    fn take_seeds(&mut self, now: Now) {
        let now = self.advance(now);
        // If the core refuses this for back-pressure, the next turn repeats it.
        self.has_new_seeds = true;
        self.tell_seeds(now);
    }

    /// Sends `frame` over the link to a member as if the core had sent it. False if there is no link, or no
    /// room on its lane.
    ///
    /// For demonstrations and tests of lying members. No peer can trigger this, and an attacker with this
    /// member's key could do the same anyway.
    #[cfg(any(test, feature = "fault-injection"))]
    pub fn send_as_is(&mut self, now: Now, to: MemberId, lane: ifrit_core::Lane, frame: &[u8]) -> bool {
        let now = self.advance(now);
        self.transport.has_capacity(&to, lane) && self.transport.send_frame(now, to, lane, frame)
    }

    /// Call this when datagrams leave from another address: the socket was bound anew, or the machine has
    /// moved. Links that this member dialed go on; links that it accepted end and are dialed anew. To tell
    /// the others the new address, use [`Command::SetAddrs`](ifrit_core::Command::SetAddrs).
    pub fn moved(&mut self, now: Now) {
        let now = self.advance(now);
        self.transport.on_local_address_changed(now);
    }

    /// Closes all links and ends all requests. The view is saved, so that the next start finds other members
    /// without seeds. Call [`Node::poll`] until it returns [`Output::Wait`], then drop the node.
    pub fn stop(&mut self, now: Now) {
        let now = self.advance(now);
        if !self.stopped {
            self.pending.push_back(PendingOutput::Persist(None, Save::Records(self.snapshot())));
        }
        self.stopped = true;
        self.session(now).close();
        self.transport.close_all(now);
    }

    fn tell(&self, pending: PendingOutput) -> Output<'_> {
        match pending {
            PendingOutput::Resolve(seed) => Output::Resolve { seed, name: self.seeds.name(seed) },
            PendingOutput::Persist(seq, what) => Output::Persist { seq, what },
            PendingOutput::Notify(event) => Output::Notify(event),
        }
    }
}
