//! Runs the protocol over byte streams, such as TCP with TLS.
//!
//! [`StreamAdapter`] contains everything that is the same for all such transports: framing, the
//! priority of lanes, back-pressure in both directions, timeouts, and the choice between
//! connections that were dialled at the same time. You supply sockets, TLS and a clock.
//!
//! # The event loop
//!
//! 1. Pass in what has arrived: [`accept`], [`on_authenticated`], [`on_received`], [`on_closed`]
//!    and [`on_packet`]. Read each connection for as long as [`wants_read`] is `true`.
//! 2. Call [`wake`]. Only this step can report a member down. It follows step 1 so that no member
//!    is reported down while its answer to a probe is waiting in a socket.
//! 3. Call [`poll`] and perform each [`StreamOutput`], until it returns [`StreamOutput::Wait`].
//! 4. Sleep until that deadline, or until a socket is ready.
//!
//! ```no_run
//! use ifrit_core::{Mono, Now, adapter::{StreamAdapter, StreamOutput}};
//!
//! /// Steps 2 and 3. Returns the next deadline.
//! fn turn(adapter: &mut StreamAdapter, now: Now) -> Option<Mono> {
//!     adapter.wake();
//!     loop {
//!         match adapter.poll(now) {
//!             StreamOutput::Connect { id, addr } => { /* open a connection, and start TLS */ }
//!             StreamOutput::ConnectSeed { id, seed } => { /* the same, for your seed number `seed` */ }
//!             StreamOutput::Write { id, bytes } => { /* write them, and then: */ adapter.on_flushed(id) }
//!             StreamOutput::Close { id } => { /* drop the socket */ }
//!             StreamOutput::Packet { to, bytes, .. } => { /* send them over UDP */ }
//!             StreamOutput::Persist { seq, what } => { /* save it, and then: */ adapter.on_persisted(seq) }
//!             StreamOutput::Notify(notification) => println!("{notification:?}"),
//!             StreamOutput::Wait { until } => return until,
//!         }
//!     }
//! }
//! ```
//!
//! # Sockets, TLS and state
//!
//! - Listen for TCP and UDP on the same [advertised address](crate::Config::addrs), and set
//!   `TCP_NODELAY`.
//! - `ifrit_node::TlsConfigs` provides the rustls configurations, and describes how to follow a
//!   rotation of the root. Pass the peer's first certificate to [`on_authenticated`] before any of
//!   its bytes.
//! - `ifrit_driver::store::Store` loads the identity and saves the state. Each variant of
//!   [`Persist`] corresponds to the variant of `ifrit_node::Save` with the same name. For tests
//!   without a CA, the example `event_loop` of `ifrit-node` creates identities in memory.
//! - A message can arrive before this member has joined, and before its sender is reported up.
//!
//! The example `tcp_transport` of `ifrit-driver` is a complete member, which also renews its
//! certificate and leaves.
//!
//! # Limitations
//!
//! - Both ends must use the adapter. It does not interoperate with the QUIC of `ifrit-node`.
//! - All lanes share one stream, which causes head-of-line blocking: pings wait behind
//!   retransmissions, and behind a frame that has met back-pressure. A late ping does not get a
//!   member reported down, because probes travel over UDP.
//! - A member that uses the adapter cannot be [recorded](crate::recorder).
//! - The adapter does not support [`Input::NeedLink`] or [`Input::RunQueueDelay`].
//!
//! [`accept`]: StreamAdapter::accept
//! [`on_authenticated`]: StreamAdapter::on_authenticated
//! [`on_received`]: StreamAdapter::on_received
//! [`on_closed`]: StreamAdapter::on_closed
//! [`on_packet`]: StreamAdapter::on_packet
//! [`wants_read`]: StreamAdapter::wants_read
//! [`wake`]: StreamAdapter::wake
//! [`poll`]: StreamAdapter::poll

mod connection;
mod framing;
mod table;
#[cfg(test)]
mod tests;

pub use self::connection::ConnectionId;
use self::{
    connection::{Connection, Origin, Session, State},
    framing::{Kind, Next},
    table::ConnectionTable,
};
use crate::{
    MemberId, Mono, Now,
    api::{
        action::{Action, Notification, Persist},
        counters::Counters,
        input::{Command, Inbox, Input, Lane, OwnedInput, Refused},
        link_error::LinkError,
    },
    certificate::Certificate,
    limits::DIAL_TIMEOUT,
    liveness::packet::carries_packet,
    protocol::{Protocol, view::View},
};
use alloc::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    vec::Vec,
};
use core::{
    net::{IpAddr, SocketAddr},
    time::Duration,
};

