//! The disseminator, which forwards broadcasts between ring neighbours over streams.
//!
//! Each side opens a stream when it has something to say, and sends everything on that stream
//! except [bulk](super::send), which goes back on the neighbour's. A link therefore has at most two
//! broadcast streams, and none until there is something to announce.

use super::{BroadcastEvent, BroadcastFrame, BroadcastState, FrameReader, Validator, is_expired};
use crate::{
    app::{
        api::BroadcastError,
        directory::Directory,
        event::{Broadcast, NodeEvent},
        io::{Io, Owner},
        sign::AppSigner,
        stream_type::{self, Header},
    },
    diagnostics::offenders::Offence,
    limits::{BROADCAST_CHECK_COST, BROADCAST_PENALTY_MAX, CONFIRM_INTERVAL},
    pki::verifier::RingVerifier,
    transport::{LinkKey, Read, Reset, StreamKey},
    types::{flow::Flow, topic::Topic},
};
use bytes::Bytes;
use ifrit_core::{
    MemberId, Mono, Now,
    params::ClusterParams,
    records::{BroadcastMessage, SeriesId},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The state of a disseminator whose node is about to stop.
#[derive(Debug)]
struct Draining {
    /// Delivery positions when draining began. Later broadcasts are forwarded but not delivered, so
    /// that the member's next generation delivers them instead.
    delivered: Vec<u8>,
    confirm_at: Mono,
}

/// One direction of a broadcast stream.
#[derive(Debug, Default)]
struct BroadcastStream {
    stream: Option<StreamKey>,
    reader: FrameReader,
    /// A frame that waits for the stream to be opened.
    unsent: Option<BroadcastFrame>,
}

#[derive(Debug)]
struct Neighbour {
    link: LinkKey,
    /// Locally opened stream, which carries all outgoing frames except bulk.
    local: BroadcastStream,
    /// Stream opened by the neighbour, which carries outgoing bulk.
    remote: BroadcastStream,
}

/// The broadcast state machine and the streams that carry its frames.
#[derive(Debug)]
pub(crate) struct Disseminator {
    pub(crate) broadcasts: BroadcastState,
    neighbours: BTreeMap<MemberId, Neighbour>,
    /// Neighbours whose stream failed, with the earliest time at which to open a new one.
    backoff: BTreeMap<MemberId, Mono>,
    /// Neighbours that sent invalid frames, with the time until which their streams are refused.
    banned: BTreeMap<MemberId, Mono>,
    /// Ring neighbours as of the last refresh.
    ring_neighbours: BTreeSet<MemberId>,
    refresh_at: Mono,
    draining: Option<Draining>,
    /// The first broadcast of each series that was delivered, but that the application has not
    /// processed.
    unprocessed: BTreeMap<SeriesId, u64>,
    signer: AppSigner,
    gossip_time: Duration,
}

impl Disseminator {
    pub(crate) fn new(signer: AppSigner, capacity: usize) -> Self {
        Self {
            broadcasts: BroadcastState::new(*signer.cluster(), signer.me(), capacity),
            neighbours: BTreeMap::new(),
            backoff: BTreeMap::new(),
            banned: BTreeMap::new(),
            ring_neighbours: BTreeSet::new(),
            refresh_at: Mono::default(),
            draining: None,
            unprocessed: BTreeMap::new(),
            gossip_time: signer.cluster().gossip_time(),
            signer,
        }
    }
}

/// A [`Validator`] backed by the current view.
struct ViewValidator<'a> {
    view: &'a dyn Directory,
    now: Now,
    cluster: ClusterParams,
}

impl Validator for ViewValidator<'_> {
    fn knows(&self, author: &MemberId) -> bool {
        self.view.key(author).is_some()
    }

    fn verifies(&self, message: &BroadcastMessage) -> bool {
        self.view
            .key(&message.series_id().author)
            .is_some_and(|key| message.signed().verify(&RingVerifier, &key))
    }

    fn is_early(&self, message: &BroadcastMessage) -> bool {
        message.at() > self.now.wall + self.cluster.max_clock_skew()
    }

    fn is_expired(&self, message: &BroadcastMessage) -> bool {
        is_expired(&self.cluster, self.now.wall, message)
    }

    fn successor(&self, ring: u8) -> Option<MemberId> {
        self.view.successor(ring)
    }
}

impl Disseminator {
    /// Returns the number of bytes stored for forwarding.
    pub(crate) fn stored_bytes(&self) -> usize {
        self.broadcasts.stored_bytes()
    }

    pub(crate) fn capacity(&self) -> usize {
        self.broadcasts.capacity()
    }

