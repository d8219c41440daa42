//! Passes events and streams to the part that they concern.

use super::{
    addresses::{LinkUse, Waiter},
    api::{RequestError, StreamError},
    directory::Directory,
    gossip::Round,
    incoming::IncomingRequests,
    messages::Messages,
    outgoing::OutgoingRequests,
    relay::Relay,
    sign::AppSigner,
    stream_type,
    streams::{Io, Owner, Purpose},
};
use crate::{
    limits::{Limits, REQUESTS_PER_PEER},
    proto::transport::{LinkEvent, LinkKey, Read, Reset, StreamKey},
};
use ifrit_core::id::MemberId;

/// The parts that use streams. They do not know each other, and share an [`Io`].
#[derive(Debug)]
pub(super) struct Parts {
    pub(super) outgoing: OutgoingRequests,
    pub(super) incoming: IncomingRequests,
    pub(super) messages: Messages,
    pub(super) relay: Relay,
}

impl Parts {
    pub(super) fn new(signer: &AppSigner, limits: &Limits) -> Self {
        Self {
            outgoing: OutgoingRequests::new(limits.requests),
            incoming: IncomingRequests::default(),
            messages: Messages::default(),
            relay: Relay::new(signer.clone(), limits.broadcast_kept),
        }
    }

    /// Opens streams for what waits for members that can be reached now, as far as the credit allows.
    pub(super) fn open_ready(&mut self, io: &mut Io<'_>) {
        while let Some(to) = io.addresses.next_ready() {
            while let Some(link) = io.links.link_to(&to) {
                // At this limit, the end of a request opens the next one.
                let requests = io.uses.of(link, LinkUse::Request) < REQUESTS_PER_PEER;
                let opened = match io.addresses.next(&to, requests) {
                    Some(Waiter::Request(id)) => self.outgoing.open(id, to, io),
                    Some(Waiter::Stream(id)) => self.messages.connect(id, to, io),
                    None => false,
                };
                if !opened {
                    break;
                }
                io.addresses.set_reachable(&to);
            }
        }
    }

    /// Sends the gossip to the nearest live members on both sides of one ring. Live neighbours normally have
    /// a link. Those without one are skipped.
    pub(super) fn gossip(&mut self, round: &Round, io: &mut Io<'_>, view: &impl Directory) {
        for partner in view.beside(round.ring) {
            if io.links.is_up(&partner) {
                self.outgoing.gossip(partner, round.content.clone(), round.timeout, io, view);
            }
        }
    }

    /// Handles the events of links and streams.
    pub(super) fn on_link(&mut self, event: &LinkEvent, io: &mut Io<'_>, view: &impl Directory) {
        match event {
            LinkEvent::Up { member, .. } => {
                io.addresses.set_ready(*member);
                self.open_ready(io);
                self.relay.look_for_neighbours(io, view);
                self.relay.flush_to(*member, io, view);
            }
            // A peer can cause hundreds of these with one packet, so this serves only that peer.
            LinkEvent::Available { member } => {
                if let Some(link) = io.links.link_to(member) {
                    self.messages.credit.send(*member, link, io);
                }
                io.addresses.set_ready(*member);
                self.open_ready(io);
                self.relay.flush_to(*member, io, view);
            }
            LinkEvent::Down { member } => {
                let Some(waiters) = io.addresses.dial_next(io.now, *member, io.links, view) else { return };
                for id in waiters.requests {
                    self.outgoing.end(id, Err(RequestError::Unreachable), io);
                }
                for id in waiters.streams {
                    self.messages.fail(id, StreamError::Unreachable, io);
                }
            }
            LinkEvent::SeedUp { seed, member } => {
                let requests = io.addresses.end_dial(*seed);
                requests.into_iter().for_each(|id| self.outgoing.set_owner(id, *member, io));
            }
            LinkEvent::SeedDown { seed } => {
                for id in io.addresses.end_dial(*seed) {
                    self.outgoing.end(id, Err(RequestError::Unreachable), io);
                }
            }
            LinkEvent::Opened { stream, from } => io.streams.opened(*stream, *from),
            LinkEvent::Readable { stream } => io.streams.queue(*stream),
            LinkEvent::Writable { stream } => self.on_writable(*stream, io, view),
            LinkEvent::Finished { stream } => match io.streams.owner(*stream) {
                Some(Owner::Messages(id)) => self.messages.on_delivered(id, io),
                _ => self.on_writable(*stream, io, view),
            },
            LinkEvent::Gone { link } => self.on_link_lost(*link, io, view),
            _ => {}
        }
    }

