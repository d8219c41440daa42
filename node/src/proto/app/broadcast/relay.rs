//! Carries broadcasts between ring neighbours, over streams.
//!
//! Each of two neighbours opens a stream when it has something to announce. On it, the opener sends
//! announcements and broadcasts, and the other side sends requests for them. So a link has at most two such
//! streams, and none if there was nothing to announce.

use super::{BroadcastEvent, BroadcastState, FrameReader, RelayFrame, Validator, untimely};
use crate::{
    limits::{BROADCAST_CHECK_COST, BROADCAST_DEAF_MAX},
    pki::verifier::RingVerifier,
    proto::{
        app::{
            api::BroadcastError,
            directory::Directory,
            event::{Broadcast, NodeEvent},
            io::{Io, Owner},
            sign::AppSigner,
            stream_type,
        },
        offenders::Offence,
        transport::{LinkKey, Read, Reset, StreamKey},
    },
};
use bytes::Bytes;
use ifrit_core::{
    MemberId, Mono, Now, limits::BROADCAST_MAX, params::NetworkParams, records::BroadcastMessage,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// One direction of a relay stream.
#[derive(Debug, Default)]
struct RelayStream {
    stream: Option<StreamKey>,
    reader: FrameReader,
    /// The frame being written, and how much of it is written.
    frame: Vec<u8>,
    written: usize,
}

#[derive(Debug)]
struct Neighbour {
    link: LinkKey,
    /// Carries this member's announcements and broadcasts.
    own: RelayStream,
    /// Carries this member's requests.
    theirs: RelayStream,
}

/// All broadcasts, and the streams that carry them.
#[derive(Debug)]
pub(crate) struct Relay {
    pub(crate) broadcasts: BroadcastState,
    neighbours: BTreeMap<MemberId, Neighbour>,
    /// Neighbours whose stream has broken, and the time before which no new one is opened.
    broken: BTreeMap<MemberId, Mono>,
    /// Neighbours that sent invalid frames, and the time before which their streams are refused.
    barred: BTreeMap<MemberId, Mono>,
    /// The ring neighbours, and when to check who they are.
    near: BTreeSet<MemberId>,
    look_at: Mono,
    signer: AppSigner,
    delta: Duration,
}

impl Relay {
    pub(crate) fn new(signer: AppSigner, kept: usize) -> Self {
        Self {
            broadcasts: BroadcastState::new(*signer.network(), signer.me(), kept),
            neighbours: BTreeMap::new(),
            broken: BTreeMap::new(),
            barred: BTreeMap::new(),
            near: BTreeSet::new(),
            look_at: Mono::default(),
            delta: signer.network().delta(),
            signer,
        }
    }
}

/// Answers the questions of the broadcast state machine from the current view.
struct ViewValidator<'a> {
    view: &'a dyn Directory,
    now: Now,
    network: NetworkParams,
}

impl Validator for ViewValidator<'_> {
    fn knows(&self, author: &MemberId) -> bool {
        self.view.key(author).is_some()
    }

    fn verifies(&self, message: &BroadcastMessage) -> bool {
        self.view
            .key(&message.run_id().author)
            .is_some_and(|key| message.signed().verify(&RingVerifier, &key))
    }

    fn is_untimely(&self, message: &BroadcastMessage) -> bool {
        untimely(&self.network, self.now.wall, message)
    }

    fn successor(&self, ring: u8) -> Option<MemberId> {
        self.view.successor(ring)
    }
}

impl Relay {
    /// Bytes of broadcasts kept for others.
    pub(crate) fn kept(&self) -> usize {
        self.broadcasts.kept()
    }

