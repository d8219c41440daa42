//! Application gossip: periodically sends a payload to two neighbours and collects their replies.
//!
//! Each exchange is a request with a dedicated stream type and counts towards the request quotas.
//! An exchange is dropped if no reply arrives within one period, or within the gossip time if that
//! is longer.

use super::outgoing::OutgoingRequests;
use crate::{
    app::io::Io,
    limits::{GOSSIP_INTERVAL_MIN, GOSSIP_MAX},
};
use bytes::Bytes;
use ifrit_core::{Mono, params::ClusterParams};
use std::time::Duration;

#[derive(Debug)]
pub(crate) struct Gossip {
    content: Option<Bytes>,
    /// Interval between rounds.
    period: Duration,
    /// Time to wait for a reply: one period, but at least the gossip time.
    timeout: Duration,
    due: Mono,
    /// Ring to use in the next round.
    ring: u8,
    rings: u8,
}

impl Gossip {
    /// The interval defaults to the gossip time, within which a new note reaches all members. A
    /// shorter interval costs more than the membership protocol itself.
    pub(crate) fn new(cluster: &ClusterParams, interval: Option<Duration>) -> Self {
        let period = interval.unwrap_or_else(|| cluster.gossip_time()).max(GOSSIP_INTERVAL_MIN);
        let timeout = period.max(cluster.gossip_time());
        Self { content: None, period, timeout, due: Mono::default(), ring: 0, rings: cluster.rings }
    }

    /// Sets the content; `None` stops gossiping. Returns `false` if the content is too large.
    pub(crate) fn set(&mut self, content: Option<Bytes>) -> bool {
        let fits = content.as_ref().is_none_or(|content| content.len() <= GOSSIP_MAX);
        if fits {
            self.content = content;
        }
        fits
    }

    pub(crate) fn deadline(&self) -> Option<Mono> {
        self.content.as_ref().map(|_| self.due)
    }

    /// If a round is due, sends the content to the nearest live member in each direction on the
    /// next ring. Neighbours without a link are skipped.
    pub(crate) fn wake(&mut self, outgoing: &mut OutgoingRequests, io: &mut Io<'_>) {
        let Some(content) = &self.content else { return };
        if self.due > io.now.mono {
            return;
        }

        for neighbour in io.view.ring_neighbours(self.ring) {
            if io.transport.is_up(&neighbour) {
                outgoing.gossip(neighbour, content.clone(), self.timeout, io);
            }
        }

        self.due = io.now.mono + self.period;
        self.ring = (self.ring + 1) % self.rings;
    }
}