    /// Reads up to `budget` bytes from one stream. Returns how many.
    pub(super) fn read(
        &mut self,
        key: StreamKey,
        owner: Owner,
        budget: usize,
        io: &mut Io<'_>,
        view: &impl Directory,
    ) -> usize {
        match owner {
            Owner::Unnamed(from) => self.read_type(from, key, io, view),
            Owner::Out(id) => {
                let read = self.outgoing.read(id, key, budget, io);
                io.links.counters.request_bytes_in += read as u64;
                read
            }
            Owner::In(token) => {
                let read = self.incoming.read(token, key, budget, io, view);
                io.links.counters.request_bytes_in += read as u64;
                read
            }
            Owner::Messages(id) => {
                self.messages.on_readable(id, io);
                0
            }
            Owner::Relay(from) => self.relay.read(from, key, budget, io, view),
            Owner::Credit(_) => self.messages.read_grants(key, budget, io),
        }
    }

    /// Reads the first byte of a peer's stream. Only this function knows all types. Returns the number of
    /// bytes read.
    fn read_type(&mut self, from: MemberId, key: StreamKey, io: &mut Io<'_>, view: &impl Directory) -> usize {
        let mut tag = Vec::new();
        let owner = match io.links.read(key, 1, &mut tag) {
            Read::Blocked => return 0,
            // The opener has reset the stream before its type was known.
            Read::Reset(why) => {
                io.streams.remove(key);
                io.links.abandon(key, why);
                return 0;
            }
            Read::Bytes(_) => match tag[0] {
                stream_type::REQUEST => self.incoming.accept(key, from, Purpose::Request, io, view),
                stream_type::GOSSIP => self.incoming.accept(key, from, Purpose::Gossip, io, view),
                stream_type::ECHO => self.incoming.accept(key, from, Purpose::Echo, io, view),
                stream_type::RELAY => self.relay.accept(key, from, io, view),
                stream_type::MESSAGES => self.messages.accept(key, from, io, view),
                stream_type::CREDIT => self.messages.credit.accept(key, from),
                _ => None,
            },
            Read::Finished => None,
        };
        if let Some(owner) = owner {
            io.links.give_credit(key.link);
            io.streams.name(key, owner);
        } else {
            io.links.counters.streams_refused += 1;
            io.streams.remove(key);
            io.links.abandon(key, Reset::Refused);
        }
        tag.len()
    }

    fn on_writable(&mut self, key: StreamKey, io: &mut Io<'_>, view: &impl Directory) {
        match io.streams.owner(key) {
            Some(Owner::In(token)) => self.incoming.flush(token, io),
            Some(Owner::Relay(to)) => self.relay.flush_to(to, io, view),
            Some(Owner::Out(id)) => self.outgoing.write(id, io),
            Some(Owner::Messages(id)) => self.messages.on_writable(id, io),
            Some(Owner::Credit(to)) => self.messages.credit.send(to, key.link, io),
            Some(Owner::Unnamed(_)) | None => {}
        }
    }

    /// A link is gone with all its streams.
    fn on_link_lost(&mut self, link: LinkKey, io: &mut Io<'_>, view: &impl Directory) {
        for (_, owner) in io.streams.take_lost(link) {
            match owner {
                Owner::Unnamed(_) | Owner::Relay(_) | Owner::Credit(_) => {}
                Owner::Out(id) => self.outgoing.end(id, Err(RequestError::Unreachable), io),
                Owner::In(token) => self.incoming.forget(token, io.streams),
                Owner::Messages(id) => self.messages.on_lost(id, StreamError::Lost, io),
            }
        }
        io.uses.forget(link);
        self.messages.credit.forget(link);
        self.relay.on_link_lost(link, io, view);
    }
}