    /// When [`Relay::wake`] has something to do.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.broadcasts.deadline()
    }

    /// Sends `bytes` to all members.
    pub(crate) fn publish(&mut self, io: &mut Io<'_>, bytes: &[u8]) -> Result<u64, BroadcastError> {
        if bytes.len() > BROADCAST_MAX {
            return Err(BroadcastError::TooLarge { limit: BROADCAST_MAX });
        }
        // The epoch of the next note identifies the run: no earlier or later run uses it (R15).
        let sign = |body: &[u8]| self.signer.sign_as_is(body);
        let validator = self.validator(io);
        let published =
            self.broadcasts.publish(io.now, io.view.epoch().saturating_add(1), bytes, sign, &validator);
        self.flush(io);
        published.map_err(|until| BroadcastError::Busy { wait: until.since(io.now.mono) })
    }

    pub(crate) fn wake(&mut self, io: &mut Io<'_>) {
        if self.look_at <= io.now.mono {
            self.look_for_neighbours(io);
        }
        self.broadcasts.wake(io.now.mono, &self.validator(io));
        self.flush(io);
    }

    /// The view has changed: looks for new ring neighbours in the next turn.
    pub(crate) fn on_members_changed(&mut self) {
        self.look_at = Mono::default();
    }

    /// Opens streams to the ring neighbours that have a link.
    pub(crate) fn look_for_neighbours(&mut self, io: &Io<'_>) {
        self.look_at = io.now.mono + self.delta;
        self.broken.retain(|_, until| *until > io.now.mono);
        self.barred.retain(|_, until| *until > io.now.mono);
        let near: BTreeSet<_> = io.view.neighbours().into_iter().collect();
        near.iter().for_each(|id| self.talk_to(*id, io));
        near.difference(&self.near).for_each(|id| self.broadcasts.back(id));
        self.near = near;
    }

    /// A ping to a neighbour is about to leave. Writes what shall travel in the same packet.
    pub(crate) fn on_ping(&mut self, to: MemberId, io: &mut Io<'_>) {
        self.broadcasts.on_ping(&to);
        self.flush(io);
    }

    fn talk_to(&mut self, id: MemberId, io: &Io<'_>) {
        let Some(link) = io.transport.link_to(&id) else { return };
        if self.neighbours.contains_key(&id) || self.broken.contains_key(&id) {
            return;
        }
        let neighbour = Neighbour { link, own: RelayStream::default(), theirs: RelayStream::default() };
        self.neighbours.insert(id, neighbour);
        self.broadcasts.up(id);
    }

    /// Accepts a stream of a neighbour; `None` refuses it. It replaces an earlier one.
    pub(crate) fn accept(&mut self, key: StreamKey, from: MemberId, io: &mut Io<'_>) -> Option<Owner> {
        if !io.view.admits(&from) || !io.view.is_neighbour(&from) || self.barred.contains_key(&from) {
            return None;
        }
        // Every new stream starts with all announcements. A neighbour may open a new one after half the time
        // that this member would wait. Otherwise it could trigger all announcements again and again.
        let broke = self.broken.get(&from).map(|until| until.since(io.now.mono));
        if broke.is_some_and(|left| left > self.delta / 2) {
            return None;
        }
        let old = self.neighbours.get(&from);
        let is_second = old.is_some_and(|old| old.link == key.link && old.theirs.stream.is_some());
        if is_second || old.is_some_and(|old| old.link != key.link) {
            self.forget_neighbour(from, io);
        }
        self.broken.remove(&from);
        self.talk_to(from, io);
        if is_second {
            // As if it had broken its first stream.
            self.broken.insert(from, io.now.mono + self.delta);
        }
        let neighbour = self.neighbours.get_mut(&from).filter(|now| now.link == key.link)?;
        neighbour.theirs.stream = Some(key);
        io.streams.mark_readable(key);
        Some(Owner::Relay(from))
    }

    /// Reads and handles what has arrived. Returns the amount of work, in bytes.
    pub(crate) fn read(&mut self, from: MemberId, key: StreamKey, budget: usize, io: &mut Io<'_>) -> usize {
        let Some(stream) = self.stream(&from, key) else { return 0 };
        let read = match io.transport.stream(key).read(budget, stream.reader.fill()) {
            Read::Bytes(read) => read,
            Read::Blocked => return 0,
            Read::Finished | Read::Reset(_) => {
                self.hang_up(from, io);
                return 0;
            }
        };
        io.counters.broadcast_bytes_in += read as u64;
        let mut checks = 0;
        while let Some(stream) = self.stream(&from, key) {
            match stream.reader.next() {
                Ok(Some(frame)) => {
                    checks += usize::from(matches!(frame, RelayFrame::Body(_)));
                    self.broadcasts.receive(io.now.mono, from, frame, &self.validator(io));
                }
                Ok(None) => break,
                Err(_) => {
                    io.counters.broadcast_garbage += 1;
                    io.offenders.record(from, Offence::Broadcast);
                    self.hang_up(from, io);
                    self.barred.insert(from, io.now.mono + BROADCAST_DEAF_MAX);
                    break;
                }
            }
        }
        self.flush(io);
        // A signature check takes as long as reading this many bytes.
        read + checks * BROADCAST_CHECK_COST
    }

    /// Writes what is due to a neighbour, as far as flow control allows.
    pub(crate) fn flush_to(&mut self, to: MemberId, io: &mut Io<'_>) {
        let Self { broadcasts, neighbours, .. } = self;
        let Some(Neighbour { own, theirs, .. }) = neighbours.get_mut(&to) else { return };
        let now = io.now.mono;
        let content = || broadcasts.next_content(now, &to);
        let told = write(own, io, content, |io| io.open_stream(to, stream_type::RELAY, Owner::Relay(to)));
        // Requests refer to announcements on the neighbour's stream. Without one there is nothing to request.
        let asked = write(theirs, io, || broadcasts.next_pull(&to), |_| None);
        if told.and(asked).is_err() {
            self.hang_up(to, io);
        }
    }

    /// Writes to all neighbours for which something is due, and passes new broadcasts to the application.
    fn flush(&mut self, io: &mut Io<'_>) {
        while let Some(to) = self.broadcasts.next_active() {
            self.flush_to(to, io);
        }
        while let Some(event) = self.broadcasts.next_event() {
            tell(event, io);
        }
    }

    /// Ends the streams to a neighbour after one of its streams has ended. This member opens no new one for a
    /// while.
    fn hang_up(&mut self, id: MemberId, io: &mut Io<'_>) {
        self.forget_neighbour(id, io);
        self.broken.insert(id, io.now.mono + self.delta);
    }

    /// Forgets both streams of a neighbour, and what was announced on them.
    fn forget_neighbour(&mut self, id: MemberId, io: &mut Io<'_>) {
        let Some(neighbour) = self.neighbours.remove(&id) else { return };
        for key in [neighbour.own.stream, neighbour.theirs.stream].into_iter().flatten() {
            io.streams.remove(key);
            io.transport.stream(key).abandon(Reset::Dropped);
        }
        self.broadcasts.down(io.now.mono, &id, &self.validator(io));
    }

    /// A link is gone, with all its streams.
    pub(crate) fn on_link_lost(&mut self, link: LinkKey, io: &mut Io<'_>) {
        let gone = self.neighbours.iter().filter(|(_, neighbour)| neighbour.link == link);
        for id in gone.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.neighbours.remove(&id);
            self.broadcasts.down(io.now.mono, &id, &self.validator(io));
        }
        self.look_at = io.now.mono;
        self.flush(io);
    }

    /// The stream of a neighbour that has this key.
    fn stream(&mut self, of: &MemberId, key: StreamKey) -> Option<&mut RelayStream> {
        let Neighbour { own, theirs, .. } = self.neighbours.get_mut(of)?;
        [own, theirs].into_iter().find(|stream| stream.stream == Some(key))
    }

    fn validator<'a>(&self, io: &Io<'a>) -> ViewValidator<'a> {
        ViewValidator { view: io.view, now: io.now, network: *self.signer.network() }
    }
}

