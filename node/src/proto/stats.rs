//! Counters of a node's work.

use serde::{Deserialize, Serialize};

/// Counters of a [`Node`](crate::Node), since its start. They serialize as one flat object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Counters {
    /// Datagrams, links, frames and pings.
    #[serde(flatten)]
    pub transport: TransportCounters,
    /// Requests, streams and broadcasts.
    #[serde(flatten)]
    pub app: AppCounters,
}

/// Counters of the QUIC transport. All are totals, except [`links`](Self::links).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TransportCounters {
    /// UDP datagrams received.
    pub datagrams_in: u64,
    /// Their payload bytes.
    pub bytes_in: u64,
    /// UDP datagrams sent.
    pub datagrams_out: u64,
    /// Their payload bytes. IPv4 and UDP headers add 28 bytes each.
    pub bytes_out: u64,
    /// UDP datagrams that belong to no link and start none.
    pub strays: u64,
    /// Dials started.
    pub dials: u64,
    /// Dials that failed: no answer, wrong id, or a foreign or expired certificate.
    pub dials_failed: u64,
    /// Incoming handshakes that succeeded.
    pub accepts: u64,
    /// Incoming handshakes that failed.
    pub accepts_failed: u64,
    /// Handshakes answered with Retry.
    pub retries: u64,
    /// Handshakes refused because there was no room, or no time
    /// ([`ACCEPTS_BURST`](crate::limits::ACCEPTS_BURST)).
    pub refusals: u64,
    /// Incoming handshakes ended early to make room for others.
    pub accepts_displaced: u64,
    /// Active links now.
    pub links: u64,
    /// Active links that were lost.
    pub links_lost: u64,
    /// Links closed because the peer sent invalid frames.
    pub malformed: u64,
    /// Links dropped because the QUIC library panicked. Please report these.
    pub panics: u64,
    /// Gossip frames received.
    pub frames_in: u64,
    /// Gossip frames sent.
    pub frames_out: u64,
    /// Frames that the core could not take at once.
    pub frames_deferred: u64,
    /// Pings and pongs received.
    pub pings_in: u64,
    /// Pings and pongs that were sent.
    pub pings_out: u64,
    /// Pings and pongs that could not be sent.
    pub pings_unsent: u64,
    /// Pings and pongs dropped on arrival because too many were waiting.
    pub pings_dropped: u64,
}

/// Counters of application traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AppCounters {
    /// Streams of peers that were refused: unknown type, sender not live, or too many.
    pub streams_refused: u64,
    /// Message streams opened to others.
    pub streams_out: u64,
    /// Message streams of others passed to the application.
    pub streams_in: u64,
    /// Requests sent.
    pub requests_out: u64,
    /// Requests received and passed to the application.
    pub requests_in: u64,
    /// Requests received and refused.
    pub requests_refused: u64,
    /// Broadcasts of others passed to the application.
    pub broadcasts_in: u64,
    /// Invalid broadcasts received, including those with a wrong signature.
    pub broadcast_garbage: u64,
    /// Bytes received of requests, application gossip, and answers to both.
    pub request_bytes_in: u64,
    /// The same, sent.
    pub request_bytes_out: u64,
    /// Bytes of message streams received.
    pub stream_bytes_in: u64,
    /// The same, sent.
    pub stream_bytes_out: u64,
    /// Bytes received of broadcasts, announcements and requests for them.
    pub broadcast_bytes_in: u64,
    /// The same, sent.
    pub broadcast_bytes_out: u64,
}

/// The length of a queue, and its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Queue {
    /// The queue's name.
    pub name: &'static str,
    /// Its current length.
    pub depth: usize,
    /// Its limit.
    pub limit: usize,
}