/// Maximum number of accepted connections that are not links yet. Each holds a socket and a TLS
/// handshake, and anybody can open one.
const PENDING_MAX: usize = 256;
/// Time after which a frame that met back-pressure is offered to the core again.
const RETRY_DELAY: Duration = Duration::from_millis(5);
/// Time for writing the last frames of a closed link, which may tell the peer the reason.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// Something that the event loop of a [`StreamAdapter`] must do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum StreamOutput {
    /// Connect to `addr` without blocking, and start a TLS handshake as the client. Report the
    /// result with [`StreamAdapter::on_authenticated`] or [`StreamAdapter::on_closed`].
    ///
    /// The adapter checks that the right member has responded. It closes the connection if the
    /// handshake takes more than 8 s.
    Connect {
        /// The new connection.
        id: ConnectionId,
        /// The address.
        addr: SocketAddr,
    },
    /// Like [`StreamOutput::Connect`], for one of the [`Seeds`](crate::Seeds). Resolve the seed's
    /// name each time.
    ConnectSeed {
        /// The new connection.
        id: ConnectionId,
        /// Index of the seed in your list.
        seed: u16,
    },
    /// Write `bytes` through TLS, and call [`StreamAdapter::on_flushed`] once the socket has
    /// accepted all of them. The connection gets no other `Write` until then.
    Write {
        /// The connection.
        id: ConnectionId,
        /// The bytes to write. They are up to about 16 KiB, but a large frame can exceed that size.
        bytes: Vec<u8>,
    },
    /// Drop the connection, if it still exists. This is the last output for every id.
    Close {
        /// The connection.
        id: ConnectionId,
    },
    /// Send a UDP packet, as for [`Action::Packet`]. Errors can be ignored.
    Packet {
        /// The destination.
        to: SocketAddr,
        /// The source address. `None` if the socket has only one.
        local: Option<IpAddr>,
        /// The packet.
        bytes: Vec<u8>,
    },
    /// Write state to disk, and call [`StreamAdapter::on_persisted`] once it is durable.
    Persist {
        /// The value to pass to `on_persisted`.
        seq: u64,
        /// The state to write.
        what: Persist,
    },
    /// Notify the application.
    Notify(Notification),
    /// There is nothing to do until `until`, or until a socket is ready.
    ///
    /// If a connection [wants to be read](StreamAdapter::wants_read) again, `until` is the current
    /// time, so that the event loop reads the connection without sleeping.
    Wait {
        /// Time of the next turn of the event loop, or `None` if no timer is pending.
        until: Option<Mono>,
    },
}

/// A [`Protocol`] whose links are byte streams. See the [module's documentation](self).
///
/// Methods ignore the id of a connection that has been closed.
#[derive(Debug)]
pub struct StreamAdapter {
    protocol: Protocol,
    connections: ConnectionTable,
    /// The seeds at which a member was found, until it has a link.
    seeds: BTreeMap<MemberId, BTreeSet<u16>>,
    /// The epoch at which this process started. No other generation of this member has the same
    /// value (R19), so sessions are unique across restarts.
    generation: u64,

    /// Inputs for the core. Each waits until the actions of the previous one have been performed.
    inputs: VecDeque<OwnedInput>,
    outputs: VecDeque<StreamOutput>,
    /// The connections that may have something to deliver.
    readable: BTreeSet<ConnectionId>,
    /// The connections that may have something to write.
    writable: BTreeSet<ConnectionId>,
    is_wake_due: bool,
    /// Whether a connection has begun to want more bytes since the last [`StreamOutput::Wait`].
    has_resumed: bool,
    is_leaving: bool,
}

impl StreamAdapter {
    /// Wraps a `protocol` that has just been created.
    pub fn new(protocol: Protocol) -> Self {
        Self {
            generation: protocol.view().epoch(),
            protocol,
            connections: ConnectionTable::default(),
            seeds: BTreeMap::new(),
            inputs: VecDeque::new(),
            outputs: VecDeque::new(),
            readable: BTreeSet::new(),
            writable: BTreeSet::new(),
            is_wake_due: false,
            has_resumed: false,
            is_leaving: false,
        }
    }