fn tell(event: BroadcastEvent, io: &mut Io<'_>) {
    let event = match event {
        BroadcastEvent::Delivered(message) => {
            io.counters.broadcasts_in += 1;
            let (of, sequence) = (message.run_id(), message.sequence());
            tracing::trace!(author = %of.author, sequence, "delivering broadcast");
            let body = Bytes::copy_from_slice(message.bytes());
            NodeEvent::Broadcast(Broadcast::Message { author: of.author, run: of.run, sequence, body })
        }
        BroadcastEvent::Missed { of, numbers } => {
            let (from, to) = (numbers.start, numbers.end);
            NodeEvent::Broadcast(Broadcast::Missed { author: of.author, run: of.run, from, to })
        }
        BroadcastEvent::Equivocation { of, ours, theirs } => {
            let [one, other] = [ours, theirs].map(|signed| Bytes::copy_from_slice(signed.bytes()));
            NodeEvent::Broadcast(Broadcast::Equivocation { author: of.author, run: of.run, one, other })
        }
        BroadcastEvent::Garbage { relay } => {
            tracing::debug!(%relay, "gave a broadcast without a valid signature");
            io.counters.broadcast_garbage += 1;
            io.offenders.record(relay, Offence::Broadcast);
            return;
        }
    };
    io.events.push_back(event);
}

/// Writes frames until there are no more, or until the stream accepts none. An error ends the stream.
fn write<'a>(
    to: &mut RelayStream,
    io: &mut Io<'a>,
    mut next: impl FnMut() -> Option<RelayFrame>,
    open: impl FnOnce(&mut Io<'a>) -> Option<StreamKey>,
) -> Result<(), Reset> {
    let mut open = Some(open);
    loop {
        if to.written == to.frame.len() {
            let Some(frame) = next() else { return Ok(()) };
            (to.frame, to.written) = (frame.encode(), 0);
        }
        if let Some(open) = open.take().filter(|_| to.stream.is_none()) {
            to.stream = open(io);
        }
        let Some(key) = to.stream else { return Ok(()) };
        match io.transport.stream(key).write(&to.frame[to.written..])? {
            0 => return Ok(()),
            written => {
                to.written += written;
                io.counters.broadcast_bytes_out += written as u64;
            }
        }
    }
}

#[cfg(test)]
mod tests;
