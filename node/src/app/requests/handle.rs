//! The application's handle for requests.

use super::{
    Purpose,
    outgoing::{Target, local_request},
};
use crate::{
    app::{
        Session,
        api::{CallError, Failure, RequestId, RequestToken},
        event::NodeEvent,
    },
    types::{code::Code, flow::Flow, topic::Topic},
};
use bytes::Bytes;
use std::time::Duration;

/// Sends, cancels and responds to requests. Created by [`Node::requests`](crate::Node::requests).
#[derive(Debug)]
pub struct Requests<'a>(pub(crate) Session<'a>);

impl Requests<'_> {
    /// Sends a request, and dials the recipient if there is no link to it. Exactly one
    /// [`NodeEvent::Reply`] follows, within `timeout`.
    ///
    /// The recipient may be the local member. `body` is limited to [`REQUEST_MAX`](crate::REQUEST_MAX) bytes, or to
    /// 64 bytes for [`Target::Echo`].
    ///
    /// The request waits in the node until the link and the recipient have capacity for it. It
    /// fails with [`CallError::Busy`] if it waits too long, or at once if the pending requests
    /// exceed the recipient's share of
    /// [`NodeLimits::outgoing_bytes`](crate::NodeLimits::outgoing_bytes).
    pub fn send(&mut self, to: impl Into<Target>, body: Bytes, timeout: Duration) -> RequestId {
        self.send_on_topic(to, Topic::default(), body, timeout)
    }

    /// Like [`Requests::send`], but addressed to a topic on the recipient.
    pub fn send_on_topic(
        &mut self,
        to: impl Into<Target>,
        topic: Topic,
        body: Bytes,
        timeout: Duration,
    ) -> RequestId {
        let Session { parts, io } = &mut self.0;
        let to = match to.into() {
            Target::Addr(addr) => {
                io.transport.member_at(addr).map_or(Target::Addr(addr), Target::Member)
            }
            to => to,
        };
        let purpose = if matches!(to, Target::Echo(_)) { Purpose::Echo } else { Purpose::Request };
        let id = parts.outgoing.next_id();
        tracing::trace!(?id, ?to, len = body.len(), "sending request");

        let queued = if parts.is_closed {
            Err(CallError::Stopped)
        } else if body.len() > purpose.max() {
            Err(CallError::TooLarge { limit: purpose.max() })
        } else if to == Target::Echo(io.transport.me()) {
            io.events.push_back(NodeEvent::Reply { id, from: to.member(), result: Ok(body) });
            Ok(())
        } else {
            let flow = Flow { stream_type: purpose.stream_type(), topic };
            parts.outgoing.enqueue(id, to, flow, body, timeout, io)
        };
        if let Err(error) = queued {
            io.events.push_back(NodeEvent::Reply { id, from: to.member(), result: Err(error) });
        }

        // Calls `OutgoingRequests::open` as soon as there is a link with stream credit.
        self.0.open_ready();
        id
    }

    /// Cancels a request, a message or a broadcast. It fails as `Cancelled`, unless it already has an
    /// outcome.
    pub fn cancel(&mut self, id: RequestId) {
        let Session { parts, io } = &mut self.0;
        parts.outgoing.end(id, Err(CallError::Cancelled), io);
        parts.outbox.cancel(id, io.events);
        self.0.open_ready();
    }

    /// Responds to a request or to gossip. Respond to every request, even a
    /// [cancelled](NodeEvent::Cancelled) one, because that releases its permit.
    ///
    /// [`Code::Busy`] tells a requester that the application has not seen its request, so it is
    /// sent as [`Code::Error`].
    pub fn respond(&mut self, token: RequestToken, mut response: Result<Bytes, Failure>) {
        if let Err(failure) = &mut response
            && Code::Busy == u32::from(failure.code)
        {
            failure.code = Code::Error;
        }

        let Session { parts, io } = &mut self.0;
        io.dispatcher.end_cancelled(token);
        match local_request(token) {
            Some(id) => parts.outgoing.respond_locally(id, response, io),
            None => parts.incoming.respond(token, response, io),
        }
        self.0.open_ready();
    }

    /// Accepts requests on `topic`, and sets how many the application handles at once, including
    /// those from the local member. Requests on any other topic fail with [`Code::NoHandler`].
    ///
    /// A request has a permit from its [`NodeEvent::Request`] until you [respond](Self::respond). A
    /// response of more than 8 KiB normally keeps it until it is acknowledged. Further requests wait
    /// in the node, and fail with [`CallError::Busy`] if they wait too long.
    ///
    /// # Panics
    /// Panics if `limit` is 0.
    pub fn set_handler_concurrency(&mut self, topic: Topic, limit: usize) {
        self.0.io.dispatcher.set_limit(topic, limit);
        self.0.open_ready();
    }

    /// Limits this member's requests on `topic` that are in flight at once, to all recipients
    /// together.
    ///
    /// Further requests wait in the node, and fail with [`CallError::Busy`] if they wait too long.
    /// By default there is no limit, so uploads to many members can overload the uplink that they
    /// share.
    ///
    /// # Panics
    /// Panics if `limit` is 0.
    pub fn set_outgoing_concurrency(&mut self, topic: Topic, limit: usize) {
        self.0.parts.outgoing.permits.set_limit(topic, limit);
        self.0.open_ready();
    }
}
