//! Requests. Each request uses one QUIC stream, has a timeout and produces exactly one result.
//!
//! The requester sends a header with the body's size, and the body. The responder sends a status
//! byte, followed by a body or a failure. The link's certificate authenticates the requester.
//! Either side resets the stream to cancel or refuse the request. Pings and application gossip are
//! requests with other stream types.
//!
//! Only the responder decides when it has capacity for a request:
//!
//! ```text
//!  header, body ─► admitted ─────────────────────────────────────────────────────► handler ─► response
//!       └────────► reset as busy ─► header that waits ─► queued ─► continue ─► body ───┘
//! ```
//!
//! A request thus takes one round trip if there is capacity. Otherwise its body stays with the
//! requester.
//!
//! An outgoing request crosses four layers:
//!
//! 1. **Client.** `Client::request` queues a call for the driver and awaits the response.
//! 2. **Driver.** `Driver::on_call` passes it to [`Requests::send`].
//! 3. **Application layer.** The request waits for a permit if its topic has a concurrency limit,
//!    then for its link's congestion window, and then in `Dials` for a stream.
//!    `Session::open_ready` opens the stream and sends the body.
//! 4. **Transport.** `SendQueue` gives the body its share of the send window. quinn buffers the
//!    bytes until `Node::poll` calls `Transport::transmit`, which returns the packets that the
//!    driver sends.
//!
//! At the responder, the request waits for a permit, and the response for the congestion window.
//! All waits for a permit or a window follow the rules of [`queue`](super::queue), and only they
//! can shed a request.

mod backlog;
mod gossip;
mod handle;
mod incoming;
mod intake;
mod ledger;
mod links;
mod outgoing;
mod response;
#[cfg(test)]
mod tests;

#[cfg(test)]
pub(super) use self::response::encode as encode_response;
pub(super) use self::{gossip::Gossip, incoming::IncomingRequests, outgoing::OutgoingRequests};
pub use self::{handle::Requests, outgoing::Target};

use super::{io::Io, stream_type};
use crate::{
    limits::{ECHO_MAX, GOSSIP_MAX, REQUEST_MAX},
    types::flow::Flow,
};

/// Starts or sheds the requests and responses whose wait has ended.
pub(super) fn advance_queues(
    outgoing: &mut OutgoingRequests,
    incoming: &mut IncomingRequests,
    io: &mut Io<'_>,
) {
    // Each step can release what another queue waits for.
    loop {
        if let Some(token) = io.dispatcher.next_shed(io.now.mono, io.events) {
            match outgoing::local_request(token) {
                Some(id) => outgoing.shed_locally(id, io),
                None => incoming.shed(token, io),
            }
        } else if !outgoing.advance(io) && !incoming.advance(io) {
            return;
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// A request for the peer's application.
    Request,
    /// Application gossip. No caller waits for the response.
    Gossip,
    /// A ping, which the peer's node echoes back.
    Echo,
}

impl Purpose {
    pub(super) fn stream_type(self) -> u8 {
        match self {
            Self::Request => stream_type::REQUEST,
            Self::Gossip => stream_type::GOSSIP,
            Self::Echo => stream_type::ECHO,
        }
    }

    fn of(flow: &Flow) -> Self {
        match flow.stream_type {
            stream_type::GOSSIP => Self::Gossip,
            stream_type::ECHO => Self::Echo,
            _ => Self::Request,
        }
    }

    /// Returns the maximum size of the request body and of the response body.
    fn max(self) -> usize {
        match self {
            Self::Request => REQUEST_MAX,
            Self::Gossip => GOSSIP_MAX,
            Self::Echo => ECHO_MAX,
        }
    }
}