    /// Returns a read-only view of the membership state.
    pub fn view(&self) -> View<'_> {
        self.protocol.view()
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        self.protocol.counters()
    }

    /// Sends a one-way message. See [`Input::Send`] for the guarantees.
    ///
    /// # Errors
    /// Returns [`Refused::Backpressure`] while too many bytes to this member await a response,
    /// [`Refused::TooLarge`] if the message exceeds the size limit, and [`Refused::Left`] if the
    /// local member has left.
    pub fn send(
        &mut self,
        now: Now,
        to: MemberId,
        token: u64,
        bytes: &[u8],
    ) -> Result<(), Refused> {
        self.protocol.handle(now, Input::Send { to, token, bytes })
    }

    /// Sets what happens to incoming messages.
    pub fn set_inbox(&mut self, inbox: Inbox) {
        self.report(Input::SetInbox(inbox));
    }

    /// Responds to a message. See [`Input::Respond`].
    pub fn respond(&mut self, to: MemberId, is_accepted: bool) {
        self.report(Input::Respond { to, is_accepted });
    }

    /// Executes a command. After [`Command::Leave`], keep the event loop running until
    /// [`StreamAdapter::has_left`].
    ///
    /// # Errors
    /// Returns the reason if the command is rejected, in which case nothing has changed.
    pub fn command(&mut self, now: Now, command: Command) -> Result<(), Refused> {
        let is_leave = command == Command::Leave;
        self.protocol.handle(now, Input::Command(command))?;

        self.is_leaving |= is_leave;
        Ok(())
    }

    /// Returns `true` once the member has announced its departure, and closed its links. Call it
    /// after [`StreamOutput::Wait`].
    pub fn has_left(&self) -> bool {
        let has_links = self.view().links().next().is_some();
        self.is_leaving && !has_links && !self.connections.is_closing_any()
    }

    /// Registers a connection that `host` has opened. Start a TLS handshake on it as the server.
    ///
    /// At most 256 accepted connections can be waiting to become links. At that limit, the adapter
    /// closes the oldest waiting connection of the host that has the most of them.
    pub fn accept(&mut self, now: Now, host: IpAddr) -> ConnectionId {
        if self.connections.pending() >= PENDING_MAX
            && let Some(evicted) = self.connections.most_crowding()
        {
            self.abort(evicted, LinkError::Busy);
        }
        self.connect(Origin::Accepted(host), now.mono)
    }

    /// Reports a completed handshake, in which the peer has proved that it holds the key of the
    /// DER-encoded `certificate`. The core trusts that proof, and verifies the certificate itself.
    pub fn on_authenticated(&mut self, id: ConnectionId, certificate: &[u8]) {
        let Some(Connection { origin, state: State::Handshake, .. }) = self.connections.get(id)
        else {
            return;
        };
        let me = self.view().me();
        let peer = Certificate::parse(certificate, self.view().root()).map(|parsed| parsed.id);

        match (*origin, peer) {
            (Origin::Seed(seed), Ok(peer)) if peer == me => {
                self.close(id);
                self.report(Input::SeedUp { seed, member: me });
            }
            (Origin::Dial(dialled, _), Ok(peer)) if peer != dialled => {
                self.abort(id, LinkError::Authentication);
            }
            (origin, Ok(peer)) if peer != me => self.add_candidate(id, origin, peer, certificate),
            _ => self.abort(id, LinkError::Authentication),
        }
    }

    /// Returns `true` if the connection should be read, which includes the time during the
    /// handshake.
    ///
    /// While this returns `false`, leave the bytes in the socket. Doing so bounds the memory use,
    /// and applies back-pressure to the peer.
    pub fn wants_read(&self, id: ConnectionId) -> bool {
        self.connections.get(id).is_some_and(Connection::wants_read)
    }

    /// Passes in decrypted bytes. They need not end at a frame boundary.
    pub fn on_received(&mut self, id: ConnectionId, bytes: &[u8]) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.on_received(bytes);
            self.readable.insert(id);
        }
    }

    /// Reports that the socket has taken all bytes of the last [`StreamOutput::Write`].
    pub fn on_flushed(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.on_flushed();
            self.writable.insert(id);
        }
    }

    /// Reports that a connection has failed or ended. Use [`LinkError::Refused`] if no other reason
    /// fits.
    ///
    /// If the connection was a dial, the messages that are waiting for the link get `error` as the
    /// reason of their failure.
    pub fn on_closed(&mut self, id: ConnectionId, error: LinkError) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.on_closed(error);
            self.readable.insert(id);
            self.writable.insert(id);
        }
    }

    /// Passes in a UDP packet. See [`Input::Packet`] for `from` and `local`. A packet that is not
    /// valid is dropped.
    pub fn on_packet(&mut self, now: Now, from: SocketAddr, local: Option<IpAddr>, bytes: &[u8]) {
        // The core counts the packets that it rejects, and their senders expect losses.
        _ = self.protocol.handle(now, Input::Packet { from, local, bytes });
    }

    /// Reports that the state of a [`StreamOutput::Persist`] is on disk.
    pub fn on_persisted(&mut self, seq: u64) {
        self.report(Input::Persisted { seq });
    }

    /// Requests that the timers that are due fire. They fire during [`StreamAdapter::poll`], after
    /// all received data has been delivered. Calling this early is harmless.
    pub fn wake(&mut self) {
        self.is_wake_due = true;
    }

    /// Returns the next output. Call this until it returns [`StreamOutput::Wait`].
    pub fn poll(&mut self, now: Now) -> StreamOutput {
        loop {
            if let Some(output) = self.outputs.pop_front() {
                return output;
            }

            match self.protocol.poll_action() {
                Action::Datagram { to, bytes } => self.enqueue(to, Kind::Datagram, bytes),
                Action::Frame { to, lane, bytes } => self.enqueue(to, Kind::Frame(lane), bytes),
                Action::Dial { member, addr } => {
                    let id = self.connect(Origin::Dial(member, addr), now.mono);
                    return StreamOutput::Connect { id, addr };
                }
                Action::DialSeed { seed } => {
                    let id = self.connect(Origin::Seed(seed), now.mono);
                    return StreamOutput::ConnectSeed { id, seed };
                }
                Action::Disconnect { member, .. } => self.disconnect(member, now.mono),
                Action::Packet { to, local, bytes } => {
                    return StreamOutput::Packet { to, local, bytes };
                }
                Action::Persist { seq, what } => return StreamOutput::Persist { seq, what },
                Action::Notify(notification) => return StreamOutput::Notify(notification),
                Action::Wait { until, .. } => {
                    if !self.step(now) {
                        return StreamOutput::Wait { until: self.next_turn(until, now.mono) };
                    }
                }
            }
        }
    }

    /// Does one piece of pending work. Returns `false` if there is none.
    ///
    /// The core has no actions left at this point, so none can refer to a link that is replaced
    /// here.
    fn step(&mut self, now: Now) -> bool {
        let overdue = self.connections.next_deadline().filter(|(at, _)| *at <= now.mono);

        // Reading precedes the deadlines and `Wake`, so that nothing times out while its response
        // is waiting in a buffer.
        if let Some(input) = self.inputs.pop_front() {
            self.handle(now, input.as_input());
        } else if let Some(id) = self.readable.pop_first() {
            self.read(id, now);
        } else if let Some((_, id)) = overdue.filter(|_| self.is_wake_due) {
            self.on_deadline(id);
        } else if core::mem::take(&mut self.is_wake_due) {
            self.handle(now, Input::Wake);
        } else if let Some(id) = self.writable.pop_first() {
            self.write(id, now.mono);
        } else {
            return false;
        }
        true
    }

    fn next_turn(&mut self, timer: Option<Mono>, now: Mono) -> Option<Mono> {
        let resumed = core::mem::take(&mut self.has_resumed).then_some(now);
        let deadline = self.connections.next_deadline().map(|(at, _)| at);
        [timer, resumed, deadline].into_iter().flatten().min()
    }

    fn report(&mut self, input: Input<'_>) {
        self.inputs.push_back(input.into_owned());
    }

    /// Passes in an input that the core rejects only while it has too many actions pending.
    fn handle(&mut self, now: Now, input: Input<'_>) {
        let result = self.protocol.handle(now, input);
        debug_assert_eq!(result, Ok(()), "the core has no actions pending");
    }

    fn connect(&mut self, origin: Origin, now: Mono) -> ConnectionId {
        self.connections.insert(origin, now, self.handshake_deadline(now))
    }

    /// Allows a handshake as much time as the core allows a dial round, including the slowdown
    /// (R25).
    fn handshake_deadline(&self, now: Mono) -> Mono {
        now + self.view().params().stretch(DIAL_TIMEOUT)
    }

    fn on_deadline(&mut self, id: ConnectionId) {
        if self.connections.get(id).is_some_and(Connection::is_link) {
            self.connections.set_deadline(id, None);
            self.readable.insert(id);
        } else {
            self.abort(id, LinkError::TimedOut);
        }
    }

    // ---- choosing the link ----
    //
    // Two members may dial each other at once, and at several addresses. The member with the higher
    // id offers each connection, and the other member accepts the first connection of each session.

    fn add_candidate(
        &mut self,
        id: ConnectionId,
        origin: Origin,
        peer: MemberId,
        certificate: &[u8],
    ) {
        let session = (self.view().me() > peer).then(|| self.session_with(peer, id));
        let certificate = certificate.to_vec();
        self.connections.set_state(id, State::Candidate { peer, certificate, session });
        self.readable.insert(id);

        if let Some(session) = session {
            self.send_on(id, Kind::Offer, session.to_vec());
        }
        if let Origin::Seed(seed) = origin {
            self.seeds.entry(peer).or_default().insert(seed);
        }
    }

    /// Returns the session of the other connections to `peer`, or else a new one.
    fn session_with(&self, peer: MemberId, id: ConnectionId) -> Session {
        let current = self.connections.of(peer).find_map(|(_, connection)| connection.session());
        let fresh = ((u128::from(self.generation) << 64) | u128::from(id.0)).to_be_bytes();
        current.unwrap_or(fresh)
    }

    fn on_offer(&mut self, id: ConnectionId, peer: MemberId, session: Session, now: Now) {
        let current = self.connections.link(peer).and_then(|(_, link)| link.session());
        // The link belongs to the same session, so this connection is a duplicate.
        if current == Some(session) {
            self.abort(id, LinkError::Refused);
            return;
        }

        self.send_on(id, Kind::Accept, Vec::new());
        self.promote(id, peer, session, now);
    }

    /// Makes a candidate the link, which replaces any previous one and ends the dials.
    fn promote(&mut self, id: ConnectionId, peer: MemberId, session: Session, now: Now) {
        for superseded in self.connections.select(peer, |other| !other.is_candidate()) {
            self.close(superseded);
        }

        self.connections.set_deadline(id, None);
        let previous = self.connections.set_state(id, State::Link { peer, session });
        if let Some(State::Candidate { certificate, .. }) = previous {
            // This cannot wait, or a message sent in the meantime would be numbered for the old
            // link.
            self.handle(now, Input::LinkUp { member: peer, certificate: &certificate });
        }
        self.settle_seeds(peer);
    }

    /// Reports the outcome for the seeds at which `peer` was found, unless a candidate may still
    /// become its link.
    fn settle_seeds(&mut self, peer: MemberId) {
        let has_link = self.connections.link(peer).is_some();
        if !has_link && self.connections.has_candidate(peer) {
            return;
        }

        for seed in self.seeds.remove(&peer).unwrap_or_default() {
            let up = Input::SeedUp { seed, member: peer };
            self.report(if has_link { up } else { Input::SeedDown { seed } });
        }
    }

    // ---- reading ----

    /// Delivers one record, or the end of the connection.
    fn read(&mut self, id: ConnectionId, now: Now) {
        let Some(connection) = self.connections.get(id) else { return };

        match (&connection.state, connection.peek()) {
            (State::Closing, _) => {}
            (_, Next::TooLarge) => self.abort(id, LinkError::Refused),
            (State::Handshake, _) | (_, Next::Incomplete) => {
                if let Some(error) = connection.error() {
                    self.abort(id, error);
                }
            }

            (&State::Link { peer, .. }, Next::Record(..)) => self.deliver(id, peer, now),
            (&State::Candidate { peer, session, .. }, Next::Record(kind, payload)) => {
                match (kind, session, Session::try_from(payload)) {
                    (Some(Kind::Offer), None, Ok(offered)) => self.on_offer(id, peer, offered, now),
                    (Some(Kind::Accept), Some(session), _) => self.promote(id, peer, session, now),
                    _ => self.abort(id, LinkError::Refused),
                }
                self.advance(id);
            }
        }
    }

    /// Passes the next record of a link to the core.
    fn deliver(&mut self, id: ConnectionId, from: MemberId, now: Now) {
        let Some(link) = self.connections.get_mut(id) else { return };
        let is_ping = matches!(
            link.peek(),
            Next::Record(Some(Kind::Datagram), bytes) if !carries_packet(bytes)
        );
        let is_dropped = is_ping && !link.admit_ping(now.mono);

        let input = match link.peek() {
            Next::Record(Some(Kind::Frame(lane)), bytes) => {
                Some(Input::Frame { from, lane, bytes })
            }
            Next::Record(Some(Kind::Datagram), bytes) if !is_dropped => {
                Some(Input::Datagram { from, bytes })
            }
            Next::Record(..) | Next::Incomplete | Next::TooLarge => None,
        };

        // Back-pressure is the only reason for which the core rejects these inputs.
        if input.is_some_and(|input| self.protocol.handle(now, input).is_err()) {
            self.connections.set_deadline(id, Some(now.mono + RETRY_DELAY));
        } else {
            self.advance(id);
        }
    }

    fn advance(&mut self, id: ConnectionId) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.advance();
            self.has_resumed |= connection.wants_read();
            self.readable.insert(id);
        }
    }

    // ---- writing ----

    /// Queues a record for the link to `peer`. If the link has just failed, the record is dropped,
    /// and the core is about to get `LinkDown`.
    fn enqueue(&mut self, peer: MemberId, kind: Kind, payload: Vec<u8>) {
        if let Some((id, _)) = self.connections.link(peer) {
            self.send_on(id, kind, payload);
        }
    }

    fn send_on(&mut self, id: ConnectionId, kind: Kind, payload: Vec<u8>) {
        if let Some(connection) = self.connections.get_mut(id) {
            connection.send(kind, payload);
            self.writable.insert(id);
        }
    }

    fn write(&mut self, id: ConnectionId, now: Mono) {
        let Some(connection) = self.connections.get_mut(id) else { return };
        if connection.state == State::Closing && connection.is_flushed() {
            self.close(id);
            return;
        }
        let Some(chunk) = connection.take_chunk(now) else { return };

        if let State::Link { peer, .. } = connection.state {
            for (lane, bytes) in Lane::ALL.into_iter().zip(chunk.written) {
                if bytes > 0 {
                    self.report(Input::Written { member: peer, lane, bytes });
                }
            }
        }
        self.outputs.push_back(StreamOutput::Write { id, bytes: chunk.bytes });
    }

    // ---- closing ----

    /// Performs [`Action::Disconnect`]. A connection that the peer is opening is not affected, and
    /// neither is a dial that the peer may have just made its link.
    fn disconnect(&mut self, peer: MemberId, now: Mono) {
        let link = self.connections.link(peer).map(|(id, _)| id);
        if let Some(id) = link {
            self.connections.set_state(id, State::Closing);
            self.connections.set_deadline(id, Some(now + CLOSE_TIMEOUT));
            self.writable.insert(id);
        }

        let round_trip = self.view().params().max_round_trip;
        let is_cancelled = |other: &Connection| {
            let may_be_in_use = link.is_none() && other.expects_confirmation(now, round_trip);
            matches!(other.origin, Origin::Dial(..)) && !may_be_in_use
        };
        for dial in self.connections.select(peer, is_cancelled) {
            self.close(dial);
        }
        self.settle_seeds(peer);
    }

    /// Closes a connection without telling the core.
    fn close(&mut self, id: ConnectionId) -> Option<Connection> {
        let connection = self.connections.remove(id)?;
        self.outputs.push_back(StreamOutput::Close { id });
        Some(connection)
    }

    /// Closes a connection that has failed, and tells the core.
    fn abort(&mut self, id: ConnectionId, error: LinkError) {
        let Some(connection) = self.close(id) else { return };

        match (&connection.state, connection.origin) {
            (State::Link { peer, .. }, _) => self.report(Input::LinkDown { member: *peer }),
            (State::Handshake, Origin::Seed(seed)) => self.report(Input::SeedDown { seed }),
            // The peer has closed a duplicate. Another candidate is about to become the link, so
            // the dial has not failed.
            (State::Candidate { peer, .. }, _) if self.connections.has_candidate(*peer) => {}
            (State::Handshake | State::Candidate { .. }, Origin::Dial(member, addr)) => {
                self.report(Input::DialFailed { member, addr, error });
            }
            _ => {}
        }

        if let Some(peer) = connection.peer() {
            self.settle_seeds(peer);
        }
    }
}
