//! The application's gossip: its content goes to two neighbours at a time, and their answers come back.
//!
//! Each exchange is a request with a type of its own ([`stream_type::GOSSIP`](crate::tags::GOSSIP)) and counts
//! towards the quotas of requests. If no answer arrives within a period, it is forgotten.

use crate::limits::GOSSIP_MAX;
use bytes::Bytes;
use ifrit_core::{params::NetworkParams, time::Mono};
use std::time::Duration;

/// The content, and the current ring.
#[derive(Debug)]
pub(super) struct Gossip {
    content: Option<Bytes>,
    /// Δ, the time in which a change of a member's note reaches the others too. A shorter period would cost
    /// more than the membership itself; a longer one would slow down applications that rely on gossip.
    period: Duration,
    due: Mono,
    /// The next ring to use.
    ring: u8,
    rings: u8,
}

/// The content for the neighbours on one ring.
#[derive(Debug)]
pub(super) struct Round {
    pub(super) content: Bytes,
    pub(super) ring: u8,
    /// How long to wait for an answer.
    pub(super) timeout: Duration,
}

impl Gossip {
    pub(super) fn new(network: &NetworkParams) -> Self {
        let period = network.delta();
        Self { content: None, period, due: Mono::default(), ring: 0, rings: network.rings }
    }

    /// Sets the content; `None` ends the gossip. Returns false if it is too large.
    pub(super) fn set(&mut self, content: Option<Bytes>) -> bool {
        let fits = content.as_ref().is_none_or(|content| content.len() <= GOSSIP_MAX);
        if fits {
            self.content = content;
        }
        fits
    }

    pub(super) fn deadline(&self) -> Option<Mono> {
        self.content.as_ref().map(|_| self.due)
    }

    /// The next round, if it is due. The rings take turns.
    pub(super) fn next_round(&mut self, now: Mono) -> Option<Round> {
        if self.due > now {
            return None;
        }
        let (content, ring) = (self.content.clone()?, self.ring);
        self.due = now + self.period;
        self.ring = (ring + 1) % self.rings;
        Some(Round { content, ring, timeout: self.period })
    }
}