    /// Returns the time at which [`Disseminator::wake`] must next be called.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let confirm_at = self.draining.as_ref().map(|draining| draining.confirm_at);
        self.broadcasts.deadline().into_iter().chain(confirm_at).min()
    }

    /// Stops delivering broadcasts, and starts asking neighbours to confirm the local member's
    /// broadcasts.
    pub(crate) fn drain(&mut self, io: &mut Io<'_>) {
        self.broadcasts.settle(io.now.mono);
        self.draining = Some(Draining { delivered: self.delivered(), confirm_at: io.now.mono });
        self.wake(io);
    }

    /// Returns the encoded positions up to which broadcasts have been delivered.
    pub(crate) fn delivered(&self) -> Vec<u8> {
        let mut positions = match &self.draining {
            // The member may still broadcast while it drains, and must not receive those broadcasts
            // after a restart.
            Some(draining) => {
                draining.delivered.iter().copied().chain(self.broadcasts.own_positions()).collect()
            }
            None => self.broadcasts.positions(),
        };
        positions.extend(self.broadcasts.rewound_positions(&self.unprocessed));
        positions
    }

    /// See [`Node::redeliver_after_restart`](crate::Node::redeliver_after_restart).
    pub(crate) fn redeliver_after_restart(&mut self, broadcast: &Broadcast) {
        let (Broadcast::Message { author, generation, topic, sequence, .. }
        | Broadcast::Missed { author, generation, topic, from: sequence, .. }) = broadcast
        else {
            return;
        };

        let topic = SeriesId::topic_hash(topic.as_str());
        let series_id = SeriesId { author: *author, generation: *generation, topic };
        let first = self.unprocessed.entry(series_id).or_insert(*sequence);
        *first = (*first).min(*sequence);
    }

    /// Broadcasts `bytes` to all members.
    pub(crate) fn publish(
        &mut self,
        io: &mut Io<'_>,
        topic: &Topic,
        bytes: &[u8],
    ) -> Result<u64, BroadcastError> {
        // The epoch of the next note identifies the generation, because no other generation uses
        // that epoch (R19).
        let generation = io.view.epoch().saturating_add(1);
        let sign = |body: &[u8]| self.signer.sign_raw(body);
        let validator = self.validator(io);
        let published =
            self.broadcasts.publish(io.now, generation, (topic.as_str(), bytes), sign, &validator);

        self.flush(io);
        published
    }

    pub(crate) fn wake(&mut self, io: &mut Io<'_>) {
        if self.refresh_at <= io.now.mono {
            self.refresh_neighbours(io);
        }
        self.broadcasts.wake(io.now.mono, &self.validator(io));

        if let Some(draining) = &mut self.draining
            && draining.confirm_at <= io.now.mono
        {
            draining.confirm_at = io.now.mono + CONFIRM_INTERVAL;
            self.broadcasts.request_confirmations();
        }

        self.flush(io);
    }

    /// Schedules a refresh of the ring neighbours for the next turn, following a view change.
    pub(crate) fn on_members_changed(&mut self) {
        self.refresh_at = Mono::default();
    }

    /// Refreshes the set of ring neighbours and starts forwarding to those that have a link.
    pub(crate) fn refresh_neighbours(&mut self, io: &Io<'_>) {
        self.refresh_at = io.now.mono + self.gossip_time;
        self.backoff.retain(|_, until| *until > io.now.mono);
        self.banned.retain(|_, until| *until > io.now.mono);

        let ring_neighbours: BTreeSet<_> = io.view.neighbours().into_iter().collect();
        for id in &ring_neighbours {
            self.add_neighbour(*id, io);
        }
        for id in ring_neighbours.difference(&self.ring_neighbours) {
            self.broadcasts.on_neighbour_returned(id);
        }
        self.ring_neighbours = ring_neighbours;
    }

    /// Writes the frames that should share a packet with the ping about to be sent to a neighbour.
    pub(crate) fn on_ping(&mut self, to: MemberId, io: &mut Io<'_>) {
        self.broadcasts.on_ping(&to);
        self.flush(io);
    }

    fn add_neighbour(&mut self, id: MemberId, io: &Io<'_>) {
        let Some(link) = io.transport.link_to(&id) else { return };
        if self.neighbours.contains_key(&id) || self.backoff.contains_key(&id) {
            return;
        }

        let neighbour = Neighbour {
            link,
            local: BroadcastStream::default(),
            remote: BroadcastStream::default(),
        };
        self.neighbours.insert(id, neighbour);
        self.broadcasts.add_peer(id);
    }

    /// Accepts a neighbour's stream, replacing any previous one. Returns `None` to refuse it.
    pub(crate) fn accept(
        &mut self,
        key: StreamKey,
        from: MemberId,
        io: &mut Io<'_>,
    ) -> Option<Owner> {
        if !io.view.admits(&from) || !io.view.is_neighbour(&from) || self.banned.contains_key(&from)
        {
            return None;
        }

        // Every new stream triggers a full set of announcements, so a neighbour must wait for half
        // of the local backoff before reopening a stream.
        let remaining_backoff = self.backoff.get(&from).map(|until| until.since(io.now.mono));
        if remaining_backoff.is_some_and(|left| left > self.gossip_time / 2) {
            return None;
        }

        let old = self.neighbours.get(&from);
        let is_second = old.is_some_and(|old| old.link == key.link && old.remote.stream.is_some());
        if is_second || old.is_some_and(|old| old.link != key.link) {
            self.remove_neighbour(from, io);
        }

        self.backoff.remove(&from);
        self.add_neighbour(from, io);
        if is_second {
            // Treat a second stream as a failure of the first.
            self.backoff.insert(from, io.now.mono + self.gossip_time);
        }

        let neighbour =
            self.neighbours.get_mut(&from).filter(|current| current.link == key.link)?;
        neighbour.remote.stream = Some(key);
        self.broadcasts.on_stream_accepted(&from);
        io.streams.mark_readable(key);
        Some(Owner::Broadcast(from))
    }

    /// Reads and handles incoming frames. Returns the work done, in bytes.
    pub(crate) fn read(
        &mut self,
        from: MemberId,
        key: StreamKey,
        budget: usize,
        io: &mut Io<'_>,
    ) -> usize {
        let Some(stream) = self.stream(&from, key) else { return 0 };
        let read = match io.transport.stream(key).read(budget, stream.reader.fill()) {
            Read::Bytes(read) => read,
            Read::Blocked => return 0,
            Read::Finished | Read::Reset(_) => {
                self.disconnect(from, io);
                return 0;
            }
        };
        io.counters.broadcast_bytes_in += read as u64;
        if let Some(round_trip) = io.transport.flow_control(key.link).round_trip() {
            self.broadcasts.set_round_trip(&from, round_trip);
        }

        let mut checks = 0;
        while let Some(stream) = self.stream(&from, key) {
            match stream.reader.next() {
                Ok(Some(frame)) => {
                    checks += usize::from(matches!(frame, BroadcastFrame::Body(..)));
                    self.broadcasts.receive(io.now.mono, from, frame, &self.validator(io));
                }
                Ok(None) => {
                    if stream.reader.is_in_body() {
                        self.broadcasts.on_partial_body(&from, io.now.mono);
                    }
                    break;
                }
                Err(_) => {
                    io.counters.broadcast_garbage += 1;
                    io.offenders.record(from, Offence::Broadcast);
                    self.disconnect(from, io);
                    self.banned.insert(from, io.now.mono + BROADCAST_PENALTY_MAX);
                    break;
                }
            }
        }

        io.counters.broadcast_duplicates += self.broadcasts.take_duplicate_count();
        self.flush(io);
        // Charge each signature check as the number of bytes that could be read in the same time.
        read + checks * BROADCAST_CHECK_COST
    }

    /// Writes pending frames to a neighbour, as far as flow control allows.
    pub(crate) fn flush_to(&mut self, to: MemberId, io: &mut Io<'_>) {
        self.write_to(to, io);
        self.flush(io);
    }

    fn write_to(&mut self, to: MemberId, io: &mut Io<'_>) {
        let Self { broadcasts, neighbours, .. } = self;
        let Some(Neighbour { local, remote, .. }) = neighbours.get_mut(&to) else { return };
        let now = io.now.mono;

        let content =
            || broadcasts.next_pull(now, &to).or_else(|| broadcasts.next_content(now, &to));
        let content_result = write(local, io, content, |io| {
            io.open_stream(
                to,
                &Header::of(Flow::of_type(stream_type::BROADCAST)),
                Owner::Broadcast(to),
            )
        });

        let bulk_result = write(remote, io, || broadcasts.next_bulk(now, &to), |_| None);

        if content_result.is_err() || bulk_result.is_err() {
            self.disconnect(to, io);
        }
    }

    /// Writes pending frames to all neighbours and passes new broadcasts to the application.
    fn flush(&mut self, io: &mut Io<'_>) {
        while let Some(to) = self.broadcasts.next_active() {
            self.write_to(to, io);
        }
        while let Some(event) = self.broadcasts.next_event() {
            if self.draining.is_none() {
                emit_event(event, io);
            }
        }
    }

    /// Closes both streams to a neighbour after either has ended, and backs off before opening a
    /// new one.
    fn disconnect(&mut self, id: MemberId, io: &mut Io<'_>) {
        self.remove_neighbour(id, io);
        self.backoff.insert(id, io.now.mono + self.gossip_time);
    }

    /// Abandons both streams of a neighbour and discards the announcements received from it.
    pub(crate) fn remove_neighbour(&mut self, id: MemberId, io: &mut Io<'_>) {
        let Some(neighbour) = self.neighbours.remove(&id) else { return };
        for key in [neighbour.local.stream, neighbour.remote.stream].into_iter().flatten() {
            io.streams.remove(key);
            io.transport.stream(key).abandon(Reset::Dropped);
        }
        self.broadcasts.remove_peer(io.now.mono, &id, &self.validator(io));
    }

    /// Handles the loss of a link and all its streams.
    pub(crate) fn on_link_lost(&mut self, link: LinkKey, io: &mut Io<'_>) {
        let on_link = self.neighbours.iter().filter(|(_, neighbour)| neighbour.link == link);
        let lost: Vec<_> = on_link.map(|(id, _)| *id).collect();
        for id in lost {
            self.neighbours.remove(&id);
            self.broadcasts.remove_peer(io.now.mono, &id, &self.validator(io));
        }

        self.refresh_at = io.now.mono;
        self.flush(io);
    }

    fn stream(&mut self, id: &MemberId, key: StreamKey) -> Option<&mut BroadcastStream> {
        let Neighbour { local, remote, .. } = self.neighbours.get_mut(id)?;
        [local, remote].into_iter().find(|stream| stream.stream == Some(key))
    }

    fn validator<'a>(&self, io: &Io<'a>) -> ViewValidator<'a> {
        ViewValidator { view: io.view, now: io.now, cluster: *self.signer.cluster() }
    }
}

