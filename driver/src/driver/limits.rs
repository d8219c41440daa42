//! Resource limits of the event loop, each with its rationale.

use std::time::Duration;

/// Maximum number of gossip handlers that run concurrently. A waiting task costs about 1 kB.
const HANDLERS_MAX: usize = 8192;
/// Timeout for handling a request. On expiry, the caller receives an error and the handler's future
/// is dropped.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of events buffered per subscriber, sized for a thousand members coming up at
/// once. Beyond this, the oldest events are dropped.
pub(super) const EVENTS_MAX: usize = 4_096;
/// Period for which startup events and broadcasts are retained for the first subscriber. It
/// outlasts a join, but is finite so that programs that never subscribe get the memory back.
pub(crate) const STARTUP_EVENTS_RETENTION: Duration = Duration::from_secs(60);
/// Maximum disk space for all traces. The trace of one generation may use half of it.
const RECORD_BYTES: u64 = 1024 * 1024 * 1024;

/// Limits that each member can configure independently, because no other member relies on them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Limits {
    /// Maximum bytes of responses that wait to be sent (at least 2 MiB). Defaults to 320 MiB.
    ///
    /// Each running request reserves as many bytes as its topic's recent responses had. When the
    /// limit is reached, further requests wait. The limit can still be exceeded if hundreds of
    /// running handlers return larger responses than they have reserved. The excess responses to
    /// the peer with the most unsent data are then dropped.
    pub response_bytes: usize,
    /// Maximum number of events in the [history](crate::client::diagnostics::Diagnostics::history).
    /// Defaults to 4096.
    pub history: usize,
    /// Maximum bytes of broadcasts stored for forwarding to other members, and buffered per
    /// subscriber. Each broadcast counts 512 bytes beyond its body. Defaults to 64 MiB.
    pub broadcast_bytes: usize,
    /// Maximum number of concurrent calls to the handlers for gossip and its replies (at least one), of
    /// which one sender gets a third. Further gossip is dropped. Defaults to 8192.
    pub handlers: usize,
    /// Timeout for handling a request, which also ends its permit. Defaults to 30 s.
    pub handler_timeout: Duration,
    /// Maximum number of events buffered per subscriber (at least one). Defaults to 4096.
    pub events: usize,
    /// Maximum disk space for recordings and their timeline, in bytes. Defaults to 1 GiB.
    pub record_bytes: u64,
    /// Size in bytes up to which each link searches for larger UDP payloads, from 1,200 to 8,972. Defaults
    /// to 1,200, which every path carries.
    ///
    /// Larger packets make bulk transfers cheaper: use 1,452 on Ethernet, and 8,952 with jumbo frames. Both
    /// members of a link need the setting. The search costs every new link up to ten such packets in each
    /// direction. A link returns to 1,200 bytes if its path starts to drop them.
    pub packet_size: u16,
}

impl Default for Limits {
    fn default() -> Self {
        let ifrit_node::NodeLimits {
            response_bytes, history, broadcast_bytes, packet_size, ..
        } = Default::default();
        Self {
            response_bytes,
            history,
            broadcast_bytes,
            handlers: HANDLERS_MAX,
            handler_timeout: HANDLER_TIMEOUT,
            events: EVENTS_MAX,
            record_bytes: RECORD_BYTES,
            packet_size,
        }
    }
}

impl Limits {
    /// Returns the limits that the node enforces.
    pub(crate) fn of_node(&self) -> ifrit_node::NodeLimits {
        let mut node = ifrit_node::NodeLimits::default();
        // Each outgoing call belongs to a caller that is waiting for it, and ends when that caller
        // is dropped.
        node.outgoing_bytes = usize::MAX;
        // The handlers' tasks enforce the timeout. If they do not run, their permits must not expire.
        node.handler_timeout = Duration::MAX;
        node.response_bytes = self.response_bytes;
        node.history = self.history;
        node.broadcast_bytes = self.broadcast_bytes;
        node.packet_size = self.packet_size;
        node
    }
}
