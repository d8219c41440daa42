//! The application's part of a node: requests, message streams, gossip, broadcasts and signatures.
//!
//! # Streams by type
//! The first byte of every bidirectional stream says what the stream carries (`tags`). One table
//! (`streams::StreamTable`) holds all streams, each with an `Owner`. A new kind of stream needs a tag, an owner, and an
//! arm in each of these places:
//!
//! | event | place |
//! |---|---|
//! | this member opens a stream | `StreamTable::open`, which returns `None` until there is a link with credit |
//! | a peer's first byte has arrived | `Parts::read_type` calls the part's `accept`, which returns the owner, or `None` to refuse |
//! | there are bytes or an end to read | `Parts::read` calls the part's `read`, which returns the number of bytes |
//! | a blocked stream accepts bytes again, or was stopped by the peer | `Parts::on_writable`: writing 0 bytes means blocked, an error ends that half |
//! | the peer has received everything | `Parts::on_link`, event `Finished` |
//! | the link is gone | `Parts::on_link_lost`; the stream has left the table by then |
//!
//! A part ends a stream with `links.finish` after the last byte (once `StreamTable::is_typed`), or with `links.reset`,
//! `links.stop` or, for both halves, `links.abandon`. Then it calls `StreamTable::remove`.
//!
//! Each kind has its own quota per peer, so that no kind takes another's room. QUIC allows their sum
//! ([`PEER_STREAMS_MAX`](crate::limits::PEER_STREAMS_MAX)).
//!
//! # Requests
//! A request has a stream of its own and a time limit, and ends exactly once. The requester sends the body; the other
//! side answers with a status byte and the body or the failure. The end of each half marks the end of its body. The
//! link's certificate identifies the requester. Either side resets the stream to cancel or refuse the request.
//!
//! # Message streams
//! Bytes in both directions (`messages`). Each direction ends by a finish, or by a reset or a stop with an error code.
//! Every stream has its own window (`credit`). It is small at first and grows while the program reads, so an unread
//! stream blocks nothing else, and a stream that is read can fill a long-distance link. An idle stream keeps its link.
//!
//! # Gossip
//! The application's content goes to two ring neighbours at a time, and their answers come back (`gossip`). Apart from
//! its type and its time limit, each exchange is a request.
//!
//! # Broadcast
//! A broadcast reaches all members over streams between ring neighbours (`relay`). Its rules are a separate state
//! machine (`broadcast`).
//!
//! # Guarantees
//! Each entry names the tests that check it. Most of them run whole members under packet loss, partitions and restarts.
//!
//! | | order | delivery | duplicates |
//! |---|---|---|---|
//! | request, by id or address | none, `requests_keep_no_order` | ends once; after an error the handler may have run, `a_request_is_handled_at_most_once_and_ends_exactly_once` | the handler runs at most once, same test |
//! | message stream | as sent, in each direction, `a_message_stream_is_in_order_without_gap_or_double_until_it_is_lost` | everything, as long as the link lives; if it breaks, both ends get an error and may not know which of the last bytes arrived; after a successful finish the peer's transport has everything | none, same test |
//! | gossip | none: only the current content counts | once per Δ to the current neighbours, `gossip_comes_once_per_turn_to_whoever_is_beside`; not repeated, `gossip_goes_on_under_loss_partition_and_restart`; late answers are dropped, `a_neighbour_that_never_answers_delays_no_gossip` | the same content comes again in every round, `gossip_goes_to_neighbours_and_their_answers_come_back` |
//! | broadcast | as sent, for each run of an author, `broadcasts_arrive_once_and_in_order_under_loss`; none between authors, or between runs of one | to all correct members that have joined and are connected by correct members, while it is kept (10 minutes, 4 MiB per author): `broadcasts_of_both_sides_of_a_partition_arrive_after_it`, `after_a_restart_an_author_says_on_and_a_receiver_catches_up`; lost ones are reported, `what_nobody_keeps_any_more_is_told_as_missed`. Not reported: broadcasts that nobody had fetched when their author crashed. Not guaranteed: the same body everywhere if an author signs two with one number, `two_bodies_for_one_number_are_told_once_by_whoever_sees_both` | none within a run of the receiver; after its own restart it gets again what is still kept, but nothing older (`what_was_said_long_ago_is_told_to_nobody_as_new`) |
//! | sign, verify | | sends nothing: `an_unknown_signer_is_not_an_invalid_signature` | |

mod addresses;
pub(crate) mod api;
mod broadcast;
mod credit;
mod directory;
mod gossip;
mod incoming;
mod ledger;
mod messages;
mod outgoing;
mod parts;
mod relay;
mod sign;
mod stream_type;
mod streams;
#[cfg(test)]
mod tests;

pub use self::{
    api::{
        BroadcastError, CODE_ERROR, Failure, RequestError, RequestId, RequestToken, StreamError, StreamId,
        StreamRead,
    },
    sign::Verdict,
};
pub(crate) use self::{directory::Directory, sign::AppSigner};

