//! Incoming requests.

use super::{Purpose, ledger::Ledger};
use crate::{
    limits::*,
    proto::{
        app::{
            api::{Failure, RequestToken},
            event::NodeEvent,
            io::{Io, Owner, StreamTable},
            stream_type::{REPLY_BODY, REPLY_FAILURE, REPLY_TOO_LARGE},
        },
        transport::{Read, Reset, StreamKey},
    },
};
use bytes::Bytes;
use ifrit_core::MemberId;
use std::collections::BTreeMap;

#[derive(Debug)]
enum State {
    /// The body is being received. Holds the bytes read so far.
    Receiving(Vec<u8>),
    /// The application is preparing the response.
    Handling,
    /// The response is being sent: a header byte followed by `rest`.
    Responding { rest: Bytes, written: usize },
}

#[derive(Debug)]
struct IncomingRequest {
    from: MemberId,
    purpose: Purpose,
    stream: StreamKey,
    state: State,
    /// Request bytes charged to the peer. Once a response is queued, the peer is charged
    /// `response_bytes` instead.
    bytes: usize,
    response_bytes: usize,
}

/// Resources used by one peer's requests.
#[derive(Debug, Default)]
struct PeerUsage {
    requests: usize,
    bytes: usize,
}

/// All incoming requests in progress.
#[derive(Debug, Default)]
pub(crate) struct IncomingRequests {
    next: u64,
    requests: BTreeMap<RequestToken, IncomingRequest>,
    usage: BTreeMap<MemberId, PeerUsage>,
    bytes: usize,
    /// Bytes of partially received requests, which may be evicted to free memory. Requests already
    /// passed to the application cannot be evicted.
    receiving: Ledger<RequestToken>,
    /// Bytes of responses being sent.
    responses: Ledger<RequestToken>,
}

impl IncomingRequests {
    /// Returns the number of bytes a peer may still send under both the per-peer and global quotas.
    fn capacity(&self, from: &MemberId) -> usize {
        let used = self.usage.get(from).map_or(0, |usage| usage.bytes);
        (REQUEST_BYTES_PER_PEER - used).min(REQUEST_BYTES_TOTAL - self.bytes)
    }

    #[cfg(test)]
    pub(crate) fn streams(&self) -> Vec<StreamKey> {
        self.requests.values().map(|request| request.stream).collect()
    }

    #[cfg(test)]
    pub(crate) fn usage(&self) -> impl Iterator<Item = &MemberId> {
        self.usage.keys()
    }

