//! Node activity counters.

use serde::{Deserialize, Serialize};

/// Counters of a [`Node`](crate::Node) since it started. Serialised as a single flat object.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NodeCounters {
    /// Packets, links, frames and pings.
    #[serde(flatten)]
    pub transport: TransportCounters,
    /// Requests, streams and broadcasts.
    #[serde(flatten)]
    pub app: AppCounters,
}

/// Counters of the QUIC transport. All are cumulative, except [`links`](Self::links).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TransportCounters {
    /// UDP packets received.
    pub packets_in: u64,
    /// UDP payload bytes received.
    pub bytes_in: u64,
    /// UDP packets sent.
    pub packets_out: u64,
    /// UDP payload bytes sent. The IPv4 and UDP headers add 28 bytes per packet.
    pub bytes_out: u64,
    /// UDP packets that neither belong to a link nor initiate one.
    pub strays: u64,
    /// Dials started.
    pub dials: u64,
    /// Dials that failed because of a missing response, a wrong id, or a foreign or expired
    /// certificate.
    pub dials_failed: u64,
    /// Incoming handshakes that succeeded.
    pub accepts: u64,
    /// Incoming handshakes that failed.
    pub accepts_failed: u64,
    /// Handshakes answered with a QUIC Retry packet.
    pub retries: u64,
    /// Handshakes refused because of the capacity limit or the rate limit
    /// (512 at once).
    pub refusals: u64,
    /// Incoming handshakes evicted in favour of other handshakes.
    pub accepts_displaced: u64,
    /// Number of currently active links.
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
    /// Frames deferred because the core could not accept them immediately.
    pub frames_deferred: u64,
    /// Pings and pongs received.
    pub pings_in: u64,
    /// Pings and pongs sent.
    pub pings_out: u64,
    /// Pings and pongs that could not be sent.
    pub pings_unsent: u64,
    /// Pings and pongs dropped on arrival because too many were queued.
    pub pings_dropped: u64,
}

/// Counters of application traffic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AppCounters {
    /// Incoming streams refused because the type was unknown, the sender was not live, or a limit
    /// was reached.
    pub streams_refused: u64,
    /// Outgoing message streams opened.
    pub streams_out: u64,
    /// Incoming message streams passed to the application.
    pub streams_in: u64,
    /// Requests sent.
    pub requests_out: u64,
    /// Requests received and passed to the application.
    pub requests_in: u64,
    /// Requests received and refused.
    pub requests_refused: u64,
    /// Broadcasts from other members passed to the application.
    pub broadcasts_in: u64,
    /// Broadcasts that arrived although the member already had them.
    pub broadcast_duplicates: u64,
    /// Invalid broadcasts received, including those with a bad signature.
    pub broadcast_garbage: u64,
    /// Bytes received for requests, application gossip and their responses.
    pub request_bytes_in: u64,
    /// Bytes sent for requests, application gossip and their responses.
    pub request_bytes_out: u64,
    /// Bytes received on message streams.
    pub stream_bytes_in: u64,
    /// Bytes sent on message streams.
    pub stream_bytes_out: u64,
    /// Bytes received for broadcasts, including announcements and fetch requests.
    pub broadcast_bytes_in: u64,
    /// Bytes sent for broadcasts, including announcements and fetch requests.
    pub broadcast_bytes_out: u64,
}

/// The current and maximum length of a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Queue {
    /// Name of the queue.
    pub name: &'static str,
    /// Current length of the queue.
    pub depth: usize,
    /// Maximum length of the queue.
    pub limit: usize,
}
