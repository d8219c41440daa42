//! The application's gossip: its content goes to two neighbours at a time, and their answers come back.
//!
//! Each exchange is a request with a type of its own and counts
//! towards the quotas of requests. If no answer arrives within a period, it is forgotten.

use super::outgoing::OutgoingRequests;
use crate::{limits::GOSSIP_MAX, proto::app::io::Io};
use bytes::Bytes;
use ifrit_core::{Mono, params::NetworkParams};
use std::time::Duration;

/// The content, and the current ring.
#[derive(Debug)]
pub(crate) struct Gossip {
    content: Option<Bytes>,
    /// Δ, the time in which a change of a member's note reaches the others too. A shorter period would cost
    /// more than the membership itself; a longer one would slow down applications that rely on gossip.
    period: Duration,
    due: Mono,
    /// The next ring to use.
    ring: u8,
    rings: u8,
}

impl Gossip {
    pub(crate) fn new(network: &NetworkParams) -> Self {
        let period = network.delta();
        Self { content: None, period, due: Mono::default(), ring: 0, rings: network.rings }
    }

    /// Sets the content; `None` ends the gossip. Returns false if it is too large.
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

    /// Sends the content to the nearest live members on both sides of the next ring, if a round is due. Neighbours
    /// without a link are skipped.
    pub(crate) fn wake(&mut self, outgoing: &mut OutgoingRequests, io: &mut Io<'_>) {
        let Some(content) = &self.content else { return };
        if self.due > io.now.mono {
            return;
        }
        for neighbour in io.view.beside(self.ring) {
            if io.transport.is_up(&neighbour) {
                outgoing.gossip(neighbour, content.clone(), self.period, io);
            }
        }
        self.due = io.now.mono + self.period;
        self.ring = (self.ring + 1) % self.rings;
    }
}
