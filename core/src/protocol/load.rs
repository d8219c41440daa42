//! Resources that a member uses on behalf of its peers. Each value is bounded by a constant in
//! [`limits`](crate::limits).

use super::Protocol;
use crate::limits::{
    FAILED_MEMORY, FRAME_MAX, INBOUND_LINKS_MAX, INBOX_BYTES_MAX, LANE_QUEUE_MAX,
    NEWCOMER_LINKS_SHARE, OUTBOX_HIGH_WATER, PULLS_MAX, QUEUE_PER_LINK, VALUES_ASKED_PER_PEER,
    WAITING_NOTES_MAX, WANTS_WAITING,
};

/// Minimum size of a record bundle in a frame, which is just an id.
const BUNDLE_MIN: usize = 32;

/// Current resource usage. Per-link and per-lane values are the maximum over all links or lanes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ResourceUsage {
    /// Number of inbound links from members that are not ring neighbours.
    pub non_neighbours: usize,
    /// Number of records on a link awaiting signature verification.
    pub inbox: usize,
    /// Size in bytes of the records on a link awaiting signature verification.
    pub inbox_bytes: usize,
    /// Number of record requests queued for a link.
    pub wants: usize,
    /// Number of bytes queued on a lane.
    pub lane: usize,
    /// Number of notes deferred by their owners' rate limits (R24).
    pub waiting_notes: usize,
    /// Number of record requests in flight on a link.
    pub pulls: usize,
    /// Number of cached invalid signatures (R22).
    pub failed: usize,
    /// Number of value sets requested from a peer (R31).
    pub value_sets: usize,
    /// Size in bytes of the undrained actions.
    pub outbox: usize,
}

impl ResourceUsage {
    /// Upper bound on each value: its limit plus the amount that one input can add.
    pub const MAX: Self = Self {
        // Former neighbours keep their links for a while. The second share is for them.
        non_neighbours: INBOUND_LINKS_MAX + 2 * INBOUND_LINKS_MAX / NEWCOMER_LINKS_SHARE,
        // A bundle with both a note and accusations is queued as two entries.
        inbox: QUEUE_PER_LINK + 2 * FRAME_MAX / BUNDLE_MIN,
        inbox_bytes: INBOX_BYTES_MAX + FRAME_MAX,
        wants: WANTS_WAITING,
        lane: LANE_QUEUE_MAX + FRAME_MAX,
        waiting_notes: WAITING_NOTES_MAX,
        pulls: PULLS_MAX,
        failed: FAILED_MEMORY,
        value_sets: VALUES_ASKED_PER_PEER,
        outbox: 2 * OUTBOX_HIGH_WATER,
    };

    /// Returns the name, current value and upper bound of each resource.
    pub fn each(&self) -> [(&'static str, usize, usize); 10] {
        let max = Self::MAX;
        [
            ("non-neighbour links", self.non_neighbours, max.non_neighbours),
            ("inbox records", self.inbox, max.inbox),
            ("inbox bytes", self.inbox_bytes, max.inbox_bytes),
            ("wanted records", self.wants, max.wants),
            ("lane bytes", self.lane, max.lane),
            ("deferred notes", self.waiting_notes, max.waiting_notes),
            ("pulls", self.pulls, max.pulls),
            ("failed signatures", self.failed, max.failed),
            ("pending value sets", self.value_sets, max.value_sets),
            ("outbox bytes", self.outbox, max.outbox),
        ]
    }
}

impl Protocol {
    pub(super) fn load(&self) -> ResourceUsage {
        let (inbox, inbox_bytes) = self.intake.inboxes().fullest();
        ResourceUsage {
            non_neighbours: self.links.inbound(self.monitor.neighbours()),
            inbox,
            inbox_bytes,
            wants: self.dissemination.reconciler().requests().longest_queue(),
            lane: self.out.fullest_lane(),
            waiting_notes: self.intake.deferred(),
            pulls: self.dissemination.reconciler().requests().most_in_flight(),
            failed: self.trust.cached_failures(),
            value_sets: self.values.load(),
            outbox: self.out.bytes(),
        }
    }
}