    fn charge(&mut self, token: RequestToken, additional: usize) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        self.receiving.set(request.from, token, request.bytes, request.bytes + additional);
        request.bytes += additional;
        self.bytes += additional;
        self.usage.entry(request.from).or_default().bytes += additional;
    }

    /// Marks a request as fully received and no longer evictable. Its bytes remain charged until
    /// the response is queued.
    fn mark_received(&mut self, token: RequestToken) {
        if let Some(request) = self.requests.get(&token) {
            self.receiving.set(request.from, token, request.bytes, 0);
        }
    }

    /// Releases the request's bytes and charges the peer for the response instead. Returns `false`
    /// if the peer has too much unread response data.
    fn charge_response(&mut self, token: RequestToken, bytes: usize) -> bool {
        let Some(request) = self.requests.get_mut(&token) else { return false };
        let (peer_bytes, total_bytes) =
            (self.responses.usage(&request.from), self.responses.total());
        if peer_bytes + bytes > RESPONSE_BYTES_PER_PEER || total_bytes + bytes > REQUEST_BYTES_TOTAL
        {
            return false;
        }
        let released = std::mem::take(&mut request.bytes);
        self.usage.entry(request.from).or_default().bytes -= released;
        self.bytes -= released;
        self.responses.set(request.from, token, 0, bytes);
        request.response_bytes = bytes;
        true
    }

    fn remove(&mut self, token: RequestToken) -> Option<IncomingRequest> {
        let request = self.requests.remove(&token)?;
        self.bytes -= request.bytes;
        if let State::Receiving(_) = request.state {
            self.receiving.set(request.from, token, request.bytes, 0);
        }
        self.responses.set(request.from, token, request.response_bytes, 0);
        if let Some(usage) = self.usage.get_mut(&request.from) {
            usage.bytes -= request.bytes;
            usage.requests -= 1;
            if usage.requests == 0 {
                self.usage.remove(&request.from);
            }
        }
        Some(request)
    }

    /// Accepts a request stream. Returns `None` to refuse it.
    pub(crate) fn accept(
        &mut self,
        stream: StreamKey,
        from: MemberId,
        purpose: Purpose,
        io: &mut Io<'_>,
    ) -> Option<Owner> {
        let open = self.usage.get(&from).map_or(0, |usage| usage.requests);
        if open >= REQUESTS_FROM_PEER || !io.view.admits(&from) {
            io.counters.requests_refused += 1;
            return None;
        }
        let token = RequestToken(self.next);
        self.next += 1;
        self.usage.entry(from).or_default().requests += 1;
        let request = IncomingRequest {
            from,
            purpose,
            stream,
            state: State::Receiving(Vec::new()),
            bytes: 0,
            response_bytes: 0,
        };
        self.requests.insert(token, request);
        Some(Owner::In(token))
    }

    /// Reads a request body. Returns the number of bytes read.
    pub(crate) fn read(
        &mut self,
        token: RequestToken,
        stream: StreamKey,
        budget: usize,
        io: &mut Io<'_>,
    ) -> usize {
        let Some(from) = self.requests.get(&token).map(|request| request.from) else { return 0 };
        self.evict_to_fit(&from, |incoming| (incoming.bytes, &incoming.receiving), budget, io);
        // Read one byte past the limit to detect an oversized body.
        let capacity = self.capacity(&from);
        let Some(request) = self.requests.get_mut(&token) else { return 0 };
        let max = request.purpose.max();
        let State::Receiving(body) = &mut request.state else { return 0 };
        match io.transport.stream(stream).read(budget.min(capacity + 1), body) {
            Read::Bytes(read) if body.len() <= max && read <= capacity => {
                io.counters.request_bytes_in += read as u64;
                self.charge(token, read);
                return read;
            }
            Read::Finished if io.view.admits(&from) => {
                let body = Bytes::from(std::mem::take(body));
                request.state = State::Handling;
                let purpose = request.purpose;
                self.mark_received(token);
                tracing::trace!(?token, %from, ?purpose, len = body.len(), "received request");
                match purpose {
                    Purpose::Request => {
                        io.events.push_back(NodeEvent::Request { token, from, body })
                    }
                    Purpose::Gossip => {
                        io.events.push_back(NodeEvent::Gossip { token, from, content: body });
                    }
                    Purpose::Echo => {
                        self.respond(token, Ok(body), io);
                        return 0;
                    }
                }
                io.counters.requests_in += 1;
            }
            Read::Bytes(_) | Read::Finished => self.refuse(token, io),
            Read::Reset(_) => self.abandon(token, Reset::Dropped, io),
            Read::Blocked => {}
        }
        0
    }

    /// Sends the response to a request. Does nothing if the requester is gone or a response has
    /// already been sent.
    pub(crate) fn respond(
        &mut self,
        token: RequestToken,
        response: Result<Bytes, Failure>,
        io: &mut Io<'_>,
    ) {
        let Some(request) = self.requests.get(&token) else { return };
        if !matches!(request.state, State::Handling) {
            return;
        }
        let (from, (first, rest)) = (request.from, encode(response));
        let bytes = 1 + rest.len();
        self.evict_to_fit(
            &from,
            |incoming| (incoming.responses.total(), &incoming.responses),
            bytes,
            io,
        );
        if !self.charge_response(token, bytes) {
            return self.refuse(token, io);
        }
        if let Some(request) = self.requests.get_mut(&token) {
            request.state = State::Responding { rest, written: 0 };
            io.transport.stream(request.stream).set_header(first);
        }
        self.flush(token, io);
    }

    /// If memory is exhausted, evicts the largest request or response of the peer with the most
    /// buffered data. This prevents a few peers that never finish a request or never read a
    /// response from locking out all other peers.
    fn evict_to_fit(
        &mut self,
        from: &MemberId,
        usage: impl Fn(&Self) -> (usize, &Ledger<RequestToken>),
        bytes: usize,
        io: &mut Io<'_>,
    ) {
        loop {
            let (used, ledger) = usage(self);
            let largest = ledger
                .largest()
                .filter(|(peer, _)| peer != from && used + bytes > REQUEST_BYTES_TOTAL);
            let Some((_, token)) = largest.filter(|(_, token)| self.requests.contains_key(token))
            else {
                return;
            };
            self.refuse(token, io);
        }
    }

    /// Returns the total size of the requests being received or handled.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    #[cfg(test)]
    pub(crate) fn response_bytes(&self) -> usize {
        self.responses.total()
    }

    /// Writes as much of a response as flow control allows. Removes the request if the requester
    /// has stopped reading.
    pub(crate) fn flush(&mut self, token: RequestToken, io: &mut Io<'_>) {
        let Some(request) = self.requests.get_mut(&token) else { return };
        let stream = request.stream;
        let State::Responding { rest, written } = &mut request.state else {
            // There is no response yet, but an empty write detects whether the requester has
            // cancelled.
            if io.transport.stream(stream).write(&[]).is_err() {
                self.abandon(token, Reset::Dropped, io);
            }
            return;
        };
        match io.transport.stream(stream).write_part(rest, *written..rest.len()) {
            Ok(len) => {
                *written += len;
                io.counters.request_bytes_out += len as u64;
            }
            Err(_) => return self.abandon(token, Reset::Dropped, io),
        }
        if *written == rest.len() && io.transport.stream(stream).is_header_sent() {
            io.transport.stream(stream).finish();
            self.release(token, io.streams);
        }
    }

    fn refuse(&mut self, token: RequestToken, io: &mut Io<'_>) {
        tracing::debug!(?token, "refusing request: quota exceeded or requester not live");
        io.counters.requests_refused += 1;
        self.abandon(token, Reset::Refused, io);
    }

    fn abandon(&mut self, token: RequestToken, reason: Reset, io: &mut Io<'_>) {
        if let Some(request) = self.requests.get(&token) {
            io.transport.stream(request.stream).abandon(reason);
        }
        self.release(token, io.streams);
    }

    /// Removes a request and its stream table entry, regardless of how the request ended.
    pub(crate) fn release(&mut self, token: RequestToken, streams: &mut StreamTable) {
        if let Some(request) = self.remove(token) {
            streams.remove(request.stream);
        }
    }
}

/// Encodes a response as a header byte and a payload.
pub(crate) fn encode(response: Result<Bytes, Failure>) -> (u8, Bytes) {
    match response {
        Ok(body) if body.len() > REQUEST_MAX => (REPLY_TOO_LARGE, Bytes::new()),
        Ok(body) => (REPLY_BODY, body),
        Err(Failure { code, text }) => {
            let text = truncate(&text, FAILURE_TEXT_MAX);
            (REPLY_FAILURE, [&code.to_be_bytes(), text.as_bytes()].concat().into())
        }
    }
}

/// Returns the longest prefix of `text` that fits in `max` bytes and ends on a character boundary.
fn truncate(text: &str, max: usize) -> &str {
    let mut end = max.min(text.len());
    while !text.is_char_boundary(end) {
        end -= 1;
    }
    &text[..end]
}