use self::{
    addresses::{Addresses, LinkUses},
    gossip::Gossip,
    parts::Parts,
    streams::{Io, Purpose, StreamTable},
};
use super::{
    api::NodeEvent,
    transport::{LinkEvent, Links},
};
use crate::limits::Limits;
use bytes::Bytes;
use ifrit_core::{
    id::MemberId,
    time::{Mono, Now},
};
use std::{collections::VecDeque, net::SocketAddr, time::Duration};

/// Everything that one node's application does.
#[derive(Debug)]
pub(crate) struct App {
    signer: AppSigner,
    gossip: Gossip,
    parts: Parts,
    streams: StreamTable,
    uses: LinkUses,
    addresses: Addresses,
    events: VecDeque<NodeEvent>,
}

impl App {
    pub(crate) fn new(signer: AppSigner, limits: &Limits) -> Self {
        Self {
            gossip: Gossip::new(signer.network()),
            parts: Parts::new(&signer, limits),
            signer,
            streams: StreamTable::default(),
            uses: LinkUses::default(),
            addresses: Addresses::default(),
            events: VecDeque::new(),
        }
    }

    /// Lets the parts work, then opens streams for everything that no longer has to wait.
    fn run<R>(&mut self, now: Now, links: &mut Links, work: impl FnOnce(&mut Parts, &mut Io<'_>) -> R) -> R {
        let Self { parts, streams, uses, addresses, events, .. } = self;
        let mut io = Io { now, streams, links, uses, addresses, events };
        let result = work(parts, &mut io);
        parts.open_ready(&mut io);
        result
    }

    /// Signs for the application.
    pub(crate) fn signer(&self) -> &AppSigner {
        &self.signer
    }

    /// The next event for the application.
    pub(crate) fn next_event(&mut self) -> Option<NodeEvent> {
        self.events.pop_front()
    }

    /// Requests of this member in progress, bytes of other members' requests, and bytes of broadcasts kept.
    pub(crate) fn load(&self) -> (usize, usize, usize) {
        (self.parts.outgoing.len(), self.parts.incoming.bytes(), self.parts.relay.kept())
    }

    /// Whether requests or message streams need the link to `member`.
    pub(crate) fn needs(&self, member: &MemberId, links: &Links) -> bool {
        links.link_to(member).is_some_and(|link| self.uses.contains(link))
    }

    /// When [`App::wake`] has something to do.
    pub(crate) fn deadline(&self) -> Option<Mono> {
        let all = [
            self.parts.outgoing.deadline(),
            self.parts.messages.deadline(),
            self.parts.relay.deadline(),
            self.gossip.deadline(),
        ];
        all.into_iter().flatten().min()
    }

    /// Ends what has timed out, and does what is due.
    pub(crate) fn wake(&mut self, now: Now, links: &mut Links, view: &impl Directory) {
        let round = self.gossip.next_round(now.mono);
        self.run(now, links, |parts, io| {
            parts.outgoing.wake(io);
            parts.open_ready(io);
            parts.messages.wake(io);
            parts.relay.wake(io, view);
            round.into_iter().for_each(|round| parts.gossip(&round, io, view));
        });
    }

    /// The view has changed, and so perhaps the ring neighbours.
    pub(crate) fn on_members_changed(&mut self) {
        self.parts.relay.on_members_changed();
    }

    /// Sends a request to `to`. Exactly one `Reply` follows.
    pub(crate) fn request(
        &mut self,
        now: Now,
        to: MemberId,
        body: Bytes,
        timeout: Duration,
        links: &mut Links,
        view: &impl Directory,
    ) -> RequestId {
        self.run(now, links, |parts, io| parts.outgoing.ask(to, Purpose::Request, body, timeout, io, view))
    }

    /// Asks the node of `to` for a sign of life. Exactly one `Reply` follows.
    pub(crate) fn ping(
        &mut self,
        now: Now,
        to: MemberId,
        timeout: Duration,
        links: &mut Links,
        view: &impl Directory,
    ) -> RequestId {
        self.run(now, links, |parts, io| {
            parts.outgoing.ask(to, Purpose::Echo, Bytes::new(), timeout, io, view)
        })
    }

    /// Sends a request to the member at `addr`, whichever it is. Exactly one `Reply` follows.
    pub(crate) fn request_addr(
        &mut self,
        now: Now,
        addr: SocketAddr,
        body: Bytes,
        timeout: Duration,
        links: &mut Links,
    ) -> RequestId {
        self.run(now, links, |parts, io| parts.outgoing.ask_addr(addr, body, timeout, io))
    }

    /// Cancels a request.
    pub(crate) fn cancel(&mut self, now: Now, id: RequestId, links: &mut Links) {
        self.run(now, links, |parts, io| parts.outgoing.end(id, Err(RequestError::Cancelled), io));
    }

    /// Sends the answer to a request. Does nothing if the requester is gone, or has an answer already.
    pub(crate) fn respond(
        &mut self,
        now: Now,
        token: RequestToken,
        answer: Result<Bytes, Failure>,
        links: &mut Links,
    ) {
        self.run(now, links, |parts, io| parts.incoming.respond(token, answer, io));
    }

    /// Sends `bytes` to all members. `epoch` is this member's current one.
    pub(crate) fn broadcast(
        &mut self,
        now: Now,
        epoch: u64,
        bytes: &[u8],
        links: &mut Links,
        view: &impl Directory,
    ) -> Result<u64, BroadcastError> {
        self.run(now, links, |parts, io| parts.relay.publish(io, view, epoch, bytes))
    }

    /// A ping to `to` is about to leave, and may carry more.
    pub(crate) fn on_ping(&mut self, now: Now, to: MemberId, links: &mut Links, view: &impl Directory) {
        self.run(now, links, |parts, io| parts.relay.on_ping(to, io, view));
    }

    /// Sets the content of the gossip; `None` ends it. Returns false if it is too large.
    pub(crate) fn set_gossip(&mut self, content: Option<Bytes>) -> bool {
        self.gossip.set(content)
    }

    /// Opens a message stream to a member. Exactly one `StreamOpen` follows.
    pub(crate) fn open_stream(
        &mut self,
        now: Now,
        to: MemberId,
        timeout: Duration,
        links: &mut Links,
        view: &impl Directory,
    ) -> StreamId {
        self.run(now, links, |parts, io| parts.messages.open(to, timeout, io, view))
    }

    /// Appends what has arrived on a message stream, at most `max` bytes.
    pub(crate) fn read_stream(
        &mut self,
        now: Now,
        id: StreamId,
        max: usize,
        into: &mut Vec<u8>,
        links: &mut Links,
    ) -> Result<StreamRead, StreamError> {
        self.run(now, links, |parts, io| parts.messages.read(id, max, into, io))
    }

    /// Writes to a message stream as much of `message`, from the byte `from` on, as flow control allows.
    pub(crate) fn write_stream(
        &mut self,
        now: Now,
        id: StreamId,
        message: &Bytes,
        from: usize,
        links: &mut Links,
    ) -> Result<usize, StreamError> {
        self.run(now, links, |parts, io| parts.messages.write(id, message, from, io))
    }

    /// Ends the sending half of a message stream. `StreamDelivered` tells whether the peer has received
    /// everything.
    pub(crate) fn finish_stream(
        &mut self,
        now: Now,
        id: StreamId,
        links: &mut Links,
    ) -> Result<(), StreamError> {
        self.run(now, links, |parts, io| parts.messages.finish(id, io))
    }

    /// Resets the sending half of a message stream with an error code.
    pub(crate) fn reset_stream(&mut self, now: Now, id: StreamId, code: u32, links: &mut Links) {
        self.run(now, links, |parts, io| parts.messages.reset(id, code, io));
    }

    /// Stops the receiving half of a message stream with an error code.
    pub(crate) fn stop_stream(&mut self, now: Now, id: StreamId, code: u32, links: &mut Links) {
        self.run(now, links, |parts, io| parts.messages.stop(id, code, io));
    }

    /// Remembers that there was no budget for this message stream in this turn.
    pub(crate) fn owe(&mut self, id: StreamId) {
        self.parts.messages.owe(id);
    }

    /// Whether a message stream waits for the next turn's budget.
    pub(crate) fn owes(&self) -> bool {
        self.parts.messages.owes()
    }

    /// A new turn: message streams that found no budget in the last one can be read.
    pub(crate) fn pay(&mut self) {
        self.parts.messages.pay(&mut self.events);
    }

    /// Ends all requests and streams of this member.
    pub(crate) fn end_all(&mut self, now: Now, links: &mut Links) {
        self.run(now, links, |parts, io| {
            parts.outgoing.end_all(io);
            parts.messages.end_all(io);
        });
    }

    /// Whether a stream may have something to read.
    pub(crate) fn has_readable(&self) -> bool {
        self.streams.has_readable()
    }

    /// Handles the events of links and streams.
    pub(crate) fn on_link(&mut self, now: Now, event: &LinkEvent, links: &mut Links, view: &impl Directory) {
        self.run(now, links, |parts, io| parts.on_link(event, io, view));
    }

    /// Reads up to `budget` bytes from one stream. Returns how many, or `None` if there is nothing to read.
    pub(crate) fn read(
        &mut self,
        now: Now,
        budget: usize,
        links: &mut Links,
        view: &impl Directory,
    ) -> Option<usize> {
        let (key, owner) = self.streams.next_readable()?;
        let Some(owner) = owner else { return Some(0) };
        let read = self.run(now, links, |parts, io| parts.read(key, owner, budget, io, view));
        if read > 0 {
            self.streams.queue(key);
        }
        Some(read)
    }

    /// Bytes held for requests of other members and for answers to them.
    #[cfg(test)]
    pub(crate) fn held(&self) -> (usize, usize) {
        (self.parts.incoming.bytes(), self.parts.incoming.answer_bytes())
    }

    /// Streams in the table.
    #[cfg(test)]
    pub(crate) fn streams_held(&self) -> usize {
        self.streams.len()
    }
}