fn emit_event(event: BroadcastEvent, io: &mut Io<'_>) {
    let event = match event {
        BroadcastEvent::Delivered(message) => {
            io.counters.broadcasts_in += 1;
            let series_id = message.series_id();
            let sequence = message.sequence();
            tracing::trace!(author = %series_id.author, sequence, "delivering broadcast");

            let body = Bytes::copy_from_slice(message.bytes());
            NodeEvent::Broadcast(Broadcast::Message {
                author: series_id.author,
                generation: series_id.generation,
                sequence,
                timestamp: message.at(),
                topic: Topic::new(message.topic()).unwrap_or_default(),
                body,
            })
        }
        BroadcastEvent::Missed { series_id, topic, numbers } => {
            NodeEvent::Broadcast(Broadcast::Missed {
                author: series_id.author,
                generation: series_id.generation,
                topic: Topic::new(&topic).unwrap_or_default(),
                from: numbers.start,
                to: numbers.end,
            })
        }
        BroadcastEvent::Equivocation { series_id, ours, theirs } => {
            NodeEvent::Broadcast(Broadcast::Equivocation {
                author: series_id.author,
                generation: series_id.generation,
                one: Bytes::copy_from_slice(ours.bytes()),
                other: Bytes::copy_from_slice(theirs.bytes()),
            })
        }
        BroadcastEvent::InvalidData { from } => {
            tracing::debug!(peer = %from, "a forwarding peer sent an invalid broadcast");
            io.counters.broadcast_garbage += 1;
            io.offenders.record(from, Offence::Broadcast);
            return;
        }
    };
    io.events.push_back(event);
}

/// Writes frames until none remain or the stream blocks. An error is fatal to the stream.
fn write<'a>(
    to: &mut BroadcastStream,
    io: &mut Io<'a>,
    mut next: impl FnMut() -> Option<BroadcastFrame>,
    open: impl FnOnce(&mut Io<'a>) -> Option<StreamKey>,
) -> Result<(), Reset> {
    let mut open = Some(open);
    loop {
        if to.stream.is_some_and(|key| !io.transport.stream(key).is_flushed()) {
            return Ok(());
        }
        let Some(frame) = to.unsent.take().or_else(&mut next) else { return Ok(()) };

        if to.stream.is_none()
            && let Some(open) = open.take()
        {
            to.stream = open(io);
        }
        let Some(key) = to.stream else {
            to.unsent = Some(frame);
            return Ok(());
        };

        let bytes = frame.encode();
        io.counters.broadcast_bytes_out += bytes.len() as u64;
        io.transport.stream(key).send(&Flow::of_type(stream_type::BROADCAST), bytes.into())?;
    }
}

#[cfg(test)]
mod tests;
