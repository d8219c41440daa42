//! Requests from the local member to itself. They need no link, but produce the same events.

use super::{Purpose, incoming::encode, outgoing::parse};
use crate::{
    app::{
        api::{Failure, RequestError, RequestId, RequestToken},
        event::NodeEvent,
        io::Io,
    },
    limits::{CALL_OVERHEAD, REQUEST_TIMEOUT_MAX},
    types::topic::Topic,
};
use bytes::Bytes;
use ifrit_core::Mono;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// Marks the token of a local request, whose other bits are the request's id.
const LOCAL: u64 = 1 << 63;

#[derive(Debug)]
pub(crate) struct LocalRequests {
    /// Maximum number of requests. Their bodies go straight to the application.
    capacity: usize,
    requests: BTreeMap<RequestId, Mono>,
    deadlines: BTreeSet<(Mono, RequestId)>,
}

impl LocalRequests {
    pub(crate) fn new(outgoing_bytes: usize) -> Self {
        let capacity = outgoing_bytes / CALL_OVERHEAD;
        Self { capacity, requests: BTreeMap::new(), deadlines: BTreeSet::new() }
    }

    /// Returns the local request that `token` belongs to, if any.
    pub(super) fn request_of(token: RequestToken) -> Option<RequestId> {
        (token.0 & LOCAL != 0).then_some(RequestId(token.0 & !LOCAL))
    }

    pub(super) fn send(
        &mut self,
        id: RequestId,
        (purpose, topic): (Purpose, Topic),
        body: Bytes,
        timeout: Duration,
        io: &mut Io<'_>,
    ) -> Result<(), RequestError> {
        let from = io.transport.me();
        if purpose == Purpose::Echo {
            io.events.push_back(NodeEvent::Reply { id, from: Some(from), result: Ok(body) });
            return Ok(());
        }
        if self.requests.len() >= self.capacity {
            return Err(RequestError::Busy);
        }

        let deadline = io.now.mono + timeout.min(REQUEST_TIMEOUT_MAX);
        self.requests.insert(id, deadline);
        self.deadlines.insert((deadline, id));

        let token = RequestToken(id.0 | LOCAL);
        io.events.push_back(NodeEvent::Request { token, from, topic, body });
        Ok(())
    }

    pub(super) fn respond(
        &mut self,
        id: RequestId,
        response: Result<Bytes, Failure>,
        io: &mut Io<'_>,
    ) {
        // Use the wire encoding, so that the same limits apply as between members.
        let (status, rest) = encode(response);
        let result = parse([&[status], &rest[..]].concat().into());
        self.end(id, result, io);
    }

    /// Fails a request and cancels its handler. Does nothing if there is no such request.
    pub(super) fn fail(&mut self, id: RequestId, error: RequestError, io: &mut Io<'_>) {
        if self.end(id, Err(error), io) {
            io.events.push_back(NodeEvent::Cancelled { token: RequestToken(id.0 | LOCAL) });
        }
    }

    /// Completes a request and reports the result. Returns `false` if there is no such request.
    fn end(&mut self, id: RequestId, result: Result<Bytes, RequestError>, io: &mut Io<'_>) -> bool {
        let Some(deadline) = self.requests.remove(&id) else { return false };
        self.deadlines.remove(&(deadline, id));
        io.events.push_back(NodeEvent::Reply { id, from: Some(io.transport.me()), result });
        true
    }

    pub(crate) fn len(&self) -> usize {
        self.requests.len()
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        Some(self.deadlines.first()?.0)
    }

    /// Fails all requests whose deadline has passed.
    pub(crate) fn wake(&mut self, io: &mut Io<'_>) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(at, _)| *at <= io.now.mono) {
            self.fail(id, RequestError::Timeout, io);
        }
    }

    pub(crate) fn end_all(&mut self, io: &mut Io<'_>) {
        while let Some(&(_, id)) = self.deadlines.first() {
            self.fail(id, RequestError::Cancelled, io);
        }
    }
}
